package app

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// newFakeSystemd listens on a NOTIFY_SOCKET for the test and returns a channel with the messages sent to it.
func newFakeSystemd(t *testing.T) <-chan string {
	t.Helper()
	path := t.TempDir() + "/notify"
	c, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", "300000")
	messages := make(chan string, 1000)
	go func() {
		defer close(messages)
		for b := make([]byte, 4096); ; {
			n, err := c.Read(b)
			if err != nil {
				return
			}
			messages <- string(b[:n])
		}
	}()
	return messages
}

func waitForMessage(t *testing.T, messages <-chan string, prefix string) {
	t.Helper()
	var received []string
	for timeout := time.After(await.Limit); ; {
		select {
		case m := <-messages:
			received = append(received, m)
			if strings.HasPrefix(m, prefix) {
				return
			}
		case <-timeout:
			t.Fatalf("timed out waiting for %s, received %q", prefix, received)
		}
	}
}

// Both a leader and a node that is waiting to join a nonexistent cluster keep pinging the watchdog.
func TestServeNotifiesSystemd(t *testing.T) {
	for wantStatus, args := range map[string][]string{
		"leading": nil, "waiting to be admitted": {"--join", unreachableAddr, "--bind", loopbackAddr()},
	} {
		t.Run(wantStatus, func(t *testing.T) {
			messages := newFakeSystemd(t)
			_, node := setUpNode(t, args...)
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() { done <- Serve(ctx, Options{Node: node, OwnsProcess: true}) }()
			waitForMessage(t, messages, "READY=1")
			waitForMessage(t, messages, "STATUS="+wantStatus)
			waitForMessage(t, messages, "WATCHDOG=1")
			waitForMessage(t, messages, "WATCHDOG=1")
			cancel()
			waitForMessage(t, messages, "STOPPING=1")
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
	}
}

func TestIsMakingProgress(t *testing.T) {
	for name, tt := range map[string]struct {
		status cluster.Status
		want   bool
	}{
		"it leads and commits": {cluster.Status{
			LeaderID: "me", ContactKnown: true, ContactAge: time.Second,
		}, true},
		"it leads and commits nothing": {cluster.Status{
			LeaderID: "me", ContactKnown: true, ContactAge: time.Minute,
		}, false},
		"it leads and never committed anything": {cluster.Status{LeaderID: "me"}, false},
		"it follows and hears":                  {cluster.Status{LeaderID: "other", ContactKnown: true}, true},
		"it hears nothing and takes it for fine": {cluster.Status{
			LeaderID: "other", ContactKnown: true, ContactAge: time.Minute,
		}, false},
		"it says that there is no leader": {cluster.Status{ContactKnown: true, ContactAge: time.Hour}, true},
	} {
		if got := isLeaderActiveOrUnknown(&tt.status); got != tt.want {
			t.Errorf("%s: isLeaderActiveOrUnknown = %v, want the opposite", name, got)
		}
	}
}
