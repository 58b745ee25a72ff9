package ui

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
)

// A view is the part of a page that shows the cluster's state: the navigation bar and the content. It has nothing
// specific to one user, so it can be cached and shared (view_cache.go). When a user opens a page, the view is wrapped
// in an HTML document. After that, the page's script fetches only the view, and uses its ETag to skip unchanged ones.

// renderedView is the rendered HTML of a page without its user-specific parts, so that it can be cached for several
// users.
type renderedView struct {
	title   string
	html    []byte
	gzipped []byte // html, compressed
	etag    string
	status  int
	index   uint64 // the view shows the cluster's state at this Raft index or later
	frame   api.Frame
}

// cachedPageHandler returns a handler that serves a page from the cache that all users share.
func (u *UI) cachedPageHandler(build pageBuilder) http.Handler {
	handle := func(w http.ResponseWriter, r *http.Request, pageReq *server.PageRequest) error {
		p := newPage(r, pageReq)
		v, err := u.renderCached(p, build)
		return u.sendRenderResult(w, r, p, v, err)
	}
	return u.requirePermission(server.NeedRead, handle)
}

// renderCached returns the view for p from the shared cache, and renders it first if necessary.
func (u *UI) renderCached(p *page, build pageBuilder) (*renderedView, error) {
	// Users share a view if they have the same permissions and time zone. One NUL separates the groups, and two
	// separate the parts of the key.
	who := p.pageReq.Caller()
	groups := strings.Join(who.Groups, "\x00")
	key := strings.Join([]string{p.RequestURI, who.Role, groups, p.zone.String()}, "\x00\x00")

	snap, err := u.snapshots[p.pageReq.Role()].get(p.r.Context(), lastWriteRaftIndex(p.r), p.pageReq.Summarizer)
	if err != nil {
		return nil, err
	}
	p.state = snap.value
	v, err := snap.getOrRenderView(p.r.Context(), key, func(ctx context.Context) (*renderedView, error) {
		return p.render(ctx, build)
	})
	if err != nil {
		return nil, err
	}
	if v.status == http.StatusNotFound {
		// The requested job or run may be newer than the shared snapshot.
		return p.renderUncached(build)
	}
	return v, nil
}

// uncachedPageHandler returns a handler for a page that searches the run history. Each request is rendered separately,
// so that a long search delays no other user. The browser does not refresh the page automatically.
func (u *UI) uncachedPageHandler(build pageBuilder) http.Handler {
	handle := func(w http.ResponseWriter, r *http.Request, pageReq *server.PageRequest) error {
		p := newPage(r, pageReq)
		// Redirect a submitted search form to a URL with UTC times, so that the URL can be shared across time zones.
		if query, changed := normalizeQuery(r.URL.Query(), p.zone); changed {
			http.Redirect(w, r, strings.TrimSuffix(r.URL.Path+"?"+query.Encode(), "?"), http.StatusSeeOther)
			return nil
		}
		v, err := p.renderUncached(build)
		return u.sendRenderResult(w, r, p, v, err)
	}
	return u.requirePermission(server.NeedRead, handle)
}

// sendRenderResult sends v to the browser as a complete HTML document, or returns renderErr if rendering failed. If the
// request came from the script of an open page, it sends only the HTML fragment.
func (u *UI) sendRenderResult(w http.ResponseWriter, r *http.Request, p *page, v *renderedView, renderErr error) error {
	if r.Context().Err() != nil {
		return nil //nolint:nilerr // the browser has disconnected
	}
	if renderErr != nil {
		return renderErr
	}
	if isJavaScriptRequest(r) {
		u.sendPageFragment(w, r, v)
		return nil
	}
	return u.sendFullPage(w, r, p, v)
}

// isJavaScriptRequest reports whether r comes from the JavaScript of an open page, which sets the X-View header.
func isJavaScriptRequest(r *http.Request) bool { return r.Header.Get("X-View") != "" }

// sendPageFragment sends v without an HTML document around it, for a script that refreshes an open page. The headers
// carry the values that the script needs besides the HTML, such as the title.
func (u *UI) sendPageFragment(w http.ResponseWriter, r *http.Request, v *renderedView) {
	h := w.Header()
	h.Set("Etag", v.etag)
	h.Set("X-Index", strconv.FormatUint(v.index, 10))
	h.Set("X-Cluster", clusterStateFingerprint(&v.frame))
	h.Set("X-Node", url.PathEscape(v.frame.Node))
	h.Set("X-Title", url.PathEscape(v.title+" · Saltpeter"))
	h.Set("Vary", "Accept-Encoding, Cookie, X-View")
	if r.Header.Get("If-None-Match") == v.etag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	body := v.html
	if negotiateGzip(w, r) {
		body = v.gzipped
	}
	u.writeHTML(w, v.status, body)
}

// sendFullPage sends a complete HTML document, with v as its content and the user's name in the footer.
func (u *UI) sendFullPage(w http.ResponseWriter, r *http.Request, p *page, v *renderedView) error {
	var b bytes.Buffer
	err := templates().ExecuteTemplate(&b, "document", htmlDocumentData{
		Title:        v.title,
		ETag:         v.etag,
		Index:        v.index,
		ClusterState: clusterStateFingerprint(&v.frame),
		AssetVersion: assetVersion,
		Who:          p.pageReq.Caller(),
		Frame:        v.frame,
		OtherNodes:   linksToOtherNodes(r, &v.frame),
	})
	if err != nil {
		return err
	}

	// Insert the view where the template has left viewPlaceholder. The view has already been sanitized.
	before, after, _ := bytes.Cut(b.Bytes(), []byte(viewPlaceholder))
	html := slices.Concat(sanitizeControlChars(before), v.html, sanitizeControlChars(after))
	w.Header().Set("Vary", "Accept-Encoding, Cookie, X-View")
	if negotiateGzip(w, r) {
		html = gzipBytes(html)
	}
	u.writeHTML(w, v.status, html)
	return nil
}

// negotiateGzip reports whether the browser accepts gzip, and if so sets the response's Content-Encoding.
func negotiateGzip(w http.ResponseWriter, r *http.Request) bool {
	accepts := strings.Contains(r.Header.Get("Accept-Encoding"), "gzip")
	if accepts {
		w.Header().Set("Content-Encoding", "gzip")
	}
	return accepts
}

func (u *UI) writeHTML(w http.ResponseWriter, status int, html []byte) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Length", strconv.Itoa(len(html)))
	w.WriteHeader(status)
	if _, err := w.Write(html); err != nil {
		u.log.Debug("browser is gone", "err", err)
	}
}

// newRenderedView prepares rendered HTML for serving: it sanitizes and compresses the HTML, and computes its ETag.
func newRenderedView(html []byte, title string, status int, frame api.Frame) *renderedView {
	// The ETag must not change merely because time passes. So hash only the text outside the markers that
	// page.ExcludeFromETag adds, and remove the markers themselves.
	sum := sha256.New()
	sum.Write([]byte(title))
	out := make([]byte, 0, len(html))
	for rest := html; ; {
		stable, afterMarker, found := bytes.Cut(rest, []byte(volatileStart))
		sum.Write(stable)
		out = append(out, stable...)
		if !found {
			break
		}
		volatile, afterVolatile, _ := bytes.Cut(afterMarker, []byte(volatileEnd))
		out = append(out, volatile...)
		rest = afterVolatile
	}

	v := &renderedView{
		title:  title,
		html:   sanitizeControlChars(out),
		status: status,
		index:  frame.Index,
		frame:  frame,
		etag:   `"` + hex.EncodeToString(sum.Sum(nil)[:12]) + `"`,
	}
	v.gzipped = gzipBytes(v.html)
	return v
}

// sanitizeControlChars removes control characters from html, and replaces characters that change the text direction
// with U+FFFD. Untrusted text could otherwise use them to disguise the text around it. It modifies html in place.
func sanitizeControlChars(html []byte) []byte {
	out := html[:0]
	for i := 0; i < len(html); i++ {
		b := html[i]
		switch {
		case b < ' ' && b != '\n' && b != '\t', b == asciiDelete:
			continue
		case b == 0xe2 && i+2 < len(html) && isBidiControl(html[i+1], html[i+2]):
			out = append(out, "\uFFFD"...)
			i += 2 // both characters take three bytes, so out never overtakes i
			continue
		}
		out = append(out, b)
	}
	return out
}

// isBidiControl reports whether the UTF-8 sequence {0xE2, a, b} encodes a bidirectional control character: U+202A to
// U+202E, or U+2066 to U+2069.
func isBidiControl(a, b byte) bool {
	isOverride := a == 0x80 && b >= 0xaa && b <= 0xae
	isIsolate := a == 0x81 && b >= 0xa6 && b <= 0xa9
	return isOverride || isIsolate
}

func gzipBytes(html []byte) []byte {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed) // the level is valid, and writes to a buffer can't fail
	_, _ = w.Write(html)
	_ = w.Close()
	return b.Bytes()
}
