package demo

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// startProxy returns the URL of a proxy for the given nodes.
func startProxy(t *testing.T, nodes ...*httptest.Server) string {
	t.Helper()
	var addresses []string
	for _, node := range nodes {
		addresses = append(addresses, node.Listener.Addr().String())
	}
	p, err := openProxy("127.0.0.1:0", addresses)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.close)
	p.start("secret", func(notification) {})
	return "http://" + p.listener.Addr().String()
}

// startEchoNode starts a server that responds with its name, the request's token and the request's body.
func startEchoNode(t *testing.T, name string) *httptest.Server {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s %s", name, r.CookiesNamed("saltpeter")[0].Value, body)
	}))
	t.Cleanup(node.Close)
	return node
}

// send returns the status code and the body of the response.
func send(t *testing.T, method, url, host, body string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Host = host
	request.Header.Set("Cookie", "saltpeter=of-another-cluster")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return fmt.Sprint(response.StatusCode, " ", strings.TrimSpace(string(text)))
}

func TestProxyMovesToNextNode(t *testing.T) {
	nodes := []*httptest.Server{startEchoNode(t, "n1"), startEchoNode(t, "n2"), startEchoNode(t, "n3")}
	url := startProxy(t, nodes...)
	for i, node := range nodes {
		if got, want := send(t, "POST", url, "", "start"), fmt.Sprintf("200 n%d secret start", i+1); got != want {
			t.Errorf("response = %q, want %q", got, want)
		}
		node.Close()
	}
	if got := send(t, "GET", url, "", ""); !strings.HasPrefix(got, "502 No node answers") {
		t.Errorf("response without nodes = %q, want 502 and an explanation", got)
	}
}

func TestProxyRepeatsOnlyGetIfNodeDiesDuringRequest(t *testing.T) {
	for method, want := range map[string]string{"GET": "200 n2", "POST": "502"} {
		dying := httptest.NewUnstartedServer(nil)
		dying.Config.Handler = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			_ = dying.Listener.Close()
			panic(http.ErrAbortHandler)
		})
		dying.Start()
		t.Cleanup(dying.Close)
		if got := send(t, method, startProxy(t, dying, startEchoNode(t, "n2")), "", ""); !strings.HasPrefix(got, want) {
			t.Errorf("response to %s = %q, want %s", method, got, want)
		}
	}
}

func TestProxyAcceptsOnlyLocalHostNames(t *testing.T) {
	url := startProxy(t, startEchoNode(t, "n1"))
	for host, want := range map[string]string{
		"localhost:8888": "200", "127.0.7.1": "200", "[::1]:9000": "200", "shop.example:8888": "403",
	} {
		if got := send(t, "GET", url, host, ""); !strings.HasPrefix(got, want) {
			t.Errorf("response for host %s = %q, want %s", host, got, want)
		}
	}
}
