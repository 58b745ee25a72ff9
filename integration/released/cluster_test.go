package released

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// testCluster is three of today's nodes in a synctest bubble, with real files and a simulated network.
type testCluster struct {
	t       *testing.T
	numbers []int        // of the running nodes
	states  []*fsm.Store // in the same order
	client  *http.Client
	token   string
}

// clusterSetup says how a testCluster differs from the one that the release has left.
type clusterSetup struct {
	isNew    bool // the nodes form a new cluster
	deadNode int  // the number of a node that doesn't start, or 0
	// adjust changes a node's settings for Raft. It may be nil.
	adjust func(number int, state *fsm.Store, cfg *cluster.Config)
}

// startCluster starts the nodes in dir.
func startCluster(t *testing.T, dir string, setup clusterSetup) *testCluster {
	network := vnet.New(1)
	transport := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return network.Host("operator").Dial(ctx, addr)
	}}
	c := &testCluster{t: t, client: &http.Client{Transport: transport}}
	for number := 1; number <= NodeCount; number++ {
		if number == setup.deadNode {
			continue
		}
		c.numbers = append(c.numbers, number)
		var options app.Options
		if setup.isNew {
			options = app.Options{NodeID: NodeName(number), ClusterID: "5a17be7e-0000-4000-8000-000000000001"}
			for peer := 1; peer <= NodeCount; peer++ {
				options.Peers = append(options.Peers, cluster.Peer{ID: NodeName(peer), Addr: NodeHost(peer) + ":8890"})
			}
		}
		if setup.adjust != nil {
			options.Hooks.ClusterConfig = func(cfg *cluster.Config) {
				setup.adjust(number, c.states[len(c.states)-1], cfg)
			}
		}
		c.startNode(network.Host(NodeHost(number)), NodeFlags(dir, number), options)
	}
	t.Cleanup(transport.CloseIdleConnections)
	return c
}

func (c *testCluster) startNode(host *vnet.Host, flags []string, options app.Options) {
	settings, err := config.NodeFromArgs(flags...)
	if err != nil {
		c.t.Fatal(err)
	}
	settings.Socket = ""
	if len(options.Peers) > 0 {
		settings.Join = nil
	}
	options.Node = settings
	options.Log = slog.New(slog.NewTextHandler(c.t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
	options.Hooks = app.Hooks{
		ClusterConfig: options.Hooks.ClusterConfig,
		Dial:          host.Dial,
		Listen: func(kind, _ string) (net.Listener, error) {
			return host.Listen(map[string]int{"api": 8888, "wrapper": 8889, "node": 8890}[kind])
		},
		DiskSpace: func() (free, total uint64) { return 50 << 30, 100 << 30 },
		WrapFSM: func(state *fsm.Store) cluster.StateMachine {
			c.states = append(c.states, state)
			return state
		},
	}
	node, err := app.New(options)
	if err != nil {
		c.t.Fatal(err)
	}

	runErr := make(chan error, 1)
	go func() { runErr <- node.Run(c.t.Context()) }()
	c.t.Cleanup(func() {
		if err := errors.Join(<-runErr, node.Close()); err != nil {
			c.t.Errorf("%s: %v", settings.Name, err)
		}
	})
}

// tryRequest sends a request to a node's API, and returns the body of a successful answer.
func (c *testCluster) tryRequest(number int, method, path string, body []byte) ([]byte, error) {
	url := fmt.Sprintf("http://%s:8888/api/v1/%s", NodeHost(number), path)
	req, err := http.NewRequestWithContext(c.t.Context(), method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/octet-stream")
	}
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	resp, err := c.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= http.StatusMultipleChoices {
		return nil, fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, answer)
	}
	return answer, err
}

// request repeats a request until it succeeds. A node refuses it until the files are active, also after a restore.
func (c *testCluster) request(number int, method, path string, body []byte) (answer []byte) {
	c.t.Helper()
	await.NoError(c.t, "an answer", func() (err error) {
		answer, err = c.tryRequest(number, method, path, body)
		return err
	})
	return answer
}

func (c *testCluster) awaitHealthy() {
	c.t.Helper()
	await.NoError(c.t, "healthy voters with the newest rules", func() error {
		var status api.Cluster
		answer, err := c.tryRequest(c.numbers[0], http.MethodGet, "cluster", nil)
		if err != nil {
			return err
		}
		hasNewestRules := c.states[0].View().RulesActive(fsm.NewestRules().Code())
		isHealthy := json.Unmarshal(answer, &status) == nil && status.Healthy && status.Voters == len(c.numbers)
		if !isHealthy || !hasNewestRules {
			return fmt.Errorf("newest rules: %t, status: %s", hasNewestRules, answer)
		}
		return nil
	})
}

// assertEqualStates checks that all nodes have the same state, once they have applied the same entries.
func (c *testCluster) assertEqualStates() {
	c.t.Helper()
	time.Sleep(6 * time.Second) // the leader's periodic work changes the old state too
	await.True(c.t, "all nodes to apply the same entries", func() bool {
		synctest.Wait()
		index := c.states[0].AppliedIndex()
		return !slices.ContainsFunc(c.states, func(s *fsm.Store) bool { return s.AppliedIndex() != index })
	})

	var hashes []string
	for _, state := range c.states {
		hash, err := state.View().Hash()
		if err != nil {
			c.t.Fatal(err)
		}
		hashes = append(hashes, hex.EncodeToString(hash))
	}
	if len(slices.Compact(slices.Clone(hashes))) > 1 {
		c.t.Errorf("the nodes' states differ: %.12q", hashes)
	}
}
