package functions

import (
	"strings"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

// OriginCheck returns an error unless an origin allows the call of a function on a global key. It also reports whether
// the call is confined (rule U33).
type OriginCheck func(o *locuspb.Origin, function string, key []byte) (confined bool, err error)

// Origin returns the origin of a call that an owner asks for (share.Claimant); nil if it needs no grant of execute.
func Origin(owner, function string) *locuspb.Origin {
	if !share.IsUser(owner) || strings.HasPrefix(function, udf.ReservedPrefix) {
		return nil
	}
	return &locuspb.Origin{User: owner, Function: function}
}

// Storable returns what a task or a message keeps of an origin: nothing, until all nodes know origins.
func (f *Manager) Storable(o *locuspb.Origin) *locuspb.Origin {
	if f.Gate.Version() < version.SafeDefaults {
		return nil
	}
	return o
}

// postOf checks the origin of a call on a key, and returns what sends its messages.
func (e *evaluator) postOf(call *locuspb.CallRequest) (host.Post, error) {
	p := post{evaluator: e, caller: call.Caller}
	if call.Origin == nil {
		return p, nil
	}
	confined, err := e.checkOrigin(call.Origin, call.Function, call.Key)
	if confined {
		p.origin = call.Origin
	}
	return p, err
}
