package jobhost

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/wherecheck"
	"github.com/locuskv/locus/server/gateway"
	"github.com/locuskv/locus/udf/operators"
)

// checkCondition refuses a job that would change records because of a mistake in its condition.
func (h *Host) checkCondition(ctx context.Context, w *locuspb.JobWork, at hlc.Timestamp) error {
	where, types := operators.CutTypes(w.Options.GetWhere())
	if where == "" || api.Standing(w) {
		return nil
	}

	// The client must learn that no job has begun, so the check ends before the request does.
	limited, cancel := ctx, func() {}
	if deadline, ok := ctx.Deadline(); ok {
		limited, cancel = context.WithTimeout(ctx, time.Until(deadline)*3/4)
	}
	defer cancel()

	s := search{h, limited, api.SpanFromProto(w.Span), at, types}
	sample, err := s.sample(where)
	refusal := ""
	if err == nil {
		condition := wherecheck.Condition{Where: where, Types: types, Exists: s.exists}
		refusal, err = condition.Check(sample.Missing, sample.Notes)
	}
	if err != nil && limited.Err() != nil {
		refusal = "there was no time to check the condition against the records; raise the timeout, " +
			"or write rare fields as value.NAME and compare dates with seconds()"
	}
	if refusal != "" {
		return invalid("%s", refusal)
	}
	return err
}

// search runs queries on the records of a span.
type search struct {
	host  *Host
	ctx   context.Context
	span  keys.Span
	at    hlc.Timestamp
	types map[string]string
}

var errFound = errors.New("a record was found")

// first returns the key of a record for which a condition is true, as a row of JSON, or nil if there is none.
func (s search) first(where string) (row []byte, _ error) {
	q := api.Query{Where: where, Select: []string{"key"}}
	err := s.run(api.FunctionSelect, q, func(m *locuspb.RunResponse) error {
		if len(m.Outputs) == 0 {
			return nil
		}
		row = m.Outputs[0]
		return errFound
	})
	if row != nil {
		return row, nil
	}
	return nil, err
}

func (s search) exists(where string) (bool, error) {
	row, err := s.first(where)
	return row != nil, err
}

// sample returns the result of a query on one record.
func (s search) sample(where string) (result api.QueryResult, _ error) {
	row, err := s.first("")
	if row == nil {
		return result, err
	}
	var text [1]string
	var binary [1]api.QueryBytes
	if json.Unmarshal(row, &text) != nil {
		err = json.Unmarshal(row, &binary)
	}
	layout, layoutErr := s.host.Layout(s.ctx, s.span.Start)
	if err := errors.Join(err, layoutErr); err != nil {
		return result, err
	}

	key := layout.Encode(append(binary[0].Base64, text[0]...))
	s.span = keys.Span{Start: key, End: keys.Next(key)}
	err = s.run(api.FunctionQuery, api.Query{Where: where, Notes: true}, func(m *locuspb.RunResponse) error {
		if !m.Done {
			return nil
		}
		return json.Unmarshal(m.Result, &result)
	})

	// The job's filter has accepted what the condition shows without any record.
	harmless := operators.Remarks(&api.Query{Where: where, Types: s.types})
	result.Notes = slices.DeleteFunc(result.Notes, func(note string) bool { return slices.Contains(harmless, note) })
	return result, err
}

func (s search) run(function string, q api.Query, emit func(*locuspb.RunResponse) error) error {
	q.Types = s.types
	argument, _ := json.Marshal(q) // it has only strings and numbers
	req := &locuspb.RunRequest{
		Function: function, Argument: argument, Span: api.SpanToProto(s.span), Timestamp: uint64(s.at),
		Codec: locuspb.Codec_JSON, Stream: function == api.FunctionSelect,
	}
	r, err := s.host.Functions.Reducer(s.ctx, req, 0)
	if err != nil {
		return err
	}
	defer r.Function.Release()
	return s.host.Gateway.Run(s.ctx, req, func(context.Context, uint32) (gateway.Reducer, error) { return r, nil }, emit)
}
