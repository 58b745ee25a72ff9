package app

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

func TestSocketOfAnotherNodeIsLeftAlone(t *testing.T) {
	path := filepath.Join(t.TempDir(), "admin.sock")
	ln, err := listenSocket(path, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := listenSocket(path, 0); saltpeter.CodeOf(err) != saltpeter.CodeConflict {
		t.Fatalf("the socket of a node that runs: %v", err)
	}
	ln.(*net.UnixListener).SetUnlinkOnClose(false)
	if err := ln.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := listenSocket(path, 0)
	if err != nil {
		t.Fatalf("a socket that a dead node left behind: %v", err)
	}
	again.Close()
}

func TestASocketTakesNoOtherFilesPlace(t *testing.T) {
	path := filepath.Join(t.TempDir(), "jobs.yaml")
	if err := os.WriteFile(path, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := listenSocket(path, 0); saltpeter.CodeOf(err) != saltpeter.CodeConflict {
		t.Error(err)
	}
	if text, err := os.ReadFile(path); err != nil || string(text) != "precious" {
		t.Errorf("the file is %q, %v", text, err)
	}
}

// Whoever reaches the port between nodes could ask for anything, so a node that talks to no other has none.
func TestNoPortBetweenNodesWhileAlone(t *testing.T) {
	_, node := formNode(t)
	var opened []string
	a, err := New(Options{Node: node, Seams: Hooks{Listen: func(what, addr string) (net.Listener, error) {
		opened = append(opened, what)
		return net.Listen("tcp", addr)
	}}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if len(opened) == 0 || slices.Contains(opened, "node") {
		t.Errorf("it opens %v", opened)
	}
}

// Ports that change in the files count from a node's next start on. Until then wrappers are told the old ones, and the status says so.
func TestPortsThatChangeWaitForTheNextStart(t *testing.T) {
	inThree(t, nil, func(w *three) {
		lead := w.leader()
		w.writeText(lead.membership.NodeID, "saltpeter_config: {launcher: local, auth: none, machines_ws_port: 7777}\n"+
			"j: {schedule: '0 0 1 1 *', targets: m1, command: 'true'}\n")
		time.Sleep(10 * time.Second)
		if got := lead.state.View().Settings().WrapperPort; got != 7777 {
			t.Fatalf("the port in force is %d", got)
		}
		if urls := lead.gateways.OfJob(&saltpeter.Job{ServerHost: "lb"}); !slices.Equal(urls[:3], []string{"wss://lb:8889", "wss://lb:8889", lead.gateways.Own}) {
			t.Errorf("wrappers are told %q", urls)
		}
		want := "this node listens on 127.0.0.1:8888 (API) and 0.0.0.0:8889 (wrappers); its settings say 127.0.0.1:8888 and 0.0.0.0:7777"
		if got := lead.control.Status(w.t.Context()).Problems; len(got) != 1 || got[0].Message != want {
			t.Errorf("problems %v, want %q", got, want)
		}
	})
}

// A group that only a directory knows, such as LDAP, is found as the host's own programs find it.
func TestGroupFromADirectory(t *testing.T) {
	dir := t.TempDir()
	script := "#!/bin/sh\n[ \"$1 $2\" = 'group far-away' ] && echo 'far-away:*:70123:ann,bob'\n"
	if err := os.WriteFile(filepath.Join(dir, "getent"), []byte(script), 0o755); err != nil { //nolint:gosec // it is to be run
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for name, want := range map[string]int{"far-away": 70123, "nowhere": 0} {
		if got := groupID(t.Context(), name); got != want {
			t.Errorf("group %s has the id %d, want %d", name, got, want)
		}
	}
}
