package fulltx

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"iter"
	"path/filepath"
	"reflect"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/txn"
)

var errRefused = errors.New("refused")

// recorder is a transaction and its hooks. Each of its reads returns one record.
type recorder struct {
	events    []string
	failAt    int // the number of the event that fails, from 1
	requested []Access
	bytesRead int
}

func (r *recorder) note(event string) error {
	if r.events = append(r.events, event); len(r.events) == r.failAt {
		return errRefused
	}
	return nil
}

func (r *recorder) Before(a *Access) error {
	r.requested = append(r.requested, *a)
	return r.note("before")
}

func (r *recorder) After(a *Access, err error) error {
	return errors.Join(err, r.note("after"), a.Each(func(a *Access) error {
		if a.Found {
			r.bytesRead += len(a.Value)
		}
		return nil
	}))
}

var x = []byte("x")

func (r *recorder) Get(string, []byte) ([]byte, bool, error) { return x, true, r.note("Get") }
func (r *recorder) GetMany(...txn.Key) ([][]byte, error)     { return [][]byte{x}, r.note("GetMany") }
func (r *recorder) Expiry(string, []byte) (time.Time, error) { return time.Now(), r.note("Expiry") }
func (r *recorder) Put(string, []byte, []byte) error         { return r.note("Put") }
func (r *recorder) Add(string, []byte, int64) error          { return r.note("Add") }
func (r *recorder) Delete(string, []byte) error              { return r.note("Delete") }
func (r *recorder) Write(txn.Write) error                    { return r.note("Write") }
func (r *recorder) Send(txn.Message) error                   { return r.note("Send") }

func (r *recorder) GetForUpdate(string, []byte) ([]byte, bool, error) {
	return x, true, r.note("GetForUpdate")
}

func (r *recorder) Scan(string, txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) { yield(txn.Record{Key: x, Value: x}, r.note("Scan")) }
}

// example returns a value in which all strings and byte slices are "x".
func example(t reflect.Type) reflect.Value {
	v := reflect.New(t).Elem()
	switch t.Kind() {
	case reflect.String, reflect.Uint8:
		return reflect.ValueOf('x').Convert(t)
	case reflect.Slice:
		return reflect.Append(v, example(t.Elem()))
	case reflect.Struct:
		for i := range t.NumField() {
			if f := v.Field(i); f.CanSet() {
				f.Set(example(f.Type()))
			}
		}
	}
	return v
}

// call calls a method with examples, and returns its results, or the last pair that it yields.
func call(tx Tx, name string) (results []reflect.Value, err error) {
	method := reflect.ValueOf(tx).MethodByName(name)
	var args []reflect.Value
	for i := range method.Type().NumIn() {
		args = append(args, example(method.Type().In(i)))
	}
	if method.Type().IsVariadic() {
		results = method.CallSlice(args)
	} else {
		results = method.Call(args)
	}
	if results[0].Kind() == reflect.Func {
		for record, err := range results[0].Seq2() {
			results = []reflect.Value{record, err}
		}
	}
	err, _ = results[len(results)-1].Interface().(error)
	return results[:len(results)-1], err
}

func TestEveryOperationPassesThroughTheHooks(t *testing.T) {
	want := map[string]struct {
		access    Access
		bytesRead int
	}{
		"Get":          {Access{Kind: Read, Keyspace: "x", Key: x}, 1},
		"GetForUpdate": {Access{Kind: Read, Reserve: true, Keyspace: "x", Key: x}, 1},
		"GetMany":      {Access{Kind: Read, Batch: true, Keys: []txn.Key{{Keyspace: "x", Key: x}}}, 1},
		"Expiry":       {Access{Kind: Read, Metadata: true, Keyspace: "x", Key: x}, 0},
		"Scan":         {Access{Kind: ReadSpan, Keyspace: "x", Key: x, End: x}, 1},
		"Put":          {Access{Kind: Write, Keyspace: "x", Key: x, Value: x}, 0},
		"Write":        {Access{Kind: Write, Keyspace: "x", Key: x, Value: x}, 0},
		"Delete":       {Access{Kind: Write, Keyspace: "x", Key: x}, 0},
		"Add":          {Access{Kind: Add, Keyspace: "x", Key: x}, 0},
		"Send":         {Access{Kind: Send, Keyspace: "x", Key: x, Function: "x", Value: x}, 0},
	}
	for method := range reflect.TypeFor[*Wrapper]().Methods() {
		name := method.Name
		t.Run(name, func(t *testing.T) {
			r := new(recorder)
			w := Wrap(r, r)
			_, err := call(&w, name)
			require.NoError(t, err)
			events := []string{"before", name, "after"}
			if want[name].access.Kind == ReadSpan {
				events = append(events, "before", "after") // the step that finds the end
			}
			require.Equal(t, events, r.events)
			require.Equal(t, want[name].access, r.requested[0])
			require.Equal(t, want[name].bytesRead, r.bytesRead)

			for i, event := range events {
				*r = recorder{failAt: i + 1}
				results, err := call(&w, name)
				require.ErrorIs(t, err, errRefused, "event %d", i)
				for _, result := range results {
					require.Zero(t, result.Interface(), "a failure of event %d must hide the records", i)
				}
				if event == name {
					i++ // After sees the transaction's error
				}
				require.Equal(t, events[:i+1], r.events)
			}
		})
	}
}

// Reflection cannot list the types of a package, so this test reads its source.
func TestTxHasEveryInterfaceOfPackageTxn(t *testing.T) {
	paths, err := filepath.Glob("../../../txn/*.go")
	require.NoError(t, err)
	var declared, joined []string
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		require.NoError(t, err)
		for node := range ast.Preorder(file) {
			if it, ok := node.(*ast.InterfaceType); ok {
				for _, method := range it.Methods.List {
					for _, name := range method.Names {
						declared = append(declared, name.Name)
					}
				}
			}
		}
	}
	for method := range reflect.TypeFor[Tx]().Methods() {
		joined = append(joined, method.Name)
	}
	require.ElementsMatch(t, declared, joined)
}

func TestMissingOperationsAreUnsupported(t *testing.T) {
	r := new(recorder)
	w := Wrap(struct{ txn.Tx }{r}, r)
	for method := range reflect.TypeFor[Tx]().Methods() {
		_, required := reflect.TypeFor[txn.Tx]().MethodByName(method.Name)
		_, err := call(&w, method.Name)
		require.Equal(t, !required, errors.Is(err, errors.ErrUnsupported), method.Name)
	}
}

// amending is a hook that makes the changes to an access that permissions need, and a transaction that keeps a message.
type amending struct {
	recorder
	sent txn.Message
}

func (*amending) Before(a *Access) error {
	a.Reserve, a.Value = false, []byte("granted")
	return nil
}

func (r *amending) Send(m txn.Message) error {
	r.sent = m
	return nil
}

func TestBeforeAmendsAnAccess(t *testing.T) {
	r := new(amending)
	w := Wrap(r, r)
	_, err := call(&w, "GetForUpdate")
	require.NoError(t, err)
	require.Equal(t, []string{"Get", "after"}, r.events)
	require.NoError(t, w.Send(txn.Message{Argument: x}))
	require.Equal(t, "granted", string(r.sent.Argument))
}

func TestEachRestoresABatch(t *testing.T) {
	for _, outcome := range []error{nil, errRefused} {
		want := Access{Kind: Read, Batch: true, Keys: []txn.Key{{Keyspace: "a"}, {Keyspace: "b"}}, Values: [][]byte{x, nil}}
		a := want
		require.Equal(t, outcome, a.Each(func(*Access) error { return outcome }))
		require.Equal(t, want, a)
	}
}

// layer is the hooks of one wrapper among several. It notes what it sees in a shared recorder.
type layer struct {
	name string
	*recorder
}

func (l layer) Before(a *Access) error { return l.note(fmt.Sprint(l.name, " before ", a.Kind)) }

func (l layer) After(a *Access, err error) error {
	return cmp.Or(err, l.note(fmt.Sprint(l.name, " after ", a.Kind, err)))
}

// A chain is only faster than separate wrappers. Wherever an access fails, each hook sees what it would see in them.
func TestAChainCallsTheHooksAsSeparateWrappersDo(t *testing.T) {
	eventsOf := func(method string, failAt int, between func(*Wrapper) txn.Tx) ([]string, error) {
		r := &recorder{failAt: failAt}
		w := new(Wrap(r, layer{"inner", r}))
		for _, name := range []string{"middle", "outer"} {
			w = new(Wrap(between(w), layer{name, r}))
		}
		_, err := call(w, method)
		return r.events, err
	}
	chained := func(w *Wrapper) txn.Tx { return w }
	separate := func(w *Wrapper) txn.Tx { return struct{ Tx }{w} }

	for method := range reflect.TypeFor[Tx]().Methods() {
		all, _ := eventsOf(method.Name, 0, separate)
		for failAt := range len(all) + 1 {
			want, wantErr := eventsOf(method.Name, failAt, separate)
			got, err := eventsOf(method.Name, failAt, chained)
			require.Equal(t, wantErr, err)
			require.Equal(t, want, got, "%s fails at event %d", method.Name, failAt)
		}
	}
}

func TestScansReleaseTheLocks(t *testing.T) {
	for name, body := range map[string]func(Tx){
		"break":       func(Tx) {},
		"nested scan": func(tx Tx) { _, _ = call(tx, "Scan") },
		"panic":       func(Tx) { panic(errRefused) },
		"Goexit":      func(Tx) { runtime.Goexit() },
		"pulled scan": func(tx Tx) {
			next, stop := iter.Pull2(tx.Scan("x", txn.Span{}))
			defer stop()
			_, _, _ = next()
			_ = tx.Put("x", x, x)
		},
	} {
		r := new(recorder)
		inner := Wrap(r, r)
		outer := Wrap(&inner, r)
		done := make(chan any)
		go func() {
			defer func() { done <- recover() }()
			for range outer.Scan("x", txn.Span{}) {
				body(&outer)
				break
			}
		}()
		require.Equal(t, name == "panic", <-done != nil, name)
		require.True(t, outer.mu.TryLock(), name)
	}
}
