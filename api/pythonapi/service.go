// Package pythonapi imitates the API of the Python Saltpeter, this program's predecessor. Every node serves that API's
// HTTP routes and WebSocket, so that users' scripts and the predecessor's web UI ("the old UI") keep working.
//
// [Mount] adds the routes to an API server. They translate the API's data into the old formats, and require the same
// permissions as the API. They read from the node's own copy of the replicated state, so they also respond while there
// is no leader. Secrets that the API hides from viewers are masked here too.
//
// A WebSocket connection has one subscription for each job that the browser follows. The form and order of the messages
// depend on how the old UI processes them; see subscribe.go. Each connection uses two goroutines, which belong to its
// HTTP request.
package pythonapi

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

// Config holds the dependencies of the routes that [Mount] adds. All fields except Log and Now are required.
type Config struct {
	Server  *server.Server
	Version string
	Built   time.Time // build time of this binary
	Log     *slog.Logger
	Now     func() time.Time
}

// The values for the "stale" argument of [server.Node.Read].
const (
	// readLocal makes Read return the node's own copy of the state, which may be out of date. This works even without a
	// leader.
	readLocal = true
	// readLatest waits until the node's copy of the state is up to date.
	readLatest = false
)

// legacyAPIService serves the routes of the Python Saltpeter on one node.
type legacyAPIService struct {
	Config
	Node server.Node // as a viewer may read it, whoever asks

	statusMu sync.Mutex
	status   *statusSnapshot // the newest status, shared by all connections
}

// Mount adds the routes of the Python Saltpeter to cfg.Server.
func Mount(cfg Config) {
	s := &legacyAPIService{Config: cfg, Node: cfg.Server.NodeForViewers()}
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
	for path, route := range routes {
		s.Server.Mount(path, func(origin server.Origin) http.Handler { return s.handler(origin, route) })
	}
	s.Server.Mount("/ws", func(origin server.Origin) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.serveWebSocket(w, r, origin) })
	})
}

// httpRoute describes one HTTP route. Its handle function returns the value to send as JSON.
type httpRoute struct {
	need   server.Permission // the permission that the caller must have
	method string
	handle func(r *http.Request, pageReq *server.PageRequest) (any, error)
}

// handler returns the HTTP handler for one route. origin is the kind of listener on which its requests arrive.
func (s *legacyAPIService) handler(origin server.Origin, route httpRoute) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		// Allow requests from any site, as the Python Saltpeter did. With "*", other sites can't use a user's cookie.
		header.Set("Access-Control-Allow-Origin", "*")
		if r.Method == http.MethodOptions {
			header.Set("Access-Control-Allow-Methods", route.method)
			header.Set("Access-Control-Allow-Headers", "Authorization, Content-Type")
			w.WriteHeader(http.StatusNoContent)
			return
		}

		// A user who opens /timeline in a browser is sent to the timeline page of the current UI.
		wantsHTML := strings.Contains(r.Header.Get("Accept"), "text/html")
		if route.method == http.MethodGet && r.URL.Path == "/timeline" && wantsHTML {
			http.Redirect(w, r, "/ui/timeline", http.StatusSeeOther)
			return
		}

		response, err := s.callRouteHandler(w, r, origin, route)
		if err != nil {
			s.sendError(w, err)
			return
		}
		header.Set("Content-Type", "application/json")
		if err := json.NewEncoder(w).Encode(response); err != nil {
			s.Log.Debug("client is gone", "path", r.URL.Path, "err", err)
		}
	})
}

// callRouteHandler checks the request's method and the caller's permission, and then calls the route's handle function.
func (s *legacyAPIService) callRouteHandler(
	w http.ResponseWriter, r *http.Request, origin server.Origin, route httpRoute,
) (any, error) {
	isHeadOfGet := r.Method == http.MethodHead && route.method == http.MethodGet
	if r.Method != route.method && !isHeadOfGet {
		w.Header().Set("Allow", route.method)
		return nil, model.Errorf(model.CodeInvalid, "%s requires the method %s", r.URL.Path, route.method)
	}
	pageReq, err := s.Server.AuthorizePage(w, r, origin, route.need)
	if err != nil {
		return nil, err
	}
	if route.need != server.NeedRead {
		return route.handle(r, pageReq)
	}
	var response any
	err = pageReq.LimitRead(r.Context(), func(ctx context.Context) (err error) {
		response, err = route.handle(r.WithContext(ctx), pageReq)
		return err
	})
	return response, err
}

// sendError sends err as JSON in the Python Saltpeter's format. The HTTP status is the one that the current API would
// use.
func (s *legacyAPIService) sendError(w http.ResponseWriter, err error) {
	problem := api.NewErrorBody(err)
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

// getTimeline serves /timeline, which is always empty. The old UI gets its timeline over the WebSocket.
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
