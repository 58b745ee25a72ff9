package app

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
)

// Who asks a node that takes long to start is told so, at the address where it answers later. Where the files have another one by now, the old
// one is free for another part of the node.
func TestANodeThatTakesLongToStartSaysSo(t *testing.T) {
	dir, node := formNode(t)
	listen := func(api, wrappers string) {
		t.Helper()
		text := "saltpeter_config: {launcher: local, auth: none, api_ws_port: " + api + ", machines_ws_port: " + wrappers + "}\n"
		if err := os.WriteFile(dir+"/config/a.yaml", []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	one, other := freePort(t), freePort(t)
	node.Socket = dir + "/socket"
	for _, ports := range [][2]string{{one, other}, {one, other}, {other, one}} {
		listen(ports[0], ports[1])
		waits := make(chan struct{})
		opts := Options{Node: node, Seams: Hooks{Machine: func(*fsm.Options) { <-waits }}}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- Serve(ctx, opts) }()
		answer := func(c *http.Client) (int, string) {
			resp, err := c.Get("http://localhost/healthz")
			if err != nil {
				return 0, ""
			}
			defer resp.Body.Close()
			text, _ := io.ReadAll(resp.Body)
			return resp.StatusCode, string(text)
		}
		socket := askedOver("unix", node.Socket)
		until(t, "it says that it starts", func() bool {
			status, text := answer(socket)
			return status == http.StatusServiceUnavailable && strings.Contains(text, "this node is starting")
		})
		close(waits)
		set := config.Load(node.ConfigDir).Settings
		port := askedOver("tcp", config.Effective(node, set).API[0])
		until(t, "it answers", func() bool {
			a, _ := answer(socket)
			b, _ := answer(port)
			return a == http.StatusOK && b == http.StatusOK
		})
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

func freePort(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", ownAddress()+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	return port
}
