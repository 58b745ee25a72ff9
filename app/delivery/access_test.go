package delivery

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// fakeProxy is an HTTP proxy that responds to plain requests itself and rejects all CONNECT requests.
var fakeProxy = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodConnect {
		http.Error(w, "no", http.StatusForbidden)
		return
	}
	_, _ = fmt.Fprintf(w, "%s for %s", r.URL, r.Header.Get("Proxy-Authorization"))
}))

// TestMain sets the proxy variables before any test runs, because net/http reads them only once. The other tests are
// not affected, since their servers are on loopback addresses, which bypass the proxy.
func TestMain(m *testing.M) {
	for name, value := range map[string]string{
		"HTTP_PROXY":  strings.Replace(fakeProxy.URL, "//", "//sp:hunter2@", 1),
		"https_proxy": fakeProxy.URL,
		"NO_PROXY":    "direct.invalid,.inside.invalid",
	} {
		_ = os.Setenv(name, value)
	}
	code := m.Run()
	fakeProxy.Close()
	os.Exit(code)
}

// Requests to channels, heartbeat URLs and search servers use the proxy from the node's environment.
func TestHTTPClientUsesProxy(t *testing.T) {
	client, err := newHTTPClient(&model.DestinationAuth{})
	if err != nil {
		t.Fatal(err)
	}
	for address, want := range map[string]string{
		"http://chat.invalid:8099/x": "http://chat.invalid:8099/x for Basic c3A6aHVudGVyMg==",
		"https://chat.invalid/x": "the proxy " + strings.TrimPrefix(fakeProxy.URL, "http://") +
			" returned 403 Forbidden",
	} {
		var text []byte
		resp, err := client.Get(address)
		if err == nil {
			text, err = io.ReadAll(resp.Body)
			_ = resp.Body.Close()
		}
		if got := fmt.Sprintf("%s%v", text, err); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: got %s, want %s and no password", address, got, want)
		}
	}
	for _, address := range []string{
		"http://direct.invalid/", "https://chat.inside.invalid:8099/", "http://127.0.40.12:9200/", "https://localhost/",
	} {
		proxyURL, err := client.Transport.(*http.Transport).Proxy(httptest.NewRequest(http.MethodGet, address, nil))
		if proxyURL != nil || err != nil {
			t.Errorf("proxy for %s = %v, %v, want none", address, proxyURL, err)
		}
	}
}

func TestNewCAFileChangesDestinations(t *testing.T) {
	access := model.DestinationAuth{CAFile: t.TempDir() + "/ca.pem"}
	settings := &model.Settings{Channels: []model.Channel{{Name: "ops", Access: access}}}
	channel := channelConfigForFeedReader(settings, model.ReaderOfChannel("ops"))
	search := newSearchServerConfig("s", "i", access)

	os.WriteFile(access.CAFile, []byte("new"), 0o600)

	if channel == channelConfigForFeedReader(settings, model.ReaderOfChannel("ops")) {
		t.Error("the channel keeps its old CA")
	}
	if search == newSearchServerConfig("s", "i", access) {
		t.Error("the search server keeps its old CA")
	}
}

func TestHTTPClientFollowsNoRedirect(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/moved" {
			http.Redirect(w, r, "/moved", http.StatusTemporaryRedirect)
		}
	}))
	defer server.Close()
	client, err := newHTTPClient(&model.DestinationAuth{})
	if err != nil {
		t.Fatal(err)
	}

	resp, err := client.Post(server.URL, "text/plain", strings.NewReader("message"))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusTemporaryRedirect {
		t.Errorf("got %s from %s, want the redirect itself", resp.Status, resp.Request.URL)
	}
}

func TestHTTPClientVerifiesCertificateUnlessInsecure(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	defer server.Close()
	for _, isInsecure := range []bool{false, true} {
		client, err := newHTTPClient(&model.DestinationAuth{Insecure: isInsecure})
		if err != nil {
			t.Fatal(err)
		}
		resp, err := client.Get(server.URL)
		if err == nil {
			_ = resp.Body.Close()
		}
		if (err == nil) != isInsecure {
			t.Errorf("insecure = %v: error = %v", isInsecure, err)
		}
	}
}
