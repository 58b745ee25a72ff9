//go:build system

package form

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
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
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// TestHAProxyFailover kills the leader while all traffic goes through the load balancer from deploy/haproxy. It covers
// writes, reads of those writes, the event stream, followed output, and wrappers that know only the balancer's address.
func TestHAProxyFailover(t *testing.T) {
	tc := newTestCluster(t)
	balancer := tc.Subnet + ".9"
	tc.writeExtraConfig(fmt.Sprintf("behind:\n  schedule: '0 0 1 1 *'\n  targets: m2\n  saltpeter_server_host: %s\n"+
		"  command: '%s'\n", balancer, strings.ReplaceAll(longCommand, "DIR", tc.dir)))
	allAddrs := []string{tc.addr(1), tc.addr(2), tc.addr(3)}
	for i := 1; i <= 3; i++ {
		tc.startNode(i, allAddrs...)
	}
	tc.initCluster()
	leader := tc.waitHealthy(1)
	tc.startHAProxy(balancer, tc.writeLenientHAProxyConfig())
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
		started, err := apiClient.Start(ctx, client.Start{Job: "behind", IdempotencyKey: "behind"})
		run = started.Value.ID
		return err == nil, err
	})
	var output bytes.Buffer
	followErr := make(chan error, 1)
	go func() { followErr <- apiClient.Output(t.Context(), run, "m2", 0, true, &output) }()
	tc.waitFor("the first output", func(ctx context.Context) (bool, error) {
		m, err := apiClient.Machine(ctx, run, "m2")
		return m.Value.OutputBytes > 0, err
	})
	tc.stopNode(leader, syscall.SIGKILL)
	// The balancer uses round robin, so each run is written on one node and read on another. The client passes no log
	// index.
	for i := range 30 {
		var started client.Answer[api.Run]
		tc.waitFor("a start after the leader's death", func(ctx context.Context) (bool, error) {
			var err error
			started, err = apiClient.Start(ctx, client.Start{Job: "tick", IdempotencyKey: fmt.Sprint("behind-", i)})
			return err == nil, err
		})
		if _, err := (&testNode{Client: apiClient}).Run(t.Context(), started.Value.ID); err != nil {
			t.Errorf("the run from start %d cannot be read: %v", i, err)
		}
	}
	tc.releaseLongRuns()
	if err := await.Receive(t, "the end of the followed output", followErr); err != nil {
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
	log := tc.startHAProxy(balancer, tc.writeLenientHAProxyConfig())
	url := "http://" + balancer + ":8888/api/v1"
	tc.waitFor("an answer through the balancer",
		func(context.Context) (bool, error) { return probeHTTP(t, http.MethodGet, url+"/jobs", "") == "", nil })

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var reads, writes, retryableWrites atomic.Int64
	var users sync.WaitGroup
	for i := range 4 {
		users.Go(func() {
			for k := 0; sleep.For(ctx, 5*time.Millisecond); k++ {
				if problem := probeHTTP(t, http.MethodGet, url+"/runs?limit=5", ""); problem != "" {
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
	for i := 1; i <= 3; i++ {
		if !killed[i] && strings.Contains(log.String(), fmt.Sprintf("nodes/n%d is DOWN", i)) {
			t.Errorf("HAProxy marked healthy node n%d as down", i)
		}
	}

	tc.assertHAProxyAvoidsHungNode(leader%3 + 1)
}

// assertHAProxyAvoidsHungNode pauses node i behind a balancer that has the shipped timeouts. Reads must succeed without
// that node. Some may fail first, because a slow host takes other nodes out too.
func (tc *testCluster) assertHAProxyAvoidsHungNode(i int) {
	t := tc.t
	balancer := tc.Subnet + ".10"
	log := tc.startHAProxy(balancer, shippedHAProxyConfig)
	read := func() (problem string) {
		return probeHTTP(t, http.MethodGet, "http://"+balancer+":8888/api/v1/jobs", "")
	}
	await.True(t, "an answer through the balancer", func() bool { return read() == "" })

	if err := tc.nodes[i].process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	hungAt := time.Now()
	isDown := func(log string, node int) bool {
		server := fmt.Sprintf("nodes/n%d is ", node)
		return strings.LastIndex(log, server+"DOWN") > strings.LastIndex(log, server+"UP")
	}
	await.True(t, "the node that hangs to be taken out", func() bool { return isDown(log.String(), i) })
	t.Logf("a node that hangs is out after %s", time.Since(hungAt).Round(time.Millisecond))

	await.NoError(t, "30 reads in a row", func() error {
		for range 30 { // each request that reached the hung node would wait for 75 s
			if problem := read(); problem != "" {
				return errors.New(problem)
			}
		}
		return nil
	})
	if err := tc.nodes[i].process.Signal(syscall.SIGCONT); err != nil {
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
	var apiProblem api.ErrorBody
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

// shippedHAProxyConfig is the configuration file that users get.
const shippedHAProxyConfig = "../../deploy/haproxy/haproxy.cfg"

// writeLenientHAProxyConfig writes a copy of shippedHAProxyConfig that takes no node out for being slow, and returns
// its path.
func (tc *testCluster) writeLenientHAProxyConfig() string {
	tc.t.Helper()
	shipped, err := os.ReadFile(shippedHAProxyConfig)
	if err != nil {
		tc.t.Fatal(err)
	}
	text := string(shipped)
	for limit, longer := range map[string]string{
		"timeout check 250ms": "timeout check 3m", "leaderless=10": "leaderless=180",
	} {
		if !strings.Contains(text, limit) {
			tc.t.Fatalf("%s lacks %q", shippedHAProxyConfig, limit)
		}
		text = strings.ReplaceAll(text, limit, longer)
	}
	path := tc.dir + "/haproxy.cfg"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		tc.t.Fatal(err)
	}
	return path
}

// startHAProxy runs HAProxy with the configuration file, and returns its log.
func (tc *testCluster) startHAProxy(bind, config string) *syncBuffer {
	tc.t.Helper()
	program := testenv.RequireProgram(tc.t, "haproxy")
	cmd := exec.Command(program, "-db", "-f", config)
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
		_ = c.Events(ctx, client.EventOptions{AfterID: "0", Follow: true}, func(e client.StreamEvent) error {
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
	await.NoError(t, "the change feed with the end of "+run, func() error {
		want = nil
		finished := false
		err := c.Events(t.Context(), client.EventOptions{AfterID: "0"}, func(e client.StreamEvent) error {
			want = append(want, e.Event.ID)
			finished = finished || (e.Event.Type == "run-finished" && e.Event.Run == run)
			return nil
		})
		if err == nil && !finished {
			err = errors.New("it has no such event")
		}
		return err
	})
	var got []string
	var gaps int
	await.True(t, "the stream to catch up", func() bool {
		rec.mu.Lock()
		defer rec.mu.Unlock()
		got, gaps = rec.ids, rec.gaps
		return len(got) >= len(want)
	})

	for i := range want {
		if got[i] != want[i] || gaps > 0 {
			t.Fatalf("streamed event %d = %s, want %s; %d gaps, want 0", i, got[i], want[i], gaps)
		}
	}
	t.Logf("%d events through the balancer, over the death of the leader", len(want))
}
