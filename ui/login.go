package ui

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

// loginData is the template data of the sign-in page.
type loginData struct {
	BackURL   string         // page to return to after signing in
	Problem   *api.ErrorBody // why signing in failed, or nil
	SecureURL string         // the sign-in page with TLS; if it is set, this page must not ask for a token
	SSOURL    string         // starts single sign-on; empty if that is not configured
	Who       *api.Who       // the current user, or nil if the visitor has no role
}

// ssoPathPrefix is the URL prefix for single sign-on. The API serves these URLs, even though they begin with /ui/.
const ssoPathPrefix = "/ui/oidc"

// ssoURL returns the URL that starts single sign-on and then redirects to returnURL. It returns "" if single sign-on is
// not configured.
func (u *UI) ssoURL(ctx context.Context, returnURL string) string {
	signInURL := u.apiServer.SignInURL(ctx)
	if signInURL == "" {
		return ""
	}
	return buildURL(signInURL, "next", returnURL)
}

func (u *UI) secureLoginURL(w http.ResponseWriter, r *http.Request, back string) string {
	base := u.apiServer.SecureSignInURL(w, r, u.origin)
	if base == "" {
		return ""
	}
	return buildURL(base+"/ui/login", "back", back)
}

func (u *UI) showLogin(w http.ResponseWriter, r *http.Request) {
	back := safeRedirectURL(r.URL.Query().Get("back"))
	data := &loginData{BackURL: back, SSOURL: u.ssoURL(r.Context(), back)}
	data.SecureURL = u.secureLoginURL(w, r, back)
	if pageReq, err := u.apiServer.AuthorizePage(w, r, u.origin, server.NeedRead); err == nil {
		if who := pageReq.Caller(); who.Role != "" {
			data.Who = &who
		}
	}
	u.sendStandalonePage(w, r, http.StatusOK, "Sign in", "login", data)
}

func (u *UI) signIn(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
	back := safeRedirectURL(r.PostFormValue("back"))
	token := strings.TrimSpace(r.PostFormValue("token"))

	var err error
	secureURL := u.secureLoginURL(w, r, back)
	switch {
	case secureURL != "":
		err = model.Errorf(model.CodeForbidden, "your token has crossed the network unencrypted: replace it")
	case api.IsSecret(token):
		err = u.apiServer.SignIn(w, r, token)
	default:
		err = model.Errorf(model.CodeUnauthenticated,
			"that is not a token: a token begins with sp_ and has 51 characters")
	}
	if err != nil {
		problem := api.NewErrorBody(err)
		data := &loginData{BackURL: back, Problem: &problem, SecureURL: secureURL, SSOURL: u.ssoURL(r.Context(), back)}
		u.sendStandalonePage(w, r, problem.Status, "Sign in", "login", data)
		return
	}
	http.Redirect(w, r, back, http.StatusSeeOther)
}

func (u *UI) signOut(w http.ResponseWriter, r *http.Request) {
	if err := u.apiServer.SignOut(w, r); err != nil {
		u.sendError(w, r, err)
		return
	}
	http.Redirect(w, r, "/ui/login", http.StatusSeeOther)
}

// safeRedirectURL checks a URL that the browser wants to be redirected to, so that it can't lead to another site. It
// returns rawURL if that is a page of the UI other than the sign-in page. Otherwise it returns the overview's URL.
func safeRedirectURL(rawURL string) string {
	const overviewURL = "/ui/"
	u, err := url.Parse(rawURL)
	if err != nil {
		return overviewURL
	}
	// Browsers treat a backslash like a slash.
	mayLeaveSite := u.IsAbs() || u.Host != "" || strings.Contains(u.Path, "\\")
	isPage := strings.HasPrefix(u.Path, "/ui/")
	isSignInPage := strings.HasPrefix(u.Path, "/ui/login")
	if mayLeaveSite || !isPage || isSignInPage {
		return overviewURL
	}
	return u.String()
}
