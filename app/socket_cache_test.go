package app

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// newHTTPClient returns a client that opens a new connection to addr for each request.
func newHTTPClient(network, addr string) *http.Client {
	return &http.Client{Timeout: await.Limit, Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, addr)
		}}}
}

// A node restarts within its process when it initializes a cluster, is admitted or is removed. Requests during the
// restart must be delayed, not refused.
func TestAPIAcceptsConnectionsDuringRestart(t *testing.T) {
	_, node := setUpNode(t, "--join", unreachableAddr)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- Serve(ctx, Options{Node: node}) }()
	socket := newHTTPClient("unix", node.Socket)
	request := func(c *http.Client, method, path string) error {
		// The request needs force, because the node to join does not respond.
		r, err := http.NewRequestWithContext(t.Context(), method, "http://localhost"+path,
			strings.NewReader(`{"force": true}`))
		if err != nil {
			return err
		}
		r.Header.Set("Content-Type", "application/json")
		resp, err := c.Do(r)
		if err == nil {
			resp.Body.Close()
		}
		return err
	}
	// A node that starts slowly answers with 503 at first, and would refuse the request to init.
	await.True(t, "the end of the startup", func() bool {
		resp, err := socket.Get("http://localhost/healthz")
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		return resp.StatusCode == http.StatusOK
	})

	var clients sync.WaitGroup
	stop := make(chan struct{})
	for name, c := range map[string]*http.Client{
		"socket": socket,
		"port":   newHTTPClient("tcp", config.ListenAddresses(node, config.Load(node.ConfigDir).Settings).API[0]),
	} {
		clients.Go(func() {
			for n := 1; ; n++ {
				if err := request(c, http.MethodGet, "/healthz"); err != nil {
					t.Errorf("%s, request %d: %v", name, n, err)
				}
				select {
				case <-stop:
					return
				default:
				}
			}
		})
	}
	if err := request(socket, http.MethodPost, "/api/v1/cluster/init"); err != nil {
		t.Error(err)
	}
	await.True(t, "the node to lead", func() bool {
		resp, err := socket.Get("http://localhost/leader")
		if err != nil {
			t.Error(err)
			return true
		}
		defer resp.Body.Close()
		return resp.StatusCode == http.StatusOK
	})
	close(stop)
	clients.Wait()
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(node.Socket); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the socket was not removed at shutdown: Stat error = %v", err)
	}
	if err := request(socket, http.MethodGet, "/healthz"); err == nil ||
		!strings.Contains(err.Error(), "no such file") {
		t.Errorf("request after shutdown = %v, want no such file", err)
	}
}

// A listener that accepts while its socket is in blocking mode can't be closed until a client connects.
func TestHeldSocketStaysNonBlocking(t *testing.T) {
	addresses := map[string]string{"tcp": "127.0.0.1:0", "unix": "@saltpeter-test-" + rand.Text()}
	for network, addr := range addresses {
		var held listenSocketCache
		defer held.releaseAll()
		ln, err := held.listen(addr, true, func() (net.Listener, error) { return net.Listen(network, addr) })
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()

		// Calling Fd must leave the socket non-blocking, because net.FileListener calls it too.
		flags, err := unix.FcntlInt(held.sockets[addr].file.Fd(), unix.F_GETFL, 0)
		if err != nil || flags&unix.O_NONBLOCK == 0 {
			t.Errorf("%s: flags %#x, error %v; want O_NONBLOCK", network, flags, err)
		}
	}
}
