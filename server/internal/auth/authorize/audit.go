package authorize

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/server/internal/auth"
	"github.com/locuskv/locus/server/internal/auth/audit"
)

// audit records that an administrative action starts, and returns the function that records its outcome.
func (c *Checker) audit(caller *auth.Caller, action string, req any) (finish func(error)) {
	e := audit.Event{Action: action, Outcome: audit.Started}
	e.Keyspace, e.Object = c.describe(req)
	caller.Record(e)
	return func(err error) {
		e.Outcome = audit.Succeeded
		if err != nil {
			e.Outcome, e.Reason = audit.Failed, strings.TrimPrefix(err.Error(), "locus: ")
			switch req.(type) {
			case *locuspb.Request, *locuspb.SplitRangeRequest, *locuspb.MergeRangeRequest, *locuspb.CreateKeyspaceRequest,
				*locuspb.CreateJobRequest, *locuspb.ChangeJobRequest, *locuspb.DeleteJobRequest:
				e.Reason = api.CodeOf(err).Name() // the message may quote keys, conditions or arguments
			}
		}
		caller.Record(e)
	}
}

// Report implements the RPC Audit. None of its actions has the name of one that nodes observe.
func Report(caller *auth.Caller, r *locuspb.AuditRequest) error {
	actions := []string{"backup", "continuous_backup", "export", "restore", "rewind", "deploy"}
	if caller == nil || !slices.Contains(actions, r.Action) || !slices.Contains([]string{audit.Started, audit.Succeeded, audit.Failed}, r.Outcome) {
		return &api.InvalidArgumentError{Reason: "the audit log takes no report of this action or outcome"}
	}
	caller.Record(audit.Event{
		Reported: true, Action: r.Action, Outcome: r.Outcome,
		Keyspace: fmt.Sprintf("%.500s", strings.Join(r.Keyspaces, ",")), Object: fmt.Sprintf("%.200s", r.Object),
	})
	return nil
}

// describe says what an administrative request is about. It leaves out arguments, conditions and code.
func (c *Checker) describe(req any) (keyspace, object string) {
	nameOf := func(key []byte) string {
		id, _ := keys.KeyspaceOf(key)
		return c.Map.NameOf(id)
	}
	switch r := req.(type) {
	case *authpb.ChangeRequest:
		ops := lists.Map(r.Operations, describeOperation)
		return "", strings.Join(ops, "; ")
	case *locuspb.CreateJobRequest:
		w := r.Work
		if w == nil {
			w = r.Restored
		}
		return nameOf(w.GetSpan().GetStart()), strings.TrimSpace(fmt.Sprintf("id=%q function=%q %s", r.Id, api.JobFunction(w), scalars(w, "function")))
	case *locuspb.Request:
		return "", fmt.Sprintf("%.4000s", strings.Join(c.tableChanges(r), "; "))
	case *locuspb.EndActivityRequest:
		return "", fmt.Sprintf("%.48q", r.Ids[:min(len(r.Ids), api.MaxActivities)])
	case *locuspb.RegisterModuleRequest:
		return r.App, fmt.Sprintf("hash=%x inactive=%t", sha256.Sum256(r.Module), r.Inactive)
	case *locuspb.SplitRangeRequest:
		return nameOf(r.Key), scalars(r, "retry")
	case *locuspb.CreateKeyspaceRequest:
		return r.Name, strings.TrimSpace(replicasIn(r))
	case *locuspb.RenameKeyspaceRequest:
		others := lists.Map(r.Together, func(r *locuspb.RenameKeyspaceRequest) string { return "; " + scalars(r, "") })
		return "", scalars(r, "") + strings.Join(others, "")
	case *locuspb.DropKeyspaceRequest:
		return r.Name, ""
	case *locuspb.AlterKeyspaceRequest:
		detail := scalars(r, "name") + replicasIn(r)
		on := map[string]bool{api.AlterStrict: r.Strict, api.AlterAudited: r.Audited, api.AlterProtected: r.Protected}
		for _, change := range slices.Sorted(maps.Keys(on)) {
			if slices.Contains(r.Changes, change) && !on[change] {
				detail += " " + change + "=false"
			}
		}
		return r.Name, strings.TrimSpace(detail)
	case *locuspb.ApplyRecoveryRequest:
		return "", fmt.Sprint("lost_stores=", r.GetPlan().GetLostStores())
	}
	return "", scalars(req.(proto.Message), "")
}

// replicasIn returns a space and the regions and zones of a request, or nothing if it has none.
func replicasIn(req locality.Message) string {
	if where := locality.RulesOf(req).Where(); where != "" {
		return fmt.Sprintf(" in=%.200q", where)
	}
	return ""
}

// scalars lists the names, numbers and flags of a message, except one.
func scalars(m proto.Message, except protoreflect.Name) string {
	var parts []string
	r := m.ProtoReflect()
	for i, fields := 0, r.Descriptor().Fields(); i < fields.Len(); i++ {
		switch f := fields.Get(i); {
		case !r.Has(f) || f.Name() == except || f.IsList() || f.Kind() == protoreflect.BytesKind || f.Kind() == protoreflect.MessageKind:
		case f.Kind() == protoreflect.StringKind:
			parts = append(parts, fmt.Sprintf("%s=%.200q", f.Name(), r.Get(f).String()))
		case f.Kind() == protoreflect.EnumKind && f.Enum().Values().ByNumber(r.Get(f).Enum()) != nil:
			parts = append(parts, fmt.Sprintf("%s=%s", f.Name(), f.Enum().Values().ByNumber(r.Get(f).Enum()).Name()))
		default:
			parts = append(parts, fmt.Sprintf("%s=%v", f.Name(), r.Get(f).Interface()))
		}
	}
	return strings.Join(parts, " ")
}

func describeOperation(op *authpb.Operation) string {
	switch kind := op.GetKind().(type) {
	case *authpb.Operation_CreateUser:
		return fmt.Sprintf("create user %q", op.User)
	case *authpb.Operation_RemoveUser:
		return fmt.Sprintf("remove user %q", op.User)
	case *authpb.Operation_Grant:
		return fmt.Sprintf("grant %s to %q", api.GrantFromProto(kind.Grant), op.User)
	case *authpb.Operation_Revoke:
		return fmt.Sprintf("revoke %s from %q", api.GrantFromProto(kind.Revoke), op.User)
	case *authpb.Operation_CreateToken:
		var hash api.TokenHash
		copy(hash[:], kind.CreateToken.GetHash())
		return fmt.Sprintf("create token %s for %q", hash.ID(), op.User)
	case *authpb.Operation_CreateMonitorToken:
		var hash api.TokenHash
		copy(hash[:], kind.CreateMonitorToken.GetHash())
		return fmt.Sprintf("create token %s for %q, only for monitoring", hash.ID(), op.User)
	case *authpb.Operation_RevokeToken:
		if strings.HasPrefix(kind.RevokeToken, api.TokenPrefix) { // the token itself, by mistake
			return "revoke token"
		}
		return fmt.Sprintf("revoke token %q", kind.RevokeToken)
	case *authpb.Operation_SetLimits:
		return fmt.Sprintf("limit %q to %d requests and %d fuel per second", op.User, kind.SetLimits.GetRequestsPerSecond(), kind.SetLimits.GetFuelPerSecond())
	case *authpb.Operation_Enable:
		return fmt.Sprintf("enable permissions with the administrator %q", op.User)
	case *authpb.Operation_Disable:
		return "disable permissions"
	}
	return "unknown operation"
}

// next executes an allowed request. It counts the request for its audited keyspaces, and logs it if it changes a table.
func (b *stream) next(ctx context.Context, req *locuspb.Request, done func(*locuspb.Response)) {
	in, t := withKey(make([]ids.KeyspaceID, 0, 8), message.RoutingKey(req)), message.Transaction(req)
	if t != nil { // only a transaction can have several keyspaces
		in = withKeys(withKeys(in, t.Reads), t.Conditions)
		in = withKeys(withKeys(withKeys(in, t.Mutations), t.Adds), t.Messages)
	}
	if len(in) > 0 && slices.Max(in) > b.Map.LastKeyspaceID() { // the execution fetches a keyspace that the node does not know
		action := operationOf(req)
		later := slices.Clone(in)
		respond := done
		done = func(resp *locuspb.Response) {
			b.Functions.Audit.Count(b.caller.Claimant().Owner, action, later...)
			respond(resp)
		}
	} else if b.Map.HasAudited() && slices.ContainsFunc(in, b.Map.Audited) {
		b.Functions.Audit.Count(b.caller.Claimant().Owner, operationOf(req), in...)
	}
	if b.Authority.Audit.HasFile() && len(b.tableChanges(req)) > 0 {
		go b.changeTable(ctx, req, done) // bounded by the stream's limit of requests
		return
	}
	b.executor(ctx, req, done)
}

func withKeys[T interface{ GetKey() []byte }](in []ids.KeyspaceID, list []T) []ids.KeyspaceID {
	for _, x := range list {
		in = withKey(in, x.GetKey())
	}
	return in
}

func withKey(in []ids.KeyspaceID, key []byte) []ids.KeyspaceID {
	if id, ok := keys.KeyspaceOf(key); ok && !slices.Contains(in, id) {
		return append(in, id)
	}
	return in
}

// countCall counts an allowed RPC if it reads an audited keyspace, or is one that backups repeat.
func (c *Checker) countCall(ctx context.Context, caller *auth.Caller, method string, req any) (err error) {
	var in []ids.KeyspaceID
	switch r := req.(type) {
	case *locuspb.RunRequest:
		in = withKey(in, r.Span.GetStart())
	case *locuspb.QueryRowsRequest:
		in = withKey(in, r.Pipeline.GetSource().GetSpan().GetStart())
		for _, j := range r.Pipeline.GetJoins() {
			in = withKey(in, j.GetSource().GetSpan().GetStart())
		}
	case *locuspb.HoldRequest, *locuspb.AdvanceBackupRequest, *authpb.GetPolicyRequest:
		if hold, ok := r.(*locuspb.HoldRequest); c.Authority.Audit.HasFile() && (!ok || hold.GetBackup()) {
			c.Authority.Audit.Count(caller.Claimant().Owner, actionOf(method), "")
		}
	}
	if slices.ContainsFunc(in, func(id ids.KeyspaceID) bool { return c.Map.NameOf(id) == "" && !c.Map.Gone(id) }) {
		err = c.Refetch(ctx)
	}
	c.Functions.Audit.Count(caller.Claimant().Owner, actionOf(method), in...)
	return err
}

// tableChanges describes the definitions of tables that a request writes.
func (c *Checker) tableChanges(req *locuspb.Request) (changes []string) {
	for _, m := range message.Transaction(req).GetMutations() {
		id, _ := keys.KeyspaceOf(m.Key)
		name, l, _ := c.Map.Named(id)
		if text := tables.DescribeWrite(name, l.Group.Elements == 1, m.Key[min(len(m.Key), l.HeaderLen()):], m.Value); text != "" {
			changes = append(changes, text)
		}
	}
	return changes
}

// changeTable executes a transaction as an administrative action.
func (b *stream) changeTable(ctx context.Context, req *locuspb.Request, done func(*locuspb.Response)) {
	finish := b.audit(b.caller, "ChangeTable", req)
	b.executor(ctx, req, func(resp *locuspb.Response) {
		go func() { // the store's goroutine must not wait for the log
			finish(api.FromProto(resp.Error))
			done(resp)
		}()
	})
}
