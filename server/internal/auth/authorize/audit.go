package authorize

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/server/internal/auth"
	"github.com/locuskv/locus/server/internal/auth/audit"
)

// audit records that an administrative action starts, and returns the function that records its outcome.
func (c *Checker) audit(caller *auth.Caller, action string, req any) (finish func(error)) {
	e := audit.Event{Action: action, Outcome: audit.Started}
	e.Keyspace, e.Object = c.describe(req)
	caller.Record(e)
	return func(err error) {
		if e.Outcome = audit.Succeeded; err != nil {
			e.Outcome, e.Reason = audit.Failed, strings.TrimPrefix(err.Error(), "locus: ")
		}
		caller.Record(e)
	}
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
	case *locuspb.EndActivityRequest:
		return "", fmt.Sprintf("%.48q", r.Ids[:min(len(r.Ids), api.MaxActivities)])
	case *locuspb.RegisterModuleRequest:
		return r.App, fmt.Sprintf("hash=%x inactive=%t", sha256.Sum256(r.Module), r.Inactive)
	case *locuspb.SplitRangeRequest:
		return nameOf(r.Key), scalars(r, "retry")
	case *locuspb.CreateKeyspaceRequest:
		return r.Name, strings.TrimSpace(replicasIn(r))
	case *locuspb.DropKeyspaceRequest:
		return r.Name, ""
	case *locuspb.AlterKeyspaceRequest:
		detail := scalars(r, "name") + replicasIn(r)
		if !r.Strict && slices.Contains(r.Changes, api.AlterStrict) {
			detail += " strict=false"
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
