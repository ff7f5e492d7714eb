// Package appguest makes modules of apps for tests. They need no compiler, and a node loads them in milliseconds.
package appguest

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"strings"
)

//go:embed testdata/guest.wasm
var guest []byte

// Module returns a module for a definition, which is the JSON of an appdef.App. Its functions are procedures, or views
// if their names begin with "view". Each runs the tx_do operations in the array "ops" of its argument, and returns
// their results.
//
// A script such as `tally=[{"op": ...}]` gives a function fixed operations, in which $ stands for the argument. With
// the script "f=!7sold out", the function f fails with that code and message, and with the argument as its data.
func Module(definition string, scripts ...string) []byte {
	var app struct{ Functions []struct{ Name string } }
	if err := json.Unmarshal([]byte(definition), &app); err != nil {
		panic(err)
	}

	manifest := "locus 1\napp " + strings.Join(strings.Fields(definition), " ") + "\n"
	bodies := ""
	for _, f := range app.Functions {
		kind := " procedure"
		if strings.HasPrefix(f.Name, "view") {
			kind = " view"
		}
		manifest += "function " + f.Name + kind + " json\n"
		bodies += "\x00"
		for _, script := range scripts {
			if body, ok := strings.CutPrefix(script, f.Name+"="); ok {
				bodies += body
			}
		}
	}

	// The guest has an array of tildes, whose beginning is overwritten with the manifest and with the script of each
	// function. A zero byte ends each of these texts.
	texts := []byte(manifest + bodies + "\x00")
	return bytes.Replace(guest, bytes.Repeat([]byte("~"), len(texts)), texts, 1)
}
