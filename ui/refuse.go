package ui

import (
	"bytes"
	"html/template"
	"log/slog"
	"net/http"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
)

// visited serves who may do what they need. An error of do becomes the answer.
func (u *UI) visited(need server.Need, do func(w http.ResponseWriter, r *http.Request, visit *server.PageRequest) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		visit, err := u.door.Visit(w, r, u.origin, need)
		if err == nil {
			err = do(w, r, visit)
		}
		if err != nil {
			u.refuse(w, r, err)
		}
	}
}

// refuse answers a request that the API did not let in, or that failed before there was a page: whoever is not known is asked to sign in.
func (u *UI) refuse(w http.ResponseWriter, r *http.Request, err error) {
	problem := api.NewProblem(err)
	problem.RequestID = w.Header().Get("X-Request-Id")
	if problem.Code == saltpeter.CodeUnauthenticated && r.Method == http.MethodGet && r.Header.Get("X-View") == "" {
		http.Redirect(w, r, address("/ui/login", "back", r.URL.RequestURI()), http.StatusSeeOther)
		return
	}
	if problem.Code == saltpeter.CodeInternal {
		u.log.Error("page failed", "path", r.URL.EscapedPath(), "err", err)
	}
	u.plain(w, r, problem.Status, problem.Title, "problem", problem)
}

// plain sends a page that needs nothing of the cluster.
func (u *UI) plain(w http.ResponseWriter, r *http.Request, status int, title, name string, it any) {
	var main, whole bytes.Buffer
	p := &page{Title: title, It: it, r: r, zone: zoneOf(r), now: time.Now()}
	err := pages.ExecuteTemplate(&main, name, p)
	if err == nil {
		p.Main = template.HTML(main.String()) //nolint:gosec // a template made it
		err = pages.ExecuteTemplate(&whole, "bare", p)
	}
	if err != nil {
		u.log.Error("page failed", "path", r.URL.EscapedPath(), "err", err)
		http.Error(w, "internal error", http.StatusInternalServerError)
		return
	}
	u.write(w, status, harmless(whole.Bytes()))
}

// ProblemPage gives the page that says why the API refused something outside the pages, such as signing in.
func ProblemPage(log *slog.Logger) func(http.ResponseWriter, *http.Request, api.Problem) {
	u := &UI{log: log}
	return func(w http.ResponseWriter, r *http.Request, p api.Problem) {
		secured(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			u.plain(w, r, p.Status, p.Title, "problem", p)
		})).ServeHTTP(w, r)
	}
}
