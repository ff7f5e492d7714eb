package message

import (
	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// Operation returns the name of a request in logs and traces, and that of the function that it calls, if any.
func Operation(req *locuspb.Request) (name, function string) {
	switch op := req.Op.(type) {
	case *locuspb.Request_Get:
		return "get", ""
	case *locuspb.Request_Scan:
		return "scan", ""
	case *locuspb.Request_Write:
		return writeOperation(op.Write), ""
	case *locuspb.Request_Call:
		return "call", op.Call.GetFunction()
	case *locuspb.Request_Procedure:
		return "procedure", op.Procedure.GetFunction()
	case *locuspb.Request_Transact, *locuspb.Request_TransactAdds, *locuspb.Request_TransactSends:
		if call := Call(req); call != nil {
			return "call", call.Function
		}
		return "commit", ""
	case *locuspb.Request_ClockAt:
		return "timestamp", ""
	case *locuspb.Request_Lock:
		return "lock", ""
	case *locuspb.Request_Advance:
		return "advance", ""
	case *locuspb.Request_Unlock:
		return "unlock", ""
	}
	m := req.ProtoReflect()
	if field := m.WhichOneof(m.Descriptor().Oneofs().ByName("op")); field != nil {
		return string(field.Name()), ""
	}
	return "unknown", ""
}

func writeOperation(w *locuspb.WriteRequest) string {
	switch {
	case len(w.GetMutations()) != 1 || len(w.Extra) > 0:
		return "write"
	case w.Mutations[0].GetDelete():
		return "delete"
	}
	return "put"
}

// RunOperation is Operation for a function over a span.
func RunOperation(req *locuspb.RunRequest) (name, function string) {
	if req.Function == api.FunctionQuery {
		return "query", ""
	}
	return "run", req.Function
}
