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
	"github.com/syscollective/saltpeter/internal/test/await"
)

// A node that starts slowly says so on the address where its API will listen. If the files have moved the API to
// another port, the old port must be free for another component.
func TestStartupServerRespondsDuringSlowStart(t *testing.T) {
	dir, node := setUpNode(t)
	writePorts := func(apiPort, wrapperPort string) {
		t.Helper()
		text := "saltpeter_config: {launcher: local, auth: none, api_ws_port: " + apiPort + ", machines_ws_port: " +
			wrapperPort + "}\n"
		if err := os.WriteFile(dir+"/config/a.yaml", []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	portA, portB := freePort(t), freePort(t)
	node.Socket = dir + "/socket"
	for _, ports := range [][2]string{{portA, portB}, {portA, portB}, {portB, portA}} {
		writePorts(ports[0], ports[1])
		unblock := make(chan struct{})
		opts := Options{Node: node, Hooks: Hooks{FSMOptions: func(*fsm.Options) { <-unblock }}}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- Serve(ctx, opts) }()
		getHealth := func(c *http.Client) (int, string) {
			resp, err := c.Get("http://localhost/healthz")
			if err != nil {
				return 0, ""
			}
			defer resp.Body.Close()
			text, _ := io.ReadAll(resp.Body)
			return resp.StatusCode, string(text)
		}
		socket := newHTTPClient("unix", node.Socket)
		await.True(t, "the startup message", func() bool {
			status, text := getHealth(socket)
			return status == http.StatusServiceUnavailable && strings.Contains(text, "this node is starting")
		})
		close(unblock)
		settings := config.Load(node.ConfigDir).Settings
		port := newHTTPClient("tcp", config.ListenAddresses(node, settings).API[0])
		await.True(t, "a healthy node", func() bool {
			socketStatus, _ := getHealth(socket)
			portStatus, _ := getHealth(port)
			return socketStatus == http.StatusOK && portStatus == http.StatusOK
		})
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

func freePort(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", loopbackAddr()+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	return port
}
