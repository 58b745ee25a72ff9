//go:build system

package form

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/user"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// tokenClient returns a client that connects to node i's TCP port and authenticates with token.
func (tc *testCluster) tokenClient(i int, token string) *client.Client {
	tc.t.Helper()
	c, err := client.New(client.Config{
		Token: token, Addrs: []client.Addr{{URL: fmt.Sprintf("http://%s.%d:8888", tc.Subnet, i)}},
	})
	if err != nil {
		tc.t.Fatal(err)
	}
	tc.t.Cleanup(c.Close)
	return c
}

// newClusterWithAuth starts and initializes a three-node cluster that requires tokens.
func newClusterWithAuth(t *testing.T) *testCluster {
	tc := newTestCluster(t)
	tc.useLongTimeouts() // a node that has lost its leader accepts a revoked token for reads
	path := tc.dir + "/config/jobs.yaml"
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(strings.Replace(string(text), "  auth: none\n", "", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	_, openGate := tc.addGateJobs()
	openGate()
	for i := 1; i <= 3; i++ {
		tc.startNode(i, tc.addr(1), tc.addr(2), tc.addr(3))
	}
	tc.initCluster()
	return tc
}

func (tc *testCluster) createToken(i int, name, role string) string {
	tc.t.Helper()
	created, err := retry(tc.t.Context(), func() (client.Answer[api.Token], error) {
		created, err := tc.nodes[i].CreateToken(tc.t.Context(), name, role, 0)
		if err != nil {
			tc.revokeToken(i, name) // the attempt may have created it all the same
		}
		return created, err
	})
	if err != nil {
		tc.t.Fatal(err)
	}
	return created.Value.Secret
}

func (tc *testCluster) revokeToken(i int, name string) {
	tc.t.Helper()
	ctx := tc.t.Context()
	_, err := retry(ctx, func() (client.Answer[api.Token], error) { return tc.nodes[i].RevokeToken(ctx, name) })
	if err != nil && model.CodeOf(err) != model.CodeNotFound {
		tc.t.Fatal(err)
	}
}

// whoami returns the identity that node i gives to a token. A node that has waited two seconds for the leader answers
// from its own state, so such a slow request is repeated.
func (tc *testCluster) whoami(i int, token string) (identity api.Whoami, err error) {
	tc.t.Helper()
	c := tc.tokenClient(i, token)
	await.True(tc.t, "an answer that the leader has confirmed", func() bool {
		start := time.Now()
		var got client.Answer[api.Whoami]
		got, err = c.Whoami(tc.t.Context())
		identity = got.Value
		return time.Since(start) < 2*time.Second
	})
	return identity, err
}

// TestTokensApplyOnEveryNode checks that a token works on every node as soon as it is created, and on none once it is
// revoked. It also checks that writes through a follower record the right user, and that tokens keep working on a node
// without a leader and after a restart.
func TestTokensApplyOnEveryNode(t *testing.T) {
	tc := newClusterWithAuth(t)
	leader := tc.waitHealthy(2)
	tc.waitForFirstTick()
	follower := leader%3 + 1
	for round := range 15 {
		name := fmt.Sprint("round-", round)
		secret := tc.createToken(round%3+1, name, "viewer")
		for i := 1; i <= 3; i++ {
			identity, err := tc.whoami(i, secret)
			if err != nil || identity.Name != name || identity.Role != "viewer" {
				t.Fatalf("round %d, n%d: identity = %+v, %v, want the new viewer token", round, i, identity, err)
			}
		}
		tc.revokeToken((round+1)%3+1, name)
		for i := 1; i <= 3; i++ {
			identity, err := tc.whoami(i, secret)
			if model.CodeOf(err) != model.CodeUnauthenticated {
				t.Fatalf("round %d, n%d: revoked token = %+v, %v, want CodeUnauthenticated", round, i, identity, err)
			}
		}
	}
	viewer, operator := tc.createToken(1, "eye", "viewer"), tc.createToken(1, "ci", "operator")
	viewerNode := &testNode{Client: tc.tokenClient(follower, viewer)}
	_, err := viewerNode.Start(t.Context(), client.Start{Job: "long", IdempotencyKey: "viewer"})
	if model.CodeOf(err) != model.CodeForbidden {
		t.Errorf("start as a viewer = %v, want CodeForbidden", err)
	}
	tc.assertActorsRecorded(leader, follower, operator)
	tc.assertTokenWorksWithoutLeader(operator)
}

// assertActorsRecorded starts runs through a follower, and checks the user and origin that the replicated state records
// for them.
func (tc *testCluster) assertActorsRecorded(leader, follower int, token string) {
	tc.t.Helper()
	currentUser, err := user.Current()
	if err != nil {
		tc.t.Fatal(err)
	}
	for _, test := range []struct {
		client            *testNode
		name, origin, job string
	}{
		{&testNode{Client: tc.tokenClient(follower, token)}, "ci", "127.", "long"},
		{tc.nodes[follower], currentUser.Username, "unix socket", "gate"},
	} {
		run, err := test.client.Start(tc.t.Context(), client.Start{Job: test.job, IdempotencyKey: test.job})
		if err != nil {
			tc.t.Fatal(err)
		}
		got, err := tc.nodes[leader].Run(tc.t.Context(), run.Value.ID)
		if err != nil || got.Value.Actor != test.name || !strings.HasPrefix(got.Value.Origin, test.origin) {
			tc.t.Errorf("%s: actor %q, origin %q, error %v; want the caller's name and origin",
				test.name, got.Value.Actor, got.Value.Origin, err)
		}
	}
}

// assertTokenWorksWithoutLeader stops nodes 2 and 3, and checks that node 1 still accepts the token. It then restarts
// both nodes and checks the token again.
func (tc *testCluster) assertTokenWorksWithoutLeader(token string) {
	tc.t.Helper()
	tc.stopNode(2, syscall.SIGTERM)
	tc.stopNode(3, syscall.SIGTERM)
	isolated := tc.tokenClient(1, token)
	tc.waitFor("a node that knows of no leader", func(ctx context.Context) (bool, error) {
		got, err := isolated.Status(ctx)
		return err == nil && got.Value.Cluster.Leader == "", err
	})
	if _, err := isolated.Runs(tc.t.Context(), url.Values{"consistency": {"stale"}}, 1); err != nil {
		tc.t.Errorf("stale read without a leader failed: %v", err)
	}
	_, err := isolated.Start(tc.t.Context(), client.Start{Job: "long"})
	if model.CodeOf(err) != model.CodeNoLeader {
		tc.t.Errorf("write without a leader = %v, want CodeNoLeader", err)
	}
	for i := 2; i <= 3; i++ {
		tc.startNode(i, tc.addr(1))
	}
	tc.waitHealthy(3)
	identity, err := tc.whoami(3, token)
	if err != nil || identity.Role != "operator" {
		tc.t.Errorf("identity after a restart = %+v, %v, want role operator", identity, err)
	}
}
