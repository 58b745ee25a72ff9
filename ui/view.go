package ui

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
)

// A snapshot is reused for minSnapshotLifetime, or for renderCostFactor times its slowest rendering if that is longer.
// This keeps expensive pages from using all of a node's CPU.
const (
	minSnapshotLifetime = time.Second
	renderCostFactor    = 4
)

// maxCachedViews limits the number of views that a node caches.
const maxCachedViews = 500

// renderedView is the rendered HTML of a page without its user-specific parts, so that it can be cached for several
// users.
type renderedView struct {
	title   string
	html    []byte
	gzipped []byte // html, compressed
	etag    string
	status  int
	index   uint64 // the view shows the replicated state at this index or later
	frame   api.Frame
}

// newRenderedView prepares rendered HTML for serving. It computes the ETag from the title and the HTML, skipping text
// that page.ExcludeFromETag marked as always changing. The markers themselves are removed.
func newRenderedView(html []byte, title string, status int, frame api.Frame) *renderedView {
	sum := sha256.New()
	sum.Write([]byte(title))
	out := make([]byte, 0, len(html))
	for rest := html; ; {
		stable, volatile, found := bytes.Cut(rest, []byte(volatileStart))
		sum.Write(stable)
		out = append(out, stable...)
		if !found {
			break
		}
		volatile, rest, _ = bytes.Cut(volatile, []byte(volatileEnd))
		out = append(out, volatile...)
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

func gzipBytes(html []byte) []byte {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed) // the level is valid, and writes to a buffer can't fail
	_, _ = w.Write(html)
	_ = w.Close()
	return b.Bytes()
}

// sanitizeControlChars removes control characters from html in place, and replaces bidirectional control characters
// with U+FFFD. Otherwise untrusted text could use them to disguise the text around it.
func sanitizeControlChars(html []byte) []byte {
	out := html[:0]
	for i := 0; i < len(html); i++ {
		b := html[i]
		switch {
		case b < ' ' && b != '\n' && b != '\t', b == 0x7f:
			continue
		case b == 0xe2 && i+2 < len(html) && isBidiControl(html[i+1], html[i+2]):
			out = append(out, "\uFFFD"...)
			i += 2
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

// snapshotCache holds the newest snapshot of the cluster state, which page requests share.
type snapshotCache struct {
	mu      sync.Mutex
	current *stateSnapshot
}

// stateSnapshot is the cluster state at one moment, with a cache of the pages rendered from it. Requests share it, so
// that a page is rendered once for many users, and different pages can reuse expensive computations.
type stateSnapshot struct {
	createdAt time.Time
	future[*summary.Summarizer]

	mu            sync.Mutex // guards the fields below
	views         map[string]*future[*renderedView]
	slowestRender time.Duration
}

// future is a value that the first caller computes while later callers wait for it.
type future[T any] struct {
	done  chan struct{}
	value T
	err   error
}

// compute calls build and stores the result. It ignores the cancellation of ctx, because other requests may be waiting
// for the result.
func (f *future[T]) compute(ctx context.Context, build func(context.Context) (T, error)) (T, error) {
	defer close(f.done)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), renderTimeout)
	defer cancel()
	f.err = errors.New("building the page failed unexpectedly")
	f.value, f.err = build(ctx)
	return f.value, f.err
}

func (f *future[T]) wait(ctx context.Context) (T, error) {
	select {
	case <-f.done:
		return f.value, f.err
	case <-ctx.Done():
		var zero T
		return zero, ctx.Err()
	}
}

// failed reports whether the computation has finished with an error, and must therefore be repeated.
func (f *future[T]) failed() bool {
	select {
	case <-f.done:
		return f.err != nil
	default:
		return false
	}
}

// get returns a snapshot of the cluster state whose Raft index is at least minIndex. It calls readState if the cached
// snapshot is missing or expired.
func (c *snapshotCache) get(
	ctx context.Context, minIndex uint64, readState func(context.Context) (*summary.Summarizer, error),
) (*stateSnapshot, error) {
	for {
		c.mu.Lock()
		snap := c.current
		if snap == nil || snap.isExpired(minIndex) {
			snap = &stateSnapshot{
				createdAt: time.Now(),
				future:    future[*summary.Summarizer]{done: make(chan struct{})},
				views:     map[string]*future[*renderedView]{},
			}
			c.current = snap
			c.mu.Unlock()
			time.AfterFunc(2*renderTimeout, func() { c.evict(snap) })
			_, err := snap.compute(ctx, readState)
			return snap, err
		}
		c.mu.Unlock()
		if state, err := snap.wait(ctx); err != nil || state.View.Index() >= minIndex {
			return snap, err
		}
	}
}

// evict removes snap from the cache, unless a newer snapshot has replaced it. This lets the garbage collector free the
// outdated state that snap refers to.
func (c *snapshotCache) evict(snap *stateSnapshot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == snap {
		c.current = nil
	}
}

// isExpired reports whether the snapshot must be replaced: reading it failed, it is too old, or its Raft index is below
// minIndex. A snapshot that is still being read is not expired.
func (s *stateSnapshot) isExpired(minIndex uint64) bool {
	select {
	case <-s.done:
	default:
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	lifetime := max(minSnapshotLifetime, min(renderCostFactor*s.slowestRender, renderTimeout))
	return s.err != nil || s.value.View.Index() < minIndex || time.Since(s.createdAt) >= lifetime
}

// getOrRenderView returns the page that is cached under key. If there is none, it calls render and caches the result.
func (s *stateSnapshot) getOrRenderView(
	ctx context.Context, key string, render func(context.Context) (*renderedView, error),
) (*renderedView, error) {
	s.mu.Lock()
	entry := s.views[key]
	if entry != nil && !entry.failed() {
		s.mu.Unlock()
		return entry.wait(ctx)
	}
	if len(s.views) >= maxCachedViews {
		clear(s.views)
	}
	entry = &future[*renderedView]{done: make(chan struct{})}
	s.views[key] = entry
	s.mu.Unlock()
	start := time.Now()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.slowestRender = max(s.slowestRender, time.Since(start))
	}()
	return entry.compute(ctx, render)
}

// cachedPageHandler returns a handler that serves a page from the cache that all users share. To refresh an open page,
// the browser sets the X-View header. The handler then sends only the page's content, not a complete HTML document.
func (u *UI) cachedPageHandler(build pageBuilder) http.Handler {
	handle := func(w http.ResponseWriter, r *http.Request, pageReq *server.PageRequest) error {
		p := newPage(r, pageReq)
		who := pageReq.Caller()
		groups := strings.Join(who.Groups, "\x00")
		key := strings.Join([]string{p.RequestURI, who.Role, groups, p.zone.String()}, "\x00\x00")
		var v *renderedView
		snap, err := u.snapshots.get(r.Context(), lastWriteRaftIndex(r), pageReq.Summarizer)
		if err == nil {
			p.state = snap.value
			v, err = snap.getOrRenderView(r.Context(), key, func(ctx context.Context) (*renderedView, error) {
				return p.render(ctx, build)
			})
		}
		// The requested job or run may be newer than the shared snapshot.
		if err == nil && v.status == http.StatusNotFound {
			v, err = p.renderUncached(build)
		}
		switch {
		case r.Context().Err() != nil:
			return nil //nolint:nilerr // the browser has disconnected
		case err != nil:
			return err
		case r.Header.Get("X-View") != "":
			u.sendPageFragment(w, r, v)
			return nil
		}
		return u.sendFullPage(w, r, p, v)
	}
	return u.requirePermission(server.NeedRead, handle)
}

func newPage(r *http.Request, pageReq *server.PageRequest) *page {
	p := &page{NavPath: r.URL.Path, pageReq: pageReq, r: r, zone: browserZone(r), now: time.Now()}
	query := r.URL.Query()
	p.RequestURI = r.URL.EscapedPath()
	if len(query) > 0 {
		p.RequestURI += "?" + query.Encode()
	}
	p.Group = query.Get("group")
	return p
}

func setCookie(w http.ResponseWriter, name, value string, maxAge time.Duration) {
	c := &http.Cookie{
		Name:     "ui_" + name,
		Value:    url.QueryEscape(value),
		Path:     "/ui",
		MaxAge:   int(maxAge.Seconds()),
		SameSite: http.SameSiteLaxMode,
		HttpOnly: true,
	}
	if value == "" {
		c.MaxAge = -1
	}
	http.SetCookie(w, c)
}

func cookieValue(r *http.Request, name string) string {
	c, err := r.Cookie("ui_" + name)
	if err != nil {
		return ""
	}
	value, err := url.QueryUnescape(c.Value)
	if err != nil {
		return ""
	}
	return value
}

// lastWriteRaftIndex returns the lowest Raft index that a page may be rendered from. It is the index of this browser's
// last change on any node, so that users see their own writes.
func lastWriteRaftIndex(r *http.Request) uint64 {
	n, err := strconv.ParseUint(cookieValue(r, "seen"), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

func (u *UI) sendPageFragment(w http.ResponseWriter, r *http.Request, v *renderedView) {
	h := w.Header()
	h.Set("Etag", v.etag)
	h.Set("X-Index", strconv.FormatUint(v.index, 10))
	h.Set("X-Cluster", encodeClusterState(v.frame.Leader, v.frame.Members, v.frame.ConfigProblems))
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
		ClusterState: encodeClusterState(v.frame.Leader, v.frame.Members, v.frame.ConfigProblems),
		AssetVersion: assetVersion,
		Who:          p.pageReq.Caller(),
		Frame:        v.frame,
		OtherNodes:   linksToOtherNodes(r, &v.frame),
	})
	if err != nil {
		return err
	}
	before, after, _ := bytes.Cut(b.Bytes(), []byte(viewPlaceholder))
	html := append(append(sanitizeControlChars(before), v.html...), sanitizeControlChars(after)...)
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
