package jsbuild

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	esbuild "github.com/evanw/esbuild/pkg/api"

	"github.com/locuskv/locus/udf"
)

const (
	sdkPackage = "@locuskv/functions"
	// sdkPrefix begins esbuild's names for the files that are not the user's.
	sdkPrefix = sdkSpace + ":"
	sdkSpace  = "locus"

	importHooks = `import {register} from "` + sdkPackage + `/runtime/hooks.js";`
	installURL  = `self.URL = require("core-js-pure/web/url"); self.URLSearchParams = require("core-js-pure/web/url-search-params");`
)

// script is a project as one file of JavaScript.
type script struct {
	code   []byte
	lines  *lineTable
	inputs []string
}

func bundle(entry string, log io.Writer) (*script, error) {
	project := projectOf(entry)
	quoted, _ := json.Marshal(entry) // a string can always be encoded
	options := esbuild.BuildOptions{
		Stdin: &esbuild.StdinOptions{
			Contents:   fmt.Sprintf(importHooks+`import * as all from %s; register(all);`, quoted),
			ResolveDir: project, Sourcefile: sdkPrefix + "start",
		},
		AbsWorkingDir: project, Outfile: "bundle.js", Bundle: true, Metafile: true, Format: esbuild.FormatIIFE, Target: esbuild.ES2024,
		// The variants of libraries for browsers need nothing from Node.js.
		Platform: esbuild.PlatformBrowser, Define: map[string]string{"process.env.NODE_ENV": `"production"`},
		Sourcemap: esbuild.SourceMapExternal, SourcesContent: esbuild.SourcesContentExclude, LegalComments: esbuild.LegalCommentsNone,
		KeepNames: true, // bundling renames classes that refer to themselves, and names that occur in several files
		Plugins:   []esbuild.Plugin{{Name: sdkSpace, Setup: provideSDK}, {Name: "json", Setup: parseJSONFiles}, {Name: "sources", Setup: preferSources}},
	}
	built := esbuild.Build(options)
	if len(built.Errors) == 0 && usesURL(options) {
		options.Stdin.Contents = fmt.Sprintf(importHooks+installURL+`register(require(%s));`, quoted)
		if withURL := esbuild.Build(options); len(withURL.Errors) == 0 {
			built = withURL
		} else {
			fmt.Fprintln(log, `warning: the code or a library refers to URL or URLSearchParams, which need "npm install core-js-pure"; `+
				"without it, validators such as z.url() reject every value")
		}
	}
	if len(built.Errors) > 0 {
		return nil, errors.New(strings.Join(describe(built.Errors), "\n"))
	}
	for _, warning := range describe(built.Warnings) {
		fmt.Fprintln(log, "warning:", warning)
	}
	s := new(script)
	var meta struct{ Inputs map[string]struct{} }
	err := json.Unmarshal([]byte(built.Metafile), &meta)
	for name := range meta.Inputs {
		if !strings.HasPrefix(name, sdkPrefix) {
			s.inputs = append(s.inputs, filepath.Join(project, name))
		}
	}
	slices.Sort(s.inputs)
	for _, file := range built.OutputFiles {
		if name := filepath.Base(file.Path); name == "bundle.js" {
			s.code = file.Contents
		} else if name == "bundle.js.map" && err == nil {
			s.lines, err = newLineTable(file.Contents)
		}
	}
	return s, err
}

// usesURL reports whether a bundle refers to the global URL or URLSearchParams. Other bundles go without them, because each
// call copies the heap.
func usesURL(o esbuild.BuildOptions) bool {
	const mark = "globalThis.URL"
	o.Define, o.Sourcemap = map[string]string{"URL": mark, "URLSearchParams": mark}, esbuild.SourceMapNone
	return slices.ContainsFunc(esbuild.Build(o).OutputFiles, func(f esbuild.OutputFile) bool { return bytes.Contains(f.Contents, []byte(mark)) })
}

// localClosure matches the SDK's local arrow functions. KeepNames would spend 6,000 fuel each time that one is created, but
// it skips those in a conditional expression.
var localClosure = regexp.MustCompile(`(?m)^( +const \w+ = )(\(.*=>)`)

// provideSDK bundles the SDK of this binary instead of the project's copy, because it must fit the adapter.
func provideSDK(b esbuild.PluginBuild) {
	found := func(file string) (esbuild.OnResolveResult, error) {
		return esbuild.OnResolveResult{Namespace: sdkSpace, Path: strings.TrimSuffix(file, ".js") + ".ts"}, nil
	}
	b.OnResolve(esbuild.OnResolveOptions{Filter: "^" + sdkPackage + "($|/)"}, func(a esbuild.OnResolveArgs) (esbuild.OnResolveResult, error) {
		if file, ok := strings.CutPrefix(a.Path, sdkPackage+"/"); ok {
			return found(file)
		}
		return found("index")
	})
	b.OnResolve(esbuild.OnResolveOptions{Filter: ".", Namespace: sdkSpace}, func(a esbuild.OnResolveArgs) (esbuild.OnResolveResult, error) {
		return found(path.Join(path.Dir(a.Importer), a.Path))
	})
	b.OnLoad(esbuild.OnLoadOptions{Filter: ".", Namespace: sdkSpace}, func(a esbuild.OnLoadArgs) (esbuild.OnLoadResult, error) {
		text, err := fs.ReadFile(udf.GuestSources(), path.Join("guest/typescript", a.Path))
		text = localClosure.ReplaceAll(text, []byte("$1 false ? 0 : $2"))
		return esbuild.OnLoadResult{Contents: new(string(text)), Loader: esbuild.LoaderTS}, err
	})
}

// preferSources resolves "./x.js" to x.ts if there is one, as tsc does. esbuild would take an outdated x.js that tsc has
// once written beside it.
func preferSources(b esbuild.PluginBuild) {
	b.OnResolve(esbuild.OnResolveOptions{Filter: `^\..*\.[mc]?js$`, Namespace: "file"}, func(a esbuild.OnResolveArgs) (esbuild.OnResolveResult, error) {
		source := strings.TrimSuffix(a.Path, "js") + "ts"
		if _, err := os.Stat(filepath.Join(a.ResolveDir, source)); err != nil || strings.Contains(a.ResolveDir, "node_modules") {
			return esbuild.OnResolveResult{}, nil
		}
		found := b.Resolve(source, esbuild.ResolveOptions{ResolveDir: a.ResolveDir, Kind: a.Kind})
		return esbuild.OnResolveResult{Path: found.Path, Errors: found.Errors}, nil
	})
}

// parseJSONFiles leaves imported JSON files to the SDK's JSON.parse. As literals, their large integers would be rounded.
func parseJSONFiles(b esbuild.PluginBuild) {
	b.OnLoad(esbuild.OnLoadOptions{Filter: `\.json$`, Namespace: "file"}, func(a esbuild.OnLoadArgs) (esbuild.OnLoadResult, error) {
		text, err := os.ReadFile(a.Path)
		quoted, _ := json.Marshal(strings.TrimPrefix(string(text), "\ufeff"))
		return esbuild.OnLoadResult{Contents: new(fmt.Sprintf("module.exports = JSON.parse(%s);", quoted)), Loader: esbuild.LoaderJS}, err
	})
}

// describe returns a line for each of the first messages. esbuild's own advice is about options that a user cannot set.
func describe(messages []esbuild.Message) (lines []string) {
	for _, m := range messages[:min(len(messages), 10)] {
		text := m.Text
		switch {
		case slices.ContainsFunc(m.Notes, func(n esbuild.Note) bool { return strings.Contains(n.Text, "built into node") }):
			text += ": functions cannot use the modules of Node.js"
		case strings.HasPrefix(text, "Top-level await"):
			text = "await can be used only inside a function"
		}
		if at := m.Location; at != nil {
			text = fmt.Sprintf("%s:%d:%d: %s", at.File, at.Line, at.Column+1, text)
		}
		lines = append(lines, text)
	}
	return lines
}
