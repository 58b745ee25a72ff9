package launchers

import (
	"encoding/json"
	"encoding/pem"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// A connection is reused until its entry changes, and connections are returned in the order of the settings.
func TestEndpointPoolReusesConnections(t *testing.T) {
	var pool saltAPIPool
	one, two := model.SaltAPI{URL: "http://a", User: "x"}, model.SaltAPI{URL: "http://b"}
	first := pool.syncConnections([]model.SaltAPI{one, two})
	second := pool.syncConnections([]model.SaltAPI{two, one})
	if first[0] != second[1] || first[1] != second[0] || first[0].Name() != "http://a" {
		t.Error("connections were not reused after reordering the endpoints")
	}
	one.User = "y"
	if changed := pool.syncConnections([]model.SaltAPI{one}); changed[0] == first[0] || len(pool.conns) != 1 {
		t.Error("the old connections were not dropped after the endpoint changed")
	}
}

func TestSaltAPIGetsPasswordOnlyIfTrusted(t *testing.T) {
	logins := make(chan map[string]string, 10)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var login map[string]string
		_ = json.NewDecoder(r.Body).Decode(&login)
		logins <- login
		w.WriteHeader(http.StatusUnauthorized)
	}))
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	defer server.Close()
	caFile, passwordFile := filepath.Join(t.TempDir(), "ca"), filepath.Join(t.TempDir(), "password")
	for path, data := range map[string][]byte{
		caFile:       pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
		passwordFile: []byte("hush"),
	} {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("SALT_TEST_PASSWORD", "hush")
	var pool saltAPIPool
	defer pool.syncConnections(nil)

	login := map[string]string{"username": "ann", "password": "hush", "eauth": "ldap"}
	for name, tt := range map[string]struct {
		entry model.SaltAPI
		want  map[string]string
	}{
		"unknown certificate": {model.SaltAPI{PasswordFile: passwordFile}, nil},
		"ca_file":             {model.SaltAPI{PasswordFile: passwordFile, CAFile: caFile}, login},
		"insecure":            {model.SaltAPI{PasswordEnv: "SALT_TEST_PASSWORD", Insecure: true}, login},
	} {
		tt.entry.URL, tt.entry.User, tt.entry.EAuth = server.URL, "ann", "ldap"

		_, err := pool.syncConnections([]model.SaltAPI{tt.entry})[0].Health(t.Context())

		var got map[string]string
		for len(logins) > 0 {
			got = <-logins
		}
		if !maps.Equal(got, tt.want) {
			t.Errorf("%s: the server received %v, want %v; error: %v", name, got, tt.want, err)
		}
	}
}
