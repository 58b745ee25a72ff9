package app

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
)

// A node that is shutting down tells clients to try another node, instead of reporting an internal error.
func TestClosedNodeReturnsUnavailable(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		a := tc.leader()
		tc.stop(a.membership.NodeID)
		actor := model.Actor{Name: "tester"}
		_, windowErr := a.apiBackend.SetWindow(tc.t.Context(), actor,
			model.Window{Scope: model.ScopeMachine, Name: "m1"})
		_, removeErr := a.members.Remove(tc.t.Context(), actor, "n-b", true)
		for name, err := range map[string]error{"maintenance": windowErr, "remove": removeErr} {
			if model.CodeOf(err) != model.CodeUnavailable {
				t.Errorf("%s: error = %v, want CodeUnavailable", name, err)
			}
		}
	})
}

// A start request that reached an isolated leader may still be committed. It must be reported as a timeout, because a
// definite failure would make the user start a second run. A request that reached no leader is a definite failure.
func TestStartReportsUnknownOutcome(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		start := func(a *App) error {
			ctx, cancel := context.WithTimeout(tc.t.Context(), 30*time.Second)
			defer cancel()
			_, err := a.apiBackend.Start(ctx, model.Actor{Name: "tester"}, model.StartRequest{Job: "j"})
			return err
		}
		a := tc.leader()
		tc.net.Isolate(a.membership.NodeID, nodeNames...)
		if err := start(a); model.CodeOf(err) != model.CodeTimeout {
			t.Errorf("Start on an isolated leader = %v, want CodeTimeout", err)
		}
		if err := start(a); model.CodeOf(err) != model.CodeNoLeader {
			t.Errorf("Start without a leader = %v, want CodeNoLeader", err)
		}
	})
}

// The API accepts more machine names than fit into one log entry, so the node must reject them with a clear error.
func TestTooManyMachineNamesAreRejected(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		names := make([]string, 8000)
		for i := range names {
			names[i] = fmt.Sprintf("web-%05d.%s", i, strings.Repeat("x", 30))
		}
		actor := model.Actor{Name: "tester"}
		for name, a := range tc.nodes {
			_, startErr := a.apiBackend.Start(tc.t.Context(), actor, model.StartRequest{Job: "j", Machines: names})
			_, killErr := a.apiBackend.Kill(tc.t.Context(), actor, 1, names)
			if model.CodeOf(startErr) != model.CodeTooLarge ||
				model.CodeOf(killErr) != model.CodeTooLarge {
				t.Errorf("%s: start = %v, kill = %v, want CodeTooLarge for both", name, startErr, killErr)
			}
		}
	})
}

// A node without a leader must say so, for every kind of request, before the client gives up on that node.
func TestClientGetsNoLeaderError(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		tc.stop("b")
		tc.stop("c")
		time.Sleep(10 * time.Second)
		c, err := client.New(client.Config{
			Addrs: []client.Addr{{URL: "http://a:8888"}},
			Dial: func(ctx context.Context, _, addr string) (net.Conn, error) {
				return tc.net.Host("person").Dial(ctx, addr)
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for name, request := range map[string]func() error{
			"jobs":  func() error { _, err := c.Jobs(tc.t.Context(), nil, 0); return err },
			"start": func() error { _, err := c.Start(tc.t.Context(), client.Start{Job: "j"}); return err },
			"key": func() error {
				_, err := c.Start(tc.t.Context(), client.Start{Job: "j", IdempotencyKey: "k"})
				return err
			},
			"remove":   func() error { _, err := c.RemoveMember(tc.t.Context(), "n-b", true); return err },
			"snapshot": func() error { return c.SaveSnapshot(tc.t.Context(), io.Discard, false, false) },
		} {
			start := time.Now()
			if err := request(); model.CodeOf(err) != model.CodeNoLeader ||
				time.Since(start) > 2*api.LeaderWait {
				t.Errorf("%s: error = %v after %v, want CodeNoLeader within twice LeaderWait",
					name, err, time.Since(start))
			}
		}
	})
}

// A node that is waiting for admission has no leader, so requests must not wait for one.
func TestUnadmittedNodeFailsRequestsImmediately(t *testing.T) {
	_, node := setUpNode(t, "--join", unreachableAddr)
	a := mustNew(t, node)
	_, readErr := a.apiBackend.Read(t.Context(), false)
	_, startErr := a.apiBackend.Start(t.Context(), model.Actor{}, model.StartRequest{Job: "j"})
	for name, err := range map[string]error{"read": readErr, "start": startErr} {
		if model.CodeOf(err) != model.CodeUnavailable ||
			!strings.Contains(err.Error(), "not part of a cluster") {
			t.Errorf("%s: error = %v, want CodeUnavailable for a node outside a cluster", name, err)
		}
	}
}
