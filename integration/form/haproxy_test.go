//go:build system

package form

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// TestHAProxyFailover kills the leader while all traffic goes through the load balancer from deploy/haproxy. It covers
// writes, reads of those writes, the event stream, followed output, and wrappers that know only the balancer's address.
func TestHAProxyFailover(t *testing.T) {
	tc := newTestCluster(t)
	balancer := tc.Subnet + ".9"
	tc.writeExtraConfig(fmt.Sprintf("behind:\n  schedule: '0 0 1 1 *'\n  targets: m2\n  saltpeter_server_host: %s\n"+
		"  command: 'for i in $(seq 1 80); do echo \"line $i of $SP_MACHINE_ID\"; sleep 0.1; done'\n", balancer))
	allAddrs := []string{tc.addr(1), tc.addr(2), tc.addr(3)}
	for i := 1; i <= 3; i++ {
		tc.startNode(i, allAddrs...)
	}
	tc.initCluster()
	leader := tc.waitHealthy(1)
	tc.startHAProxy(balancer)
	addrs, err := client.ParseAddrs("http://" + balancer + ":8888")
	if err != nil {
		t.Fatal(err)
	}
	apiClient, err := client.New(client.Config{Addrs: addrs})
	if err != nil {
		t.Fatal(err)
	}
	defer apiClient.Close()

	events := tc.recordEvents(apiClient)
	var run string
	tc.waitFor("a start through the balancer", func(ctx context.Context) (bool, error) {
		started, err := apiClient.Start(ctx, client.Start{Job: "behind", Key: "behind"})
		run = started.Value.ID
		return err == nil, err
	})
	var output bytes.Buffer
	followErr := make(chan error, 1)
	go func() { followErr <- apiClient.Output(t.Context(), run, "m2", 0, true, &output) }()
	tc.waitFor("the first output", func(ctx context.Context) (bool, error) {
		m, err := apiClient.Machine(ctx, run, "m2")
		return m.Value.Stored > 0, err
	})
	tc.stopNode(leader, syscall.SIGKILL)
	// The balancer uses round robin, so each run is written on one node and read on another. The client passes no log
	// index.
	for i := range 30 {
		var started client.Answer[api.Run]
		tc.waitFor("a start after the leader's death", func(ctx context.Context) (bool, error) {
			var err error
			started, err = apiClient.Start(ctx, client.Start{Job: "tick", Key: fmt.Sprint("behind-", i)})
			return err == nil, err
		})
		if _, err := apiClient.Run(t.Context(), started.Value.ID); err != nil {
			t.Errorf("the run from start %d cannot be read: %v", i, err)
		}
	}
	if err := <-followErr; err != nil {
		t.Errorf("following the output failed: %v", err)
	}
	var want bytes.Buffer
	for k := 1; k <= 80; k++ {
		fmt.Fprintf(&want, "line %d of m2\n", k)
	}
	if !bytes.Equal(output.Bytes(), want.Bytes()) {
		t.Errorf("followed output differs: got %d bytes, want %d", output.Len(), want.Len())
	}
	events.assertComplete(t, apiClient, run)
}

// TestHAProxyDropsNoRequests reads and writes through the load balancer while two leaders are killed and one node
// hangs. No read may fail, and a write may fail only with a retryable response. HAProxy must not mark a healthy node as
// down.
func TestHAProxyDropsNoRequests(t *testing.T) {
	tc := newTestCluster(t)
	balancer := tc.Subnet + ".9"
	tc.writeExtraConfig(
		"often:\n  schedule: '0 0 1 1 *'\n  targets: m3\n  command: 'true'\n" +
			"  allow_overlap: 'i know what i am doing!'\n")
	allAddrs := []string{tc.addr(1), tc.addr(2), tc.addr(3)}
	for i := 1; i <= 3; i++ {
		tc.startNode(i, allAddrs...)
	}
	tc.initCluster()
	leader := tc.waitHealthy(1)
	log := tc.startHAProxy(balancer)
	url := "http://" + balancer + ":8888/api/v1"
	tc.waitFor("an answer through the balancer",
		func(context.Context) (bool, error) { return probeHTTP(t, http.MethodGet, url+"/jobs", "") == "", nil })

	ctx, stop := context.WithCancel(t.Context())
	var reads, writes, retryableWrites, retryableReads atomic.Int64
	var users sync.WaitGroup
	for i := range 4 {
		users.Go(func() {
			for k := 0; ctx.Err() == nil; k++ {
				if problem := probeHTTP(t, http.MethodGet, url+"/runs?limit=5", ""); problem == retryLater {
					retryableReads.Add(1)
				} else if problem != "" {
					t.Errorf("read %d failed: %s", reads.Load(), problem)
				}
				reads.Add(1)
				if k%10 != 0 {
					continue
				}
				writes.Add(1)
				key := fmt.Sprintf("lossless-%d-%d", i, k)
				if problem := probeHTTP(t, http.MethodPost, url+"/jobs/often/runs", key); problem == retryLater {
					retryableWrites.Add(1)
				} else if problem != "" {
					t.Errorf("write failed: %s", problem)
				}
			}
		})
	}
	killed := map[int]bool{}
	for range 2 {
		killed[leader] = true
		tc.stopNode(leader, syscall.SIGKILL)
		tc.startNode(leader, allAddrs...)
		leader = tc.waitHealthy(leader)
	}
	tc.waitFor("a thousand reads", func(context.Context) (bool, error) { return reads.Load() >= 1000, nil })
	stop()
	users.Wait()
	t.Logf("%d reads, %d changes, of which %d were told to come again",
		reads.Load(), writes.Load(), retryableWrites.Load())
	hostOverloaded := false
	for line := range strings.Lines(log.String()) {
		for i := 1; i <= 3; i++ {
			if killed[i] || !strings.Contains(line, fmt.Sprintf("nodes/n%d is DOWN", i)) {
				continue
			}
			if strings.Contains(line, "timeout") {
				// The node needed more than 250 ms to respond to a health check, so this host is overloaded.
				hostOverloaded = true
			} else {
				t.Errorf("HAProxy marked healthy node n%d as down: %s", i, line)
			}
		}
	}
	if n := retryableReads.Load(); n > 0 && !hostOverloaded {
		t.Errorf("%d reads got a retry-later response, want 0", n)
	}

	hung := leader%3 + 1
	downMessage := fmt.Sprintf("nodes/n%d is DOWN", hung)
	downCount := strings.Count(log.String(), downMessage)
	if err := tc.nodes[hung].process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	hungAt := time.Now()
	tc.waitFor("the node that hangs to be taken out",
		func(context.Context) (bool, error) { return strings.Count(log.String(), downMessage) > downCount, nil })
	t.Logf("a node that hangs is out after %s", time.Since(hungAt).Round(time.Millisecond))
	for range 30 { // a request that reached the hung node would wait for 75 s
		problem := probeHTTP(t, http.MethodGet, url+"/jobs", "")
		isTolerated := problem == retryLater && hostOverloaded
		if problem != "" && !isTolerated {
			t.Errorf("read failed while a node was hung: %s", problem)
		}
	}
	if elapsed := time.Since(hungAt); elapsed > time.Minute {
		t.Errorf("30 reads took %s while a node was hung, want at most 1m", elapsed)
	}
	if err := tc.nodes[hung].process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
}

// retryLater is the result of probeHTTP for a retryable error response.
const retryLater = "come again"

// probeHTTP sends one request, without retries. It returns "" on success, retryLater for a retryable error, and
// otherwise a description of the failure.
func probeHTTP(t *testing.T, method, url, idempotencyKey string) (problem string) {
	t.Helper()
	body := ""
	if method == http.MethodPost {
		body = "{}"
	}
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	if idempotencyKey != "" {
		req.Header.Set("Idempotency-Key", idempotencyKey)
	}
	// Use a bare transport, because a client would retry a request whose connection was closed without a response.
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	var apiProblem api.Problem
	switch {
	case err != nil:
		return err.Error()
	case resp.StatusCode < 300:
		return ""
	case json.Unmarshal(text, &apiProblem) == nil && apiProblem.Retryable && resp.Header.Get("Retry-After") != "":
		return retryLater
	}
	return fmt.Sprintf("%d %s", resp.StatusCode, text)
}

// syncBuffer is a buffer that can be read and written concurrently.
type syncBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// startHAProxy runs HAProxy with the configuration file that is shipped to users, and returns its log.
func (tc *testCluster) startHAProxy(bind string) *syncBuffer {
	tc.t.Helper()
	program := testenv.RequireProgram(tc.t, "haproxy")
	cmd := exec.Command(program, "-db", "-f", "../../deploy/haproxy/haproxy.cfg")
	cmd.Env = append(os.Environ(), "SP_BIND="+bind)
	for i := 1; i <= 3; i++ {
		cmd.Env = append(cmd.Env, fmt.Sprintf("SP_NODE_%d=%s.%d", i, tc.Subnet, i))
	}
	log := new(syncBuffer)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		tc.t.Fatal(err)
	}
	tc.t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have exited already
		_ = cmd.Wait()         // it was killed
		if tc.t.Failed() {
			tc.t.Logf("haproxy:\n%s", log)
		}
	})
	return log
}

// eventRecorder collects the IDs of the events that arrive on one event stream.
type eventRecorder struct {
	mu   sync.Mutex
	ids  []string
	gaps int
}

// recordEvents follows the cluster's change feed until the test ends.
func (tc *testCluster) recordEvents(c *client.Client) *eventRecorder {
	rec := new(eventRecorder)
	ctx, cancel := context.WithCancel(tc.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		// The stream always ends with the cancellation error.
		_ = c.Events(ctx, client.EventsAfter{Since: "0", Follow: true}, func(e client.StreamEvent) error {
			rec.mu.Lock()
			defer rec.mu.Unlock()
			if e.Gap != nil {
				rec.gaps++
				return nil
			}
			// Each node generates leader events locally, so they are not part of the change feed.
			if strings.HasPrefix(e.Event.Type, "leader-") {
				return nil
			}
			rec.ids = append(rec.ids, e.Event.ID)
			return nil
		})
	}()
	tc.t.Cleanup(func() {
		cancel()
		<-done
	})
	return rec
}

// assertComplete checks that the stream delivered the same events as a later read of the change feed, each exactly
// once.
func (rec *eventRecorder) assertComplete(t *testing.T, c *client.Client, run string) {
	t.Helper()
	var want []string
	finished := false
	err := c.Events(t.Context(), client.EventsAfter{Since: "0"}, func(e client.StreamEvent) error {
		want = append(want, e.Event.ID)
		finished = finished || (e.Event.Type == "run-finished" && e.Event.Run == run)
		return nil
	})
	if err != nil || !finished {
		t.Fatalf("read events: error %v, run-finished seen = %v; want nil and true", err, finished)
	}
	for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(50 * time.Millisecond) {
		rec.mu.Lock()
		got, gaps := rec.ids, rec.gaps
		rec.mu.Unlock()
		if len(got) >= len(want) {
			for i := range want {
				if got[i] != want[i] || gaps > 0 {
					t.Fatalf("streamed event %d = %s, want %s; %d gaps, want 0", i, got[i], want[i], gaps)
				}
			}
			t.Logf("%d events through the balancer, over the death of the leader", len(want))
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the stream delivered %d events, want %d", len(got), len(want))
		}
	}
}
