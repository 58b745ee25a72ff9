package server_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

// activeTokenNames returns the names of the tokens that are not revoked.
func activeTokenNames(t *testing.T, n *apitest.Node) (names []string) {
	t.Helper()
	v, err := n.Read(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	for _, token := range v.Tokens() {
		if token.RevokedMillis == 0 {
			names = append(names, token.Name)
		}
	}
	return names
}

// Signing out or signing in again revokes the session, but a token that was pasted in stays valid.
func TestSignOutRevokesSession(t *testing.T) {
	site, n := startProvider(t)
	browser := newBrowser(t)
	signIn(t, browser, site, "test-user2")
	first := activeTokenNames(t, n)
	signIn(t, browser, site, "test-user2")
	if names := activeTokenNames(t, n); len(first) != 1 || len(names) != 1 || names[0] == first[0] {
		t.Errorf("tokens = %v, then %v, want the second sign-in to replace the first", first, names)
	}
	siteURL, err := url.Parse(site)
	if err != nil {
		t.Fatal(err)
	}
	cookies := browser.Jar.Cookies(siteURL)
	signOut := func(cookies []*http.Cookie) {
		t.Helper()
		browser.Jar.SetCookies(siteURL, cookies)
		resp, err := browser.Post(site+"/ui/logout", "", nil)
		if err != nil {
			t.Fatal(err)
		}
		if text := mustReadBody(t, resp); resp.StatusCode != http.StatusOK || len(browser.Jar.Cookies(siteURL)) != 0 {
			t.Errorf("sign out: got %s %s, cookies %v, want 200 and no cookies",
				resp.Status, text, browser.Jar.Cookies(siteURL))
		}
	}
	signOut(cookies)
	if names := activeTokenNames(t, n); len(names) != 0 {
		t.Errorf("active tokens after signing out = %v, want none", names)
	}
	signOut(cookies) // as from a second browser tab
	secret := "sp_" + strings.Repeat("c", 48)
	token := model.Token{Name: "ci", Role: model.RoleViewer, Hash: model.DigestOf([]byte(secret))}
	if _, err := n.PutToken(t.Context(), model.Actor{Origin: "unix socket"}, token); err != nil {
		t.Fatal(err)
	}
	signOut([]*http.Cookie{{Name: "saltpeter", Value: secret, Path: "/"}})
	if names := activeTokenNames(t, n); len(names) != 1 {
		t.Errorf("active tokens = %v, want a pasted token to survive signing out", names)
	}

	signIn(t, browser, site, "test-user2")
	resp, err := browser.PostForm(site+"/ui/login", url.Values{"token": {secret}})
	if err != nil {
		t.Fatal(err)
	}
	if text, names := mustReadBody(t, resp), activeTokenNames(t, n); len(names) != 1 {
		t.Errorf("active tokens = %v, want a pasted token to end the session: %s", names, text)
	}
}

// Old sessions are revoked to make space for newer sessions, the same user's first, and for tokens that admins create.
func TestOldSessionsAreEvicted(t *testing.T) {
	site, n := startProvider(t)
	put := func(name, origin string) {
		t.Helper()
		token := model.Token{
			Name: name, Role: model.RoleViewer, Hash: model.DigestOf([]byte(name)), ExpiresMillis: 1 << 50,
		}
		if _, err := n.PutToken(t.Context(), model.Actor{Origin: origin}, token); err != nil {
			t.Fatal(err)
		}
	}
	const userPrefix = "test-user2@zitadel.ch-"
	for i := range 500 {
		put(fmt.Sprint("machine-", i), "unix socket")
	}
	for i := range 35 {
		put(fmt.Sprintf("%s%06d", userPrefix, i), "sign-on 10.0.0.1:1")
	}
	for i := range 465 {
		put(fmt.Sprintf("other-%d-aaaaaa", i), "sign-on 10.0.0.1:1")
	}
	count := func() (all, adminMade, own int) {
		names := activeTokenNames(t, n)
		for _, name := range names {
			if strings.HasPrefix(name, "machine-") {
				adminMade++
			}
			if strings.HasPrefix(name, userPrefix) {
				own++
			}
		}
		return len(names), adminMade, own
	}
	socket := newServer(t, n).Handler(server.OriginSocket)
	resp := doRequest(socket, "POST", "/api/v1/tokens", `{"name":"ops","role":"admin"}`)
	if resp.StatusCode != http.StatusCreated {
		t.Errorf("create an admin token: status = %s, want 201", resp.Status)
	}
	if all, adminMade, _ := count(); all > model.MaxTokens || adminMade != 500 {
		t.Errorf("got %d tokens, %d admin-made, want at most MaxTokens and 500", all, adminMade)
	}
	for range 3 {
		signIn(t, newBrowser(t), site, "test-user2")
	}
	if all, adminMade, own := count(); all > model.MaxTokens || adminMade != 500 || own != 20 {
		t.Errorf("got %d tokens, %d admin-made, %d of the user, want at most MaxTokens, 500, 20", all, adminMade, own)
	}
}

// Any role may revoke its own token, but not other tokens.
func TestAnyRoleMayRevokeOwnToken(t *testing.T) {
	for _, role := range []string{"viewer", "operator"} {
		n, tokens := newNodeWithTokens(t)
		h := newServer(t, n).Handler(server.OriginNetwork)
		for _, step := range []struct {
			name   string
			status int
		}{
			{"admin", http.StatusForbidden},
			{"nothing", http.StatusForbidden},
			{role, http.StatusOK},
			{role, http.StatusUnauthorized},
		} {
			resp := doRequest(h, "DELETE", "/api/v1/tokens/"+step.name, "", "Authorization: Bearer "+tokens[role])
			if resp.StatusCode != step.status {
				t.Errorf("%s revokes %s: unexpected status %s", role, step.name, resp.Status)
			}
		}
	}
}

// TestSignInGroupClaimFormats covers the formats in which providers send groups.
func TestSignInGroupClaimFormats(t *testing.T) {
	type claims = map[string]any
	for name, test := range map[string]struct {
		sent  claims
		claim string
		want  string // the role, or part of the error message
	}{
		"a list":           {claims{"groups": []string{"x", "ops"}}, "groups", "operator"},
		"one text":         {claims{"groups": "ops"}, "groups", "operator"},
		"a Keycloak group": {claims{"groups": []string{"/ops"}}, "groups", "operator"},
		"a path": {claims{"realm_access": claims{"roles": []string{"ops"}}}, "realm_access.roles",
			"operator"},
		"a path with dots": {claims{"resource_access": claims{"sp.example.org": claims{"roles": []string{"ops"}}}},
			"resource_access.sp.example.org.roles", "operator"},
		"a URL": {claims{"https://example.org/groups": []string{"ops"}}, "https://example.org/groups",
			"operator"},
		"a path to nowhere": {claims{"realm_access": "ops"}, "realm_access.roles",
			"sent nothing in the claim realm_access.roles"},
		"others": {claims{"groups": []string{"0a1b", "2c3d"}}, "groups",
			"the provider sent these: 0a1b, 2c3d"},
		"too many":            {claims{"_claim_names": claims{"groups": "src1"}}, "groups", "too many to list"},
		"too many, elsewhere": {claims{"hasgroups": true}, "groups", "too many to list"},
		"roles of Entra ID":   {claims{"hasgroups": true, "roles": []string{"ops"}}, "roles", "operator"},
	} {
		t.Run(name, func(t *testing.T) {
			site, n := startProviderWithClaims(t, test.sent)
			n.Configure(func(settings *model.Settings) { settings.OIDC.GroupsClaim = test.claim })
			browser := newBrowser(t)
			_, text := signIn(t, browser, site, "test-user2")
			if identity, _ := whoami(t, browser, site); identity.Role != test.want &&
				!strings.Contains(text, test.want) {
				t.Errorf("neither role %q nor the page has the expected result: %s", identity.Role, text)
			}
		})
	}
}

// Sign-in first redirects to the host that the provider will return to. It does so only once, because a proxy may hide
// the host name.
func TestSignInRedirectsToConfiguredHost(t *testing.T) {
	site, n := startProvider(t)
	n.Configure(func(settings *model.Settings) { settings.OIDC.URL = site + "/" })
	other := strings.Replace(site, "127.0.0.1", "localhost", 1)
	if resp, text := signIn(t, newBrowser(t), other, "test-user2"); resp.Request.URL.String() != site+"/ui/jobs?q=db" {
		t.Errorf("redirected to %s, want the requested page on the configured host: %s", resp.Request.URL, text)
	}
	browser := newBrowser(t)
	browser.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	for _, test := range []struct {
		url, path    string
		wantRedirect bool
	}{
		{site, "/ui/oidc", true}, {site, "/ui/oidc?moved=1", false},
		// behind a proxy that terminates TLS without a header
		{strings.Replace(other, "http:", "https:", 1), "/ui/oidc", false},
		{"http://localhost", "/ui/oidc", false}, // cookies apply to all ports
	} {
		n.Configure(func(settings *model.Settings) { settings.OIDC.URL = test.url })
		resp, err := browser.Get(other + test.path)
		if err != nil {
			t.Fatal(err)
		}
		mustReadBody(t, resp)
		if to := resp.Header.Get("Location"); strings.HasPrefix(to, test.url+"/ui/oidc?") != test.wantRedirect ||
			resp.StatusCode != http.StatusSeeOther {
			t.Errorf("with url %s, %s: unexpected status or redirect to %s", test.url, test.path, to)
		}
	}
	n.Configure(func(settings *model.Settings) { settings.OIDC.URL = "https://sp.example" })
	resp := doRequest(newServer(t, n).Handler(server.OriginSocket), "GET", "/ui/oidc", "")
	if !strings.Contains(resp.Header.Get("Location"), "redirect_uri=https%3A%2F%2Fsp.example") {
		t.Errorf("socket: redirected to %s, want the configured URL as redirect_uri", resp.Header.Get("Location"))
	}

	n.Configure(func(settings *model.Settings) {
		settings.OIDC.URL = ""
		settings.PublicURL = "https://lb.example"
	})
	resp = doRequest(newServer(t, n).Handler(server.OriginSocket), "GET", "/ui/oidc", "")
	if to := resp.Header.Get("Location"); !strings.Contains(to, "redirect_uri=https%3A%2F%2Flb.example") {
		t.Errorf("redirected to %s, want public_url as redirect_uri", to)
	}
}
