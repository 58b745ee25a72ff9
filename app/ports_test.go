package app

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestListenSocketReplacesOnlyStaleSocket(t *testing.T) {
	path := filepath.Join(t.TempDir(), "admin.sock")
	ln, err := listenUnixSocket(path, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := listenUnixSocket(path, 0); model.CodeOf(err) != model.CodeConflict {
		t.Fatalf("listen on a socket in use = %v, want CodeConflict", err)
	}
	ln.(*net.UnixListener).SetUnlinkOnClose(false)
	if err := ln.Close(); err != nil {
		t.Fatal(err)
	}
	reopened, err := listenUnixSocket(path, 0)
	if err != nil {
		t.Fatalf("listen on a stale socket = %v, want nil", err)
	}
	reopened.Close()
}

func TestListenSocketKeepsRegularFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "jobs.yaml")
	if err := os.WriteFile(path, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := listenUnixSocket(path, 0); model.CodeOf(err) != model.CodeConflict {
		t.Error(err)
	}
	if text, err := os.ReadFile(path); err != nil || string(text) != "precious" {
		t.Errorf("file content = %q, %v, want it unchanged", text, err)
	}
}

// A client that reaches the node port could send any request, so a node without peers does not open that port.
func TestStandaloneNodeOpensNoNodePort(t *testing.T) {
	_, node := setUpNode(t)
	var opened []string
	a, err := New(Options{Node: node, Hooks: Hooks{Listen: func(kind, addr string) (net.Listener, error) {
		opened = append(opened, kind)
		return net.Listen("tcp", addr)
	}}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if len(opened) == 0 || slices.Contains(opened, "node") {
		t.Errorf("opened ports = %v, want some, but not the node port", opened)
	}
}

// A port change in the files takes effect when the node restarts. Until then, wrappers get the old port and the status
// reports the difference.
func TestPortChangeAppliesAfterRestart(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		leader := tc.leader()
		tc.writeConfig(leader.membership.NodeID,
			"saltpeter_config: {launcher: local, auth: none, machines_ws_port: 7777}\n"+
				"j: {schedule: '0 0 1 1 *', targets: m1, command: 'true'}\n")
		time.Sleep(10 * time.Second)
		if got := leader.state.View().Settings().WrapperPort; got != 7777 {
			t.Fatalf("configured wrapper port = %d, want 7777", got)
		}
		urls := leader.gateways.URLsForJob(&model.Job{ServerHost: "lb"})
		if !slices.Equal(urls[:3], []string{"wss://lb:8889", "wss://lb:8889", leader.gateways.OwnURL}) {
			t.Errorf("gateway URLs = %q, want the old port until a restart", urls)
		}
		want := "this node listens on 127.0.0.1:8888 (API) and 0.0.0.0:8889 (wrappers); " +
			"its settings say 127.0.0.1:8888 and 0.0.0.0:7777"
		if got := leader.apiBackend.Status(tc.t.Context()).Diagnostics; len(got) != 1 || got[0].Message != want {
			t.Errorf("problems %v, want %q", got, want)
		}
	})
}

// A group that exists only in a directory service such as LDAP is found through getent.
func TestGroupIDFallsBackToGetent(t *testing.T) {
	dir := t.TempDir()
	script := "#!/bin/sh\n[ \"$1 $2\" = 'group far-away' ] && echo 'far-away:*:70123:ann,bob'\n"
	err := os.WriteFile(filepath.Join(dir, "getent"), []byte(script), 0o755) //nolint:gosec // must be executable
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for name, want := range map[string]int{"far-away": 70123, "nowhere": 0} {
		if got := lookupGroupID(t.Context(), name); got != want {
			t.Errorf("group %s has the id %d, want %d", name, got, want)
		}
	}
}
