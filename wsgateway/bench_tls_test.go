package wsgateway

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/test/testenv"
	"github.com/syscollective/saltpeter/internal/wire"
)

// clientsEnv configures the child process that runs the clients for the memory and CPU measurements. The child is this
// test binary, and the value has the form "address pin sessions KiB mode".
const clientsEnv = "WSGATEWAY_TEST_CLIENTS"

// TestClientsProcess is the entry point of the child process, not a real test. It opens the sessions, prints "ready"
// when all are established, and exits when its standard input is closed.
func TestClientsProcess(t *testing.T) {
	spec := os.Getenv(clientsEnv)
	if spec == "" {
		t.Skip("started by the measurements")
	}
	args := strings.Fields(spec)
	pin, err := keys.ParsePin(args[1])
	if err != nil {
		t.Fatal(err)
	}
	sessions, _ := strconv.Atoi(args[2])
	kib, _ := strconv.Atoi(args[3])
	conf := keys.PinnedClientTLS(pin)
	var wg sync.WaitGroup
	slots := make(chan struct{}, 64)
	for range sessions {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if err := openSession(t, args[0], conf, kib, args[4] == "bare"); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	fmt.Println("ready")
	_, _ = io.Copy(io.Discard, os.Stdin)
}

func openSession(t *testing.T, addr string, conf *tls.Config, kib int, bare bool) error {
	hc := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: conf}}
	ws, err := dialWS(context.Background(), "wss://"+addr, hc)
	if err != nil {
		return err
	}
	c := &testClient{t: t, ws: ws}
	if !bare {
		c.obtainGrant()
	}
	data := make([]byte, 16<<10)
	for sent := 0; sent < kib; sent += 16 {
		f := wire.Frame{Kind: wire.FrameOutput, Seq: uint64(sent/16 + 1), Data: data}
		if err := ws.Write(context.Background(), websocket.MessageBinary, wire.AppendFrame(nil, &f)); err != nil {
			return err
		}
		if bare {
			if _, _, err := ws.Read(context.Background()); err != nil {
				return err
			}
		} else if m, err := c.readMessage(); err != nil || m.Type != wire.TypeAck {
			return fmt.Errorf("want an ack, got %+v: %w", m, err)
		}
	}
	return nil
}

// startClientsProcess starts the child process. wait blocks until all its sessions are established, and stop ends it.
func startClientsProcess(t testing.TB, addr string, pin keys.Pin, sessions, kib int, mode string) (wait, stop func()) {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^TestClientsProcess$")
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%s %s %d %d %s", clientsEnv, addr, pin, sessions, kib, mode))
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	wait = func() {
		line, err := bufio.NewReader(out).ReadString('\n')
		if line != "ready\n" {
			t.Fatalf("the clients process printed %q, %v, want \"ready\"", line, err)
		}
	}
	return wait, func() { _ = in.Close(); _, _ = io.Copy(io.Discard, out); _ = cmd.Wait() }
}

// serveBareTLS starts the baseline echo server with the same kind of certificates as a gateway.
func serveBareTLS(t testing.TB) (addr string, pin keys.Pin, stop func()) {
	t.Helper()
	ring, err := keys.NewKeyring(keys.Generate())
	if err != nil {
		t.Fatal(err)
	}
	conf, err := ring.GatewayServerTLS()
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: http.HandlerFunc(handleBareEcho), ReadHeaderTimeout: time.Minute}
	done := make(chan struct{})
	go func() { _ = srv.Serve(tls.NewListener(ln, conf)); close(done) }()
	return ln.Addr().String(), ring.GatewayCAPin(), func() { _ = srv.Close(); <-done }
}

func serveBenchGatewayTLS(t testing.TB) (addr string, pin keys.Pin) {
	t.Helper()
	gw := startTLSGateway(t, newBenchLeader(0), func(c *Config) {
		c.Tokens, c.Identity = fakeTokens{}, TrustAllVerifier{}
		c.Limits.SessionsPerMachine = 1 << 20
	})
	return gw.addr, gw.ring.GatewayCAPin()
}

// memoryInUse returns the bytes of heap and stack in use after garbage collection.
func memoryInUse() uint64 {
	runtime.GC()
	runtime.GC() // the first collection only moves sync.Pool contents to the victim cache
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapInuse + m.StackInuse
}

// memoryPerSession returns the bytes of heap and stack per session, for n sessions that each sent kib KiB and are now
// idle.
func memoryPerSession(t testing.TB, n, kib int, mode string) float64 {
	t.Helper()
	var addr string
	var pin keys.Pin
	if mode == "bare" {
		var stop func()
		addr, pin, stop = serveBareTLS(t)
		defer stop()
	} else {
		addr, pin = serveBenchGatewayTLS(t)
	}
	before := memoryInUse()
	wait, stop := startClientsProcess(t, addr, pin, n, kib, mode)
	wait()
	after := memoryInUse()
	stop()
	return float64(after-before) / float64(n)
}

// An idle session that holds a grant may use at most 1.5 times the memory of a bare WebSocket connection over TLS.
func TestSessionMemory(t *testing.T) {
	testenv.RequireSystemTier(t)
	const n = 300
	for _, kib := range []int{0, 64} {
		bare, ours := memoryPerSession(t, n, kib, "bare"), memoryPerSession(t, n, kib, "gateway")
		t.Logf("%d KiB sent: %.1f KiB a session, bare %.1f KiB", kib, ours/1024, bare/1024)
		if ours > 1.5*bare {
			t.Errorf("%d KiB sent: %.1f KiB per session, want at most 1.5 times the bare library's %.1f",
				kib, ours/1024, bare/1024)
		}
	}
}

// BenchmarkSessionMemory reports the memory per idle session with 2,000 sessions, for the gateway and the baseline.
func BenchmarkSessionMemory(b *testing.B) {
	for _, kib := range []int{0, 64} {
		for _, mode := range []string{"gateway", "bare"} {
			b.Run(fmt.Sprintf("%s/%dKiB", mode, kib), func(b *testing.B) {
				var sum float64
				for range b.N {
					sum += memoryPerSession(b, 2000, kib, mode)
				}
				b.ReportMetric(sum/float64(b.N)/1024, "KiB/session")
			})
		}
	}
}

// BenchmarkTLSStart measures the gateway's CPU time for one TLS accept, hello and grant request. The clients run in
// another process. The "bare" baseline is the WebSocket library's TLS accept.
func BenchmarkTLSStart(b *testing.B) {
	for _, mode := range []string{"gateway", "bare"} {
		b.Run(mode, func(b *testing.B) {
			var addr string
			var pin keys.Pin
			kib := 0
			if mode == "bare" {
				var stop func()
				addr, pin, stop = serveBareTLS(b)
				defer stop()
			} else {
				addr, pin = serveBenchGatewayTLS(b)
			}
			wait, stop := startClientsProcess(b, addr, pin, b.N, kib, mode)
			b.ResetTimer()
			before := processCPUTime(b)
			wait()
			used := processCPUTime(b) - before
			b.StopTimer()
			stop()
			b.ReportMetric(used.Seconds()*1e6/float64(b.N), "cpu-µs/start")
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "starts/s")
		})
	}
}

func processCPUTime(t testing.TB) time.Duration {
	t.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
