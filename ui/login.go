package ui

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
)

// login is what the page to sign in shows.
type login struct {
	Back    string // where to go then
	Problem *api.Problem
	Company string // address of the single sign-on, if it is set up
	Who     *api.Who
}

// signOn is the path below which the API has single sign-on: it is no page.
const signOn = "/ui/oidc"

// company gives where single sign-on begins, which then leads back; empty if it is not set up.
func (u *UI) company(ctx context.Context, back string) string {
	at := u.door.SignInURL(ctx)
	if at == "" {
		return ""
	}
	return address(at, "next", back)
}

func (u *UI) showLogin(w http.ResponseWriter, r *http.Request) {
	back := inside(r.URL.Query().Get("back"))
	it := &login{Back: back, Company: u.company(r.Context(), back)}
	if visit, err := u.door.Visit(w, r, u.origin, server.NeedRead); err == nil {
		if who := visit.Who(); who.Role != "" {
			it.Who = &who
		}
	}
	u.plain(w, r, http.StatusOK, "Sign in", "login", it)
}

func (u *UI) signIn(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	back := inside(r.PostFormValue("back"))
	token := strings.TrimSpace(r.PostFormValue("token"))
	err := error(saltpeter.Errorf(saltpeter.CodeUnauthenticated, "that is not a token: a token begins with sp_ and has 51 characters"))
	if api.IsSecret(token) {
		err = u.door.SignIn(w, r, token)
	}
	if err != nil {
		problem := api.NewProblem(err)
		u.plain(w, r, problem.Status, "Sign in", "login", &login{Back: back, Problem: &problem, Company: u.company(r.Context(), back)})
		return
	}
	http.Redirect(w, r, back, http.StatusSeeOther)
}

func (u *UI) signOut(w http.ResponseWriter, r *http.Request) {
	if err := u.door.SignOut(w, r); err != nil {
		u.refuse(w, r, err)
		return
	}
	http.Redirect(w, r, "/ui/login", http.StatusSeeOther)
}

// inside gives an address if it is one of the pages, else the first page: nobody is led away from here.
func inside(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.IsAbs() || u.Host != "" || !strings.HasPrefix(u.Path, "/ui/") || strings.HasPrefix(u.Path, "/ui/login") || strings.Contains(u.Path, "\\") {
		return "/ui/"
	}
	return u.String()
}
