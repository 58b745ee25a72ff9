//go:build system

package ui

import (
	"io"
	"net"
	"sync"
	"testing"

	"github.com/syscollective/saltpeter/integration/rig"
)

// balancer is a round-robin TCP load balancer without sticky sessions. It skips nodes that are down.
type balancer struct {
	address string

	mu        sync.Mutex // guards the fields below
	nodes     []*rig.Node
	next      int
	preferred *rig.Node // if set, it gets all connections while it is up
	openConns map[*rig.Node]int
}

func startBalancer(t *testing.T, c *rig.Cluster) *balancer {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	b := &balancer{address: "http://" + ln.Addr().String(), nodes: c.Nodes, openConns: map[*rig.Node]int{}}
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

func (b *balancer) serve(client net.Conn) {
	defer client.Close()
	for attempt := range len(b.nodes) + 1 {
		b.mu.Lock()
		b.next++
		n := b.nodes[b.next%len(b.nodes)]
		if attempt == 0 && b.preferred != nil {
			n = b.preferred
		}
		b.mu.Unlock()
		backend, err := net.Dial("tcp", n.Addr+":8888")
		if err != nil {
			continue
		}
		defer backend.Close()
		b.addOpenConns(n, 1)
		defer b.addOpenConns(n, -1)
		go func() {
			_, _ = io.Copy(backend, client)
			_ = backend.Close()
		}()
		_, _ = io.Copy(client, backend)
		return
	}
}

// prefer sends new connections to n for as long as it is up.
func (b *balancer) prefer(n *rig.Node) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.preferred = n
}

func (b *balancer) addOpenConns(n *rig.Node, delta int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.openConns[n] += delta
}

// busiestNode returns the node with the most open connections.
func (b *balancer) busiestNode() *rig.Node {
	b.mu.Lock()
	defer b.mu.Unlock()
	busiest := b.nodes[0]
	for n, open := range b.openConns {
		if open > b.openConns[busiest] {
			busiest = n
		}
	}
	return busiest
}
