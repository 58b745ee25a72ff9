// Package ui serves the web pages of a node: they show what the API gives, as HTML that is complete without a script.
//
// Every page is a function of what a summary.Summarizer tells, rendered at most once a second for all readers with the same rights, group and time
// zone. A small script keeps an open page new (live.go). What people do are forms, which answer with the page where the effect is seen
// (act.go). The package starts no goroutines.
package ui

import (
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
)

// UI serves the pages.
type UI struct {
	door    *server.Server
	origin  server.Origin
	log     *slog.Logger
	moments moments
}

// Pages has a node's API serve the pages. What is none of theirs goes on to its own resources.
func Pages(log *slog.Logger) func(*server.Server, server.Origin, http.Handler) http.Handler {
	return func(s *server.Server, origin server.Origin, next http.Handler) http.Handler {
		return (&UI{door: s, origin: origin, log: log}).handler(next)
	}
}

// handler gives each page its address.
func (u *UI) handler(next http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /{$}", http.RedirectHandler("/ui/", http.StatusFound))
	mux.Handle("GET /ui", http.RedirectHandler("/ui/", http.StatusMovedPermanently))
	mux.HandleFunc("GET /ui/static/{version}/{file}", static)
	mux.HandleFunc("GET /ui/live", u.visited(server.NeedRead, live))
	mux.HandleFunc("GET /ui/group", chooseGroup)
	mux.Handle("POST /ui/jobs/{job}/start", u.form(server.NeedStart, startJob, jobPage))
	mux.HandleFunc("GET /ui/jobs/{job}/start", func(w http.ResponseWriter, r *http.Request) { // a form that was refused is reloaded
		http.Redirect(w, r, "/ui/jobs/"+escape(r.PathValue("job")), http.StatusSeeOther)
	})
	mux.Handle("POST /ui/jobs/{job}/pause", u.form(server.NeedMaintenance, pauseJob))
	mux.Handle("POST /ui/jobs/{job}/resume", u.form(server.NeedMaintenance, resumeJob))
	mux.Handle("POST /ui/jobs/{job}/known", u.form(server.NeedMaintenance, markKnown))
	mux.Handle("GET /ui/failing", u.page(selectionPage))
	mux.Handle("POST /ui/failing/start", u.form(server.NeedStart, startSelected))
	mux.Handle("POST /ui/failing/known", u.form(server.NeedMaintenance, markSelected))
	mux.Handle("POST /ui/runs/{run}/kill", u.form(server.NeedKill, killRun))
	mux.HandleFunc("POST /ui/machines", u.look(machinesPage))
	mux.HandleFunc("POST /ui/notifications", u.look(notificationsPage))
	mux.Handle("POST /ui/maintenance/begin", u.form(server.NeedMaintenance, beginMaintenance))
	mux.Handle("POST /ui/maintenance/end", u.form(server.NeedMaintenance, endMaintenance))
	mux.Handle("POST /ui/cluster/leader", u.form(server.NeedCluster, moveLeadership))
	mux.HandleFunc("POST /ui/login", u.signIn)
	mux.HandleFunc("POST /ui/logout", u.signOut)
	mux.Handle("GET /ui/{$}", u.page(overviewPage))
	mux.Handle("GET /ui/jobs", u.page(jobsPage))
	mux.Handle("GET /ui/jobs/{job}", u.page(jobPage))
	mux.Handle("GET /ui/runs", u.still(runsPage))
	mux.Handle("GET /ui/activity", u.still(activityPage))
	mux.Handle("GET /ui/goto", u.page(goToPage))
	mux.Handle("GET /ui/runs/{run}", u.page(runPage))
	mux.Handle("GET /ui/resources", u.page(resourcesPage))
	mux.Handle("GET /ui/timeline", u.page(timelinePage))
	mux.Handle("GET /ui/tonight", u.page(tonightPage))
	mux.Handle("GET /ui/machines", u.page(machinesPage))
	mux.Handle("GET /ui/maintenance", u.page(maintenancePage))
	mux.Handle("GET /ui/notifications", u.page(notificationsPage))
	mux.Handle("GET /ui/cluster", u.page(clusterPage))
	mux.HandleFunc("GET /ui/login", u.showLogin)
	mux.Handle("GET /ui/", u.page(nowhere))
	// Where the pages of the Python program were.
	mux.HandleFunc("GET /details/{job...}", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "/ui/jobs/"+escape(r.PathValue("job")), http.StatusFound)
	})
	pages := secured(mux)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path, reads := r.URL.Path, r.Method == http.MethodGet || r.Method == http.MethodHead
		if path == "/ui" || strings.HasPrefix(path, "/ui/") && !strings.HasPrefix(path, signOn) || reads && (path == "/" || strings.HasPrefix(path, "/details/")) {
			pages.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// secured sets on the pages what browsers are to refuse: scripts, styles and everything else from elsewhere or written into a page,
// and to be shown in a frame.
func secured(pages http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; worker-src 'self'; "+
			"form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
		h.Set("X-Frame-Options", "DENY")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		pages.ServeHTTP(w, r)
	})
}

// escape writes a name as one segment of a path.
func escape(name string) string { return api.PathEscape(name) }

// address gives the path of a page with parameters; those that are empty are left out.
func address(path string, params ...string) string {
	query := url.Values{}
	for i := 0; i+1 < len(params); i += 2 {
		if params[i+1] != "" {
			query.Set(params[i], params[i+1])
		}
	}
	if len(query) == 0 {
		return path
	}
	return path + "?" + query.Encode()
}

// renderTime bounds how long a page may take.
const renderTime = 10 * time.Second
