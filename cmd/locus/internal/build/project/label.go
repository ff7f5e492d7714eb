package project

import (
	"bytes"
	"encoding/binary"
	"os"
	"slices"
)

// labelName is the name of the custom section that ends a module, and names the app for which the module was built. As
// WebAssembly requires, the name follows its length.
const labelName = "\x09locus.app"

// Label adds the name of the project's app to its module, and writes the result to Output.
func (p *Project) Label(module []byte) ([]byte, error) {
	app, err := p.App()
	if err != nil {
		return nil, err
	}
	code, _ := CutLabel(module) // a build script may have kept the previous output
	module = slices.Concat(code, label(app))
	return module, os.WriteFile(p.Output, module, 0o644)
}

// CutLabel returns a module without its label, and the name in the label. The name is empty if there is no label.
func CutLabel(module []byte) (code []byte, app string) {
	_, name, _ := bytes.CutLast(module, []byte(labelName))
	if code, ok := bytes.CutSuffix(module, label(string(name))); ok {
		return code, string(name)
	}
	return module, ""
}

// label returns the custom section for an app: the ID 0, the size, and the contents.
func label(app string) []byte {
	contents := labelName + app
	return append(binary.AppendUvarint([]byte{0}, uint64(len(contents))), contents...)
}
