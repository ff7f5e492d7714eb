// Package bare is the low-level Go SDK for WebAssembly guests: its functions take and return bytes, and accumulators
// encode themselves. Most guests use package udf/guest, which builds typed functions on this package. Use bare for
// guests that must be small and fast: it imports neither encoding/json nor fmt nor reflection, which makes a module of
// about 1.8 MB instead of 3.2 MB and halves the time to compile it.
//
// A guest registers its functions in an init function, because the host never calls main:
//
//	func init() {
//		bare.HandleRange("count", bare.CodecRaw, func([]byte) (bare.Fold, error) { return new(count), nil })
//	}
//
//	func main() {}
//
// Build it with
//
//	GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -o count.wasm
//
// The package also compiles on other systems than wasip1, without the exports that a host calls. There Invoke, Begin
// and BeginMap run the functions against any Host, as tests do (package guesttest).
//
// A guest runs on one goroutine. It must not start goroutines that outlive a call, because they don't run between
// calls. A panic ends the call with an error and discards the instance.
//
// Start reading at Handle and HandleRange. export_wasip1.go implements the ABI of docs/reference/abi.md.
package bare
