package ui

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"net/http"
	"path"
	"strconv"
)

//go:embed static
var files embed.FS

// asset is a file beside the pages, compressed once.
type asset struct {
	kind         string
	body, zipped []byte
}

var kinds = map[string]string{".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}

// version is of the contents of all files. It stands in their addresses, so that browsers may keep them, and ask anew after an upgrade.
var assets, version = load()

func load() (map[string]asset, string) {
	all, sum := map[string]asset{}, sha256.New()
	entries, err := files.ReadDir("static")
	if err != nil {
		panic(err) // they are in the program
	}
	for _, e := range entries {
		body, err := files.ReadFile("static/" + e.Name())
		if err != nil {
			panic(err)
		}
		sum.Write(body)
		all[e.Name()] = asset{kind: kinds[path.Ext(e.Name())], body: body, zipped: zip(body)}
	}
	return all, hex.EncodeToString(sum.Sum(nil)[:6])
}

// static serves the files. A node of another version gives its own: during an upgrade that is better than none.
func static(w http.ResponseWriter, r *http.Request) {
	a, ok := assets[r.PathValue("file")]
	if !ok || a.kind == "" {
		http.NotFound(w, r)
		return
	}
	h := w.Header()
	h.Set("Content-Type", a.kind)
	h.Set("Vary", "Accept-Encoding")
	h.Set("Cache-Control", "no-cache")
	if r.PathValue("version") == version {
		h.Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	body := a.body
	if useGzip(w, r) {
		body = a.zipped
	}
	h.Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // a browser that has gone is no error
}

// Files is the version of the files beside the pages, for their addresses.
func (p *page) Files() string { return version }
