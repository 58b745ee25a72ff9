package ui

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"net/http"
	"path"
	"strconv"
	"sync"
)

//go:embed static
var staticFS embed.FS

// asset is a static file, such as a script or a style sheet.
type asset struct {
	contentType string
	body        []byte
	gzipped     func() []byte // returns the compressed body, which is computed on first use
}

var contentTypes = map[string]string{
	".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml",
}

// assets holds the static files by name, and assetVersion is a hash of their contents. The hash is part of their URLs,
// so browsers can cache the files and still get the new ones after an upgrade.
var assets, assetVersion = loadAssets()

func loadAssets() (map[string]asset, string) {
	byName, sum := map[string]asset{}, sha256.New()
	entries, err := staticFS.ReadDir("static")
	if err != nil {
		panic(err) // the files are embedded in the binary
	}
	for _, e := range entries {
		body, err := staticFS.ReadFile("static/" + e.Name())
		if err != nil {
			panic(err)
		}
		sum.Write(body)
		gzipped := sync.OnceValue(func() []byte { return gzipBytes(body) })
		byName[e.Name()] = asset{contentType: contentTypes[path.Ext(e.Name())], body: body, gzipped: gzipped}
	}
	return byName, hex.EncodeToString(sum.Sum(nil)[:6])
}

// serveStatic serves a static file. Browsers may cache it for a year if the URL has the current assetVersion.
func serveStatic(w http.ResponseWriter, r *http.Request) {
	a, ok := assets[r.PathValue("file")]
	if !ok || a.contentType == "" {
		http.NotFound(w, r)
		return
	}

	// Serve the file even if the URL has another version. During an upgrade, a mismatched file is better than none.
	h := w.Header()
	h.Set("Content-Type", a.contentType)
	h.Set("Vary", "Accept-Encoding")
	h.Set("Cache-Control", "no-cache")
	if r.PathValue("version") == assetVersion {
		h.Set("Cache-Control", "public, max-age=31536000, immutable")
	}

	body := a.body
	if negotiateGzip(w, r) {
		body = a.gzipped()
	}
	h.Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // a browser that disconnects is not an error
}

// AssetVersion returns the version to put in the URLs of static files.
func (p *page) AssetVersion() string { return assetVersion }
