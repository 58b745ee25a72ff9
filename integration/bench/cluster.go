package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/integration/bench/rig"
	"github.com/syscollective/saltpeter/internal/keys"
)

// clusterFormTimeout limits how long it may take to form a cluster.
const clusterFormTimeout = 2 * time.Minute

// maxClusterNodes is the number of addresses for one cluster's nodes, including removed ones.
const maxClusterNodes = 9

// benchCluster is a cluster of nodes on this host. The nodes share their configuration, cluster key and simulated
// machines.
type benchCluster struct {
	nodes    []*benchNode
	added    int // nodes added so far, including removed ones
	bench    *bench
	dir      string
	spec     rig.NodeSpec
	launches chan rig.LaunchInfo
}

// startCluster starts nodeCount nodes with the given configuration and forms a cluster of them. It waits until all
// nodes are voters and have the given number of active jobs.
func (b *bench) startCluster(
	ctx context.Context, name string, nodeCount int, config string, jobs int, spec rig.NodeSpec,
) (*benchCluster, error) {
	c := &benchCluster{bench: b, dir: filepath.Join(b.dir, name), launches: make(chan rig.LaunchInfo, 1<<14)}
	c.spec = spec
	c.spec.SharedDir = c.dir
	for i := range maxClusterNodes {
		c.spec.Join = append(c.spec.Join, bindAddr(b.clusters*maxClusterNodes+i))
	}
	b.clusters++
	if err := os.MkdirAll(filepath.Join(c.dir, "config"), 0o700); err != nil {
		return nil, err
	}
	key := []byte(keys.Generate().Hex() + "\n")
	if err := errors.Join(c.writeConfig(config), os.WriteFile(filepath.Join(c.dir, "key"), key, 0o600)); err != nil {
		return nil, err
	}
	for range nodeCount {
		if _, err := c.addNode(ctx); err != nil {
			return nil, err
		}
	}
	api, err := c.nodes[0].newClient()
	if err != nil {
		return nil, err
	}
	defer api.Close()
	ctx, cancel := context.WithTimeout(ctx, clusterFormTimeout)
	defer cancel()
	// Force the initialization, because some join addresses belong to nodes that have not been started yet.
	if _, err := api.ForceInitCluster(ctx); err != nil {
		return nil, c.nodes[0].withLogTail(fmt.Errorf("create the cluster: %w", err))
	}
	if err := c.waitForVoters(ctx, nodeCount); err != nil {
		return nil, err
	}
	return c, c.waitForJobs(ctx, jobs)
}

func (c *benchCluster) writeConfig(config string) error {
	return os.WriteFile(filepath.Join(c.dir, "config", "bench.yaml"), []byte(config), 0o600)
}

// activateConfig replaces the configuration, which has the given number of jobs.
func (c *benchCluster) activateConfig(ctx context.Context, config string, jobs int) error {
	if err := c.writeConfig(config); err != nil {
		return err
	}
	reload := func(api *client.Client) error { return dropResult(api.Reload(ctx, true)) }
	if err := c.withLeader(ctx, reload); err != nil {
		return err
	}
	return c.waitForJobs(ctx, jobs)
}

// waitForJobs waits until every node has the given number of active jobs.
func (c *benchCluster) waitForJobs(ctx context.Context, jobs int) error {
	for _, n := range c.nodes {
		hasJobs := func(s rig.NodeState) bool { return s.Jobs == jobs }
		if err := n.waitForState(ctx, fmt.Sprintf("%d jobs to be active", jobs), hasJobs); err != nil {
			return err
		}
	}
	return nil
}

// bindAddr returns the loopback address of node i. It depends on the process ID, so that concurrent bench processes use
// different addresses.
func bindAddr(i int) string {
	return fmt.Sprintf("127.%d.%d.%d", 30+os.Getpid()%60, 1+os.Getpid()/60%250, 1+i)
}

// addNode starts one more node.
func (c *benchCluster) addNode(ctx context.Context) (*benchNode, error) {
	i := c.added
	c.added++
	spec := c.spec
	spec.Dir = filepath.Join(c.dir, fmt.Sprintf("n%d", i+1))
	spec.Bind = spec.Join[i]
	if err := os.MkdirAll(spec.Dir, 0o700); err != nil {
		return nil, err
	}
	n := &benchNode{dir: spec.Dir, spec: spec, bench: c.bench, launches: c.launches}
	if err := n.start(ctx); err != nil {
		return nil, err
	}
	c.nodes = append(c.nodes, n)
	return n, nil
}

// withLeader waits for a leader, and calls f with a client for it.
func (c *benchCluster) withLeader(ctx context.Context, f func(*client.Client) error) error {
	leader, err := c.waitForLeader(ctx)
	if err != nil {
		return err
	}
	api, err := leader.newClient()
	if err != nil {
		return err
	}
	defer api.Close()
	return leader.withLogTail(f(api))
}

// replaceNode kills a node, removes it from the cluster, and adds a new one.
func (c *benchCluster) replaceNode(ctx context.Context, old *benchNode) error {
	if err := errors.Join(old.Kill(), old.log.Close()); err != nil {
		return err
	}
	c.nodes = slices.DeleteFunc(c.nodes, func(n *benchNode) bool { return n == old })
	err := c.withLeader(ctx, func(api *client.Client) error {
		_, err := api.RemoveMember(ctx, filepath.Base(old.dir), false)
		return err
	})
	if err != nil {
		return fmt.Errorf("remove a node: %w", err)
	}
	if _, err := c.addNode(ctx); err != nil {
		return err
	}
	return c.waitForVoters(ctx, len(c.nodes))
}

// newClient returns a client for the node's API.
func (n *benchNode) newClient() (*client.Client, error) {
	addr := "unix://" + n.Socket
	// A standalone node is reached over TCP, on a port that the system chose, and not through a socket.
	if n.spec.SharedDir == "" {
		addr = "http://" + n.API
	}
	addrs, err := client.ParseAddrs(addr)
	if err != nil {
		return nil, err
	}
	return client.New(client.Config{Addrs: addrs})
}

// waitForVoters waits until the cluster has exactly want voters.
func (c *benchCluster) waitForVoters(ctx context.Context, want int) error {
	api, err := c.nodes[0].newClient()
	if err != nil {
		return err
	}
	defer api.Close()
	for {
		voters := 0
		if status, err := api.Cluster(ctx); err == nil { // fails while the nodes restart
			for _, m := range status.Value.Members {
				if m.Voter {
					voters++
				}
			}
		}
		if voters == want {
			return nil
		}
		if err := sleep(ctx, 20*time.Millisecond); err != nil {
			return c.nodes[0].withLogTail(fmt.Errorf("wait for %d voters: %w (have %d)", want, err, voters))
		}
	}
}

// waitForLeader waits until a node serves as the leader, and returns that node.
func (c *benchCluster) waitForLeader(ctx context.Context) (*benchNode, error) {
	for {
		for _, n := range c.nodes {
			s, err := n.state()
			if err != nil {
				return nil, err
			}
			if s.Serving {
				return n, nil
			}
		}
		if err := sleep(ctx, 10*time.Millisecond); err != nil {
			return nil, fmt.Errorf("wait for a leader: %w", err)
		}
	}
}

// claimsDuring calls f and returns statistics on the claims (log entries that create runs) that were committed
// meanwhile. It sums over all nodes, so it does not matter which one was the leader.
func (c *benchCluster) claimsDuring(f func() error) (total rig.ClaimStats, err error) {
	for _, n := range c.nodes {
		if err := n.Call("claims", nil, nil); err != nil {
			return total, n.withLogTail(err)
		}
	}
	if err := f(); err != nil {
		return total, err
	}
	for _, n := range c.nodes {
		var claims rig.ClaimStats
		if err := n.Call("claims", nil, &claims); err != nil {
			return total, n.withLogTail(err)
		}
		total.Runs += claims.Runs
		total.Skips += claims.Skips
		total.Others += claims.Others
		total.CommitDelays = append(total.CommitDelays, claims.CommitDelays...)
	}
	return total, nil
}

// unfinishedRuns returns the number of unfinished runs in the leader's replicated state.
func (c *benchCluster) unfinishedRuns(ctx context.Context) (int, error) {
	leader, err := c.waitForLeader(ctx)
	if err != nil {
		return 0, err
	}
	s, err := leader.state()
	return s.Unfinished, err
}

// usage returns the total CPU time of all nodes and the largest RSS of any node.
func (c *benchCluster) usage() (sum rig.Usage, err error) {
	for _, n := range c.nodes {
		u, err := n.Usage(false)
		if err != nil {
			return sum, n.withLogTail(err)
		}
		sum.CPU += u.CPU
		sum.RSS = max(sum.RSS, u.RSS)
	}
	return sum, nil
}

// startProfile profiles every node until the returned function is called.
func (c *benchCluster) startProfile(name string) (stop func() error) {
	stops := make([]func() error, len(c.nodes))
	for i, n := range c.nodes {
		stops[i] = n.startProfile(fmt.Sprintf("%s-n%d", name, i+1))
	}
	return func() error {
		var errs []error
		for _, stop := range stops {
			errs = append(errs, stop())
		}
		return errors.Join(errs...)
	}
}

func (c *benchCluster) stop() error {
	var errs []error
	for _, n := range c.nodes {
		errs = append(errs, n.stop())
	}
	return errors.Join(errs...)
}
