package server_test

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/zitadel/oidc/v3/example/server/exampleop"
	"github.com/zitadel/oidc/v3/example/server/storage"
	"github.com/zitadel/oidc/v3/pkg/oidc"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

// fakeUserStore is the provider's user storage, with extra claims for one user.
type fakeUserStore struct {
	*storage.Storage
	claims map[string]any // extra claims of test-user2
}

func (a fakeUserStore) SetUserinfoFromToken(
	ctx context.Context, info *oidc.UserInfo, token, subject, origin string,
) error {
	err := a.Storage.SetUserinfoFromToken(ctx, info, token, subject, origin)
	if subject == "id2" {
		for name, value := range a.claims {
			info.AppendClaims(name, value)
		}
	}
	return err
}

// startProvider starts an OpenID provider, and an API server that uses it for single sign-on.
func startProvider(t *testing.T) (site string, n *apitest.Node) {
	t.Helper()
	return startProviderWithClaims(t, map[string]any{"groups": []string{"staff", "ops"}})
}

func startProviderWithClaims(t *testing.T, claims map[string]any) (site string, n *apitest.Node) {
	t.Helper()
	logger := slog.Default()
	t.Cleanup(func() { slog.SetDefault(logger) }) // the provider replaces the default logger
	provider := httptest.NewUnstartedServer(nil)
	issuer := "http://" + provider.Listener.Addr().String()
	n = apitest.SampleNode()
	s, err := server.New(server.Config{Node: n, Now: time.Now})
	if err != nil {
		t.Fatal(err)
	}
	s.Mount("POST /ui/logout", func(server.Origin) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if err := s.SignOut(w, r); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
			}
		})
	})
	s.Mount("POST /ui/login", func(server.Origin) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if err := s.SignIn(w, r, r.FormValue("token")); err != nil {
				http.Error(w, err.Error(), http.StatusUnauthorized)
			}
		})
	})
	web := httptest.NewServer(s.Handler(server.OriginNetwork))
	t.Cleanup(web.Close)
	storage.RegisterClients(storage.WebClient("saltpeter", "hush", web.URL+"/ui/oidc/callback"))
	provider.Config.Handler = exampleop.SetupServer(issuer,
		fakeUserStore{storage.NewStorage(storage.NewUserStore(issuer)), claims}, slog.New(slog.DiscardHandler), false)
	provider.Start()
	t.Cleanup(provider.Close)
	t.Setenv("OIDC_TEST_SECRET", "hush")
	n.Configure(func(settings *model.Settings) {
		settings.Auth = "token"
		settings.OIDC = &model.OIDC{
			Issuer:      issuer,
			ClientID:    "saltpeter",
			SecretEnv:   "OIDC_TEST_SECRET",
			NameClaim:   "email",
			GroupsClaim: "groups",
			Roles:       map[string]string{"ops": "operator", "staff": "viewer"},
		}
	})
	return web.URL, n
}

func newBrowser(t *testing.T) *http.Client {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	return &http.Client{Jar: jar}
}

// signIn starts single sign-on at site, submits the provider's login form, and returns the final response and its body.
func signIn(t *testing.T, browser *http.Client, site, user string) (*http.Response, string) {
	t.Helper()
	resp, err := browser.Get(site + "/ui/oidc?next=/ui/jobs%3Fq=db")
	if err != nil {
		t.Fatal(err)
	}
	_ = mustReadBody(t, resp)
	form := resp.Request.URL
	if form.Path != "/login/username" {
		t.Fatalf("redirected to %s, want the login form", form)
	}
	resp, err = browser.PostForm(form.String(), url.Values{
		"username": {user}, "password": {"verysecure"}, "id": {form.Query().Get("authRequestID")},
	})
	if err != nil {
		t.Fatal(err)
	}
	return resp, string(mustReadBody(t, resp))
}

func whoami(t *testing.T, browser *http.Client, site string) (identity api.Whoami, status int) {
	t.Helper()
	resp, err := browser.Get(site + "/api/v1/auth/me")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode == http.StatusOK {
		err = json.Unmarshal(text, &identity)
	}
	if err != nil {
		t.Fatal(err)
	}
	return identity, resp.StatusCode
}

// TestSignInWithProvider runs the code flow against a real provider. The result is a token that can be revoked.
func TestSignInWithProvider(t *testing.T) {
	site, n := startProvider(t)
	browser := newBrowser(t)
	resp, text := signIn(t, browser, site, "test-user2")
	if resp.Request.URL.String() != site+"/ui/jobs?q=db" {
		t.Fatalf("redirected to %s, want the requested page: %s", resp.Request.URL, text)
	}
	identity, _ := whoami(t, browser, site)
	if identity.Role != "operator" || identity.AuthMethod != "cookie" ||
		!strings.HasPrefix(identity.Name, "test-user2@zitadel.ch-") {
		t.Fatalf("identity = %+v, want test-user2 as an operator with a cookie", identity)
	}
	v, err := n.Read(t.Context(), true)
	if err != nil || len(v.Tokens()) != 1 {
		t.Fatalf("tokens = %v, %v, want exactly one", v.Tokens(), err)
	}
	token := v.Tokens()[0]
	if left := time.Until(time.UnixMilli(token.ExpiresMillis)); left < 11*time.Hour || left > 12*time.Hour {
		t.Errorf("token expires in %s, want 11h to 12h", left)
	}
	if _, err := n.RevokeToken(t.Context(), model.Actor{Name: "admin"}, token.Hash); err != nil {
		t.Fatal(err)
	}
	if _, status := whoami(t, browser, site); status != http.StatusUnauthorized {
		t.Errorf("status after revoking the token = %d, want 401", status)
	}
}

// Sign-in is rejected for a user without a mapped group, for a callback from another browser or attempt, and for a
// callback with an error.
func TestSignInWithProviderIsRejected(t *testing.T) {
	site, n := startProvider(t)
	browser := newBrowser(t)
	if resp, text := signIn(t, browser, site, "test-user@127.0.0.1"); resp.StatusCode != http.StatusForbidden ||
		!strings.Contains(text, "no group") {
		t.Errorf("got %s %s, want 403 for a user in no group", resp.Status, text)
	}
	var callbackURL string
	browser.CheckRedirect = func(r *http.Request, _ []*http.Request) error {
		if r.URL.Path == "/ui/oidc/callback" {
			callbackURL = r.URL.String()
			return http.ErrUseLastResponse
		}
		return nil
	}
	signIn(t, browser, site, "test-user2")
	for _, test := range []struct {
		name    string
		browser *http.Client
		url     string
		status  int
	}{
		{"another browser", newBrowser(t), callbackURL, http.StatusForbidden},
		{"another state", browser, strings.Replace(callbackURL, "state=", "state=x", 1), http.StatusForbidden},
		{"no address of ours to come back to", browser, site + "/ui/oidc/callback?error=access_denied",
			http.StatusForbidden},
	} {
		resp, err := test.browser.Get(test.url)
		if err != nil {
			t.Fatal(err)
		}
		if text := mustReadBody(t, resp); resp.StatusCode != test.status {
			t.Errorf("%s: unexpected status %s: %s", test.name, resp.Status, text)
		}
	}
	if v, _ := n.Read(t.Context(), true); len(v.Tokens()) != 0 {
		t.Errorf("tokens after rejected sign-ins = %v, want none", v.Tokens())
	}
}

// Behind a balancer, a script and the browsers have one address.
func TestWrongTokensDoNotBlockSignOn(t *testing.T) {
	site, _ := startProvider(t)
	status := 0
	for range 30 {
		req, _ := http.NewRequest(http.MethodGet, site+"/api/v1/jobs", nil)
		req.Header.Set("Authorization", "Bearer "+api.NewSecret())
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = mustReadBody(t, resp)
		status = resp.StatusCode
	}
	browser := newBrowser(t)

	signIn(t, browser, site, "test-user2")

	if _, got := whoami(t, browser, site); got != http.StatusOK || status != http.StatusTooManyRequests {
		t.Errorf("the browser gets %d and the script %d, want 200 and 429", got, status)
	}
}
