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

// freshness is how long a state is shown before a newer one is looked at. Where pages take long, it is dear times as long as the slowest took: they
// don't take all of a node.
const (
	freshness = time.Second
	dear      = 4
)

// maxViews bounds how many views a node holds.
const maxViews = 500

// view is a rendered page without what is the reader's own.
type view struct {
	title  string
	html   []byte
	zipped []byte // html, compressed
	tag    string
	status int
	index  uint64 // of the replicated state that it shows, at least
	frame  api.Frame
}

func newView(html []byte, title string, status int, frame api.Frame) *view {
	sum := sha256.New()
	sum.Write([]byte(title))
	out := make([]byte, 0, len(html))
	for rest := html; ; {
		steady, moving, found := bytes.Cut(rest, []byte(ticking))
		sum.Write(steady)
		out = append(out, steady...)
		if !found {
			break
		}
		moving, rest, _ = bytes.Cut(moving, []byte(ticked))
		out = append(out, moving...)
	}
	v := &view{title: title, html: harmless(out), status: status, index: frame.Index, frame: frame, tag: `"` + hex.EncodeToString(sum.Sum(nil)[:12]) + `"`}
	v.zipped = zip(v.html)
	return v
}

func zip(html []byte) []byte {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed) // the level is valid, and a buffer takes every write
	_, _ = w.Write(html)
	_ = w.Close()
	return b.Bytes()
}

// harmless takes control characters out of a page, and those that turn the direction of what comes after them into the replacement
// character: what people and machines write may not disguise what stands beside it.
func harmless(html []byte) []byte {
	out := html[:0]
	for i := 0; i < len(html); i++ {
		b := html[i]
		switch {
		case b < ' ' && b != '\n' && b != '\t', b == 0x7f:
			continue
		case b == 0xe2 && i+2 < len(html) && turns(html[i+1], html[i+2]):
			out = append(out, "\uFFFD"...)
			i += 2
			continue
		}
		out = append(out, b)
	}
	return out
}

// turns reports whether the two bytes after 0xE2 make one of U+202A to U+202E and U+2066 to U+2069.
func turns(a, b byte) bool {
	return a == 0x80 && b >= 0xaa && b <= 0xae || a == 0x81 && b >= 0xa6 && b <= 0xa9
}

// moments has the newest moment.
type moments struct {
	mu   sync.Mutex
	last *moment
}

// moment is one state of the cluster with the pages that were made of it: many readers cost what one does, and their pages share what takes long.
type moment struct {
	began time.Time
	made[*summary.Summarizer]

	mu    sync.Mutex // guards what follows
	pages map[string]*made[*view]
	took  time.Duration // the page that took longest
}

// made is something that the first who wants it makes, while others wait for it.
type made[T any] struct {
	done chan struct{}
	it   T
	err  error
}

// make makes it. Others may wait for that: it must not end with this request.
func (m *made[T]) make(ctx context.Context, build func(context.Context) (T, error)) (T, error) {
	defer close(m.done)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), renderTime)
	defer cancel()
	m.err = errors.New("the page was not made")
	m.it, m.err = build(ctx)
	return m.it, m.err
}

func (m *made[T]) wait(ctx context.Context) (T, error) {
	select {
	case <-m.done:
		return m.it, m.err
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
}

// failed reports whether it is to be made anew.
func (m *made[T]) failed() bool {
	select {
	case <-m.done:
		return m.err != nil
	default:
		return false
	}
}

// get gives a moment that has at least the state at index, and looks at the state if there is none that is fresh.
func (s *moments) get(ctx context.Context, index uint64, look func(context.Context) (*summary.Summarizer, error)) (*moment, error) {
	for {
		s.mu.Lock()
		m := s.last
		if m == nil || m.over(index) {
			m = &moment{began: time.Now(), made: made[*summary.Summarizer]{done: make(chan struct{})}, pages: map[string]*made[*view]{}}
			s.last = m
			s.mu.Unlock()
			time.AfterFunc(2*renderTime, func() { s.forget(m) })
			_, err := m.make(ctx, look)
			return m, err
		}
		s.mu.Unlock()
		if state, err := m.wait(ctx); err != nil || state.View.Index() >= index {
			return m, err
		}
	}
}

// forget lets go of a state that nobody asks for any more: what has changed since is held twice for it.
func (s *moments) forget(m *moment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == m {
		s.last = nil
	}
}

// over reports whether a moment is too old, or lacks what is in the state at index.
func (m *moment) over(index uint64) bool {
	select {
	case <-m.done:
	default:
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.err != nil || m.it.View.Index() < index || time.Since(m.began) >= max(freshness, min(dear*m.took, renderTime))
}

// page gives the view of a key, and makes it if there is none.
func (m *moment) page(ctx context.Context, key string, build func(context.Context) (*view, error)) (*view, error) {
	m.mu.Lock()
	v := m.pages[key]
	if v != nil && !v.failed() {
		m.mu.Unlock()
		return v.wait(ctx)
	}
	if len(m.pages) >= maxViews {
		clear(m.pages)
	}
	v = &made[*view]{done: make(chan struct{})}
	m.pages[key] = v
	m.mu.Unlock()
	began := time.Now()
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.took = max(m.took, time.Since(began))
	}()
	return v.make(ctx, build)
}

// page serves a page, or its view alone to the script of an open one.
func (u *UI) page(b builder) http.Handler {
	return u.visited(server.NeedRead, func(w http.ResponseWriter, r *http.Request, visit *server.PageRequest) error {
		p := newPage(r, visit)
		who := visit.Who()
		key := strings.Join([]string{p.Path, who.Role, strings.Join(who.Groups, "\x00"), p.zone.String()}, "\x00\x00")
		var v *view
		m, err := u.moments.get(r.Context(), seen(r), visit.Look)
		if err == nil {
			p.state = m.it
			v, err = m.page(r.Context(), key, func(ctx context.Context) (*view, error) { return p.build(ctx, b) })
		}
		if err == nil && v.status == http.StatusNotFound { // what it is of may be younger than the state that pages share
			v, err = p.buildFresh(b)
		}
		switch {
		case r.Context().Err() != nil:
			return nil //nolint:nilerr // nobody is there any more
		case err != nil:
			return err
		case r.Header.Get("X-View") != "":
			u.sendView(w, r, v)
			return nil
		}
		return u.sendDocument(w, r, p, v)
	})
}

func newPage(r *http.Request, visit *server.PageRequest) *page {
	p := &page{Nav: r.URL.Path, visit: visit, r: r, zone: zoneOf(r), now: time.Now()}
	query := r.URL.Query()
	p.Path = r.URL.EscapedPath()
	if len(query) > 0 {
		p.Path += "?" + query.Encode()
	}
	p.Group = query.Get("group")
	return p
}

func remember(w http.ResponseWriter, name, value string, age time.Duration) {
	c := &http.Cookie{Name: "ui_" + name, Value: url.QueryEscape(value), Path: "/ui", MaxAge: int(age.Seconds()), SameSite: http.SameSiteLaxMode, HttpOnly: true}
	if value == "" {
		c.MaxAge = -1
	}
	http.SetCookie(w, c)
}

func remembered(r *http.Request, name string) string {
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

// seen gives the index that a page must show at least: of the last change that the browser made, on any node.
func seen(r *http.Request) uint64 {
	n, err := strconv.ParseUint(remembered(r, "seen"), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

func (u *UI) sendView(w http.ResponseWriter, r *http.Request, v *view) {
	h := w.Header()
	h.Set("Etag", v.tag)
	h.Set("X-Index", strconv.FormatUint(v.index, 10))
	h.Set("X-Title", url.PathEscape(v.title+" · Saltpeter"))
	h.Set("Vary", "Accept-Encoding, Cookie, X-View")
	if r.Header.Get("If-None-Match") == v.tag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	body := v.html
	if useGzip(w, r) {
		body = v.zipped
	}
	u.write(w, v.status, body)
}

// sendDocument sends the whole page: a view between head and foot, which names the reader.
func (u *UI) sendDocument(w http.ResponseWriter, r *http.Request, p *page, v *view) error {
	var b bytes.Buffer
	err := pages.ExecuteTemplate(&b, "document", document{
		Title: v.title, Tag: v.tag, Index: v.index, Version: version, Who: p.visit.Who(), Frame: v.frame, Others: otherNodes(r, &v.frame),
	})
	if err != nil {
		return err
	}
	before, after, _ := bytes.Cut(b.Bytes(), []byte(place))
	html := append(append(harmless(before), v.html...), harmless(after)...)
	w.Header().Set("Vary", "Accept-Encoding, Cookie, X-View")
	if useGzip(w, r) {
		html = zip(html)
	}
	u.write(w, v.status, html)
	return nil
}

// useGzip reports whether the browser accepts gzip, and if so announces it in the answer.
func useGzip(w http.ResponseWriter, r *http.Request) bool {
	accepts := strings.Contains(r.Header.Get("Accept-Encoding"), "gzip")
	if accepts {
		w.Header().Set("Content-Encoding", "gzip")
	}
	return accepts
}

// write sends HTML.
func (u *UI) write(w http.ResponseWriter, status int, html []byte) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Length", strconv.Itoa(len(html)))
	w.WriteHeader(status)
	if _, err := w.Write(html); err != nil {
		u.log.Debug("browser is gone", "err", err)
	}
}
