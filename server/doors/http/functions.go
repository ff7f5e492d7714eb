package httpdoor

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/text/jsonlimit"
)

// How arguments and results are encoded. A request with raw bytes says that it has them, and gets such a result.
const rawType = "application/octet-stream"

func isRaw(h http.Header) bool {
	kind, _ := mediaType(h)
	return kind == rawType
}

// callOf calls a function in the encoding of the request.
func callOf(
	r *http.Request, version client.FuncOption, target client.Target, argument []byte, opts []client.CallOption,
) (result []byte, readOnly bool, _ error) {
	name := r.PathValue("function")
	if isRaw(r.Header) {
		out, err := client.NewFunc[[]byte, []byte](name, version, client.Raw).Do(r.Context(), target, argument, opts...)
		return out.Value, out.ReadOnly, err
	}
	f := client.NewFunc[json.RawMessage, json.RawMessage](name, version)
	out, err := f.Do(r.Context(), target, argument, opts...)
	return out.Value, out.ReadOnly, hintRaw(err)
}

// runOf runs a range function in the encoding of the request.
func runOf(r *http.Request, version client.FuncOption, span client.Span, table string, argument []byte, opts ...client.RunOption) ([]byte, error) {
	name := r.PathValue("function")
	if isRaw(r.Header) {
		return client.NewRangeFunc[[]byte, []byte](name, version, client.Raw).InTable(table).Run(r.Context(), span, argument, opts...)
	}
	f := client.NewRangeFunc[json.RawMessage, json.RawMessage](name, version).InTable(table)
	if name == queryFunction && jsonlimit.Check(argument, jsonlimit.Definition) == nil {
		if noted := withNotes(argument); noted != nil {
			if result, err := f.Run(r.Context(), span, noted, opts...); !failsWithNotes(err) {
				return result, err
			}
		}
	}
	result, err := f.Run(r.Context(), span, argument, opts...)
	return result, hintRaw(err)
}

const queryFunction = "locus.query"

// withNotes lets a query tell which of its fields no record has, unless it says itself what it wants. It returns nil if
// there is nothing to add. With notes a projection would not be refused, but left out.
func withNotes(query []byte) []byte {
	var fields map[string]json.RawMessage
	if json.Unmarshal(query, &fields) != nil || fields == nil || fields["notes"] != nil {
		return nil
	}
	var projection struct{ Select []string }
	if json.Unmarshal(query, &projection) != nil || len(projection.Select) > 0 {
		return nil
	}
	fields["notes"] = json.RawMessage("true")
	out, _ := json.Marshal(fields) // it has just been unmarshaled
	return out
}

// failsWithNotes says whether a query may succeed if it is repeated without notes, which nodes of earlier releases don't
// know.
func failsWithNotes(err error) bool {
	return errors.As(err, new(*client.InvalidArgumentError)) || errors.As(err, new(*client.FunctionError))
}

// hintRaw tells how to call a function that takes raw bytes.
func hintRaw(err error) error {
	if wrong := (*client.InvalidArgumentError)(nil); errors.As(err, &wrong) && strings.Contains(wrong.Reason, "takes codec raw") {
		return invalid("%s: send the argument with Content-Type: %s", wrong.Reason, rawType)
	}
	return err
}

// maxArgument is the length up to which arguments are read. The client's own limit is a little lower.
const maxArgument = 16 << 20

// targetOf takes the parameters that say what a function is called on. key is the target's key or home.
func targetOf(ctx context.Context, db *client.DB, p *parameters) (_ client.Target, keyspace string, key []byte, _ error) {
	name, inKeyspace := p.text("keyspace")
	key, onKey := p.bytes("key")
	home, atHome := p.bytes("home")
	if inKeyspace && !atHome && !onKey && !strings.Contains(name, ":") {
		scope, err := scopeOf(ctx, db, name, p)
		if err != nil {
			return nil, "", nil, err
		}
		home, atHome = scope.Prefix, scope.Prefix != nil
	}
	switch {
	case atHome && (onKey || !inKeyspace):
		p.fail("the call of a procedure takes the parameters keyspace and home, and no key")
	case !atHome && inKeyspace != onKey:
		p.fail("a call takes the parameters keyspace and key together, or none of them")
	case onKey:
		return db.Keyspace(name).Key(key), name, key, nil
	case atHome:
		return db.Keyspace(name).Home(home), name, home, nil
	}
	return db, "", nil, nil
}

// call calls a function: on a key and its group, as a procedure with a home key, or on nothing.
func (d *Door) call(db *client.DB, w http.ResponseWriter, r *http.Request) (err error) {
	p := parametersOf(r)
	target, name, key, err := targetOf(r.Context(), db, p)
	version := p.version()
	opts := []client.CallOption{warnInHeader(w)}
	if p.flag("read_only") {
		opts = append(opts, client.ReadOnly())
	}
	if err := cmp.Or(err, p.end()); err != nil {
		return err
	}
	argument, release, err := d.argument(w, r)
	defer release()
	if err := cmp.Or(err, d.checkWanted(r)); err != nil {
		return err
	}
	ctx, id := requestIDOf(r.Context())
	if id != nil {
		done, reused := d.used.claim(*id, d.userOf(r), [][]byte{[]byte(r.Method), []byte(r.PathValue("function")), []byte(name), key, argument, fmt.Append(nil, version)})
		if reused != nil {
			return reused
		}
		defer func() { done(err) }()
		opts = append(opts, client.WithRequestID(*id))
	}
	result, readOnly, err := callOf(r.WithContext(ctx), client.Version(version), target, argument, opts)
	if empty := (*json.SyntaxError)(nil); id != nil && errors.As(err, &empty) && empty.Offset == 0 {
		return errReused // a PUT or a DELETE was made under this id through another node: its result has no text
	}
	if readOnly {
		w.Header().Set("Locus-Read-Only", "true")
	}
	if err == nil {
		writeResult(w, r, result)
	}
	return err
}

// run runs a function over a keyspace or a table, or over a part of it. A map function has many results, which are sent
// as lines if the request asks for them.
func (d *Door) run(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	p := parametersOf(r)
	name, given := p.text("keyspace")
	scope, err := scopeOf(r.Context(), db, name, p)
	prefix, table := scope.ForRun()
	if prefix == nil { // beside a partition, it is left over and refused
		prefix, _ = p.bytes("prefix")
	}
	stream, version := p.flag("stream"), client.Version(p.version())
	at := client.AtTimestamp(timeOf(r.Context(), db, p, "at"))
	if !given {
		p.fail("a run needs the parameter keyspace")
	}
	if err := cmp.Or(p.end(), err); err != nil {
		return err
	}
	argument, release, err := d.argument(w, r)
	defer release()
	if err != nil {
		return err
	}
	span := db.Keyspace(scope.Keyspace).Prefix(prefix)
	if !stream {
		result, err := runOf(r, version, span, table, argument, at, warnInHeader(w))
		if err == nil {
			writeResult(w, r, result)
		}
		return err
	}
	if isRaw(r.Header) {
		return invalid("stream=true sends JSON lines and does not support raw outputs")
	}
	f := client.NewRangeFunc[json.RawMessage, json.RawMessage](r.PathValue("function"), version).InTable(table)
	out := &lines{w: w, r: r}
	for result, err := range f.Stream(r.Context(), span, argument, at, client.OnWarning(out.warn)) {
		if err != nil {
			return out.fail(err)
		}
		out.part = append(append(out.part, bytes.ReplaceAll(result, []byte("\n"), []byte(" "))...), '\n') // a line end in JSON is white space
		out.send(partBytes)
	}
	out.end()
	return nil
}

const warningHeader = "Locus-Warning"

func warnInHeader(w http.ResponseWriter) client.OnWarning {
	return func(text string) { w.Header().Add(warningHeader, text) }
}

// warn sends a warning about a stream. Few clients can read trailers, so a request may ask for lines of comment instead.
func (l *lines) warn(text string) {
	switch {
	case !l.begun:
		l.w.Header().Add(warningHeader, text)
	case l.r.Header.Get("Locus-Late-Warnings") == "inline":
		l.part = fmt.Appendf(l.part, "#%s\n", text)
	default:
		l.w.Header().Add(http.TrailerPrefix+warningHeader, text)
	}
}

// argument reads the argument of a function. Without a body it is null.
func (d *Door) argument(w http.ResponseWriter, r *http.Request) ([]byte, func(), error) {
	raw, check := isRaw(r.Header), checkJSON
	if raw {
		check = checkWhole
	}
	if err := check(r.Header); err != nil {
		return nil, func() {}, err
	}
	body, release, err := d.bodies.read(w, r, maxArgument)
	switch {
	case err != nil || raw:
		return body, release, err
	case len(body) == 0:
		return []byte("null"), release, nil
	case !json.Valid(body):
		return nil, release, invalid("the body is not JSON; a function that takes raw bytes gets them with Content-Type: %s", rawType)
	}
	return body, release, nil
}

func writeResult(w http.ResponseWriter, r *http.Request, result []byte) {
	if !isRaw(r.Header) {
		writeJSON(w, encoded(result))
		return
	}
	w.Header().Set("Content-Type", rawType)
	w.Header().Set("Content-Length", strconv.Itoa(len(result)))
	_, _ = w.Write(result) // a client that has gone needs no answer
}

// requestID returns a new id for Idempotency-Key. It is text, so that a shell needs no program to read it.
func (d *Door) requestID(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	id, err := db.NewRequestID(r.Context())
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "text/plain")
	_, _ = w.Write([]byte(id.String() + "\n")) // a client that has gone needs no answer
	return nil
}
