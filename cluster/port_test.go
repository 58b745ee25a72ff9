package cluster

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/keys"
)

// isClosedByPeer reports whether the peer closes conn without sending anything.
func isClosedByPeer(t *testing.T, conn net.Conn) bool {
	t.Helper()
	conn.SetReadDeadline(time.Now().Add(time.Minute))
	_, err := conn.Read(make([]byte, 1))
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() {
		return false
	}
	return err != nil
}

func TestPortAcceptsOnlyMembers(t *testing.T) {
	ring, err := keys.NewKeyring(keys.Generate())
	if err != nil {
		t.Fatal(err)
	}
	// Each case connects from host x to node a.
	good := connectionHeader{kind: connKindLink, clusterID: "test", fromID: "b", toID: "a"}
	tests := map[string]struct {
		certID       string
		modify       func(connectionHeader) connectionHeader
		wantAccepted bool
	}{
		"a member":                  {"b", func(p connectionHeader) connectionHeader { return p }, true},
		"a member that knows no id": {"b", func(p connectionHeader) connectionHeader { p.toID = ""; return p }, true},
		"no member": {"x", func(p connectionHeader) connectionHeader { p.fromID = "x"; return p },
			false},
		"no member, for Raft": {"x", func(p connectionHeader) connectionHeader {
			p.fromID, p.kind = "x", connKindRaft
			return p
		}, false},
		"another's id": {"c", func(p connectionHeader) connectionHeader { return p }, false},
		"another cluster": {"b", func(p connectionHeader) connectionHeader { p.clusterID = "other"; return p },
			false},
		"another node meant": {"b", func(p connectionHeader) connectionHeader { p.toID = "c"; return p }, false},
		"another protocol":   {"b", func(p connectionHeader) connectionHeader { p.kind = 'G'; return p }, false},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				tc := newTestCluster(t, "a", "b", "c")
				tc.keyring = ring
				tc.startAll()
				defer tc.stopAll()
				tc.waitForLeader()
				nodeTLS, err := ring.NodeTLS(tt.certID)
				if err != nil {
					t.Fatal(err)
				}
				raw, err := tc.net.Host("x").Dial(t.Context(), "a:8890")
				if err != nil {
					t.Fatal(err)
				}
				defer raw.Close()
				conn := tls.Client(raw, nodeTLS.Client("a"))
				if _, err := conn.Write(tt.modify(good).encode()); err != nil {
					t.Fatal(err)
				}
				if _, err := conn.Write((&frame{typ: framePing}).appendTo(nil)); err != nil && tt.wantAccepted {
					t.Fatal(err)
				}
				if rejected := isClosedByPeer(t, conn); rejected == tt.wantAccepted {
					t.Fatalf("rejected = %v, want accepted = %v", rejected, tt.wantAccepted)
				}
			})
		})
	}
}

// A copy of a data directory can be dialed by address too. It must not be allowed to request votes because of that.
func TestOnlyMemberThatDialsByIDConfirmsNode(t *testing.T) {
	for name, tt := range map[string]struct {
		clusterID, fromID, toID string
		wantConfirmed           bool
	}{
		"member, by ID":      {"test", "b", "a", true},
		"member, by address": {"test", "b", anyNodeID, false},
		"another node meant": {"test", "b", "c", false},
		"no member":          {"test", "x", "a", false},
		"another cluster":    {"other", "b", "a", false},
	} {
		port := &peerPortMux{
			selfID: "a", clusterID: "test", addrState: &addressConfirmationState{},
			acceptsPeer: func(id string) bool { return id == "b" },
		}
		header := connectionHeader{kind: connKindLink, clusterID: tt.clusterID, fromID: tt.fromID, toID: tt.toID}

		err := port.checkConnectionHeader(header, "")

		if got := port.addrState.reachedByPeer.Load(); got != tt.wantConfirmed {
			t.Errorf("%s: confirmed = %v, want %v; error: %v", name, got, tt.wantConfirmed, err)
		}
	}
}

func TestPortRefusesOtherMemberAtAnAddress(t *testing.T) {
	ring, err := keys.NewKeyring(keys.Generate())
	if err != nil {
		t.Fatal(err)
	}
	runInBubble(t, func(t *testing.T) {
		tc := newTestCluster(t, "a", "b", "c")
		tc.keyring = ring
		a := tc.start("a")
		tc.start("b")
		defer tc.stopAll()

		_, err := a.port.connect(t.Context(), connKindLink, "c", "b:8890")

		if err == nil || !strings.Contains(err.Error(), "was dialed") {
			t.Errorf("connect = %v, want the certificate of b refused", err)
		}
	})
}

func TestPortRejectsOtherKeysAndPlainText(t *testing.T) {
	ring, err := keys.NewKeyring(keys.Generate())
	if err != nil {
		t.Fatal(err)
	}
	other, err := keys.NewKeyring(keys.Generate())
	if err != nil {
		t.Fatal(err)
	}
	runInBubble(t, func(t *testing.T) {
		tc := newTestCluster(t, "a", "b", "c")
		tc.keyring = ring
		tc.startAll()
		defer tc.stopAll()
		tc.waitForLeader()
		hello := connectionHeader{kind: connKindRaft, clusterID: "test", fromID: "b", toID: "a"}.encode()
		foreign, err := other.NodeTLS("b")
		if err != nil {
			t.Fatal(err)
		}
		dial := func() net.Conn {
			raw, err := tc.net.Host("x").Dial(t.Context(), "a:8890")
			if err != nil {
				t.Fatal(err)
			}
			return raw
		}
		plain := dial()
		defer plain.Close()
		plain.Write(hello)
		if got, _ := io.ReadAll(plain); bytes.ContainsAny(got, "RF") {
			t.Errorf("plain text was answered with %q", got)
		}
		raw := dial()
		defer raw.Close()
		cfg := foreign.Client("")
		cfg.VerifyConnection = nil // the client accepts any server, so the node must be the one to reject
		conn := tls.Client(raw, cfg)
		conn.Write(hello)
		if !isClosedByPeer(t, conn) {
			t.Error("a certificate from another key was accepted")
		}
	})
}

// A client that sends nothing is dropped after the handshake timeout, and such clients can't use up all connection
// slots.
func TestPortDropsSilentConnections(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, _, _ := startSingleNode(t)
		defer tc.stopAll()
		var conns []net.Conn
		for range maxHandshakes + 10 {
			conn, err := tc.net.Host("x").Dial(t.Context(), "a:8890")
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			conns = append(conns, conn)
			synctest.Wait()
		}
		start := time.Now()
		rejected := 0
		for _, conn := range slices.Backward(conns) {
			if !isClosedByPeer(t, conn) {
				t.Fatal("a silent connection is still open after a minute")
			}
			if time.Since(start) == 0 {
				rejected++
			}
		}
		// The first connection stays open until the handshake timeout. Those over the limit were rejected immediately.
		if d := time.Since(start); d != 5*time.Second {
			t.Errorf("dropped after %v, want 5s", d)
		}
		if rejected != 10 {
			t.Errorf("%d connections were rejected immediately, want the 10 over the limit", rejected)
		}
	})
}

func TestPortLimitsConnections(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc := newTestCluster(t, "a", "b", "c")
		tc.configure = func(_ string, cfg *Config) { cfg.Timings.MaxConnections = 8 }
		tc.startAll()
		defer tc.stopAll()
		leader := tc.waitForLeader()
		id := tc.anyFollower(leader)
		for i := range 20 {
			conn, err := tc.net.Host("x").Dial(t.Context(), id+":8890")
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			conn.Write(connectionHeader{kind: connKindLink, clusterID: "test", fromID: leader}.encode())
			synctest.Wait()
			tc.nodes[id].port.mu.Lock()
			open := len(tc.nodes[id].port.conns)
			tc.nodes[id].port.mu.Unlock()
			if open > 8+maxIdleConnsPerPeer*2+2 { // allow for the connections that the node dialed itself
				t.Fatalf("after dial %d: %d open connections exceed the limit", i, open)
			}
		}
	})
}

// A connection that is accepted while the port closes must release its slot exactly once.
func TestHandleConnOnClosedPort(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc := newTestCluster(t, "a")
		tc.startAll()
		defer tc.stopAll()
		tc.waitForLeader()
		p := tc.nodes["a"].port
		if err := p.close(); err != nil {
			t.Fatal(err)
		}
		local, remote := net.Pipe()
		defer remote.Close()
		released := 0
		p.handleConn(t.Context(), local, func() { released++ }, func() {})
		if released != 1 {
			t.Errorf("the slot was released %d times, want once", released)
		}
	})
}

func TestPrefaceRoundTrip(t *testing.T) {
	for _, hello := range []connectionHeader{{kind: 'R'}, {kind: 'F', clusterID: "c", fromID: "f", toID: "t"}} {
		got, err := readConnectionHeader(bytes.NewReader(hello.encode()))
		if err != nil || got != hello {
			t.Errorf("round trip of %+v = %+v, %v", hello, got, err)
		}
	}
	_, err := readConnectionHeader(bytes.NewReader([]byte{'R', headerVersion + 1, 0, 0, 0}))
	if !errors.Is(err, errConnRejected) {
		t.Errorf("unknown version: error = %v, want errConnRejected", err)
	}
}

// A peer that exceeds maxOpenRequests or reuses a request ID is disconnected before it can use more memory.
func TestServeLinkDisconnectsPeerOverLimit(t *testing.T) {
	for name, tt := range map[string]struct {
		numIDs  uint64 // number of distinct request IDs that the peer uses
		maxRead int    // maximum number of requests that the server may read
	}{"too many": {1 << 20, maxOpenRequests[Low] + 1}, "the same twice": {1, 2}} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) { assertFloodIsDisconnected(t, tt.numIDs, tt.maxRead) })
		})
	}
}

func assertFloodIsDisconnected(t *testing.T, numIDs uint64, maxRead int) {
	client, server := net.Pipe()
	serveErr := make(chan error, 1)
	go func() {
		serveErr <- servePeerLink(t.Context(), server, time.Minute,
			func(ctx context.Context, _ *frame) ([]byte, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			})
		server.Close()
	}()
	go io.Copy(io.Discard, client)
	sent := 0
	for ; sent < maxOpenRequests[Low]+10; sent++ {
		req := &frame{typ: frameCall, prio: Low, id: uint64(sent) % numIDs}
		if _, err := client.Write(req.appendTo(nil)); err != nil {
			break
		}
	}
	client.Close()
	if err := <-serveErr; !errors.Is(err, errMalformedFrame) {
		t.Fatalf("session ended with %v, want errMalformedFrame", err)
	}
	if sent > maxRead {
		t.Fatalf("%d requests were read before the disconnect, want at most maxRead", sent)
	}
}
