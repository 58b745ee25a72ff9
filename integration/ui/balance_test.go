//go:build system

package ui

import (
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// balancer gives each connection to the next node that lives, as a load balancer without stickiness does.
type balancer struct {
	address string

	mu    sync.Mutex // guards what follows
	nodes []*rig.Node
	next  int
	open  map[*rig.Node]int
}

func balance(t *testing.T, c *rig.Cluster) *balancer {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	b := &balancer{address: "http://" + ln.Addr().String(), nodes: c.Nodes, open: map[*rig.Node]int{}}
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go b.serve(conn)
		}
	}()
	return b
}

func (b *balancer) serve(from net.Conn) {
	defer from.Close()
	for range len(b.nodes) {
		b.mu.Lock()
		b.next++
		n := b.nodes[b.next%len(b.nodes)]
		b.mu.Unlock()
		to, err := net.DialTimeout("tcp", n.Addr+":8888", time.Second)
		if err != nil {
			continue
		}
		defer to.Close()
		b.count(n, 1)
		defer b.count(n, -1)
		go func() {
			_, _ = io.Copy(to, from)
			_ = to.Close()
		}()
		_, _ = io.Copy(from, to)
		return
	}
}

func (b *balancer) count(n *rig.Node, by int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.open[n] += by
}

// busiest gives the node with the most connections.
func (b *balancer) busiest() *rig.Node {
	b.mu.Lock()
	defer b.mu.Unlock()
	most := b.nodes[0]
	for n, open := range b.open {
		if open > b.open[most] {
			most = n
		}
	}
	return most
}
