package wsgateway

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/syscollective/saltpeter/internal/wire"
)

func TestSessionLimit(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		gw := startGateway(t, newFakeLeaderWithTarget(t), func(c *Config) { c.Limits.Sessions = 2 })
		first := gw.mustDial()
		gw.mustDial()
		if _, err := gw.tryDial(); err == nil || !strings.Contains(err.Error(), "status 503") {
			t.Fatalf("third session: err = %v, want status 503", err)
		}
		first.disconnect()
		synctest.Wait()
		gw.mustDial()
	})
}

func TestSessionLimitPerMachine(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		gw := startGateway(t, newFakeLeaderWithTarget(t), func(c *Config) { c.Limits.SessionsPerMachine = 1 })
		first := gw.dialWithGrant("a")
		second := gw.mustDial()
		second.send(newHello(testLaunch, "web-1", "b"))
		second.expectClosed(websocket.StatusTryAgainLater)
		first.disconnect()
		synctest.Wait()
		gw.dialWithGrant("a")
	})
}

func TestHandshakeLimit(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		gw := startGateway(t, newFakeLeaderWithTarget(t), func(c *Config) { c.Limits.Handshakes = 2 })
		for range 2 {
			c, err := gw.ln.dial(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
		}
		synctest.Wait()
		if s := gw.gateway.Stats(); s.Handshakes != 2 {
			t.Fatalf("stats = %+v, want 2 handshakes", s)
		}
		start := time.Now()
		gw.mustDial() // blocks until the two idle connections time out
		if elapsed := time.Since(start); elapsed != 10*time.Second {
			t.Fatalf("served after %v, want 10s", elapsed)
		}
	})
}

func TestUpgradeRejectsInvalidRequests(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		gw := startGateway(t, newFakeLeaderWithTarget(t), nil)
		const getRoot = "GET / HTTP/1.1\r\nHost: x\r\n"
		const getPath = "GET " + wire.Path + " HTTP/1.1\r\nHost: x\r\n"
		hugeHeader := "X: " + strings.Repeat("x", 4*maxHeaderBytes) + "\r\n"
		for request, want := range map[string]int{
			getRoot + "\r\n":              http.StatusNotFound,
			getPath + "\r\n":              http.StatusUpgradeRequired,
			getRoot + hugeHeader + "\r\n": http.StatusRequestHeaderFieldsTooLarge,
			getPath + "Origin: http://evil\r\n" + upgradeHeaders: http.StatusForbidden,
		} {
			c, err := gw.ln.dial(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			go func() { _, _ = c.Write([]byte(request)) }()
			resp, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err != nil {
				t.Fatal(err)
			}
			if resp.StatusCode != want {
				t.Errorf("%.40q: status %d, want %d", request, resp.StatusCode, want)
			}
			c.Close()
		}
		time.Sleep(time.Second) // net/http delays closing a connection that has unread headers
		synctest.Wait()
		if s := gw.gateway.Stats(); s != (Stats{}) {
			t.Fatalf("final stats = %+v, want all zero", s)
		}
	})
}

const upgradeHeaders = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n" +
	"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"

func TestInvalidOrdinalClosesSession(t *testing.T) {
	other := testRef
	other.Target++
	for name, steps := range map[string][]*wire.Message{
		"two targets under one number": {newResume(testRef, "a"), newResume(other, "a")},
		"one target under two numbers": {
			newResume(testRef, "a"),
			{Type: wire.TypeResume, Run: 1, RunNum: testRef.Run, Target: testRef.Target, Secret: secretFor("a")},
		},
		"number out of range":         {{Type: wire.TypeResume, Run: 1 << 20, RunNum: 1, Secret: secretFor("a")}},
		"start of a resumed stranger": {newResume(other, "b"), {Type: wire.TypeStart, RequestNum: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				c := startGateway(t, newFakeLeaderWithTarget(t), nil).mustDial()
				for _, m := range steps {
					c.send(m)
				}
				c.expectClosed(websocket.StatusPolicyViolation)
			})
		})
	}
}

func TestServeRejectsIncompleteConfig(t *testing.T) {
	if err := New(Config{}).Serve(t.Context(), newPipeListener()); !errors.Is(err, errIncompleteConfig) {
		t.Fatalf("Serve = %v, want errIncompleteConfig", err)
	}
}

func TestServeReturnsListenerError(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		g := New(Config{
			Leader: newFakeLeader(t), Tokens: fakeTokens{}, Identity: TrustAllVerifier{},
			LeaderContact: noLeaderContact,
		})
		ln := newPipeListener()
		done := make(chan error)
		go func() { done <- g.Serve(context.Background(), ln) }()
		gw := &testGateway{t: t, gateway: g, ln: ln}
		c := gw.mustDial()
		if *c.challenge.LeaderAge != -1 {
			t.Fatalf("challenge = %+v, want LeaderAge -1", c.challenge)
		}
		_ = ln.Close()
		if err := <-done; err == nil {
			t.Fatal("Serve = nil, want the listener's error")
		}
		c.expectClosed(websocket.StatusGoingAway)
		if err := g.Serve(t.Context(), newPipeListener()); !errors.Is(err, errAlreadyServed) {
			t.Fatalf("second Serve = %v, want errAlreadyServed", err)
		}
	})
}

// One machine could flood the leader with requests, so they are throttled much earlier than heartbeats.
func TestGrantRequestsAreRateLimited(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		c := startGateway(t, leader, nil).dialWithGrant("a")
		start := time.Now()
		for i := range 5000 {
			c.send(&wire.Message{Type: wire.TypeStart, RequestNum: uint32(i + 2)})
			c.expectMessage(wire.TypeGrant)
		}
		if elapsed := time.Since(start); elapsed < 20*time.Second {
			t.Errorf("%d start calls took %v, want at least 20s", leader.callCount("start"), elapsed)
		}
	})
}

func TestMetricsCountUpdatesAndRequests(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		reg := prometheus.NewPedanticRegistry()
		c := startGateway(t, newFakeLeaderWithTarget(t), func(c *Config) { c.Registerer = reg }).dialWithGrant("a")
		c.sendOutput(1, "x")
		c.expectAck(2)
		families, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]float64{}
		for _, f := range families {
			if m := f.GetMetric()[0]; m.GetCounter() != nil {
				got[f.GetName()] = m.GetCounter().GetValue()
			}
		}
		if got["saltpeter_wsgateway_words_total"] != 1 || got["saltpeter_wsgateway_asks_total"] != 1 {
			t.Fatalf("metrics = %v, want words_total and asks_total to be 1", got)
		}
	})
}

func TestPingsAreRateLimited(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		configure := func(c *Config) { c.Limits.Rate, c.Limits.Burst = 0.001, 3 }
		c := startGateway(t, newFakeLeaderWithTarget(t), configure).mustDial()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for range 3 {
			if err := c.ws.Ping(ctx); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.ws.Ping(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Ping above the rate limit = %v, want DeadlineExceeded", err)
		}
	})
}

func TestAckOrExpectMatchesEncode(t *testing.T) {
	for _, m := range []wire.Message{
		{Type: wire.TypeAck},
		{Type: wire.TypeAck, Run: 3, NextSeq: 1 << 60, Started: true, FinalCommitted: true},
		{Type: wire.TypeAck, NextSeq: 5, FinalCommitted: true},
		{Type: wire.TypeExpect, Run: 1, NextSeq: 1},
	} {
		want, err := wire.Encode(&m)
		if err != nil {
			t.Fatal(err)
		}
		msg := ackOrResendRequest{
			kind: m.Type, run: m.Run, next: m.NextSeq, started: m.Started, ended: m.FinalCommitted,
		}
		if got := msg.encode(); string(got) != string(want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// An HTTP request that is not an upgrade must not occupy a handshake slot for longer than the handshake timeout.
func TestPlainHTTPFreesHandshakeSlot(t *testing.T) {
	const get = "GET / HTTP/1.1\r\nHost: x\r\n\r\n"
	for name, tc := range map[string]struct {
		request       string
		readsResponse bool
	}{
		"kept open after its answer":  {get, true},
		"without end":                 {"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\nx", true},
		"that doesn't read an answer": {get, false},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				gw := startGateway(t, newFakeLeaderWithTarget(t), func(c *Config) { c.Limits.Handshakes = 1 })
				conn, err := gw.ln.dial(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				go func() { _, _ = conn.Write([]byte(tc.request)) }()
				if tc.readsResponse {
					go func() { _, _ = io.Copy(io.Discard, conn) }()
				}
				time.Sleep(2 * gw.gateway.limits.HandshakeTimeout)
				synctest.Wait()
				if s := gw.gateway.Stats(); s.Handshakes != 0 {
					t.Errorf("stats = %+v, want no handshake slot in use", s)
				}
			})
		})
	}
}
