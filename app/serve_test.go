package app

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/cluster"
)

// failingLog is a Raft log store whose writes fail as on a broken disk.
type failingLog struct{ raft.LogStore }

func (failingLog) StoreLogs([]*raft.Log) error { return errors.New("input/output error") }

// hangingGossip is a gossip layer that ignores cancellation and runs until release is closed.
type hangingGossip struct {
	member.NoGossip
	release chan struct{}
}

func (s hangingGossip) Run(context.Context) error { <-s.release; return nil }

// Serve must return after a disk failure even if another component hangs, because the node can't be restarted until it
// does.
func TestServeReturnsWhenComponentHangs(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		tc.stop("c")
		opts := tc.nodeOptions("c")
		gossip := hangingGossip{release: make(chan struct{})}
		opts.Hooks.Gossip = gossip
		opts.Hooks.ClusterConfig = func(c *cluster.Config) {
			c.TLS = nil
			c.WrapLogStore = func(inner raft.LogStore) raft.LogStore { return failingLog{inner} }
		}
		start := time.Now()
		done := make(chan error, 1)
		go func() { done <- Serve(tc.t.Context(), opts) }()
		select {
		case err := <-done:
			if !errors.Is(err, cluster.ErrStore) {
				t.Errorf("error = %v, want ErrStore", err)
			}
		case <-time.After(time.Minute):
			t.Errorf("the node has not stopped after %v", time.Since(start))
		}
		close(gossip.release)
	})
}
