// Package pythonapi serves the HTTP routes and the WebSocket of the Python Saltpeter on every node, so that its web UI
// ("the old UI") and users' scripts keep working.
//
// [Mount] adds the routes to an API server. They translate the API's data into the old formats, and require the same
// permissions as the API. They read from the node's own copy of the replicated state, so they also respond while there
// is no leader. Secrets that the API hides from viewers are masked here too.
//
// Each WebSocket is a connection, with one subscription for each job that the browser follows. The form and order of
// its messages depend on how the old UI processes them; see subscribe.go. A connection uses two goroutines, which its
// HTTP request owns.
package pythonapi

import (
	"cmp"
	"encoding/json"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
)

// Config configures the routes. All fields except Log and Now are required.
type Config struct {
	Server  *server.Server
	Node    server.Node
	Version string
	Built   time.Time // build time of this binary
	Log     *slog.Logger
	Now     func() time.Time
}

// The values for the "stale" argument of [server.Node.Read].
const (
	// readLocal reads the node's own copy of the state, which works even without a leader.
	readLocal = true
	// readLatest waits until the node's copy of the state includes all acknowledged writes.
	readLatest = false
)

type legacyAPIService struct {
	Config

	statusMu sync.Mutex
	status   *statusSnapshot // the newest status, shared by all connections
}

// Mount adds the routes of the Python Saltpeter to cfg.Server.
func Mount(cfg Config) {
	s := &legacyAPIService{Config: cfg}
	s.Log = cmp.Or(s.Log, slog.New(slog.DiscardHandler))
	if s.Now == nil {
		s.Now = time.Now
	}

	routes := map[string]httpRoute{
		"/version":  {server.NeedRead, http.MethodGet, s.getVersion},
		"/config":   {server.NeedRead, http.MethodGet, s.getConfig},
		"/running":  {server.NeedRead, http.MethodGet, s.getActiveRuns},
		"/timeline": {server.NeedRead, http.MethodGet, s.getTimeline},
		"/status":   {server.NeedRead, http.MethodGet, s.getStatus},
		"/kill":     {server.NeedKill, http.MethodPost, s.postKill},
	}
	for path, rt := range routes {
		s.Server.Mount(path, func(origin server.Origin) http.Handler { return s.handler(origin, rt) })
	}
	s.Server.Mount("/ws", func(origin server.Origin) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.serveWebSocket(w, r, origin) })
	})
}

// httpRoute describes one HTTP route. Its handle function returns the value to send as JSON.
type httpRoute struct {
	need   server.Need
	method string
	handle func(r *http.Request, pageReq *server.PageRequest) (any, error)
}

func (s *legacyAPIService) handler(origin server.Origin, rt httpRoute) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		// The Python Saltpeter sent this header too. The wildcard does not let other sites use a user's cookie.
		h.Set("Access-Control-Allow-Origin", "*")
		if r.Method == http.MethodOptions {
			h.Set("Access-Control-Allow-Methods", rt.method)
			h.Set("Access-Control-Allow-Headers", "Authorization, Content-Type")
			w.WriteHeader(http.StatusNoContent)
			return
		}

		// A user who opens /timeline in a browser is sent to the timeline page of the current UI.
		wantsHTML := strings.Contains(r.Header.Get("Accept"), "text/html")
		if rt.method == http.MethodGet && r.URL.Path == "/timeline" && wantsHTML {
			http.Redirect(w, r, "/ui/timeline", http.StatusSeeOther)
			return
		}

		response, err := s.callRouteHandler(w, r, origin, rt)
		if err != nil {
			s.sendError(w, err)
			return
		}
		h.Set("Content-Type", "application/json")
		if err := json.NewEncoder(w).Encode(response); err != nil {
			s.Log.Debug("client is gone", "path", r.URL.Path, "err", err)
		}
	})
}

func (s *legacyAPIService) callRouteHandler(
	w http.ResponseWriter, r *http.Request, origin server.Origin, rt httpRoute,
) (any, error) {
	isHeadOfGet := r.Method == http.MethodHead && rt.method == http.MethodGet
	if r.Method != rt.method && !isHeadOfGet {
		w.Header().Set("Allow", rt.method)
		return nil, saltpeter.Errorf(saltpeter.CodeInvalid, "%s requires the method %s", r.URL.Path, rt.method)
	}
	pageReq, err := s.Server.AuthorizePage(w, r, origin, rt.need)
	if err != nil {
		return nil, err
	}
	return rt.handle(r, pageReq)
}

// sendError sends err in the Python Saltpeter's format, with the HTTP status that the API uses for it.
func (s *legacyAPIService) sendError(w http.ResponseWriter, err error) {
	problem := api.NewProblem(err)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(problem.Status)
	text := problem.Detail
	if problem.Hint != "" {
		text += " (" + problem.Hint + ")"
	}
	if err := json.NewEncoder(w).Encode(map[string]string{"status": "error", "message": text}); err != nil {
		s.Log.Debug("client is gone", "err", err)
	}
}

func (s *legacyAPIService) getVersion(*http.Request, *server.PageRequest) (any, error) {
	return map[string]string{"version": s.Version, "last_build": s.Built.UTC().Format(time.DateOnly)}, nil
}

func (s *legacyAPIService) getTimeline(*http.Request, *server.PageRequest) (any, error) {
	return struct{}{}, nil
}

// formatTime formats Unix milliseconds as the Python Saltpeter did. It returns "" for 0.
func formatTime(millis int64) string {
	if millis == 0 {
		return ""
	}
	return time.UnixMilli(millis).UTC().Format("2006-01-02T15:04:05.000000+00:00")
}
