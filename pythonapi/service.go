// Package pythonapi serves the HTTP routes and the WebSocket of the Python Saltpeter on every node, so that its web UI and people's
// scripts go on working.
//
// Duty: it translates what package api knows into the old shapes. Rights are those of the API. Everything is read from this node's
// own copy of the replicated state, and so answers while there is no leader, too.
//
// Goroutines: two for each WebSocket, owned by its request.
//
// Invariants: secrets that the API keeps from viewers are masked here, too; what the old UI does with a message decides its form
// (follow.go says how).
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

// Config is what the old routes are made of. All but Log and Now is required.
type Config struct {
	Server  *server.Server
	Node    server.Node
	Version string
	Built   time.Time // of this program
	Log     *slog.Logger
	Now     func() time.Time
}

type service struct {
	Config

	statusMu sync.Mutex
	status   *status // newest one, shared by all connections
}

// Mount adds the routes to the server of the API.
func Mount(cfg Config) {
	s := &service{Config: cfg}
	s.Log = cmp.Or(s.Log, slog.New(slog.DiscardHandler))
	if s.Now == nil {
		s.Now = time.Now
	}
	for path, rt := range map[string]route{
		"/version":  {server.NeedRead, http.MethodGet, s.getVersion},
		"/config":   {server.NeedRead, http.MethodGet, s.getConfig},
		"/running":  {server.NeedRead, http.MethodGet, s.getRunning},
		"/timeline": {server.NeedRead, http.MethodGet, s.getTimeline},
		"/status":   {server.NeedRead, http.MethodGet, s.getStatus},
		"/kill":     {server.NeedKill, http.MethodPost, s.postKill},
	} {
		s.Server.Mount(path, func(origin server.Origin) http.Handler { return s.handler(origin, rt) })
	}
	s.Server.Mount("/ws", func(origin server.Origin) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.connect(w, r, origin) })
	})
}

// route is what one of the old paths does: it gives what is to be answered as JSON.
type route struct {
	need   server.Need
	method string
	answer func(r *http.Request, v *server.PageRequest) (any, error)
}

func (s *service) handler(origin server.Origin, rt route) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Access-Control-Allow-Origin", "*") // as before; it lets nobody use another one's cookie
		if r.Method == http.MethodOptions {
			h.Set("Access-Control-Allow-Methods", rt.method)
			h.Set("Access-Control-Allow-Headers", "Authorization, Content-Type")
			w.WriteHeader(http.StatusNoContent)
			return
		}
		if rt.method == http.MethodGet && r.URL.Path == "/timeline" && strings.Contains(r.Header.Get("Accept"), "text/html") {
			http.Redirect(w, r, "/ui/timeline", http.StatusSeeOther)
			return
		}
		answer, err := s.answer(w, r, origin, rt)
		if err != nil {
			s.refuse(w, err)
			return
		}
		h.Set("Content-Type", "application/json")
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			s.Log.Debug("client is gone", "path", r.URL.Path, "err", err)
		}
	})
}

func (s *service) answer(w http.ResponseWriter, r *http.Request, origin server.Origin, rt route) (any, error) {
	if r.Method != rt.method && (r.Method != http.MethodHead || rt.method != http.MethodGet) {
		w.Header().Set("Allow", rt.method)
		return nil, saltpeter.Errorf(saltpeter.CodeInvalid, "%s wants %s", r.URL.Path, rt.method)
	}
	v, err := s.Server.Visit(w, r, origin, rt.need)
	if err != nil {
		return nil, err
	}
	return rt.answer(r, v)
}

// refuse answers an error with the status that the API gives it, in the old form.
func (s *service) refuse(w http.ResponseWriter, err error) {
	p := api.NewProblem(err)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(p.Status)
	text := p.Detail
	if p.Hint != "" {
		text += " (" + p.Hint + ")"
	}
	if err := json.NewEncoder(w).Encode(map[string]string{"status": "error", "message": text}); err != nil {
		s.Log.Debug("client is gone", "err", err)
	}
}

func (s *service) getVersion(*http.Request, *server.PageRequest) (any, error) {
	return map[string]string{"version": s.Version, "last_build": s.Built.UTC().Format(time.DateOnly)}, nil
}

func (s *service) getTimeline(*http.Request, *server.PageRequest) (any, error) {
	return struct{}{}, nil
}

// instant writes a time as the old program did.
func instant(millis int64) string {
	if millis == 0 {
		return ""
	}
	return time.UnixMilli(millis).UTC().Format("2006-01-02T15:04:05.000000+00:00")
}
