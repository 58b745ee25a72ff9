package server

import (
	"io"
	"log/slog"
	"net/http"
	"strings"

	"github.com/syscollective/saltpeter/api"
)

// NewStartupPlaceholder returns a placeholder server to use while the node is starting. The server responds to every
// request with the error from startupErr. It uses only cfg.Log, cfg.ProblemPage and the fields about TLS.
func NewStartupPlaceholder(startupErr func() error, cfg Config) *Server {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	s := &Server{startupErr: startupErr, cfg: cfg, viewers: new(roleBackend)}
	s.SetTLS(cfg.TLS)
	return s
}

// startingHandler returns the handler to use while the node is starting. It fails health checks, so that load balancers
// avoid the node. It also tells browsers to keep reloading the page.
func (s *Server) startingHandler(origin Origin) http.Handler {
	unavailable := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/ui/") {
			w.Header().Set("Refresh", "5") // seconds
		}
		s.newCall(w, r, origin).respondError(s.startupErr())
	})

	health := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.newCall(w, r, origin) // sets the common response headers
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = io.WriteString(w, "not ok: "+api.NewErrorBody(s.startupErr()).Detail+"\n")
	})

	mux := http.NewServeMux()
	mux.Handle("/", unavailable)
	mux.Handle("GET /{$}", http.RedirectHandler("/ui/", http.StatusSeeOther))
	for _, path := range []string{"/healthz", "/readyz", "/leader"} {
		mux.Handle(path, health)
	}
	return mux
}
