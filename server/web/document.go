package web

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"fmt"
	"io/fs"
	"net/http"
	"regexp"
	"strings"
	"sync"
)

//go:embed page
var files embed.FS

// modules are the scripts, each after those that it imports. They become a single module without their import lines, so
// their top-level names must differ, and an import must be one line that renames nothing.
var (
	modules = []string{
		"text", "dom", "bytes", "json", "api", "scope", "keys", "query", "graphs", "map", "overview", "activity", "apps",
		"rows", "app", "page",
	}
	importLine = regexp.MustCompile(`(?m)^import .*\n`)
)

// document is the page as browsers get it.
type document struct {
	html, packed []byte
	policy       string // Content-Security-Policy
}

// assemble puts the style and the scripts into the HTML file. They are files of their own for those who write them, and
// one document for browsers: it needs no other request, so it is there as a whole or not at all.
var assemble = sync.OnceValue(func() *document {
	read := func(name string) string {
		text, err := fs.ReadFile(files, "page/"+name)
		if err != nil {
			panic(err) // it is embedded
		}
		return string(text)
	}
	style := read("page.css")
	script := ""
	for _, name := range modules {
		script += importLine.ReplaceAllString(read(name+".js"), "")
	}
	html := strings.Replace(read("page.html"), "/*style*/", style, 1)
	html = strings.Replace(html, "/*script*/", script, 1)
	return &document{
		html: []byte(html), packed: pack([]byte(html)),
		policy: fmt.Sprintf("default-src 'none'; script-src '%s'; style-src '%s'; connect-src 'self'; img-src data:; "+
			"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'", hashOf(script), hashOf(style)),
	}
})

// hashOf names an inline script or style in a policy. With a hash the policy allows no other one.
func hashOf(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "sha256-" + base64.StdEncoding.EncodeToString(sum[:])
}

func serveDocument(w http.ResponseWriter, r *http.Request) {
	d := assemble()
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Cache-Control", "no-cache")
	h.Set("Content-Security-Policy", d.policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	writePacked(w, r, d.html, d.packed)
}

// pack compresses b. The fastest level takes a third of the time of the default one, for a tenth more bytes.
func pack(b []byte) []byte {
	var out bytes.Buffer
	z, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed) // the level is valid
	_, _ = z.Write(b)                                 // a buffer takes everything
	_ = z.Close()
	return out.Bytes()
}

// writePacked sends a body, compressed to those who take that.
func writePacked(w http.ResponseWriter, r *http.Request, body, packed []byte) {
	w.Header().Set("Vary", "Accept-Encoding")
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		body = packed
	}
	_, _ = w.Write(body) // the browser has gone
}
