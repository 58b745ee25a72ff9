package saltclient

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// stubPrelude holds the helpers for stubs that replace bridge.py. Each test appends the code that defines the stub's
// behavior.
const stubPrelude = `
import json, os, sys, time, threading
def send(**fields):
    sys.stdout.write(json.dumps(fields) + "\n"); sys.stdout.flush()
def requests():
    for line in sys.stdin:
        yield json.loads(line)
def seconds_left(r):
    return r["expires"] - time.clock_gettime(7)  # CLOCK_BOOTTIME
def send_hello(protocol=1):
    with open(sys.argv[1] + "/pids", "a") as f:
        f.write("%d\n" % os.getpid())
    send(event="hello", protocol=protocol, salt="3007.99", pid=os.getpid(), host="h")
    send(event="bus", up=True)
def start_count():
    return len(open(sys.argv[1] + "/pids").readlines())
`

// workingStub resolves every expression to m1, and sends a successful return for each target of a publish.
const workingStub = stubPrelude + `
send_hello()
for r in requests():
    if r["op"] == "resolve": send(id=r["id"], ok={"minions": ["m1"], "missing": []})
    if r["op"] == "publish":
        send(id=r["id"], ok={"minions": r["text"]})
        for m in r["text"]: send(event="return", jid=r["jid"], minion=m, retcode=0, success=True, **{"return": True})
`

var bridgePython = flag.String("python", "python3", "the interpreter for the tests of the bridge")

// startBridge runs a Bridge until the test ends, with script in place of bridge.py.
func startBridge(t *testing.T, script string, log *bytes.Buffer) *Bridge {
	t.Helper()
	timeouts := bridgeTimeouts{start: await.Limit, hung: await.Limit, stuck: 2 * await.Limit}
	return startBridgeWithTimeouts(t, timeouts, script, log)
}

// startImpatientBridge is like startBridge, but the bridge soon kills a process that leaves a call unanswered.
func startImpatientBridge(t *testing.T, script string) *Bridge {
	t.Helper()
	timeouts := bridgeTimeouts{start: await.Limit, hung: 200 * time.Millisecond, stuck: time.Second}
	return startBridgeWithTimeouts(t, timeouts, script, nil)
}

func startBridgeWithTimeouts(t *testing.T, timeouts bridgeTimeouts, script string, log *bytes.Buffer) *Bridge {
	t.Helper()
	python := testenv.RequireProgram(t, *bridgePython)
	opts := BridgeOptions{Name: "m", Python: python, ConfigDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler),
		script: script}
	opts.timeouts = timeouts
	opts.timeouts.restartDelay = 10 * time.Millisecond
	if log != nil {
		opts.Logger = slog.New(slog.NewTextHandler(log, nil))
	}
	b := NewBridge(opts)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- b.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		for _, pid := range bridgePIDs(b) {
			if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
				t.Errorf("process %d still exists: %v", pid, err)
			}
		}
	})
	return b
}

// bridgePIDs returns the IDs of all processes that b has started.
func bridgePIDs(b *Bridge) []int {
	text, _ := os.ReadFile(filepath.Join(b.opts.ConfigDir, "pids"))
	var out []int
	for f := range strings.FieldsSeq(string(text)) {
		pid, _ := strconv.Atoi(f)
		out = append(out, pid)
	}
	return out
}

func timeoutContext(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// waitForBridgeStart waits until the bridge's first process is ready and connected to the event bus. Ping and Health
// wait only seconds for the bus.
func waitForBridgeStart(t *testing.T, b *Bridge) {
	t.Helper()
	process, err := b.waitForProcess(await.Context(t))
	if err == nil {
		err = process.waitForEventBus(await.Context(t))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// waitForResolve waits until a Resolve call succeeds and returns m1.
func waitForResolve(t *testing.T, b *Bridge) {
	t.Helper()
	await.NoError(t, "Resolve to return m1", func() error {
		m, err := b.Resolve(await.Context(t), allMinions)
		if err == nil && !slices.Equal(m.Minions, []string{"m1"}) {
			return fmt.Errorf("got %v", m)
		}
		return err
	})
}

// publishWithShortDeadline returns the error of a publish whose deadline passes soon after the request was sent. If the
// deadline passes earlier, the call has no effect, and is repeated.
func publishWithShortDeadline(t *testing.T, b *Bridge, p *Publication) (err error) {
	t.Helper()
	await.True(t, "a request to be sent", func() bool {
		_, err = b.Publish(timeoutContext(t, 100*time.Millisecond), p)
		return !errors.Is(err, ErrUnreachable)
	})
	return err
}

func TestBridgeConcurrentCalls(t *testing.T) {
	b := startBridge(t, workingStub, nil)
	var wg sync.WaitGroup
	for i := range 200 {
		wg.Go(func() {
			id := fmt.Sprintf("m%d", i)
			got, err := b.Publish(await.Context(t), &Publication{
				ID: 1, Target: TargetExpression{"list", []string{id}}, Function: "f",
			})
			if err != nil || len(got) != 1 || got[0] != id {
				t.Errorf("Publish to %s = %v, %v, want only that minion", id, got, err)
			}
		})
	}
	wg.Wait()
	waitForBridgeStart(t, b)
	var up []string
	err := b.Ping(await.Context(t), Ping{Minions: []string{"a", "b"}},
		func(m string) { up = append(up, m) })
	if err != nil || len(up) != 2 {
		t.Errorf("Ping = %v, %v, want 2 replies", up, err)
	}
}

// A minion resends its return if the master does not acknowledge it.
func TestBridgePingIgnoresDuplicateReturn(t *testing.T) {
	b := startBridge(t, stubPrelude+`
send_hello()
for r in requests():
    send(id=r["id"], ok={"minions": r["text"]})
    for m in ("a", "a", "b"): send(event="return", jid=r["jid"], minion=m, retcode=0, success=True, **{"return": True})
`, nil)
	waitForBridgeStart(t, b)
	up := map[string]int{}
	err := b.Ping(await.Context(t), Ping{Minions: []string{"a", "b"}}, func(m string) { up[m]++ })
	if err != nil || up["a"] != 1 || up["b"] != 1 {
		t.Errorf("replies = %v, %v, want one each from a and b", up, err)
	}
}

func TestBridgeRestartsAfterExit(t *testing.T) {
	b := startBridge(t, workingStub, nil)
	waitForResolve(t, b)
	if err := syscall.Kill(bridgePIDs(b)[0], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	waitForResolve(t, b)
	if n := len(bridgePIDs(b)); n != 2 {
		t.Errorf("%d bridge processes were started, want 2", n)
	}
}

// If the process exits during a publish, the outcome is unknown. Other calls fail with ErrUnreachable.
func TestBridgeExitDuringCall(t *testing.T) {
	b := startBridge(t, stubPrelude+`
send_hello()
for r in requests():
    if start_count() < 3: os._exit(3)
    send(id=r["id"], ok={"minions": ["m1"]})
`, nil)
	_, err := b.Publish(await.Context(t), &Publication{Target: allMinions})
	if !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("Publish = %v, want ErrOutcomeUnknown", err)
	}
	if _, err := b.Resolve(await.Context(t), allMinions); !errors.Is(err, ErrUnreachable) {
		t.Errorf("Resolve = %v, want ErrUnreachable", err)
	}
	waitForResolve(t, b)
}

func TestBridgeKillsHungProcess(t *testing.T) {
	for name, hang := range map[string]string{
		"stopped": "os.kill(os.getpid(), 19)",
		"silent":  "time.sleep(3600)",
		"chatty":  "\n        while True: send(event='return', jid='x', minion='m', **{'return': 1}); time.sleep(0.02)",
	} {
		t.Run(name, func(t *testing.T) {
			b := startImpatientBridge(t, stubPrelude+`
send_hello()
for r in requests():
    if start_count() == 1: `+hang+`
    send(id=r["id"], ok={"minions": ["m1"]})
`)
			waitForBridgeStart(t, b)

			err := publishWithShortDeadline(t, b, &Publication{Target: allMinions})

			if !errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("Publish = %v, want ErrOutcomeUnknown", err)
			}
			waitForResolve(t, b)
			if n := len(bridgePIDs(b)); n != 2 {
				t.Errorf("%d bridge processes were started, want 2", n)
			}
		})
	}
}

// A process that is slow on one call is not killed as long as it responds to others.
func TestBridgeKeepsSlowProcess(t *testing.T) {
	b := startBridge(t, stubPrelude+`
send_hello()
for r in requests():
    if r["op"] != "publish": send(id=r["id"], ok={"minions": ["m1"]})
`, nil)
	waitForBridgeStart(t, b)
	process, err := b.waitForProcess(await.Context(t))
	if err != nil {
		t.Fatal(err)
	}
	// Only the second check in a row reports a hang.
	checkTwice := func(now time.Time) error { return cmp.Or(process.checkForHang(now), process.checkForHang(now)) }

	err = publishWithShortDeadline(t, b, &Publication{Target: allMinions})
	afterDeadline := time.Now()
	waitForResolve(t, b)

	if !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Publish = %v, want ErrOutcomeUnknown and DeadlineExceeded", err)
	}
	if err := checkTwice(afterDeadline.Add(b.opts.timeouts.hung)); err != nil {
		t.Errorf("check after the limit for a silent process = %v, want no hang", err)
	}
	if checkTwice(afterDeadline.Add(b.opts.timeouts.stuck)) == nil {
		t.Error("no hang is reported after the limit for a process that responds")
	}
}

// If the process stops reading, a partly written publish has an unknown outcome, and the process is replaced.
func TestBridgeProcessStopsReading(t *testing.T) {
	b := startImpatientBridge(t, stubPrelude+`
send_hello()
if start_count() == 1: time.sleep(3600)
for r in requests(): send(id=r["id"], ok={"minions": ["m1"]})
`)
	waitForBridgeStart(t, b)
	big := &Publication{Target: TargetExpression{"list", []string{strings.Repeat("x", 1<<20)}}}
	publishErr := publishWithShortDeadline(t, b, big)
	if !errors.Is(publishErr, ErrOutcomeUnknown) {
		t.Errorf("partially written Publish = %v, want ErrOutcomeUnknown", publishErr)
	}
	waitForResolve(t, b)
}

func TestBridgeStartFailures(t *testing.T) {
	for want, c := range map[string]struct {
		script       string
		startTimeout time.Duration
	}{
		"protocol 2, this node 1":   {"send_hello(2)\nfor r in requests(): pass\n", await.Limit},
		"ImportError: no salt here": {"send(event='fatal', error='ImportError: no salt here')\n", await.Limit},
		"printed: SyntaxError":      {"def\n", await.Limit},
		"exit status 9":             {"sys.exit(9)\n", await.Limit},
		"salt did not load within":  {"time.sleep(3600)\n", time.Second},
	} {
		t.Run(want, func(t *testing.T) {
			timeouts := bridgeTimeouts{start: c.startTimeout, hung: await.Limit, stuck: await.Limit}
			b := startBridgeWithTimeouts(t, timeouts, stubPrelude+c.script, nil)
			_, err := b.Resolve(await.Context(t), allMinions)
			if !errors.Is(err, ErrUnreachable) || !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("Resolve = %v, want ErrUnreachable with the cause", err)
			}
			ctx := await.Context(t)
			_, err = b.Publish(ctx, &Publication{Target: allMinions})
			if !errors.Is(err, ErrUnreachable) || ctx.Err() != nil {
				t.Errorf("second call = %v, want ErrUnreachable before the deadline", err)
			}
		})
	}
}

func TestBridgeWithoutPython(t *testing.T) {
	b := NewBridge(BridgeOptions{Python: "/nonexistent/python3", Logger: slog.New(slog.DiscardHandler)})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- b.Run(ctx) }()
	_, err := b.Resolve(await.Context(t), allMinions)
	if !errors.Is(err, ErrUnreachable) || !errors.Is(err, os.ErrNotExist) {
		t.Errorf("error = %v, want ErrUnreachable and ErrNotExist", err)
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if _, err := b.Resolve(t.Context(), allMinions); !errors.Is(err, ErrUnreachable) {
		t.Errorf("Resolve after shutdown = %v, want ErrUnreachable", err)
	}
}

func TestBridgeToleratesUnexpectedOutput(t *testing.T) {
	// Skip before registering the cleanup, which would also run for a skipped test.
	testenv.RequireProgram(t, "python3")
	var log bytes.Buffer
	t.Cleanup(func() {
		lines := strings.Count(log.String(), "\n")
		if lines < 10 || lines > 60 || log.Len() > 60*(maxLogLineBytes+300) ||
			!strings.Contains(log.String(), "number 1") {
			t.Errorf("the log has %d lines, %d bytes; want 10 to 60 short lines with \"number 1\":\n%.3000s",
				lines, log.Len(), log.String())
		}
	})
	b := startBridge(t, stubPrelude+`
print("a banner\n\n{\"id\": ")
print("[1, 2]")
send_hello()
for i in range(500): sys.stderr.write("WARNING salt.x: number %d\n" % i)
sys.stderr.write("y" * 100000 + "\n"); sys.stderr.flush()
for r in requests():
    print("in between", flush=True)
    send(id=r["id"] + 1000, ok={"minions": ["wrong"]})
    send(id=r["id"], ok={"minions": ["m1"]})
    send(id=r["id"], ok={"minions": ["twice"]})
`, &log)
	waitForResolve(t, b)
	waitForResolve(t, b)
}

func TestBridgeErrorClasses(t *testing.T) {
	b := startBridge(t, stubPrelude+`
send_hello()
for r in requests(): send(id=r["id"], error="why", **{"class": r["text"][0]})
`, nil)
	for class, want := range map[string]error{
		"unreachable": ErrUnreachable,
		"denied":      ErrDenied,
		"expression":  ErrInvalidExpression,
		"nokey":       ErrNoKey,
		"doubtful":    ErrOutcomeUnknown,
		"failed":      ErrOutcomeUnknown,
		"new word":    ErrOutcomeUnknown,
	} {
		e := TargetExpression{"glob", []string{class}}
		if _, err := b.Publish(await.Context(t), &Publication{Target: e}); !errors.Is(err, want) ||
			!strings.Contains(err.Error(), "why") {
			t.Errorf("Publish with class %s = %v, want the matching error with the bridge's message", class, err)
		}
	}
	_, err := b.Resolve(await.Context(t), TargetExpression{"glob", []string{"failed"}})
	if !errors.Is(err, ErrUnreachable) {
		t.Errorf("Resolve = %v, want ErrUnreachable", err)
	}
	for _, e := range []TargetExpression{{"glob", nil}, {"glob", []string{"a", "b"}}, {}} {
		if _, err := b.Resolve(await.Context(t), e); !errors.Is(err, ErrInvalidExpression) {
			t.Errorf("Resolve(%v) = %v, want ErrExpression", e, err)
		}
	}
}

// A request expires at the call's deadline or the publication's deadline, whichever is earlier.
func TestBridgeRequestsExpire(t *testing.T) {
	b := startBridge(t, stubPrelude+`
send_hello()
for r in requests(): send(id=r["id"], ok={"minions": ["%.2f" % seconds_left(r)]})
`, nil)
	waitForBridgeStart(t, b)
	for _, c := range []struct {
		call, publication time.Duration
		want              float64
	}{
		{time.Hour, 0, 3600},
		{time.Hour, 10 * time.Minute, 600},
		{10 * time.Minute, time.Hour, 600},
		{time.Hour, -time.Second, -1},
	} {
		start := time.Now()
		p := &Publication{Target: allMinions}
		if c.publication != 0 {
			p.Deadline = time.Now().Add(c.publication)
		}
		got, err := b.Publish(timeoutContext(t, c.call), p)
		if err != nil {
			t.Fatal(err)
		}
		tolerance := time.Since(start).Seconds() + 0.01 // the stub rounds
		if remaining, err := strconv.ParseFloat(got[0], 64); err != nil || math.Abs(remaining-c.want) > tolerance {
			t.Errorf("case %v: the bridge was given %s s, want about the case's want field", c, got[0])
		}
	}
}

func TestBridgeEnvironment(t *testing.T) {
	got := strings.Join(bridgeEnvironment([]string{
		"PATH=/bin", "SUDO_USER=joe", "SALTPETER_KEY=x", "NOTIFY_SOCKET=/n", "LANG=de",
	}), " ")
	if got != "PATH=/bin LANG=C.UTF-8 PYTHONUNBUFFERED=1 PYTHONWARNINGS=ignore" {
		t.Error(got)
	}
}
