package ui

import (
	"bytes"
	"html/template"
	"log/slog"
	"net/http"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

// requirePermission returns a handler that calls handle only if the user has the given permission. If the user lacks
// it, or if handle fails, the handler responds with the error.
func (u *UI) requirePermission(
	need server.Permission, handle func(w http.ResponseWriter, r *http.Request, pageReq *server.PageRequest) error,
) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		pageReq, err := u.apiServer.AuthorizePage(w, r, u.origin, need)
		if err == nil {
			err = handle(w, r, pageReq)
		}
		if err != nil {
			u.sendError(w, r, err)
		}
	}
}

// sendError responds with an error page. If the user only needs to sign in, it redirects to the sign-in page instead.
func (u *UI) sendError(w http.ResponseWriter, r *http.Request, err error) {
	problem := api.NewErrorBody(err)
	problem.RequestID = w.Header().Get("X-Request-Id")
	isNavigation := r.Method == http.MethodGet && !isJavaScriptRequest(r)
	if problem.Code == model.CodeUnauthenticated && isNavigation {
		http.Redirect(w, r, buildURL("/ui/login", "back", r.URL.RequestURI()), http.StatusSeeOther)
		return
	}
	if problem.Code == model.CodeInternal {
		u.log.Error("page failed", "path", r.URL.EscapedPath(), "err", err)
	}
	u.sendStandalonePage(w, r, problem.Status, problem.Title, "problem", problem)
}

// sendStandalonePage renders and sends a page that needs no data from the cluster, such as an error page.
func (u *UI) sendStandalonePage(
	w http.ResponseWriter, r *http.Request, status int, title, templateName string, data any,
) {
	var content, html bytes.Buffer
	p := &page{Title: title, Data: data, r: r, zone: browserZone(r), now: time.Now()}
	// Render the content, and then the HTML document around it.
	err := templates().ExecuteTemplate(&content, templateName, p)
	if err == nil {
		p.Main = template.HTML(content.String()) //nolint:gosec // rendered by a template
		err = templates().ExecuteTemplate(&html, "standalone", p)
	}
	if err != nil {
		u.log.Error("page failed", "path", r.URL.EscapedPath(), "err", err)
		http.Error(w, "internal error", http.StatusInternalServerError)
		return
	}
	u.writeHTML(w, status, sanitizeControlChars(html.Bytes()))
}

// ErrorPage returns a function that sends an HTML error page. The API server calls it when it rejects a browser's
// request itself, for example after a failed sign-in.
func ErrorPage(log *slog.Logger) func(http.ResponseWriter, *http.Request, api.ErrorBody) {
	u := &UI{log: log}
	return func(w http.ResponseWriter, r *http.Request, problem api.ErrorBody) {
		send := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			u.sendStandalonePage(w, r, problem.Status, problem.Title, "problem", problem)
		})
		withSecurityHeaders(send).ServeHTTP(w, r)
	}
}

// describeProblem returns the detail of an API error and its hint, as sentences.
func describeProblem(problem api.ErrorBody) string {
	message := capitalize(problem.Detail) + "."
	if problem.Hint != "" {
		message += " " + capitalize(problem.Hint) + "."
	}
	return message
}
