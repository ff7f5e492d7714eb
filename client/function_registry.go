package client

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// FunctionInfo describes one version of a function.
type FunctionInfo struct {
	Name    string
	Version uint32
	Kind    string // pure, read-only, read-write, range, map
	Codec   string // raw, json, proto; empty: registered by a release that did not record it
	Runtime string // native, wasm
	Hash    string // SHA-256 of the module, hexadecimal; empty for native
	Size    uint64
	Active  bool // calls without an explicit version run it
	// Previous: this version was active before the current one, and RollbackFunction would activate it again.
	Previous   bool
	Registered time.Time // zero: native, or not recorded
	// These describe a function of an app.
	Partition string // the field of the argument that names the home, as in "tenant:string"; empty: none
	Confined  bool   // a grant on that partition is enough to call it
	Internal  bool   // only the app and its administrators may call it
}

// FunctionDetails describes all versions of a function, and which nodes are ready to run them.
type FunctionDetails struct {
	Versions []FunctionInfo // sorted by version
	Nodes    []FunctionNode // sorted by store
}

// FunctionNode says which versions of a function a node is ready to run.
type FunctionNode struct {
	Store    StoreID
	Native   bool     // the function is part of the node's program
	Compiled []uint32 // versions that the node can run without fetching and compiling them first
	Silent   bool     // the node did not answer, so the other fields are unknown
}

// RegisterOption is an option of RegisterModule and RegisterFunction.
type RegisterOption interface{ applyRegister(*registerOptions) }

type registerOptions struct {
	inactive bool
	onStage  func(string)
}

type registerOption func(*registerOptions)

func (f registerOption) applyRegister(o *registerOptions) { f(o) }

// Inactive makes a registration keep the active versions. A new version runs only for calls that name it (see
// Version), until it is activated.
func Inactive() RegisterOption { return registerOption(func(o *registerOptions) { o.inactive = true }) }

// OnRegisterStage makes RegisterModule call f whenever it begins to wait for something else, such as "compiling the
// module". The text is for people, and may change. RegisterFunction reports no stages.
func OnRegisterStage(f func(stage string)) RegisterOption {
	return registerOption(func(o *registerOptions) { o.onStage = f })
}

// RegisterModule is RegisterFunction for all functions that a module declares, under their declared names. It returns
// their versions, ordered by name. All of them are added and activated, or none, and each node switches to all of them
// at one moment. Functions that the module does not declare stay as they are.
//
// Registering a module again activates the versions that it already has. That is how to roll a deployment back, to
// activate one that was Inactive, and to settle an *AmbiguousError.
func (db *DB) RegisterModule(ctx context.Context, module []byte, opts ...RegisterOption) ([]FunctionInfo, error) {
	return db.RegisterApp(ctx, "", module, opts...)
}

// maxAppRegistrations bounds the attempts of RegisterApp whose outcome is unknown.
const maxAppRegistrations = 3

// RegisterApp is RegisterModule for a module that defines an app. Its functions get names such as "tickets:reserve", and can
// access only that app. It needs the permission admin on the app's two keyspaces. It is one step of "locus deploy", and
// creates no tables, queues, triggers or schedules.
func (db *DB) RegisterApp(ctx context.Context, app string, module []byte, opts ...RegisterOption) ([]FunctionInfo, error) {
	if len(module) > api.MaxArgument { // the nodes check smaller ones against their own limit
		return nil, &LimitError{What: "size of the module", Limit: api.MaxModule, Got: int64(len(module))}
	}
	o := applyAll(opts, RegisterOption.applyRegister)
	report := func(stage string) {
		if o.onStage != nil && stage != "" {
			o.onStage(stage)
		}
	}
	register := func(ctx context.Context, c service) (all []*locuspb.FunctionInfo, err error) {
		report("uploading the module")
		stream, err := c.RegisterModule(ctx, &locuspb.RegisterModuleRequest{Module: module, Inactive: o.inactive, App: app})
		for err == nil {
			var m *locuspb.RegisterModuleResponse
			m, err = stream.Recv()
			report(m.GetStage())
			all = append(all, m.GetFunctions()...)
		}
		if len(all) > 0 { // the result has arrived, however the stream has ended
			return all, nil
		}
		return nil, err
	}

	// An app's registration is safe to repeat, because nodes activate only the module that its last deploy has recorded.
	// The call does not count as repeatable, because that would limit each attempt to less than a compilation takes.
	for attempt := 1; ; attempt++ {
		all, err := call(ctx, db, false, ifSupported(db, "registering a whole module", register))
		if err == nil {
			return convert(all, functionInfo), nil
		}
		if app == "" || attempt == maxAppRegistrations || ctx.Err() != nil || !errors.As(err, new(*AmbiguousError)) {
			return nil, public(err, nil)
		}
	}
}

// RegisterFunction stores a WebAssembly module, of up to 8 MiB by default, as the next version of a function, and
// activates it as ActivateFunction does. If the function already has a version with the same module, no new version
// is made, and that one is returned.
func (db *DB) RegisterFunction(ctx context.Context, name string, module []byte, opts ...RegisterOption) (FunctionInfo, error) {
	if err := checkFunction(name); err != nil {
		return FunctionInfo{}, err
	}
	if len(module) > api.MaxArgument { // the nodes check smaller ones against their own limit
		return FunctionInfo{}, &LimitError{What: fmt.Sprintf("size of the module of function %q", name), Limit: api.MaxModule, Got: int64(len(module))}
	}
	req := &locuspb.RegisterFunctionRequest{Name: name, Module: module, Inactive: applyAll(opts, RegisterOption.applyRegister).inactive}
	m, err := call(ctx, db, false, rpc(service.RegisterFunction, req))
	if err != nil {
		return FunctionInfo{}, public(err, nil)
	}
	return functionInfo(m.GetFunction()), nil
}

// ActivateFunction makes a version of a function the active one, which calls without an explicit version run. It may
// be older or newer than the current one. before is the version that was active until then; 0 if there was none.
//
// Every call and run that begins after ActivateFunction has returned uses the new version, on any node. Calls that
// began earlier finish with the version that they began with. To guarantee this, ActivateFunction waits until all
// nodes have the change. A node that is cut off from the others runs no call without an explicit version
// until it has the change.
//
// An *AmbiguousError says that the change may not have been made, or that some nodes may not have it yet. Activate
// the version again to be sure.
func (db *DB) ActivateFunction(ctx context.Context, name string, version uint32) (before uint32, err error) {
	if version == 0 {
		return 0, &InvalidArgumentError{Reason: "function versions start at 1"}
	}
	_, before, err = db.activate(ctx, name, version)
	return before, err
}

// RollbackFunction activates the version that was active before the current one, among those that still exist. A
// second call therefore reverts the first. now is the version that is active after the call, and before the one that
// was. For calls it has the same guarantees as ActivateFunction.
func (db *DB) RollbackFunction(ctx context.Context, name string) (now FunctionInfo, before uint32, err error) {
	return db.activate(ctx, name, 0)
}

func (db *DB) activate(ctx context.Context, name string, version uint32) (now FunctionInfo, before uint32, err error) {
	req := &locuspb.ActivateFunctionRequest{Name: name, Version: version}
	m, err := call(ctx, db, false, rpc(service.ActivateFunction, req))
	if err != nil {
		return FunctionInfo{}, 0, public(err, nil)
	}
	return functionInfo(m.GetFunction()), m.GetBefore(), nil
}

// RemoveFunction removes a function with all its versions, and returns them. If the name is registered again, the
// version numbers go on from the last one.
//
// Calls and runs that begin after RemoveFunction has returned fail with *FunctionNotFoundError. Those that began
// earlier end normally, or with that error if a node would have to fetch the module again. They never return a
// partial result.
func (db *DB) RemoveFunction(ctx context.Context, name string) ([]FunctionInfo, error) {
	return db.remove(ctx, name, 0)
}

// RemoveFunctionVersion removes one version of a function. The active version can't be removed. See RemoveFunction
// for the effect on calls.
func (db *DB) RemoveFunctionVersion(ctx context.Context, name string, version uint32) error {
	if version == 0 {
		return &InvalidArgumentError{Reason: "function versions start at 1"}
	}
	_, err := db.remove(ctx, name, version)
	return err
}

func (db *DB) remove(ctx context.Context, name string, version uint32) ([]FunctionInfo, error) {
	m, err := call(ctx, db, false, rpc(service.RemoveFunction, &locuspb.RemoveFunctionRequest{Name: name, Version: version}))
	if err != nil {
		return nil, public(err, nil)
	}
	return convert(m.Removed, functionInfo), nil
}

// Functions lists the functions of the cluster: all versions of the registered ones, and the native ones of the node
// that answers.
func (db *DB) Functions(ctx context.Context) ([]FunctionInfo, error) {
	m, err := call(ctx, db, true, rpc(service.ListFunctions, &locuspb.ListFunctionsRequest{}))
	if err != nil {
		return nil, public(err, nil)
	}
	return convert(m.Functions, functionInfo), nil
}

// DescribeFunction returns all versions of a function, and which nodes are ready to run them.
func (db *DB) DescribeFunction(ctx context.Context, name string) (FunctionDetails, error) {
	m, err := call(ctx, db, true, rpc(service.DescribeFunction, &locuspb.DescribeFunctionRequest{Name: name}))
	if err != nil {
		return FunctionDetails{}, public(err, nil)
	}
	d := FunctionDetails{Versions: convert(m.Versions, functionInfo)}
	for _, n := range m.Nodes {
		d.Nodes = append(d.Nodes, FunctionNode{StoreID(n.GetStoreId()), n.GetNative(), n.GetCompiled(), n.GetSilent()})
	}
	return d, nil
}

func functionInfo(f *locuspb.FunctionInfo) FunctionInfo {
	i := FunctionInfo{
		Name: f.GetName(), Version: f.GetVersion(), Kind: f.GetKind(), Codec: f.GetCodec(), Runtime: f.GetRuntime(), Hash: f.GetHash(),
		Size: f.GetSize(), Active: f.GetActive(), Previous: f.GetPrevious(),
		Partition: f.GetPartition(), Confined: f.GetConfined(), Internal: f.GetInternal(),
	}
	if t := f.GetRegistered(); t != 0 {
		i.Registered = Timestamp(t).Time()
	}
	return i
}

// FunctionModule returns the WebAssembly module of a version of a function. hash is its FunctionInfo.Hash.
func (db *DB) FunctionModule(ctx context.Context, hash string) ([]byte, error) {
	sum, err := hex.DecodeString(hash)
	if err != nil || len(sum) == 0 {
		return nil, &InvalidArgumentError{Reason: "a module is named by the SHA-256 of its bytes, in hexadecimal"}
	}
	m, err := call(ctx, db, true, rpc(service.FetchModule, &locuspb.FetchModuleRequest{Hash: sum}))
	if err != nil {
		return nil, public(err, nil)
	}
	return m.GetModule(), nil
}
