package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// backgroundCommand holds the output and exit code of an spctl command that runs in a goroutine.
type backgroundCommand struct {
	out, errs syncBuffer
	code      chan int
}

func startSpctl(ctx context.Context, n *apitest.Node, addr string, args ...string) *backgroundCommand {
	r := &backgroundCommand{code: make(chan int, 1)}
	env := processEnv{out: &r.out, errOut: &r.errs, now: n.Now, dial: dialTestServer, getenv: func(k string) string {
		return map[string]string{"SPCTL_ADDR": addr}[k]
	}}
	go func() { r.code <- run(ctx, env, args) }()
	return r
}

func TestExecAndQuietStartShowOnlyResults(t *testing.T) {
	for _, line := range []string{"exec db07 -- uptime", "start j --follow -q"} {
		n := apitest.New()
		n.AddJob("j", nil)
		r := startSpctl(t.Context(), n, serve(t, n), strings.Fields(line)...)
		await.True(t, "the run", func() bool { return len(n.Actors()) > 0 })
		n.AddTargets(1, "db07")
		n.StartTarget(1, 0)
		n.AppendOutput(1, 0, []byte("up\n"))
		await.True(t, "the output", func() bool { return strings.Contains(r.out.String(), "up") })
		n.FinishTarget(1, 0, model.OK, 0)
		<-r.code
		errs := r.errs.String()
		if !strings.Contains(errs, "db07  ✓ ok") || strings.Contains(errs, "started") {
			t.Errorf("spctl %s: want only the result, got:\n%s", line, errs)
		}
	}
}

// TestStartFollow follows a run on two machines, one of which fails.
func TestStartFollow(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	r := startSpctl(t.Context(), n, serve(t, n), "start", "j", "--follow")
	await.True(t, "the run", func() bool { return strings.Contains(r.errs.String(), "▶ j_1795417500 by anonymous\n") })
	n.AddTargets(1, "db07", "db19")
	await.True(t, "waiting", func() bool { return strings.Contains(r.errs.String(), "db19  waiting\n") })
	n.StartTarget(1, 0)
	n.StartTarget(1, 1)
	n.AppendOutput(1, 0, []byte("one\ntw"))
	await.True(t, "a first line", func() bool { return r.out.String() == "db07 │ one\n" })
	n.AppendOutput(1, 0, []byte("o\nlast"))
	await.True(t, "a second line", func() bool { return r.out.String() == "db07 │ one\ndb07 │ two\n" })
	n.FinishTarget(1, 0, model.OK, 0)
	await.True(t, "db07's end", func() bool { return strings.Contains(r.errs.String(), "db07  ✓ ok") })
	n.AppendOutput(1, 1, []byte("disk full\n"))
	n.FinishTarget(1, 1, model.Failed, 28)
	if code := <-r.code; code != exitFailed {
		t.Errorf("exit %d, want %d", code, exitFailed)
	}
	if got, want := r.out.String(), "db07 │ one\ndb07 │ two\ndb07 │ last\ndb19 │ disk full\n"; got != want {
		t.Errorf("output\n%s\nwant\n%s", got, want)
	}
	for _, line := range []string{
		"db07  started\n", "db19  ✗ failed 28 0.0s\n", "✗ failed on 1 of 2 in 0.0s\n",
	} {
		if !strings.Contains(r.errs.String(), line) {
			t.Errorf("stderr does not contain %q:\n%s", line, &r.errs)
		}
	}
}

func TestStartFollowSucceeds(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	for _, format := range []string{"table", "json"} {
		r := startSpctl(t.Context(), n, serve(t, n), "start", "j", "--follow", "-m", "only", "-o", format)
		num := uint64(1)
		if format == "json" {
			num = 2
		}
		await.True(t, "the run", func() bool { return len(n.Actors()) == int(num) })
		n.StartTarget(num, 0)
		n.AppendOutput(num, 0, []byte("a\x00b")) // a single machine's output is printed unchanged
		n.FinishTarget(num, 0, model.OK, 0)
		if code := <-r.code; code != 0 {
			t.Errorf("%s: exit %d, want 0: %s", format, code, &r.errs)
		}
		if format == "table" && r.out.String() != "a\x00b" {
			t.Errorf("stdout = %q, want the command's output unchanged", &r.out)
		}
		if format == "table" && !strings.Contains(r.errs.String(), "\n\nonly  ✓ ok") {
			t.Errorf("stderr = %q, want it to end the output's last line before the result", &r.errs)
		}
		if format == "json" &&
			(!strings.Contains(r.out.String(), `"state":"ok"`) || r.errs.String() != authWarningLine) {
			t.Errorf("json: stdout %q, stderr %q; want state ok and only the auth warning", &r.out, &r.errs)
		}
	}
}

// On a terminal, an unterminated last line gets a newline, so that the machine's result is not printed on the same
// line.
func TestFollowEndsLastLineOnTerminal(t *testing.T) {
	for _, tty := range []bool{true, false} {
		var out syncBuffer
		f := newRunFollower(&cli{out: &out, stdoutTTY: tty}, nil, "r", nil)
		f.showStates = true
		w := f.newWriter("only", 4, true)
		for _, chunk := range []string{"one\ntw", "o"} {
			if _, err := w.Write([]byte(chunk)); err != nil {
				t.Fatal(err)
			}
		}
		want := "one\ntwo"
		if tty {
			want += "\n"
		}
		if err := w.flush(); err != nil || out.String() != want {
			t.Errorf("terminal %t: flush left %q, %v; want a final newline only on a terminal", tty, &out, err)
		}
	}
}

func TestStartFollowWithoutMachines(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	r := startSpctl(t.Context(), n, serve(t, n), "start", "j", "--follow")
	await.True(t, "the run", func() bool { return strings.Contains(r.errs.String(), "▶") })
	n.EndRun(1, model.RunNoTargets, "nothing matched")
	if code := <-r.code; code != exitFailed ||
		!strings.Contains(r.errs.String(), "✗ no-targets — nothing matched in 0.0s\n") {
		t.Errorf("exit %d, want a failure that reports no-targets\n%s", code, &r.errs)
	}
}

// After Ctrl-C, spctl must report that the run continues.
func TestStartFollowInterrupted(t *testing.T) {
	n := apitest.New()
	n.AddJob("j j", nil)
	ctx, cancel := context.WithCancel(t.Context())
	r := startSpctl(ctx, n, serve(t, n), "start", "j j", "-f", "-m", "m")
	await.True(t, "the run", func() bool { return strings.Contains(r.errs.String(), "m  waiting") })
	n.StartTarget(1, 0)
	await.True(t, "the start", func() bool { return strings.Contains(r.errs.String(), "m  started") })
	cancel()
	if code := <-r.code; code != exitInterrupted || !strings.HasSuffix(r.errs.String(),
		"the run continues; kill it with: spctl kill 'j j_1795417500'\n"+authWarningLine) {
		t.Errorf("exit %d, want exitInterrupted and a hint on how to kill the run\n%s", code, &r.errs)
	}
}

// Following ends when the run finishes, even if a machine that was assumed lost has reconnected and is still running.
func TestFollowEndsWhileLostMachineRuns(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	addr := serve(t, n)
	r := startSpctl(t.Context(), n, addr, "start", "j", "-f", "-m", "m")
	await.True(t, "the run", func() bool { return strings.Contains(r.errs.String(), "m  waiting") })
	n.StartTarget(1, 0)
	n.AppendOutput(1, 0, []byte("one\n"))
	await.True(t, "output", func() bool { return r.out.String() == "one\n" })
	n.UpdateTarget(1, 0, func(t *model.Target) {
		t.State = model.Lost
		t.Code = 253
		t.Assumed = true
		t.Reconnected = true
	})
	if code := <-r.code; code != exitFailed ||
		!strings.Contains(r.errs.String(), "✗ lost 253 0.0s (assumed · came back, still running)") {
		t.Errorf("exit %d, want a failure that reports the lost machine as still running\n%s", code, &r.errs)
	}
	code, out, errs := runSpctl(t.Context(), n, addr, nil, "logs", "j", "-f")
	if code != 0 || out != "one\n" || !strings.HasSuffix(errs, " is failed\n") {
		t.Errorf("later logs -f: exit %d, %q, %q; want exit 0, the output and the failed state", code, out, errs)
	}
}

// If a job has not run yet, spctl logs fails, and spctl logs -f waits for the first run.
func TestLogsBeforeFirstRun(t *testing.T) {
	n := apitest.New()
	n.AddJob("long", nil)
	addr := serve(t, n)
	for _, name := range []string{"long", "long_1795417500"} {
		code, _, errs := runSpctl(t.Context(), n, addr, nil, "logs", name)
		const want = "error: the history has no run of job long\n" +
			"  it has not run yet, or its runs were deleted; see: spctl why long\n"
		if code != exitNotFound || errs != want {
			t.Errorf("logs %s: exit %d, stderr %q; want exitNotFound and %q", name, code, errs, want)
		}
	}
	r := startSpctl(t.Context(), n, addr, "logs", "long", "-f")
	await.True(t, "that it waits",
		func() bool { return strings.Contains(r.errs.String(), "job long has not run yet: waiting") })
	run := n.AddRun("long", n.Now(), "m")
	n.AppendOutput(run.Num, 0, []byte("one\n"))
	n.FinishTarget(run.Num, 0, model.OK, 0)
	if code := <-r.code; code != 0 || r.out.String() != "one\n" {
		t.Errorf("exit %d, stdout %q; want exit 0 and the line \"one\"\n%s", code, &r.out, &r.errs)
	}
}

// Following one machine ends when that machine ends, even though the run continues on others.
func TestLogsFollowEndsWithSelectedMachine(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	run := n.AddRun("j", n.Now(), "quick", "slow")
	n.StartTarget(run.Num, 0)
	n.StartTarget(run.Num, 1)
	r := startSpctl(t.Context(), n, serve(t, n), "logs", run.ID, "-f", "-m", "quick", "--raw",
		"--timeout", await.Limit.String())
	n.AppendOutput(run.Num, 0, []byte("one\n"))
	await.True(t, "output", func() bool { return r.out.String() == "one\n" })
	n.AppendOutput(run.Num, 0, []byte("two\n"))
	n.FinishTarget(run.Num, 0, model.OK, 0)
	if code := <-r.code; code != 0 || r.out.String() != "one\ntwo\n" {
		t.Errorf("exit %d, stdout %q; want exit 0 and the selected machine's two lines\n%s", code, &r.out, &r.errs)
	}
}

func TestLogsFollowFailedOmitsIgnoredMachine(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	run := n.AddRunIgnoringMachine("j", model.Failed)
	code, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, "logs", run.ID, "-f", "--failed", "-o", "json")
	if code != 0 || !strings.Contains(out, "web-1") || strings.Contains(out, "web-2") {
		t.Errorf("exit %d, want 0 and only the failed machine web-1\n%s%s", code, out, errs)
	}
}

func TestStartFollowTimeout(t *testing.T) { synctest.Test(t, testStartFollowTimeout) }

func testStartFollowTimeout(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	code, _, errs := runSpctl(t.Context(), n, serve(t, n), nil, "start", "j", "--follow", "--timeout", "300ms")
	if code != exitTimeout || !strings.Contains(errs, "the run continues") ||
		!strings.Contains(errs, "error: gave up waiting") || strings.Contains(errs, "does not answer") {
		t.Errorf("exit %d, want exitTimeout, a note that the run continues, and no blame for the node\n%s", code, errs)
	}
}

func TestLogsSinceTimeout(t *testing.T) { synctest.Test(t, testLogsSinceTimeout) }

func testLogsSinceTimeout(t *testing.T) {
	silentNode := startServer(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		<-r.Context().Done()
	}))
	r := startSpctl(t.Context(), apitest.New(), silentNode, "logs", "j", "--since", "1h", "--timeout", "50ms")
	time.Sleep(time.Second) // less than the default timeout
	if len(r.code) == 0 {
		t.Error("spctl is still waiting")
	}
	if code := <-r.code; code != exitTimeout {
		t.Errorf("exit %d, want exitTimeout\n%s", code, &r.errs)
	}
}

// TestLogsRaw checks that --raw prints random bytes unchanged, both while following and afterwards.
func TestLogsRaw(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	run := n.AddRun("j", n.Now(), "m")
	n.StartTarget(run.Num, 0)
	addr := serve(t, n)
	followed := startSpctl(t.Context(), n, addr, "logs", run.ID, "-f", "--raw")
	source := rand.NewChaCha8([32]byte{7})
	var want bytes.Buffer
	for want.Len() < 900_000 {
		chunk := make([]byte, 1+want.Len()%30_011)
		source.Read(chunk)
		want.Write(chunk)
		n.AppendOutput(run.Num, 0, chunk)
	}
	n.FinishTarget(run.Num, 0, model.Failed, 1)
	if code := <-followed.code; code != 0 {
		t.Errorf("logs -f of a failed run: exit %d, want 0: %s", code, &followed.errs)
	}
	code, out, _ := runSpctl(t.Context(), n, addr, nil, "logs", run.ID, "-m", "m", "--raw")
	sum := sha256.Sum256(want.Bytes())
	for name, got := range map[string]string{"followed": followed.out.String(), "at once": out} {
		if sha256.Sum256([]byte(got)) != sum {
			t.Errorf("%s: got %d bytes that differ from the %d written (exit %d)", name, len(got), want.Len(), code)
		}
	}
}

// TestLogsJSON reassembles the output of two machines from JSON chunks, both while following and afterwards. A third
// machine never starts.
func TestLogsJSON(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	run := n.AddRun("j", n.Now(), "bytes", "text", "silent")
	addr := serve(t, n)
	followed := startSpctl(t.Context(), n, addr, "logs", run.ID, "-f", "-o", "json")
	want := map[string]string{
		"bytes": strings.Repeat("\xff\x00\n", 50_000), "text": strings.Repeat("é\n", 50_000), "silent": "",
	}
	for i, machine := range []string{"bytes", "text"} {
		n.StartTarget(run.Num, i)
		n.AppendOutput(run.Num, i, []byte(want[machine][:100_000]))
		await.True(t, "the first pieces of "+machine, func() bool {
			return len(joinChunks(t, followed.out.String(), machine)) == 100_000
		})
		n.AppendOutput(run.Num, i, []byte(want[machine][100_000:]))
		n.FinishTarget(run.Num, i, model.OK, 0)
	}
	n.FinishTarget(run.Num, 2, model.Unreachable, 255)
	if code := <-followed.code; code != 0 {
		t.Errorf("exit %d, want 0: %s", code, &followed.errs)
	}
	_, out, _ := runSpctl(t.Context(), n, addr, nil, "logs", run.ID, "-o", "json")
	for mode, lines := range map[string]string{"followed": followed.out.String(), "at once": out} {
		for machine, output := range want {
			if got := joinChunks(t, lines, machine); got != output ||
				!strings.Contains(lines, `"machine":"`+machine+`"`) {
				t.Errorf("%s: got %d bytes for %s, want the %d written, labeled with the machine",
					mode, len(got), machine, len(output))
			}
		}
	}
}

// joinChunks reassembles a machine's output from JSON chunks, one per line.
func joinChunks(t *testing.T, lines, machine string) string {
	t.Helper()
	var out []byte
	for line := range strings.Lines(lines) {
		var p api.OutputPiece
		if err := json.Unmarshal([]byte(line), &p); err != nil {
			t.Fatalf("invalid JSON line: %v: %.100s", err, line)
		}
		if p.Machine != machine {
			continue
		}
		data := []byte(p.Data)
		if p.Encoding == "base64" {
			data, _ = base64.StdEncoding.DecodeString(p.Data)
		}
		out = append(out, data...)
		if int64(len(out)) != p.Next {
			t.Fatalf("%s: got %d bytes so far, want next_offset = %d", machine, len(out), p.Next)
		}
	}
	return string(out)
}

// TestFollowManyMachines follows more machines than there are streams. All output must arrive in complete lines.
func TestFollowManyMachines(t *testing.T) {
	const machines, lines = 3 * maxLiveStreams, 20
	n := apitest.New()
	n.AddJob("j", nil)
	var names []string
	for i := range machines {
		names = append(names, fmt.Sprintf("web%03d", i))
	}
	run := n.AddRun("j", n.Now(), names...)
	r := startSpctl(t.Context(), n, serve(t, n), "logs", run.ID, "-f")
	for i := range machines {
		n.StartTarget(run.Num, i)
		for j := range lines {
			n.AppendOutput(run.Num, i, fmt.Appendf(nil, "line %d\n", j))
		}
		n.FinishTarget(run.Num, i, model.OK, 0)
	}
	if code := <-r.code; code != 0 {
		t.Fatalf("exit %d, want 0: %s", code, &r.errs)
	}
	next := map[string]int{}
	for line := range strings.Lines(r.out.String()) {
		name, text, _ := strings.Cut(line, " │ ")
		if want := fmt.Sprintf("line %d\n", next[name]); text != want {
			t.Fatalf("%s: line = %q, want %q", name, text, want)
		}
		next[name]++
	}
	for _, name := range names {
		if next[name] != lines {
			t.Errorf("%s: %d lines, want %d", name, next[name], lines)
		}
	}
}

// A failed machine is reported immediately, even if running machines occupy all live streams.
func TestFollowReportsFailuresWhenStreamsAreFull(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	ctx, cancel := context.WithCancel(t.Context())
	r := startSpctl(ctx, n, serve(t, n), "start", "j", "--follow")
	await.True(t, "the run", func() bool { return strings.Contains(r.errs.String(), "▶") })
	var names []string
	for i := range maxLiveStreams + 20 {
		names = append(names, fmt.Sprintf("m%02d", i))
	}
	n.AddTargets(1, names...)
	for i := range maxLiveStreams {
		n.StartTarget(1, i)
	}
	await.True(t, "the first have started",
		func() bool { return strings.Count(r.errs.String(), "started") == maxLiveStreams })
	for i := maxLiveStreams; i < len(names); i++ {
		n.StartTarget(1, i)
		n.AppendOutput(1, i, []byte("broken\n"))
		n.FinishTarget(1, i, model.Failed, 3)
	}
	await.True(t, "the failures", func() bool {
		return strings.Count(r.errs.String(), "✗ failed 3") == 20 && strings.Count(r.out.String(), "broken\n") == 20
	})
	cancel()
	<-r.code
}

// Following continues while the cluster has no leader or its only node restarts.
func TestFollowRetriesWithoutLeader(t *testing.T) { synctest.Test(t, testFollowRetriesWithoutLeader) }

func testFollowRetriesWithoutLeader(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	r := startSpctl(t.Context(), n, serve(t, n), "start", "j", "-f", "-m", "m")
	await.True(t, "the run", func() bool { return strings.Contains(r.errs.String(), "m  waiting") })
	n.InjectError(model.Errorf(model.CodeNoLeader, "no leader"))
	n.StartTarget(1, 0)
	await.True(t, "the notice", func() bool { return strings.Contains(r.errs.String(), "! no leader; trying again\n") })
	n.InjectError(nil)
	n.AppendOutput(1, 0, []byte("there\n"))
	n.FinishTarget(1, 0, model.OK, 0)
	if code := <-r.code; code != 0 || r.out.String() != "there\n" {
		t.Errorf("exit %d, stdout %q; want exit 0 and the line \"there\"\n%s", code, &r.out, &r.errs)
	}
}

// The result must follow the output even if the command ended before following began.
func TestFollowPrintsResultAfterOutput(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	run := n.AddRun("j", n.Now(), "m")
	n.AppendOutput(run.Num, 0, bytes.Repeat([]byte("line\n"), 50_000))
	n.FinishTarget(run.Num, 0, model.OK, 0)
	var both syncBuffer
	c := &cli{
		out: &both, errOut: &both, now: n.Now, dial: dialTestServer, getenv: func(string) string { return "" },
		addr:  serve(t, n),
		color: "never",
	}
	cl, err := c.apiClient()
	if err != nil {
		t.Fatal(err)
	}
	f := newRunFollower(c, cl, run.ID, nil)
	f.showStates = true
	if _, err := f.follow(t.Context()); err != nil {
		t.Fatal(err)
	}
	if text := both.String(); strings.Count(text, "line\n") != 50_000 || !strings.HasSuffix(text, "line\nm  ✓ ok\n") {
		t.Errorf("got %d bytes ending in %q, want 50,000 lines and then the result",
			len(text), text[max(0, len(text)-40):])
	}
}

// Without a leader, a node answers from its own state. In that state, the failed run may not have ended yet.
func TestAwaitRetryIgnoresOutdatedRun(t *testing.T) {
	responses := []api.Run{
		{ID: "j_1", State: model.RunRunning.String()},
		{ID: "j_1", State: model.RunFailed.String(), Retry: &api.Attempt{Next: "j_2"}},
	}
	var requests atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		i := min(int(requests.Add(1)), len(responses)) - 1
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("ETag", fmt.Sprintf(`"%d"`, i))
		if err := json.NewEncoder(w).Encode(responses[i]); err != nil {
			t.Error(err)
		}
	}))
	defer node.Close()
	c := &cli{addr: node.URL, now: time.Now, getenv: func(string) string { return "" }}
	cl, err := c.apiClient()
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	failed := api.Run{ID: "j_1", State: model.RunFailed.String(), Retry: &api.Attempt{At: 1}}
	run, err := c.awaitRetry(t.Context(), cl, client.Answer[api.Run]{Value: failed})
	if err != nil || run.Value.Retry == nil || run.Value.Retry.Next != "j_2" {
		t.Errorf("got %+v, %v, want the run with its retry j_2", run.Value, err)
	}
}

func TestStreamLimitDoesNotHideThatRunStarted(t *testing.T) {
	var errs strings.Builder
	c := &cli{}
	c.errOut = &errs
	_ = c.warnIfRunContinues("j_1", model.Errorf(model.CodeTooMany, "too many open streams"))
	assertMatches(t, errs.String(), "the run has started.*spctl runs show j_1")
}
