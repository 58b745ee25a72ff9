package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/ratelimit"
)

// Origin says through which listener a request came; it decides what needs no token.
type Origin int

// The origins.
const (
	OriginSocket  Origin = iota + 1 // the unix socket: root and the group are admin
	OriginNetwork                   // TCP, loopback included
)

// Limits of the server.
const (
	headerTimeout  = 10 * time.Second
	bodyTimeout    = 30 * time.Second
	answerTimeout  = time.Minute // of what is not a stream
	callTimeout    = 30 * time.Second
	idleTimeout    = 2 * time.Minute
	stopTimeout    = 5 * time.Second
	silentGrace    = 100 * time.Millisecond // for who has connected when the server stops, to send the request
	maxHeader      = 64 << 10
	defaultStreams = 512
)

// Config is what a Server is made of. Node is required.
type Config struct {
	Node Node
	// Cluster serves what is about members; nil leaves it out.
	Cluster Members
	// Machines serves what is about the way to machines; nil leaves it out.
	Machines Machines
	// Backups saves and restores the replicated state; nil leaves it out.
	Backups Backups
	// Log takes what goes wrong inside; nil discards it.
	Log *slog.Logger
	// Metrics serves /metrics; nil leaves it out.
	Metrics http.Handler
	// Socket is the path of the unix socket, for hints.
	Socket string
	// Group is the id of the group whose members are admin over the socket, as root and the user of this process are; 0 for
	// none.
	Group int
	// Now is the clock that maintenance windows and next ticks are computed with; nil is time.Now.
	Now func() time.Time
	// Pages serves the pages of the web UI; what is none of them it passes to next, which is the API. Requests of other sites that
	// would change something don't get to it. Nil leaves pages out.
	Pages func(s *Server, origin Origin, next http.Handler) http.Handler
	// ProblemPage answers with a page where something below /ui/ fails that is none of the pages, such as signing in. Nil answers as the API does.
	ProblemPage func(w http.ResponseWriter, r *http.Request, p api.Problem)
	// TLS has the network's listeners speak TLS; nil is plain HTTP.
	TLS *api.TLSFiles
	// ShowProblem gives a problem of configuration files as text of some lines, the wrong one among them; nil is Problem.String.
	ShowProblem func(saltpeter.Problem) string
	// Touched notes which runs change, for the summaries. Without it they are made anew after every change.
	Touched *index.Touched
	// MaxStreams bounds how many requests may follow something at a time, those of admins apart; 0 is 512.
	MaxStreams int
}

// Server is the HTTP API of one node.
type Server struct {
	cfg Config

	readers, admins *places                        // of requests that follow something: readers never keep an admin from a backup
	writes          *ratelimit.RateLimiter[string] // of principals
	failures        *ratelimit.RateLimiter[string] // of addresses
	refused         *refusals

	mounted map[string]func(Origin) http.Handler // by pattern

	signOn signOn

	certs *certificates // nil: plain HTTP

	starting func() error // see Starting

	summaries *summary.Service
	jobTexts  texts[string, jobKey]
}

// New gives a server; it starts nothing.
func New(cfg Config) (*Server, error) {
	if cfg.Node == nil {
		return nil, errors.New("make api: no node")
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.MaxStreams <= 0 {
		cfg.MaxStreams = defaultStreams
	}
	s := &Server{
		cfg: cfg, refused: newRefusals(cfg.Log), writes: ratelimit.New[string](time.Second/writeRate, writeBurst), failures: ratelimit.New[string](failEvery, failBurst),
		readers: newPlaces(cfg.MaxStreams, max(cfg.MaxStreams/4, 1)), admins: newPlaces(cfg.MaxStreams, cfg.MaxStreams),
		summaries: summary.New(summary.Config{Node: cfg.Node, Launcher: cfg.Machines, Touched: cfg.Touched, Now: cfg.Now, Show: cfg.ShowProblem, Log: cfg.Log}),
	}
	if cfg.TLS != nil {
		s.certs = &certificates{files: *cfg.TLS, log: cfg.Log}
	}
	return s, nil
}

// Mount serves what a pattern of http.ServeMux means by other handlers. Requests of other sites that would change something don't get to
// them. It is for before Serve.
func (s *Server) Mount(pattern string, other func(Origin) http.Handler) {
	if s.mounted == nil {
		s.mounted = map[string]func(Origin) http.Handler{}
	}
	s.mounted[pattern] = other
}

// KeepSummaries keeps what pages are made of up to date until ctx ends. Config.Touched has to be set.
func (s *Server) KeepSummaries(ctx context.Context) error { return s.summaries.Keep(ctx) }

// Serve answers requests on ln until ctx ends, then lets those in progress finish for 5 s; streams end at once. It
// closes ln and returns nil when it was ended by ctx.
func (s *Server) Serve(ctx context.Context, ln net.Listener, origin Origin) error {
	base, cancel := context.WithCancel(context.WithValue(context.WithoutCancel(ctx), stopKey{}, ctx))
	defer cancel()
	srv := &http.Server{
		Handler:           s.Handler(origin),
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       bodyTimeout,
		WriteTimeout:      answerTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeader,
		BaseContext:       func(net.Listener) context.Context { return base },
		ConnContext:       s.withPeer,
		ErrorLog:          slog.NewLogLogger(s.cfg.Log.Handler(), slog.LevelDebug),
	}
	conns := new(conns)
	if origin == OriginNetwork {
		conns.most = connLimit()
	}
	srv.ConnState = conns.note
	if s.certs != nil && origin == OriginNetwork {
		srv.TLSConfig = s.certs.config()
		either := newEitherListener(ln, srv.TLSConfig)
		ln = either
		looked := make(chan struct{})
		go func() { defer close(looked); either.run() }()
		defer func() { <-looked }()
	}
	stopped := make(chan error, 1)
	go func() { stopped <- srv.Serve(ln) }()
	select {
	case err := <-stopped:
		return fmt.Errorf("serve %s: %w", ln.Addr(), err)
	case <-ctx.Done():
	}
	// http.Server drops without an answer what it reads once its Shutdown has begun. So who is connected is served first, and nobody else let in.
	if err := ln.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
		s.cfg.Log.Warn("close listener", "err", err)
	}
	if err := <-stopped; !errors.Is(err, net.ErrClosed) {
		s.cfg.Log.Warn("listener", "err", err)
	}
	srv.SetKeepAlivesEnabled(false)
	if !conns.wait(silentGrace, stopTimeout, func() { endHTTP2(srv) }) {
		s.cfg.Log.Warn("requests were cut off")
	}
	if err := srv.Close(); err != nil {
		s.cfg.Log.Debug("close server", "err", err)
	}
	return nil
}

// endHTTP2 tells clients of HTTP/2 that their connections end: they ask nothing more, and what they have asked is answered.
func endHTTP2(srv *http.Server) {
	over, cancel := context.WithCancel(context.Background())
	cancel()               // else it waits until they are closed
	_ = srv.Shutdown(over) // only that it did not wait
}

type stopKey struct{}

// stopping gives a channel that is closed when the server is about to stop. Outside Serve it is nil, and never closed.
func (c *call) stopping() <-chan struct{} {
	if life, ok := c.r.Context().Value(stopKey{}).(context.Context); ok {
		return life.Done()
	}
	return nil
}

// Handler gives the API as it is for requests from origin.
func (s *Server) Handler(origin Origin) http.Handler {
	if s.starting != nil {
		return s.startingHandler(origin)
	}
	mux := http.NewServeMux()
	all := resources(s.routes())
	for path, methods := range all {
		if strings.HasPrefix(path, "/") {
			mux.Handle(path, s.endpoint(origin, func(*http.Request) (map[string]route, error) { return methods, nil }))
			delete(all, path)
		}
	}
	router := newRouter(all)
	mux.Handle("/", s.endpoint(origin, router.find))
	mux.Handle(signOnPath, s.signOnHandler(origin))
	mux.Handle(callbackPath, s.signOnHandler(origin))
	for pattern, other := range s.mounted {
		mux.Handle(pattern, other(origin))
	}
	whole := mux
	if s.cfg.Pages != nil {
		whole = http.NewServeMux()
		whole.Handle("/", s.cfg.Pages(s, origin, mux))
		whole.Handle(signOnPath, mux)
		whole.Handle(callbackPath, mux)
	}
	cross := http.NewCrossOriginProtection()
	cross.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Sec-Fetch-Site") == "" && fromHere(r) {
			whole.ServeHTTP(w, r)
			return
		}
		c, err := s.call(w, r, origin), foreign(r)
		s.refused.note(r.Context(), c, err)
		c.fail(err)
	}))
	return cross.Handler(whole)
}

// call prepares a request: who asks, under which id.
func (s *Server) call(w http.ResponseWriter, r *http.Request, origin Origin) *call {
	c := &call{s: s, w: w, r: r, origin: origin, by: saltpeter.Actor{Request: requestID(r)}}
	c.by.Name, c.by.Origin = whence(r, origin)
	h := w.Header()
	h.Set("X-Request-Id", c.by.Request)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
	return c
}

// endpoint serves what find gives: it picks the method, checks access and turns errors into problems.
func (s *Server) endpoint(origin Origin, find func(*http.Request) (map[string]route, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		began := &answer{ResponseWriter: w}
		c := s.call(began, r, origin)
		defer c.recovered(began)
		methods, err := find(r)
		if err != nil {
			c.fail(err)
			return
		}
		rt, ok := methods[method(r)]
		if !ok {
			c.wrongMethod(methods)
			return
		}
		if err := c.serve(rt); err != nil {
			c.fail(err)
		}
	})
}

// answer notes whether a handler has begun to answer.
type answer struct {
	http.ResponseWriter
	begun bool
}

func (a *answer) WriteHeader(status int) {
	a.begun = true
	a.ResponseWriter.WriteHeader(status)
}

func (a *answer) Write(p []byte) (int, error) {
	a.begun = true
	return a.ResponseWriter.Write(p)
}

// Unwrap is for http.ResponseController.
func (a *answer) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// recovered tells of a panic in a handler, which would else end the connection without a word. An answer that has begun is cut off:
// nobody is to take it for whole.
func (c *call) recovered(a *answer) {
	why := recover()
	if why == nil {
		return
	}
	err := fmt.Errorf("panic: %v\n%s", why, debug.Stack())
	if !a.begun {
		c.fail(err)
		return
	}
	c.logFailure(err)
	panic(http.ErrAbortHandler)
}

func method(r *http.Request) string {
	if r.Method == http.MethodHead {
		return http.MethodGet
	}
	return r.Method
}

func (c *call) serve(rt route) error {
	if err := c.admit(rt.access); err != nil {
		return err
	}
	var err error
	if c.params, err = parseQuery(c.r.URL.RawQuery, rt.params); err != nil {
		return err
	}
	if !rt.stream {
		ctx, cancel := context.WithTimeout(c.r.Context(), callTimeout)
		defer cancel()
		c.r = c.r.WithContext(ctx)
	}
	return rt.handle(c)
}

// wrongMethod answers OPTIONS, and everything that the resource does not have.
func (c *call) wrongMethod(methods map[string]route) {
	allowed := allowedMethods(methods)
	c.w.Header().Set("Allow", strings.Join(allowed, ", "))
	if c.r.Method == http.MethodOptions {
		c.w.WriteHeader(http.StatusNoContent)
		return
	}
	c.fail(&httpError{status: http.StatusMethodNotAllowed, err: saltpeter.Errorf(saltpeter.CodeInvalid, "%s is not allowed on %s", c.r.Method, c.r.URL.EscapedPath()).
		WithHint("allowed: %s", strings.Join(allowed, ", "))})
}

// stream reserves a place among the requests that follow something, and lifts the deadlines that are made for short
// answers. The caller gives the place back.
func (c *call) stream() (release func(), err error) {
	room := c.s.readers
	if c.who.role == saltpeter.RoleAdmin {
		room = c.s.admins
	}
	if !room.take(c.who.key) {
		return nil, saltpeter.Errorf(saltpeter.CodeTooMany, "this node has too many open streams").
			WithHint("try another node, or follow fewer machines")
	}
	rc := http.NewResponseController(c.w)
	if err := errors.Join(ignoreUnsupported(rc.SetReadDeadline(time.Time{})), ignoreUnsupported(rc.SetWriteDeadline(time.Time{}))); err != nil {
		room.leave(c.who.key)
		return nil, fmt.Errorf("lift deadlines: %w", err)
	}
	return func() { room.leave(c.who.key) }, nil
}

// lastWrite sets a new deadline for what net/http writes after the handler of a stream has returned.
func (c *call) lastWrite() {
	deadline := time.Now().Add(streamWrite)
	if err := http.NewResponseController(c.w).SetWriteDeadline(deadline); err != nil {
		c.s.cfg.Log.Debug("client is gone", "request", c.by.Request, "err", err)
	}
}

func ignoreUnsupported(err error) error {
	if errors.Is(err, http.ErrNotSupported) {
		return nil // a recorder in a test
	}
	return err
}
