package demo

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

// fakeNode serves a node's Unix socket and API port.
type fakeNode struct{ socket, port *httptest.Server }

func (n *fakeNode) close() {
	n.socket.Close()
	n.port.Close()
}

// startEchoNode starts a node that responds with its name, the listener that got the request, and the request's body.
func startEchoNode(t *testing.T, name string) *fakeNode {
	t.Helper()
	return startFakeNode(t, func(via string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			fmt.Fprintf(w, "%s %s %s", name, via, body)
		}
	})
}

func startFakeNode(t *testing.T, newHandler func(via string) http.HandlerFunc) *fakeNode {
	t.Helper()
	listener, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	if err != nil {
		t.Fatal(err)
	}
	node := &fakeNode{
		socket: &httptest.Server{Listener: listener, Config: &http.Server{Handler: newHandler(viaSocket)}},
		port:   httptest.NewServer(newHandler(viaPort)),
	}
	node.socket.Start()
	t.Cleanup(node.close)
	return node
}

// startProxy returns the URL of a proxy for the given nodes.
func startProxy(t *testing.T, owners []string, nodes ...*fakeNode) string {
	t.Helper()
	var endpoints []nodeEndpoints
	for _, node := range nodes {
		endpoints = append(endpoints,
			nodeEndpoints{node.socket.Listener.Addr().String(), node.port.Listener.Addr().String()})
	}
	p, err := openProxy("127.0.0.1:0", endpoints)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.close)
	p.owners = owners
	p.start(func(notification) {})
	return "http://" + p.listener.Addr().String()
}

// send returns the status code and the body of the response. header holds names and values in turn.
func send(t *testing.T, method, url, host, body string, header ...string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Host = host
	for pair := range slices.Chunk(header, 2) {
		request.Header.Set(pair[0], pair[1])
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return fmt.Sprint(response.StatusCode, " ", strings.TrimSpace(string(text)))
}

func TestProxyMakesOnlyOwnerAdmin(t *testing.T) {
	anotherUser := []string{strconv.Itoa(os.Geteuid() + 1)}
	for _, test := range []struct {
		name, path     string
		owners, header []string
		want           string
	}{
		{"owner", "/", ownerUIDs(), nil, "200 n1 socket"},
		{"owner's page", "/", ownerUIDs(), []string{"Origin", "http://localhost:8888"}, "200 n1 socket"},
		{"page on another port", "/", ownerUIDs(), []string{"Origin", "http://localhost:9000"}, "200 n1 port"},
		{"owner with a token", "/", ownerUIDs(), []string{"Authorization", "Bearer sp_x"}, "200 n1 port"},
		{"another user", "/", anotherUser, nil, "200 n1 port"},
		{"another user's notification", webhookPath, anotherUser, nil, "403"},
	} {
		t.Run(test.name, func(t *testing.T) {
			url := startProxy(t, test.owners, startEchoNode(t, "n1"))

			got := send(t, "POST", url+test.path, "localhost:8888", "{}", test.header...)

			if !strings.HasPrefix(got, test.want) {
				t.Errorf("response = %q, want %s", got, test.want)
			}
		})
	}
}

func TestProxyAvoidsPortOfStoppedNode(t *testing.T) {
	stopped := startEchoNode(t, "another program")
	url := startProxy(t, ownerUIDs(), stopped, startEchoNode(t, "n2"))
	stopped.socket.Close()

	if got := send(t, "GET", url, "", "", "Authorization", "Bearer sp_x"); got != "200 n2 port" {
		t.Errorf("response = %q, want one from the port of n2", got)
	}
}

func TestClosedConnectionHasNoOwner(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	client, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	conn, err := listener.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if !isOpenedBy(conn, ownerUIDs()) {
		t.Fatal("the open connection is not this user's")
	}

	client.Close()

	if isOpenedBy(conn, ownerUIDs()) {
		t.Error("the closed connection counts as an owner's")
	}
}

func TestProxyMovesToNextNode(t *testing.T) {
	nodes := []*fakeNode{startEchoNode(t, "n1"), startEchoNode(t, "n2"), startEchoNode(t, "n3")}
	url := startProxy(t, ownerUIDs(), nodes...)
	for i, node := range nodes {
		if got, want := send(t, "POST", url, "", "start"), fmt.Sprintf("200 n%d socket start", i+1); got != want {
			t.Errorf("response = %q, want %q", got, want)
		}
		node.close()
	}
	if got := send(t, "GET", url, "", ""); !strings.HasPrefix(got, "502 No node answers") {
		t.Errorf("response without nodes = %q, want 502 and an explanation", got)
	}
}

func TestProxyRepeatsOnlyGetIfNodeDiesDuringRequest(t *testing.T) {
	for method, want := range map[string]string{"GET": "200 n2", "POST": "502"} {
		var dying atomic.Pointer[fakeNode]
		dying.Store(startFakeNode(t, func(string) http.HandlerFunc {
			return func(http.ResponseWriter, *http.Request) {
				_ = dying.Load().socket.Listener.Close()
				panic(http.ErrAbortHandler)
			}
		}))
		url := startProxy(t, ownerUIDs(), dying.Load(), startEchoNode(t, "n2"))

		if got := send(t, method, url, "", ""); !strings.HasPrefix(got, want) {
			t.Errorf("response to %s = %q, want %s", method, got, want)
		}
	}
}

func TestProxyAcceptsOnlyLocalHostNames(t *testing.T) {
	url := startProxy(t, ownerUIDs(), startEchoNode(t, "n1"))
	for host, want := range map[string]string{
		"localhost:8888": "200", "127.0.7.1": "200", "[::1]:9000": "200", "shop.example:8888": "403",
	} {
		if got := send(t, "GET", url, host, ""); !strings.HasPrefix(got, want) {
			t.Errorf("response for host %s = %q, want %s", host, got, want)
		}
	}
}
