package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/ratelimit"
)

// Origin identifies the kind of listener on which a request arrived. Whether a request needs a token depends on its
// origin.
type Origin int

// The listeners on which a request can arrive.
const (
	// OriginSocket is the unix socket, where root and the members of Config.AdminGID are admins without a token.
	OriginSocket Origin = iota + 1
	// OriginNetwork means that a request arrived over TCP, even if it came through a loopback address.
	OriginNetwork
)

// Timeouts and limits of the server.
const (
	// headerTimeout is how long a client may take to send the headers of a request.
	headerTimeout = 10 * time.Second
	// bodyTimeout is how long a client may take to send a whole request, or each part of an uploaded backup.
	bodyTimeout = 30 * time.Second
	// responseTimeout limits the time for writing a response. It does not apply to streams.
	responseTimeout = time.Minute
	// callTimeout limits how long a handler may run, unless its route is long-running. It also limits each call of
	// readState.
	callTimeout = 30 * time.Second
	// idleTimeout is how long a connection stays open between requests.
	idleTimeout = 2 * time.Minute
	// shutdownTimeout is how long shutdown waits for requests to finish.
	shutdownTimeout = 5 * time.Second
	// newConnGracePeriod is how long a new connection has to send its first request during shutdown.
	newConnGracePeriod = 100 * time.Millisecond
	// maxHeaderBytes limits the size of a request's headers.
	maxHeaderBytes = 64 << 10
	// defaultMaxStreams is the default for Config.MaxStreams.
	defaultMaxStreams = 512
)

// Config configures a Server. Only Node is required.
type Config struct {
	Node Node
	// Cluster backs the membership routes. If it is nil, they are omitted.
	Cluster Members
	// Machines backs the routes that match and diagnose machines. If it is nil, they are omitted.
	Machines Machines
	// Backups saves and restores the replicated state. If it is nil, the snapshot routes are omitted.
	Backups Backups
	// Log receives the server's log messages. If it is nil, they are discarded.
	Log *slog.Logger
	// Metrics serves /metrics. If it is nil, the route is omitted.
	Metrics http.Handler
	// Socket is the path of the unix socket. It is used only in error hints.
	Socket string
	// AdminGID is the ID of the group whose members are admins on the unix socket, or 0 for none. Root and the user of
	// this process are always admins there.
	AdminGID int
	// Now is the clock for maintenance windows and scheduled times. The default is time.Now.
	Now func() time.Time
	// Pages returns the handler for the web UI. That handler must pass requests that are not for the UI to next, which
	// serves the API. Cross-origin writes are rejected before they reach the UI. If Pages is nil, there is no web UI.
	Pages func(s *Server, origin Origin, next http.Handler) http.Handler
	// ErrorPage renders an error as a web page. It is used for requests under /ui/ that the web UI's handler doesn't
	// serve, such as single sign-on. If it is nil, their errors are sent as JSON.
	ErrorPage func(w http.ResponseWriter, r *http.Request, p api.ErrorBody)
	// TLS names the certificate of the network listeners. If it is nil, they use IssueCertificate, and also accept
	// plain HTTP from other hosts. See also [Server.SetTLS].
	TLS *api.TLSFiles
	// IssueCertificate returns a certificate of the cluster's own CA, and CAPEM returns that CA as PEM.
	IssueCertificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	CAPEM            func() ([]byte, error)
	// DigestKey encrypts the digests that callers other than admins read. All nodes must have the same.
	DigestKey [32]byte
	// FormatDiagnostic formats a problem in a configuration file as several lines of text, including the faulty line.
	// The default is Diagnostic.String.
	FormatDiagnostic func(model.Diagnostic) string
	// ChangeTracker tracks which runs change, so that summaries are updated incrementally. If it is nil, they are
	// rebuilt after every change.
	ChangeTracker *index.ChangeTracker
	// MaxStreams limits the number of concurrent streaming requests. Admins have a separate limit of the same size. The
	// default is 512.
	MaxStreams int
}

// Server is the HTTP API of one node.
type Server struct {
	cfg Config

	// Admins have their own stream limit, so that readers can never block a backup.
	readerStreams, adminStreams *streamLimiter
	writeLimiter                *ratelimit.RateLimiter[string] // by principal.limitKey
	authFailures                *ratelimit.RateLimiter[string] // by address or socket user
	rejections                  *rejectedRequestLogger

	mounted map[string]func(Origin) http.Handler // handlers that Mount added, by ServeMux pattern

	oidcProvider oidcProviderCache

	certs atomic.Pointer[certReloader] // nil without Config.TLS

	previewSlot chan struct{} // lets users who are no admins parse only one configuration at a time

	startupErr func() error // set only in the placeholder server that [NewStartupPlaceholder] returns

	viewers, operators, admins *roleBackend
	digests                    digestCipher
}

// New returns a Server for cfg. It starts no goroutines.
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
		cfg.MaxStreams = defaultMaxStreams
	}

	maxStreamsPerReader := max(cfg.MaxStreams/4, 1)
	maxStreamsPerAdmin := cfg.MaxStreams
	s := &Server{
		cfg:           cfg,
		previewSlot:   make(chan struct{}, 1),
		rejections:    newRejectedRequestLogger(cfg.Log),
		writeLimiter:  ratelimit.New[string](time.Second/writeRate, writeBurst),
		authFailures:  ratelimit.New[string](authFailureInterval, authFailureBurst),
		readerStreams: newStreamLimiter(cfg.MaxStreams, maxStreamsPerReader),
		adminStreams:  newStreamLimiter(cfg.MaxStreams, maxStreamsPerAdmin),
	}
	s.createBackends(summary.New(summary.Config{
		Node:             cfg.Node,
		Launcher:         cfg.Machines,
		ChangeTracker:    cfg.ChangeTracker,
		Now:              cfg.Now,
		FormatDiagnostic: cfg.FormatDiagnostic,
		Log:              cfg.Log,
	}))
	s.SetTLS(cfg.TLS)
	return s, nil
}

// Mount registers an additional handler for an http.ServeMux pattern. Cross-origin writes are rejected before they
// reach it. Mount must be called before Serve.
func (s *Server) Mount(pattern string, newHandler func(Origin) http.Handler) {
	if s.mounted == nil {
		s.mounted = map[string]func(Origin) http.Handler{}
	}
	s.mounted[pattern] = newHandler
}

// RefreshSummariesLoop updates the cached job and machine summaries periodically, until ctx ends. It requires
// Config.ChangeTracker to be set.
func (s *Server) RefreshSummariesLoop(ctx context.Context) error {
	return s.admins.summaries.RefreshIndexLoop(ctx)
}

// Serve serves requests on ln until ctx ends, and then shuts down: streams end at once, and other requests get 5
// seconds to finish. Serve closes ln. It returns nil if it stopped because ctx ended.
func (s *Server) Serve(ctx context.Context, ln net.Listener, origin Origin) error {
	// Requests must outlive ctx, so that they can finish during shutdown. Streams must end with ctx, so it is stored as
	// a value, where shutdownChan finds it.
	base := context.WithValue(context.WithoutCancel(ctx), serveContextKey{}, ctx)
	base, cancel := context.WithCancel(base)
	defer cancel()

	srv := &http.Server{
		Handler:           s.Handler(origin),
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       bodyTimeout,
		WriteTimeout:      responseTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		BaseContext:       func(net.Listener) context.Context { return base },
		ConnContext:       s.withSocketCaller,
		ErrorLog:          slog.NewLogLogger(s.cfg.Log.Handler(), slog.LevelDebug),
	}

	conns := new(connLimiter)
	if origin == OriginNetwork {
		conns.limit = connLimit()
	}
	srv.ConnState = conns.onConnState

	if origin == OriginNetwork {
		srv.Handler = s.checkPlainHTTP(srv.Handler)
		srv.TLSConfig = s.tlsConfig()
		ln = tlsSniffingListener{ln, srv.TLSConfig}
	}

	serveErr := make(chan error, 1)
	go func() { serveErr <- srv.Serve(ln) }()
	select {
	case err := <-serveErr:
		return fmt.Errorf("serve %s: %w", ln.Addr(), err)
	case <-ctx.Done():
	}

	// Shut down. Don't start with http.Server.Shutdown, which drops newly read requests without responding. Instead,
	// stop accepting connections, and let the existing ones finish.
	if err := ln.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
		s.cfg.Log.Warn("close listener", "err", err)
	}
	if err := <-serveErr; !errors.Is(err, net.ErrClosed) {
		s.cfg.Log.Warn("listener", "err", err)
	}
	srv.SetKeepAlivesEnabled(false)
	allClosed := conns.drain(newConnGracePeriod, shutdownTimeout, func() { shutdownHTTP2(srv) })
	if !allClosed {
		s.cfg.Log.Warn("requests were cut off")
	}
	if err := srv.Close(); err != nil {
		s.cfg.Log.Debug("close server", "err", err)
	}
	return nil
}

// shutdownHTTP2 tells HTTP/2 clients to send no new requests. Their pending requests still get responses.
func shutdownHTTP2(srv *http.Server) {
	canceled, cancel := context.WithCancel(context.Background())
	cancel()                   // otherwise Shutdown waits for the connections to close
	_ = srv.Shutdown(canceled) // the error only reports the canceled context
}

// serveContextKey is the context key under which a request finds the context that was passed to [Server.Serve].
type serveContextKey struct{}

// shutdownChan returns a channel that is closed when the server begins to shut down. It returns nil if the request did
// not come through [Server.Serve].
func (c *apiCall) shutdownChan() <-chan struct{} {
	if serveCtx, ok := c.ctx().Value(serveContextKey{}).(context.Context); ok {
		return serveCtx.Done()
	}
	return nil
}
