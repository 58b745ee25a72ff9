package server_test

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// startSigningProvider starts an OpenID provider whose ID tokens are valid, except for the claims in overrides.
func startSigningProvider(t *testing.T, overrides map[string]any) (issuer string) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	encode := base64.RawURLEncoding.EncodeToString
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		self := "http://" + r.Host
		w.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case discoveryPath:
			fmt.Fprintf(w, `{"issuer": "%s", "authorization_endpoint": "%[1]s/auth", "token_endpoint": "%[1]s/token",
				"jwks_uri": "%[1]s/keys", "id_token_signing_alg_values_supported": ["EdDSA"]}`, self)
		case "/keys":
			fmt.Fprintf(w, `{"keys": [{"kty": "OKP", "crv": "Ed25519", "x": %q}]}`, encode(public))
		case "/token":
			claims := map[string]any{
				"iss": self, "aud": "saltpeter", "exp": time.Now().Add(time.Hour).Unix(), "nonce": r.FormValue("code"),
				"sub": "ann", "groups": []string{"ops"},
			}
			maps.Copy(claims, overrides)
			payload, _ := json.Marshal(claims)
			signed := encode([]byte(`{"alg":"EdDSA"}`)) + "." + encode(payload)
			signature := ed25519.Sign(private, []byte(signed))
			fmt.Fprintf(w, `{"access_token": "a", "id_token": "%s.%s"}`, signed, encode(signature))
		}
	}))
	t.Cleanup(provider.Close)
	return provider.URL
}

func TestSignInChecksClaimsOfIDToken(t *testing.T) {
	for name, test := range map[string]struct {
		overrides    map[string]any
		wantSessions int
	}{
		"valid":           {nil, 1},
		"another client":  {map[string]any{"aud": "wiki"}, 0},
		"another issuer":  {map[string]any{"iss": "https://other.invalid"}, 0},
		"another attempt": {map[string]any{"nonce": "other"}, 0},
		"expired":         {map[string]any{"exp": time.Now().Add(-time.Hour).Unix()}, 0},
	} {
		issuer := startSigningProvider(t, test.overrides)
		n := apitest.New()
		n.Configure(func(settings *model.Settings) {
			settings.OIDC = &model.OIDC{
				Issuer: issuer, ClientID: "saltpeter", NameClaim: "sub", GroupsClaim: "groups",
				Roles: map[string]string{"ops": "operator"},
			}
		})

		_, log := trySignInOnNode(t, n)

		view, err := n.Read(t.Context(), true)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(view.Tokens()); got != test.wantSessions {
			t.Errorf("%s: %d sessions, want %d: %s", name, got, test.wantSessions, log)
		}
	}
}
