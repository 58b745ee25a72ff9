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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
)

// accounts are those of the provider, with their groups.
type accounts struct {
	*storage.Storage
	claims map[string]any // of test-user2
}

func (a accounts) SetUserinfoFromToken(ctx context.Context, info *oidc.UserInfo, token, subject, origin string) error {
	err := a.Storage.SetUserinfoFromToken(ctx, info, token, subject, origin)
	if subject == "id2" {
		for name, value := range a.claims {
			info.AppendClaims(name, value)
		}
	}
	return err
}

// provider runs an OpenID provider, and a cluster's API that people sign in to with it.
func provider(t *testing.T) (site string, n *apitest.Node) {
	t.Helper()
	return providerWith(t, map[string]any{"groups": []string{"staff", "ops"}})
}

func providerWith(t *testing.T, claims map[string]any) (site string, n *apitest.Node) {
	t.Helper()
	logger := slog.Default()
	t.Cleanup(func() { slog.SetDefault(logger) }) // which the provider replaces
	op := httptest.NewUnstartedServer(nil)
	issuer := "http://" + op.Listener.Addr().String()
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
	web := httptest.NewServer(s.Handler(server.OriginNetwork))
	t.Cleanup(web.Close)
	storage.RegisterClients(storage.WebClient("saltpeter", "hush", web.URL+"/ui/oidc/callback"))
	op.Config.Handler = exampleop.SetupServer(issuer, accounts{storage.NewStorage(storage.NewUserStore(issuer)), claims}, slog.New(slog.DiscardHandler), false)
	op.Start()
	t.Cleanup(op.Close)
	t.Setenv("OIDC_TEST_SECRET", "hush")
	n.Configure(func(set *saltpeter.Settings) {
		set.Auth = "token"
		set.OIDC = &saltpeter.OIDC{Issuer: issuer, ClientID: "saltpeter", SecretEnv: "OIDC_TEST_SECRET", NameClaim: "email", GroupsClaim: "groups",
			Roles: map[string]string{"ops": "operator", "staff": "viewer"}}
	})
	return web.URL, n
}

func browser(t *testing.T) *http.Client {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	return &http.Client{Jar: jar}
}

// signIn begins at a cluster, types name and password at the provider, and gives where that leads.
func signIn(t *testing.T, b *http.Client, site, user string) (*http.Response, string) {
	t.Helper()
	resp, err := b.Get(site + "/ui/oidc?next=/ui/jobs%3Fq=db")
	if err != nil {
		t.Fatal(err)
	}
	_ = bodyOf(t, resp)
	form := resp.Request.URL
	if form.Path != "/login/username" {
		t.Fatalf("it leads to %s", form)
	}
	resp, err = b.PostForm(form.String(), url.Values{"username": {user}, "password": {"verysecure"}, "id": {form.Query().Get("authRequestID")}})
	if err != nil {
		t.Fatal(err)
	}
	return resp, string(bodyOf(t, resp))
}

func me(t *testing.T, b *http.Client, site string) (who api.Whoami, status int) {
	t.Helper()
	resp, err := b.Get(site + "/api/v1/auth/me")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode == http.StatusOK {
		err = json.Unmarshal(text, &who)
	}
	if err != nil {
		t.Fatal(err)
	}
	return who, resp.StatusCode
}

// TestSigningInByAProvider: by the code flow of a real one; what comes of it is a token that ends when it is revoked.
func TestSigningInByAProvider(t *testing.T) {
	site, n := provider(t)
	b := browser(t)
	resp, text := signIn(t, b, site, "test-user2")
	if resp.Request.URL.String() != site+"/ui/jobs?q=db" {
		t.Fatalf("it leads to %s: %s", resp.Request.URL, text)
	}
	who, _ := me(t, b, site)
	if who.Role != "operator" || who.How != "cookie" || !strings.HasPrefix(who.Name, "test-user2@zitadel.ch-") {
		t.Fatalf("%+v", who)
	}
	v, err := n.Read(t.Context(), true)
	if err != nil || len(v.Tokens()) != 1 {
		t.Fatalf("%v, %v", v.Tokens(), err)
	}
	token := v.Tokens()[0]
	if left := time.Until(time.UnixMilli(token.ExpiresMillis)); left < 11*time.Hour || left > 12*time.Hour {
		t.Errorf("it lasts %s", left)
	}
	if _, err := n.RevokeToken(t.Context(), saltpeter.Actor{Name: "admin"}, token.Hash); err != nil {
		t.Fatal(err)
	}
	if _, status := me(t, b, site); status != http.StatusUnauthorized {
		t.Errorf("after its token was revoked the browser gets %d", status)
	}
}

// TestSigningInByAProviderIsRefused: to who has no group here, to the answer of another browser's attempt, and to an answer that came before.
func TestSigningInByAProviderIsRefused(t *testing.T) {
	site, n := provider(t)
	b := browser(t)
	if resp, text := signIn(t, b, site, "test-user@127.0.0.1"); resp.StatusCode != http.StatusForbidden || !strings.Contains(text, "no group") {
		t.Errorf("%s %s", resp.Status, text)
	}
	var answer string
	b.CheckRedirect = func(r *http.Request, _ []*http.Request) error {
		if r.URL.Path == "/ui/oidc/callback" {
			answer = r.URL.String()
			return http.ErrUseLastResponse
		}
		return nil
	}
	signIn(t, b, site, "test-user2")
	for _, who := range []struct {
		name    string
		browser *http.Client
		url     string
		status  int
	}{
		{"another browser", browser(t), answer, http.StatusForbidden},
		{"another state", b, strings.Replace(answer, "state=", "state=x", 1), http.StatusForbidden},
		{"no address of ours to come back to", b, site + "/ui/oidc/callback?error=access_denied", http.StatusForbidden},
	} {
		resp, err := who.browser.Get(who.url)
		if err != nil {
			t.Fatal(err)
		}
		if text := bodyOf(t, resp); resp.StatusCode != who.status {
			t.Errorf("%s: %s %s", who.name, resp.Status, text)
		}
	}
	if v, _ := n.Read(t.Context(), true); len(v.Tokens()) != 0 {
		t.Errorf("%v", v.Tokens())
	}
}
