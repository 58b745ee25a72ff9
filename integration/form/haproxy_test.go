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

// TestBehindHAProxy uses three nodes through the load balancer of deploy/haproxy alone: writes, reads of what was written, events,
// followed output, and wrappers that know no other address, while the node that leads is killed.
func TestBehindHAProxy(t *testing.T) {
	r := newRig(t)
	balancer := r.Subnet + ".9"
	r.addJob(fmt.Sprintf("behind:\n  schedule: '0 0 1 1 *'\n  targets: m2\n  saltpeter_server_host: %s\n"+
		"  command: 'for i in $(seq 1 80); do echo \"line $i of $SP_MACHINE_ID\"; sleep 0.1; done'\n", balancer))
	all := []string{r.addr(1), r.addr(2), r.addr(3)}
	for i := 1; i <= 3; i++ {
		r.start(i, all...)
	}
	r.begin()
	leader := r.healthy(1)
	r.haproxy(balancer)
	addrs, err := client.ParseAddrs("http://" + balancer + ":8888")
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.New(client.Config{Addrs: addrs})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	events := r.watch(c)
	var run string
	r.until("a start through the balancer", func(ctx context.Context) (bool, error) {
		started, err := c.Start(ctx, client.Start{Job: "behind", Key: "behind"})
		run = started.Value.ID
		return err == nil, err
	})
	var output bytes.Buffer
	followed := make(chan error, 1)
	go func() { followed <- c.Output(t.Context(), run, "m2", 0, true, &output) }()
	r.until("the first output", func(ctx context.Context) (bool, error) {
		m, err := c.Machine(ctx, run, "m2")
		return m.Value.Stored > 0, err
	})
	r.stop(leader, syscall.SIGKILL)
	// Round robin: what one node wrote is read on another, with nothing said about an index.
	for i := range 30 {
		var started client.Answer[api.Run]
		r.until("a start after the leader's death", func(ctx context.Context) (bool, error) {
			var err error
			started, err = c.Start(ctx, client.Start{Job: "tick", Key: fmt.Sprint("behind-", i)})
			return err == nil, err
		})
		if _, err := c.Run(t.Context(), started.Value.ID); err != nil {
			t.Errorf("start %d is not there: %v", i, err)
		}
	}
	if err := <-followed; err != nil {
		t.Errorf("followed output: %v", err)
	}
	var want bytes.Buffer
	for k := 1; k <= 80; k++ {
		fmt.Fprintf(&want, "line %d of m2\n", k)
	}
	if !bytes.Equal(output.Bytes(), want.Bytes()) {
		t.Errorf("followed output: %d bytes of %d", output.Len(), want.Len())
	}
	events.check(t, c, run)
}

// TestHAProxyLosesNothing reads and writes through the load balancer while two leaders are killed and a node hangs: no read fails, and changes fail
// only with an answer that says to come again. Nodes that are well stay in.
func TestHAProxyLosesNothing(t *testing.T) {
	r := newRig(t)
	balancer := r.Subnet + ".9"
	r.addJob("often:\n  schedule: '0 0 1 1 *'\n  targets: m3\n  command: 'true'\n  allow_overlap: 'i know what i am doing!'\n")
	all := []string{r.addr(1), r.addr(2), r.addr(3)}
	for i := 1; i <= 3; i++ {
		r.start(i, all...)
	}
	r.begin()
	leader := r.healthy(1)
	log := r.haproxy(balancer)
	url := "http://" + balancer + ":8888/api/v1"
	r.until("an answer through the balancer", func(context.Context) (bool, error) { return askHTTP(t, http.MethodGet, url+"/jobs", "") == "", nil })

	ctx, stop := context.WithCancel(t.Context())
	var reads, changes, later, readsLater atomic.Int64
	var users sync.WaitGroup
	for i := range 4 {
		users.Go(func() {
			for k := 0; ctx.Err() == nil; k++ {
				if why := askHTTP(t, http.MethodGet, url+"/runs?limit=5", ""); why == again {
					readsLater.Add(1)
				} else if why != "" {
					t.Errorf("read %d: %s", reads.Load(), why)
				}
				reads.Add(1)
				if k%10 != 0 {
					continue
				}
				changes.Add(1)
				if why := askHTTP(t, http.MethodPost, url+"/jobs/often/runs", fmt.Sprintf("lossless-%d-%d", i, k)); why == again {
					later.Add(1)
				} else if why != "" {
					t.Errorf("change: %s", why)
				}
			}
		})
	}
	hurt := map[int]bool{}
	for range 2 {
		hurt[leader] = true
		r.stop(leader, syscall.SIGKILL)
		r.start(leader, all...)
		leader = r.healthy(leader)
	}
	r.until("a thousand reads", func(context.Context) (bool, error) { return reads.Load() >= 1000, nil })
	stop()
	users.Wait()
	t.Logf("%d reads, %d changes, of which %d were told to come again", reads.Load(), changes.Load(), later.Load())
	crowded := false
	for line := range strings.Lines(log.String()) {
		for i := 1; i <= 3; i++ {
			switch {
			case hurt[i] || !strings.Contains(line, fmt.Sprintf("nodes/n%d is DOWN", i)):
			case strings.Contains(line, "timeout"): // it answers the checks later than in 250 ms: this host has too much to do
				crowded = true
			default:
				t.Errorf("n%d was taken out, and nothing was wrong with it: %s", i, line)
			}
		}
	}
	if n := readsLater.Load(); n > 0 && !crowded {
		t.Errorf("%d reads were told to come again", n)
	}

	hung := leader%3 + 1
	down := fmt.Sprintf("nodes/n%d is DOWN", hung)
	before := strings.Count(log.String(), down)
	if err := r.nodes[hung].proc.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	begun := time.Now()
	r.until("the node that hangs to be taken out", func(context.Context) (bool, error) { return strings.Count(log.String(), down) > before, nil })
	t.Logf("a node that hangs is out after %s", time.Since(begun).Round(time.Millisecond))
	for range 30 { // one that got to that node would wait for 75 s
		if why := askHTTP(t, http.MethodGet, url+"/jobs", ""); why != "" && (why != again || !crowded) {
			t.Errorf("beside a node that hangs: %s", why)
		}
	}
	if took := time.Since(begun); took > time.Minute {
		t.Errorf("beside a node that hangs 30 reads took %s", took)
	}
	if err := r.nodes[hung].proc.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
}

// again says that an answer asks to come again.
const again = "come again"

// askHTTP makes one request and says what is wrong with the answer. It does not try again by itself.
func askHTTP(t *testing.T, method, url, key string) (wrong string) {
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
	if key != "" {
		req.Header.Set("Idempotency-Key", key)
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req) // a client would repeat what a closed connection did not answer
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	var p api.Problem
	switch {
	case err != nil:
		return err.Error()
	case resp.StatusCode < 300:
		return ""
	case json.Unmarshal(text, &p) == nil && p.Retryable && resp.Header.Get("Retry-After") != "":
		return again
	}
	return fmt.Sprintf("%d %s", resp.StatusCode, text)
}

// syncBuffer is a log that is read while it is written.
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

// haproxy runs the real one with the file that people are given.
func (r *formed) haproxy(bind string) *syncBuffer {
	r.t.Helper()
	program := testenv.RequireProgram(r.t, "haproxy")
	cmd := exec.Command(program, "-db", "-f", "../../deploy/haproxy/haproxy.cfg")
	cmd.Env = append(os.Environ(), "SP_BIND="+bind)
	for i := 1; i <= 3; i++ {
		cmd.Env = append(cmd.Env, fmt.Sprintf("SP_NODE_%d=%s.%d", i, r.Subnet, i))
	}
	log := new(syncBuffer)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()         // killed
		if r.t.Failed() {
			r.t.Logf("haproxy:\n%s", log)
		}
	})
	return log
}

// watched are the events that came through one stream.
type watched struct {
	mu   sync.Mutex
	ids  []string
	gaps int
}

// watch follows the events of the cluster until the test ends.
func (r *formed) watch(c *client.Client) *watched {
	w := new(watched)
	ctx, cancel := context.WithCancel(r.t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = c.Events(ctx, client.EventsAfter{Since: "0", Follow: true}, func(e client.StreamEvent) error { // canceled in the end
			w.mu.Lock()
			defer w.mu.Unlock()
			if e.Gap != nil {
				w.gaps++
				return nil
			}
			if strings.HasPrefix(e.Event.Type, "leader-") { // a node tells them by itself; they have no place in the feed
				return nil
			}
			w.ids = append(w.ids, e.Event.ID)
			return nil
		})
	}()
	r.t.Cleanup(func() {
		cancel()
		<-ended
	})
	return w
}

// check holds the stream to be whole: the same events, each once, as somebody sees who reads them afterwards.
func (w *watched) check(t *testing.T, c *client.Client, run string) {
	t.Helper()
	var all []string
	finished := false
	err := c.Events(t.Context(), client.EventsAfter{Since: "0"}, func(e client.StreamEvent) error {
		all = append(all, e.Event.ID)
		finished = finished || e.Event.Type == "run-finished" && e.Event.Run == run
		return nil
	})
	if err != nil || !finished {
		t.Fatalf("read events: %v, the run's end among them: %v", err, finished)
	}
	for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(50 * time.Millisecond) {
		w.mu.Lock()
		got, gaps := w.ids, w.gaps
		w.mu.Unlock()
		if len(got) >= len(all) {
			for i := range all {
				if got[i] != all[i] || gaps > 0 {
					t.Fatalf("event %d was %s in the stream and is %s; %d gaps", i, got[i], all[i], gaps)
				}
			}
			t.Logf("%d events through the balancer, over the death of the leader", len(all))
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the stream brought %d events of %d", len(got), len(all))
		}
	}
}
