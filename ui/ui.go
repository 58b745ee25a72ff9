// Package ui serves a node's web pages. They show the same data as the API, as HTML that works without JavaScript.
//
// [Pages] installs a [UI], which routes the requests. For each page, a pageBuilder collects data from a
// summary.Summarizer, and a template in the pages directory renders it. The result is called a view (view.go).
//
// Views are cached, so each is rendered at most once a second for all users with the same permissions, group and time
// zone (view_cache.go). A small script keeps open pages up to date (live.go). Users act through forms, which redirect
// to the page that shows the result (actions.go).
//
// The package starts no goroutines.
package ui

import (
	"log/slog"
	"net/http"
	"net/url"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

// UI serves the web pages of one node.
type UI struct {
	apiServer *server.Server
	origin    server.Origin
	log       *slog.Logger
	snapshots map[model.Role]*stateSnapshotCache // each role reads a state with other secrets masked
	cluster   clusterStateCache
}

// Pages returns the middleware that adds the web pages to a node's API server. It passes all other requests on to the
// API.
func Pages(log *slog.Logger) func(*server.Server, server.Origin, http.Handler) http.Handler {
	return func(s *server.Server, origin server.Origin, next http.Handler) http.Handler {
		snapshots := map[model.Role]*stateSnapshotCache{
			model.RoleViewer: {}, model.RoleOperator: {}, model.RoleAdmin: {},
		}
		return (&UI{apiServer: s, origin: origin, log: log, snapshots: snapshots}).routePages(next)
	}
}

// routePages returns a handler that serves the UI's pages and passes all other requests to next.
func (u *UI) routePages(next http.Handler) http.Handler {
	mux := http.NewServeMux()

	// Pages.
	cachedPages := map[string]pageBuilder{
		"GET /ui/{$}":           buildOverviewPage,
		"GET /ui/failing":       buildBulkActionPage,
		"GET /ui/jobs":          buildJobListPage,
		"GET /ui/jobs/{job}":    buildJobPage,
		"GET /ui/goto":          buildQuickSearchPage,
		"GET /ui/runs/{run}":    buildRunPage,
		"GET /ui/resources":     buildResourcesPage,
		"GET /ui/timeline":      buildTimelinePage,
		"GET /ui/tonight":       buildTonightPage,
		"GET /ui/machines":      buildMachinesPage,
		"GET /ui/maintenance":   buildMaintenancePage,
		"GET /ui/notifications": buildNotificationsPage,
		"GET /ui/cluster":       buildClusterPage,
		"GET /ui/":              buildNotFoundPage,
	}
	for pattern, build := range cachedPages {
		mux.Handle(pattern, u.cachedPageHandler(build))
	}
	mux.Handle("GET /ui/runs", u.uncachedPageHandler(buildRunListPage))
	mux.Handle("GET /ui/runs/{run}/output", u.uncachedPageHandler(buildAllOutputPage))
	mux.Handle("GET /ui/activity", u.uncachedPageHandler(buildActivityPage))

	// Static files and live updates.
	mux.HandleFunc("GET /ui/static/{version}/{file}", serveStatic)
	mux.HandleFunc("GET /ui/live", u.requirePermission(server.NeedRead, u.serveLiveStream))

	// Forms. If formHandler is given a page after the action, it shows a rejected form again on that page.
	mux.HandleFunc("GET /ui/group", handleGroupFilterForm)
	mux.Handle("POST /ui/jobs/{job}/start", u.formHandler(server.NeedStart, startJob, buildJobPage))
	mux.Handle("POST /ui/jobs/{job}/pause", u.formHandler(server.NeedMaintenance, pauseJob))
	mux.Handle("POST /ui/jobs/{job}/resume", u.formHandler(server.NeedMaintenance, resumeJob))
	mux.Handle("POST /ui/jobs/{job}/known", u.formHandler(server.NeedMaintenance, acknowledgeJobFailure))
	mux.Handle("POST /ui/failing/start", u.formHandler(server.NeedStart, rerunSelectedJobs))
	mux.Handle("POST /ui/failing/known", u.formHandler(server.NeedMaintenance, acknowledgeSelectedFailures))
	mux.Handle("POST /ui/runs/{run}/kill", u.formHandler(server.NeedKill, killRun))
	mux.HandleFunc("POST /ui/machines", u.diagnosticFormHandler(buildMachinesPage))
	mux.HandleFunc("POST /ui/notifications", u.diagnosticFormHandler(buildNotificationsPage))
	mux.Handle("POST /ui/maintenance/begin", u.formHandler(server.NeedMaintenance, beginMaintenance))
	mux.Handle("POST /ui/maintenance/end", u.formHandler(server.NeedMaintenance, endMaintenance))
	mux.Handle("POST /ui/cluster/leader", u.formHandler(server.NeedCluster, transferLeadership))

	// Signing in and out.
	mux.HandleFunc("GET /ui/login", u.showLogin)
	mux.HandleFunc("POST /ui/login", u.signIn)
	mux.HandleFunc("POST /ui/logout", u.signOut)

	// Redirects.
	mux.Handle("GET /{$}", http.RedirectHandler("/ui/", http.StatusFound))
	mux.Handle("GET /ui", http.RedirectHandler("/ui/", http.StatusMovedPermanently))
	// A browser sends this request when the user reloads a rejected form.
	mux.HandleFunc("GET /ui/jobs/{job}/start", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, jobURL(r.PathValue("job")), http.StatusSeeOther)
	})
	// The earlier Python version of Saltpeter had its job pages at this URL.
	mux.HandleFunc("GET /details/{job...}", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, jobURL(r.PathValue("job")), http.StatusFound)
	})

	pages := withSecurityHeaders(mux)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := r.URL.Path
		isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
		// The API serves the single sign-on URLs, although they begin with /ui/.
		isPage := path == "/ui" || (strings.HasPrefix(path, "/ui/") && !strings.HasPrefix(path, ssoPathPrefix))
		isRedirect := isRead && (path == "/" || strings.HasPrefix(path, "/details/"))
		if isPage || isRedirect {
			pages.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// withSecurityHeaders sets the security headers of all pages. They forbid inline scripts and styles, content from other
// origins, and showing the page in a frame.
func withSecurityHeaders(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "+
			"connect-src 'self'; worker-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
		h.Set("X-Frame-Options", "DENY")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		next.ServeHTTP(w, r)
	})
}

func jobURL(name string) string { return "/ui/jobs/" + pathEscape(name) }

func runURL(id string) string { return "/ui/runs/" + pathEscape(id) }

// pathEscape escapes name for use as one segment of a URL path.
func pathEscape(name string) string { return api.PathEscape(name) }

// buildURL returns path followed by a query. params alternates the names and values of the query parameters. Parameters
// with an empty value are omitted.
func buildURL(path string, params ...string) string {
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
