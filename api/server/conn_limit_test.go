package server

import (
	"bufio"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// startLimitedServer starts a server that allows at most limit connections.
func startLimitedServer(t *testing.T, limit int, h http.Handler) (addr string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	conns := &connLimiter{limit: limit}
	srv := &http.Server{Handler: h, ConnState: conns.onConnState, ReadHeaderTimeout: time.Hour}
	done := make(chan error, 1)
	go func() { done <- srv.Serve(ln) }()
	t.Cleanup(func() {
		conns.closeNewConns()
		if err := srv.Close(); err != nil {
			t.Error(err)
		}
		<-done
	})
	return ln.Addr().String()
}

func mustDial(t *testing.T, addr string) net.Conn {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// Connections that never send a request are closed in favor of those that do.
func TestConnLimiterEvictsSilentConnections(t *testing.T) {
	addr := startLimitedServer(t, 4,
		http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }))
	var silent []net.Conn
	for range 12 {
		silent = append(silent, mustDial(t, addr))
	}
	ctx := await.Context(t)
	for range 3 {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr, nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
	}
	_ = silent[0].SetReadDeadline(time.Now().Add(await.Limit))
	if _, err := silent[0].Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the oldest silent connection was not closed")
	}
}

// Idle keep-alive connections must not lock out new clients.
func TestConnLimiterEvictsIdleConnections(t *testing.T) {
	addr := startLimitedServer(t, 4,
		http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }))
	for i := range 40 {
		conn := mustDial(t, addr)
		if _, err := conn.Write([]byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n")); err != nil {
			t.Fatal(err)
		}
		if line, err := bufio.NewReader(conn).ReadString('\n'); err != nil || !strings.Contains(line, "204") {
			t.Fatalf("connection %d: response = %q, %v, want 204", i, line, err)
		}
	}
}

// If all connections are busy, a new one gets a 503 response immediately.
func TestConnLimiterRejectsWhenAllBusy(t *testing.T) {
	started, finish := make(chan struct{}), make(chan struct{})
	addr := startLimitedServer(t, 3, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		started <- struct{}{}
		<-finish
	}))
	defer close(finish)
	for range 3 {
		if _, err := mustDial(t, addr).Write([]byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n")); err != nil {
			t.Fatal(err)
		}
		<-started
	}
	line, err := bufio.NewReader(mustDial(t, addr)).ReadString('\n')
	if err != nil || !strings.Contains(line, "503") {
		t.Errorf("response = %q, %v, want 503", line, err)
	}
}

// The connection limit is a fraction of the process's open file limit.
func TestServeLimitsNetworkConnections(t *testing.T) {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		t.Fatal(err)
	}
	lowered := files
	lowered.Cur = 200
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &lowered); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
			t.Error(err)
		}
	}()

	synctest.Test(t, func(t *testing.T) {
		host := vnet.New(1).Host("node")
		ln, err := host.Listen(80)
		if err != nil {
			t.Fatal(err)
		}
		s := &Server{cfg: Config{Log: slog.New(slog.DiscardHandler)}}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- s.Serve(ctx, ln, OriginNetwork) }()
		dial := func() net.Conn {
			conn, err := host.Dial(t.Context(), "node:80")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { conn.Close() })
			synctest.Wait() // the server must see the connections in this order
			return conn
		}
		first := dial()
		for range 200 / fileLimitDivisor {
			dial()
		}
		if err := first.SetReadDeadline(time.Now().Add(headerTimeout / 2)); err != nil {
			t.Fatal(err)
		}
		if _, err := first.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the first silent connection was not closed: read error = %v", err)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// closeRecordingConn is a connection that only records whether it was closed.
type closeRecordingConn struct {
	net.Conn
	closed bool
}

func (c *closeRecordingConn) Close() error {
	c.closed = true
	return nil
}

// Each request on a keep-alive connection restarts its idle time, and leaves no extra entry in the queue.
func TestConnLimiterQueuesReusedConnectionOnce(t *testing.T) {
	limiter := &connLimiter{limit: 2}
	reused, silent := new(closeRecordingConn), new(closeRecordingConn)
	limiter.onConnState(reused, http.StateNew)
	limiter.onConnState(silent, http.StateNew)
	for range 100 {
		limiter.onConnState(reused, http.StateActive)
		limiter.onConnState(reused, http.StateIdle)
	}
	if n := limiter.idleQueue.Len(); n != 2 {
		t.Errorf("the idle queue has %d entries, want 2", n)
	}
	limiter.onConnState(new(closeRecordingConn), http.StateNew)
	if reused.closed || !silent.closed {
		t.Errorf("closed: reused = %t, silent = %t, want only the silent connection", reused.closed, silent.closed)
	}
}
