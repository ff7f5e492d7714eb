// Package openapitest checks the HTTP requests and answers of tests against the OpenAPI description that nodes serve. It is a
// module of its own, so that the main module does not depend on the validator. The tests of the main module record their
// exchanges (package internal/testutil/httprecord), and TestRecordedExchanges checks them.
//
// Every answer must be as described, without a field that the description lacks. Every request that a node accepts must be
// as described too, so a test may send a wrong request to see it refused.
package openapitest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"

	httpdoor "github.com/locuskv/locus/server/doors/http"
)

const (
	jsonType   = "application/json"
	linesType  = "application/x-ndjson"
	eventsType = "text/event-stream"
	formType   = "application/x-www-form-urlencoded"
)

// description panics unless the description is valid OpenAPI.
var description = sync.OnceValue(func() *openapi3.T {
	doc, err := openapi3.NewLoader().LoadFromData([]byte(httpdoor.OpenAPI))
	if err == nil {
		err = doc.Validate(context.Background())
	}
	if err != nil {
		panic(err)
	}
	for _, path := range doc.Paths.Map() {
		for _, operation := range path.Operations() {
			for _, answer := range operation.Responses.Map() {
				for _, content := range answer.Value.Content {
					forbidOtherFields(content.Schema)
				}
			}
		}
	}
	return doc
})

// forbidOtherFields makes a schema strict. The served one is not, so that generated clients accept the fields of later releases.
func forbidOtherFields(ref *openapi3.SchemaRef) {
	if ref == nil {
		return
	}
	s := ref.Value
	for _, field := range s.Properties {
		s.AdditionalProperties.Has = new(false)
		forbidOtherFields(field)
	}
	for _, alternative := range s.OneOf {
		forbidOtherFields(alternative)
	}
	forbidOtherFields(s.Items)
}

// Routes lists the operations of the description, as "METHOD pattern".
func Routes() (routes []string) {
	for pattern, path := range description().Paths.Map() {
		for method := range path.Operations() {
			routes = append(routes, method+" "+pattern)
		}
	}
	return routes
}

// Transport returns a transport that fails the test if a request below /v1/ or its answer is not as described. Bodies are
// checked while they are read, so a stream need not end.
func Transport(t testing.TB, next http.RoundTripper) http.RoundTripper { return transport{t, next} }

type transport struct {
	t    testing.TB
	next http.RoundTripper
}

func (t transport) RoundTrip(r *http.Request) (_ *http.Response, err error) {
	if !strings.HasPrefix(r.URL.Path, "/v1/") {
		return t.next.RoundTrip(r)
	}
	var sent []byte
	if r = r.Clone(r.Context()); r.Body != nil && r.Body != http.NoBody {
		sent, err = io.ReadAll(r.Body)
		if err = errors.Join(err, r.Body.Close()); err != nil {
			return nil, err
		}
		r.Body = io.NopCloser(bytes.NewReader(sent))
	}
	resp, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	report := func(err error) {
		if err != nil {
			t.t.Errorf("%s %.200s with the status %d is not as openapi.json describes it: %.2000v", r.Method, r.URL, resp.StatusCode, err)
		}
	}
	kind, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	content, err := check(r, sent, resp)
	report(err)
	if content == nil || r.Method == http.MethodHead {
		return resp, nil
	}
	if content[kind] == nil {
		report(fmt.Errorf("the answer has the type %q", kind))
	} else if kind == jsonType || kind == linesType || kind == eventsType {
		resp.Body = &body{ReadCloser: resp.Body, kind: kind, schema: content[kind].Schema.Value, report: report}
	}
	return resp, nil
}

// check checks a request, and the status and the headers of its answer. It returns what the body of the answer may be.
func check(r *http.Request, sent []byte, resp *http.Response) (openapi3.Content, error) {
	route, values := routeOf(r)
	if route == nil {
		if resp.StatusCode < http.StatusBadRequest {
			return nil, errors.New("there is no such operation")
		}
		return description().Components.Responses["Error"].Value.Content, nil
	}
	options := &openapi3filter.Options{
		AuthenticationFunc: openapi3filter.NoopAuthenticationFunc, IncludeResponseStatus: true, ExcludeResponseBody: true,
		ExcludeRequestBody: true, SkipSettingDefaults: true,
	}
	in := &openapi3filter.RequestValidationInput{Request: r.Clone(context.Background()), PathParams: values, Route: route, Options: options}
	if resp.StatusCode < http.StatusBadRequest {
		if err := checkRequest(in, sent); err != nil {
			return nil, err
		}
	}
	out := &openapi3filter.ResponseValidationInput{RequestValidationInput: in, Status: resp.StatusCode, Header: resp.Header, Options: options}
	answer := route.Operation.Responses.Status(resp.StatusCode)
	if answer == nil {
		return nil, errors.New("the operation has no such status")
	}
	return answer.Value.Content, openapi3filter.ValidateResponse(context.Background(), out)
}

func checkRequest(in *openapi3filter.RequestValidationInput, sent []byte) error {
	r, operation := in.Request, in.Route.Operation
	for name := range r.URL.Query() {
		if operation.Parameters.GetByInAndName(openapi3.ParameterInQuery, name) == nil {
			return fmt.Errorf("the operation has no parameter %q", name)
		}
	}
	// A node takes the default types of curl and of fetch for JSON. Any other body is bytes, which have no rules.
	kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	r.Body = io.NopCloser(bytes.NewReader(sent))
	if described := operation.RequestBody; described != nil && described.Value.Content[jsonType] != nil &&
		(kind == "" || kind == formType || kind == "text/plain" || kind == jsonType) {
		r.Header.Set("Content-Type", jsonType)
		if len(sent) == 0 { // with a type, the library would decode it instead of taking it for omitted
			r.Header.Del("Content-Type")
		}
		in.Options.ExcludeRequestBody = false
	}
	return openapi3filter.ValidateRequest(context.Background(), in)
}

// routeOf finds the operation of a request, and the values in its path; nil if there is none.
func routeOf(r *http.Request) (*routers.Route, map[string]string) {
	doc, got := description(), strings.Split(r.URL.EscapedPath(), "/")
	for pattern, path := range doc.Paths.Map() {
		want, values := strings.Split(pattern, "/"), map[string]string{}
		operation := path.Operations()[r.Method]
		fits := operation != nil && len(want) == len(got)
		for i := 0; fits && i < len(want); i++ {
			if name, variable := strings.CutPrefix(want[i], "{"); variable {
				values[strings.TrimSuffix(name, "}")], _ = url.PathUnescape(got[i])
			} else {
				fits = want[i] == got[i]
			}
		}
		if fits {
			return &routers.Route{Spec: doc, Path: pattern, PathItem: path, Method: r.Method, Operation: operation}, values
		}
	}
	return nil, nil
}

// body checks each line or event of an answer when it is complete, and a JSON value at its end.
type body struct {
	io.ReadCloser
	kind   string
	schema *openapi3.Schema
	report func(error)
	rest   []byte // read, but not checked yet
}

func (b *body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.rest = append(b.rest, p[:n]...)
	if end := map[string]string{linesType: "\n", eventsType: "\n\n"}[b.kind]; end != "" {
		for unit, rest, found := bytes.Cut(b.rest, []byte(end)); found; unit, rest, found = bytes.Cut(b.rest, []byte(end)) {
			b.report(b.check(unit))
			b.rest = rest
		}
	} else if err == io.EOF && b.rest != nil {
		b.report(b.check(b.rest))
		b.rest = nil
	}
	return n, err
}

func (b *body) check(unit []byte) error {
	if b.kind != eventsType {
		var value any
		if err := json.Unmarshal(unit, &value); err != nil {
			return err
		}
		return b.schema.VisitJSON(value, openapi3.VisitAsResponse())
	}
	event := map[string]any{}
	for line := range strings.SplitSeq(string(unit), "\n") {
		name, text, _ := strings.Cut(line, ": ")
		value := any(text)
		if name == "data" {
			if err := json.Unmarshal([]byte(text), &value); err != nil {
				return err
			}
		}
		if name != "" { // otherwise it is a comment
			event[name] = value
		}
	}
	if len(event) == 0 {
		return nil
	}
	return b.schema.VisitJSON(event, openapi3.VisitAsResponse())
}
