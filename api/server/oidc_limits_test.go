package server_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

const discoveryPath = "/.well-known/openid-configuration"

// startFaultyProvider starts an OpenID provider that handles path with fault. Its other paths work just well enough
// that the client requests its keys.
func startFaultyProvider(t *testing.T, path string, fault http.HandlerFunc) (issuer string) {
	t.Helper()
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		self := "http://" + r.Host
		encode := base64.RawURLEncoding.EncodeToString
		w.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case path:
			fault(w, r)
		case discoveryPath:
			fmt.Fprintf(w, `{"issuer": "%s", "authorization_endpoint": "%[1]s/auth",
				"token_endpoint": "%[1]s/token", "jwks_uri": "%[1]s/keys"}`, self)
		case "/token":
			claims := fmt.Appendf(nil, `{"iss": %q, "aud": "saltpeter", "exp": 9999999999}`, self)
			fmt.Fprintf(w, `{"access_token": "a", "id_token": "%s.%s.c2ln"}`,
				encode([]byte(`{"alg":"RS256"}`)), encode(claims))
		}
	}))
	t.Cleanup(provider.Close)
	return provider.URL
}

// trySignIn starts a sign-in and then calls the callback as the provider would. It returns the last page and the node's
// log.
func trySignIn(t *testing.T, issuer string) (page, log string) {
	t.Helper()
	n := apitest.New()
	n.Configure(func(settings *model.Settings) {
		settings.OIDC = &model.OIDC{Issuer: issuer, ClientID: "saltpeter"}
	})
	return trySignInOnNode(t, n)
}

// trySignInOnNode is trySignIn for a configured node. It uses the nonce as the code, so that the provider learns it.
func trySignInOnNode(t *testing.T, n *apitest.Node) (page, log string) {
	t.Helper()
	var lines bytes.Buffer
	s, err := server.New(server.Config{Node: n, Now: time.Now, Log: slog.New(slog.NewTextHandler(&lines, nil))})
	if err != nil {
		t.Fatal(err)
	}
	recorder := httptest.NewRecorder()
	s.Handler(server.OriginNetwork).ServeHTTP(recorder, httptest.NewRequest("GET", "http://127.0.0.1/ui/oidc", nil))
	if to, err := recorder.Result().Location(); err == nil {
		query := "code=" + to.Query().Get("nonce") + "&state=" + to.Query().Get("state")
		callback := httptest.NewRequest("GET", "http://127.0.0.1/ui/oidc/callback?"+query, nil)
		callback.AddCookie(recorder.Result().Cookies()[0])
		recorder = httptest.NewRecorder()
		s.Handler(server.OriginNetwork).ServeHTTP(recorder, callback)
	}
	return recorder.Body.String(), lines.String()
}

func TestSignInLimitsProviderResponses(t *testing.T) {
	sends := func(status, size int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			io.WriteString(w, strings.Repeat("x", size))
		}
	}
	sendsHeader := func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X", strings.Repeat("x", 1<<17)) }
	sendsLongURL := func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"issuer": "http://%s", "authorization_endpoint": "http://%05000d"}`, r.Host, 0)
	}
	for name, test := range map[string]struct {
		path  string
		fault http.HandlerFunc
		want  string
	}{
		"large settings":       {discoveryPath, sends(200, 2<<20), "too large (limit 1 MiB)"},
		"long settings error":  {discoveryPath, sends(500, 1<<19), "500 Internal Server Error: xxx"},
		"long header":          {discoveryPath, sendsHeader, "headers exceeded"},
		"long sign-in address": {discoveryPath, sendsLongURL, "authorization_endpoint has 5007 bytes"},
		"long token error":     {"/token", sends(500, 1<<19), "rejected the code"},
		"large keys":           {"/keys", sends(200, 2<<20), "too large (limit 1 MiB)"},
		"long keys error":      {"/keys", sends(500, 1<<19), "500 Internal Server Error xxx"},
	} {
		page, log := trySignIn(t, startFaultyProvider(t, test.path, test.fault))
		for _, text := range []string{page, log} {
			if len(text) > 1500 || !strings.Contains(text, test.want) {
				t.Errorf("%s: got %d bytes, want at most 1500 with %q: %.600s", name, len(text), test.want, text)
			}
		}
	}
}
