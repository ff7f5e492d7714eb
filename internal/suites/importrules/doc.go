// Package importrules has the rules for imports between the components of Locus, and the test that enforces them.
//
// The components of the repository (api, client, server, raftstore, placement, udf, cmd, internal and so on) are kept
// apart so that each can be read, tested and simulated by itself. The core components work on values and reach disk,
// network and time through small interfaces. Only server connects them. Single imports that seem convenient would undo
// this step by step, so an import against the rules fails a test.
//
// The rules are in rules.go. The checker reads the imports of every Go file of the module, whatever its build
// constraints, so it covers WebAssembly guests and all platforms:
//
//	go test -run TestImportRules ./internal/suites/importrules
//
// It checks direct imports only. Indirect ones follow from them: a component that imports no other component but api
// can reach through it only what api may import.
//
// Other tests of the repository's structure are here too. They limit the methods of the central types and the test binaries
// that link a node, check the comments of aliases, and refuse a new importable package that users do not need.
package importrules
