package main

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// spctl and the API server give some requests only a moment, and answer with less when it has passed. A test that needs
// the full answer runs under testing/synctest, which requires connections in memory.

var (
	memoryHosts sync.Map // by address, the *vnet.Host of each server that startServer runs
	serverCount atomic.Int64
)

// startServer serves h in memory until the test ends, and returns its URL. Only dialTestServer reaches it.
func startServer(t *testing.T, h http.Handler) string {
	t.Helper()
	const firstPort = 70_000 // above all real ports
	host := vnet.New(1).Host("127.0.0.1")
	ln, err := host.Listen(firstPort + int(serverCount.Add(1)))
	if err != nil {
		t.Fatal(err)
	}
	memoryHosts.Store(ln.Addr().String(), host)
	t.Cleanup(func() { memoryHosts.Delete(ln.Addr().String()) })

	srv := &httptest.Server{Listener: ln, Config: &http.Server{Handler: h}}
	srv.Start()
	t.Cleanup(srv.Close)
	return srv.URL
}

// dialTestServer connects to a server in memory, or else to a real socket.
func dialTestServer(ctx context.Context, network, addr string) (net.Conn, error) {
	if host, ok := memoryHosts.Load(addr); ok {
		return host.(*vnet.Host).Dial(ctx, addr)
	}
	return new(net.Dialer).DialContext(ctx, network, addr)
}

func newTestTransport() *http.Transport { return &http.Transport{DialContext: dialTestServer} }
