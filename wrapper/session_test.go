package wrapper

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/wire"
)

// printThenExit returns a script for fakeExecutor that prints text, and exits with code after duration. If it receives
// a signal first, it exits with 99.
func printThenExit(text string, duration time.Duration, code int) func(*fakeProcess) int {
	return func(p *fakeProcess) int {
		fmt.Fprint(p.writer, text)
		select {
		case <-time.After(duration):
		case <-p.signals:
			return 99
		}
		return code
	}
}

func TestSessionRunsCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 1, printThenExit("hello", 3*time.Second, 7))
		f.start(t)
		f.waitForExit(t, time.Minute)
		target := f.firstTarget()
		assertOutput(t, target, []byte("hello"))
		if target.final == nil || target.final.Type != wire.TypeResult || target.final.Code != 7 ||
			target.final.AtMillis != 3000 || target.final.Seq != 2 || target.final.Cause != wire.CauseExit {
			t.Errorf("final = %+v, want a result with code 7, Seq 2 and CauseExit at 3000 ms", target.final)
		}
		if want := []wire.Type{wire.TypeStarted, wire.TypeResult}; !slices.Equal(target.updates, want) {
			t.Errorf("updates %v, want %v", target.updates, want)
		}
		if f.journal.writes != 1 || f.executor.executedCount() != 1 {
			t.Errorf("%d journal writes and %d executions, want 1 each", f.journal.writes, f.executor.executedCount())
		}
	})
}

// The wrapper uses the heartbeat interval from the cluster's settings, and announces it to the node.
func TestSessionUsesSpecHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spec := defaultSpec()
		spec.Heartbeat = 2 * time.Minute
		f := newSessionFixture(t, 1, printThenExit("", time.Hour, 0), spec)
		f.start(t)
		time.Sleep(time.Second)
		f.withLock(func() {
			if f.node("a").heartbeatInterval != spec.Heartbeat {
				t.Errorf("announced heartbeat interval = %v, want the spec's", f.node("a").heartbeatInterval)
			}
		})
		f.waitForExit(t, 2*time.Hour)
		if f.state.maxSilence > spec.Heartbeat || f.state.maxSilence < spec.Heartbeat-time.Second {
			t.Errorf("longest silence = %v, want up to 1s below the heartbeat interval", f.state.maxSilence)
		}
	})
}

// The result of a command that timed out states the timeout.
func TestSessionReportsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spec := defaultSpec()
		spec.Timeout = 90 * time.Second
		f := newSessionFixture(t, 1, printThenExit("x", time.Hour, 0), spec)
		f.start(t)
		f.waitForExit(t, 2*time.Minute)
		target := f.firstTarget()
		if target.final == nil || target.final.Cause != wire.CauseTimeout ||
			target.final.Text != "Job exceeded timeout of 90 seconds" {
			t.Errorf("final = %+v, want a timeout after 90 seconds", target.final)
		}
	})
}

func TestSessionRunsAllRunsOfLaunch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := defaultSpec(), defaultSpec()
		b.Run, b.Job = "other_1", "other"
		f := newSessionFixture(t, 1, printThenExit("x", time.Second, 0), a, b)
		f.start(t)
		f.waitForExit(t, time.Minute)
		for _, target := range f.state.targets {
			assertOutput(t, *target, []byte("x"))
			if target.final == nil || target.final.Code != 0 {
				t.Errorf("%s: final = %+v, want code 0", target.entry.Run, target.final)
			}
		}
	})
}

// Whatever fails, the replicated state must get every byte once and in order, and the command must run only once.
func TestSessionDeliversOutputDespiteFaults(t *testing.T) {
	seeds := 150
	if testing.Short() {
		seeds = 20
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runWithRandomFaults(t, rand.New(rand.NewPCG(uint64(seed), 1))) })
		})
	}
}

func runWithRandomFaults(t *testing.T, rnd *rand.Rand) {
	var written bytes.Buffer
	// Draw these here, because the script runs concurrently and can't share rnd.
	chunkCount, seed := 1+rnd.IntN(60), rnd.Uint64()
	script := func(p *fakeProcess) int {
		scriptRand := rand.New(rand.NewPCG(seed, 2))
		for range chunkCount {
			b := make([]byte, 1+scriptRand.IntN(20000))
			for i := range b {
				b[i] = byte(scriptRand.Uint32())
			}
			written.Write(b)
			if _, err := p.writer.Write(b); err != nil {
				return 98
			}
			time.Sleep(time.Duration(scriptRand.IntN(1500)) * time.Millisecond)
		}
		return 5
	}
	spec := defaultSpec()
	spec.OutputLimit = []int64{1 << 20, 1 << 20, 300 << 10, 20 << 10}[rnd.IntN(4)]
	f := newSessionFixture(t, 3, script, spec)
	maxFaultInterval := time.Duration(500+rnd.IntN(4000)) * time.Millisecond
	start := time.Now()
	stop := make(chan struct{})
	stopped := make(chan struct{})
	for _, node := range f.net {
		node.commitDelay = time.Duration(rnd.IntN(300)) * time.Millisecond
	}
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			case <-time.After(time.Duration(rnd.Int64N(int64(maxFaultInterval)))):
			}
			urls := f.opts.URLs
			node := f.net[urls[rnd.IntN(len(urls))]]
			faultsOver := time.Since(start) > 2*time.Minute // so that the run can finish
			f.withLock(func() {
				node.down = !faultsOver && rnd.IntN(4) == 0
				node.paused = !faultsOver && rnd.IntN(5) == 0
				node.noLeader = !faultsOver && rnd.IntN(6) == 0
				node.leaderAge = time.Duration(rnd.IntN(3)) * time.Second
				node.dropEvery = []int{0, 0, 3, 10}[rnd.IntN(4)]
				if !faultsOver && rnd.IntN(6) == 0 {
					node.leaderAge = 20 * time.Second
				}
			})
			if rnd.IntN(3) > 0 && !faultsOver {
				node.closeLinks()
			}
		}
	}()
	f.start(t)
	f.waitForExit(t, 2*time.Hour)
	close(stop)
	<-stopped
	target := f.firstTarget()
	dials := 0
	for _, node := range f.net {
		dials += node.dials
	}
	t.Logf("%d bytes, %d frames, %d dials, executed %d times",
		written.Len(), target.nextSeq-1, dials, f.executor.executedCount())
	// The run was not granted within the start window, or the grant came too late.
	if f.executor.executedCount() == 0 {
		if target.state != model.Launched && target.state != model.NotStarted &&
			target.state != model.Granted {
			t.Fatalf("the command was not executed, but the target is %v", target.state)
		}
		return
	}
	skipped := assertOutput(t, target, written.Bytes())
	if limit := int(spec.OutputLimit); (skipped != 0 && written.Len() <= limit) || len(target.out) > limit*3/2 {
		t.Errorf("%d of %d bytes skipped, which does not fit the limit of %d", skipped, written.Len(), limit)
	}
	if target.final == nil || target.final.Code != 5 || f.executor.executedCount() != 1 || target.started == 0 {
		t.Errorf("final = %+v, %d executions, started = %d, want code 5, executed once and started",
			target.final, f.executor.executedCount(), target.started)
	}
}

// The connection fails between the commit of the final update and its ack. The replicated state has forgotten the grant
// holder by then, but reports that it has the final update. The wrapper must exit without copying the output to the job
// log.
func TestSessionExitsIfFinalAckIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spec := defaultSpec()
		spec.LogDir = t.TempDir()
		f := newSessionFixture(t, 1, printThenExit("hello", time.Second, 0), spec)
		f.node("a").omitAcks = true
		f.start(t)
		time.Sleep(5 * time.Second)
		if target := f.firstTarget(); target.final == nil || !f.running() {
			t.Fatalf("final = %+v, running = %v, want a final update and the wrapper still running",
				target.final, f.running())
		}
		f.node("a").closeLinks()
		f.waitForExit(t, time.Second)
		log, err := os.ReadFile(filepath.Join(spec.LogDir, "job.log"))
		if err != nil || !strings.HasSuffix(string(log), "[job_1] Job completed: SUCCESS\n") {
			t.Errorf("log = %q, %v, want it to end with the success record", log, err)
		}
	})
}

func TestSessionDeliversResultAfterLongOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 2, printThenExit("hello", time.Hour, 0))
		f.start(t)
		time.Sleep(time.Minute)
		setAllDown := func(down bool) {
			for _, node := range f.net {
				f.withLock(func() { node.down = down })
				node.closeLinks()
			}
		}
		setAllDown(true)
		time.Sleep(8 * time.Hour)
		if !f.running() {
			t.Fatal("the wrapper exited during the outage")
		}
		f.net["wss://a"].state.mu.Lock()
		dials := f.node("a").dials
		f.net["wss://a"].state.mu.Unlock()
		if dials > 10000 {
			t.Errorf("%d dials of a down node in 8 hours, want at most 10000", dials)
		}
		setAllDown(false)
		before := time.Now()
		f.waitForExit(t, time.Minute)
		if d := time.Since(before); d > 31*time.Second {
			t.Errorf("delivered after %v, want at most 31s", d)
		}
		target := f.firstTarget()
		assertOutput(t, target, []byte("hello"))
		if target.final == nil || target.final.AtMillis != 3600000 {
			t.Errorf("final = %+v, want it timestamped at 1h", target.final)
		}
	})
}

// If the cluster never comes back, the wrapper eventually exits, and the job log on the machine has the result.
func TestSessionGivesUpAfterFinalUpdateTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spec := defaultSpec()
		spec.LogDir = t.TempDir()
		f := newSessionFixture(t, 1, printThenExit("hello", time.Minute, 0), spec)
		f.start(t)
		time.Sleep(30 * time.Second)
		f.withLock(func() { f.node("a").down = true })
		f.node("a").closeLinks()
		start := time.Now()
		f.waitForExit(t, 2*finalUpdateTimeout)
		if d := time.Since(start); d < finalUpdateTimeout {
			t.Errorf("gave up after %v, want at least finalUpdateTimeout", d)
		}
		b, err := os.ReadFile(filepath.Join(spec.LogDir, "job.log"))
		if err != nil || !strings.Contains(string(b), "Job completed: SUCCESS") {
			t.Errorf("log = %q, %v, want the success record", b, err)
		}
	})
}

// A paused node accepts connections but never responds. The wrapper must dial the next node, and must leave a node that
// pauses later.
func TestSessionAvoidsPausedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 2, printThenExit("hello", time.Minute, 0))
		f.node("a").paused = true
		start := time.Now()
		f.start(t)
		time.Sleep(2 * time.Second)
		if f.executor.executedCount() != 1 {
			t.Fatalf("not executed after %v with one node paused", time.Since(start))
		}
		f.withLock(func() { f.node("a").paused, f.node("b").paused = false, true })
		time.Sleep(20 * time.Second)
		f.withLock(func() {
			if len(f.node("a").links) == 0 {
				t.Error("no other node was tried when the current one stopped responding")
			}
		})
		f.waitForExit(t, 2*time.Minute)
		if target := f.firstTarget(); target.final == nil || target.final.Code != 0 {
			t.Errorf("final = %+v, want code 0", target.final)
		}
	})
}

// The wrapper leaves a node that has lost the leader, but only after a node with leader contact has accepted it.
func TestSessionSwitchesToNodeWithLeaderContact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 2, printThenExit("hello", 5*time.Minute, 0))
		f.node("b").down = true
		f.start(t)
		time.Sleep(time.Second)
		f.withLock(func() { f.node("a").leaderAge = 15 * time.Second })
		time.Sleep(time.Minute)
		synctest.Wait()
		if current := f.Session.current; current == nil || current.url != "wss://a" {
			t.Fatal("the session left the only node that responds")
		}
		f.withLock(func() { f.node("b").down, f.node("b").leaderAge = false, 30*time.Second })
		time.Sleep(time.Minute)
		synctest.Wait()
		if f.Session.current.url != "wss://a" {
			t.Error("the session switched to a node without better leader contact")
		}
		f.withLock(func() { f.node("b").leaderAge = time.Second })
		time.Sleep(time.Minute)
		synctest.Wait()
		if f.Session.current.url != "wss://b" {
			t.Error("the session did not switch to the node with leader contact")
		}
		f.waitForExit(t, 10*time.Minute)
		assertOutput(t, f.firstTarget(), []byte("hello"))
	})
}

func TestGrantAgeCountsFromRequest(t *testing.T) {
	for _, tt := range []struct {
		name       string
		grantDelay time.Duration
		runs       bool
	}{{"19 s", 19 * time.Second, true}, {"for ever later than the asks", 45 * time.Second, false}} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
				f.node("a").grantDelay = tt.grantDelay
				f.start(t)
				f.waitForExit(t, 30*time.Minute)
				if got := f.executor.executedCount() == 1; got != tt.runs {
					t.Errorf("executed %v, want %v; final %+v", got, tt.runs, f.firstTarget().final)
				}
			})
		})
	}
}

// If several start requests are pending, the wrapper ignores the grant for one that is too old, and uses the grant for
// a newer one.
func TestSessionUsesGrantOfNewerRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 1, printThenExit("", time.Second, 3))
		f.node("a").holdGrantsUntil = time.Now().Add(22 * time.Second)
		f.start(t)
		f.waitForExit(t, time.Minute)
		if target := f.firstTarget(); f.executor.executedCount() != 1 || target.final == nil || target.final.Code != 3 {
			t.Errorf("%d executions, final = %+v, want 1 and code 3", f.executor.executedCount(), target.final)
		}
	})
}

func TestSessionRepeatsUnansweredRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
		f.node("a").ignoreStarts = true
		f.start(t)
		time.Sleep(12 * time.Second)
		f.withLock(func() { f.node("a").ignoreStarts = false })
		time.Sleep(startRequestTimeout)
		if f.executor.executedCount() != 1 {
			t.Error("an unanswered start request was not repeated")
		}
		f.waitForExit(t, time.Minute)
	})
}

// If the machine is suspended between the start request and the grant, the wrapper reports that the command did not
// start. It does so even if the target is assumed lost by then.
func TestSessionDeclinesAfterSuspendBeforeGrant(t *testing.T) {
	tests := []struct {
		name   string
		window time.Duration
		state  model.TargetState
	}{
		{"the window is over", 7 * time.Second, model.Granted},
		{"the record has lost it", time.Minute, model.Lost},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
				f.state.targets[0].entry.StartWindowMS = tt.window.Milliseconds()
				f.node("a").holdGrantsUntil = time.Now().Add(12 * time.Second)
				f.start(t)
				time.Sleep(11 * time.Second)
				f.bootClockSkew.Store(int64(90 * time.Second))
				f.withLock(func() { f.state.targets[0].state = tt.state })
				f.waitForExit(t, time.Minute)
				target := f.firstTarget()
				if f.executor.executedCount() != 0 || target.final == nil || target.final.Type != wire.TypeDeclined {
					t.Errorf("%d executions, final = %+v, want none and declined",
						f.executor.executedCount(), target.final)
				}
			})
		})
	}
}

// If a node loses the last frame, the wrapper must resend it before the result can be committed.
func TestSessionResendsLostLastFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 1, func(p *fakeProcess) int {
			for range 3 {
				fmt.Fprint(p.writer, "x")
				time.Sleep(time.Second)
			}
			return 0
		})
		f.node("a").dropFrame = 3
		f.start(t)
		f.waitForExit(t, 10*time.Second)
		assertOutput(t, f.firstTarget(), []byte("xxx"))
	})
}

// During a burst of output, no more than maxUnackedFrames are in flight, and all output arrives.
func TestSessionLimitsUnackedFrames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spec := defaultSpec()
		spec.OutputLimit = 16 << 20
		written := bytes.Repeat([]byte("0123456789abcdef"), 8<<20/16)
		f := newSessionFixture(t, 1, func(p *fakeProcess) int { _, _ = p.writer.Write(written); return 0 }, spec)
		f.node("a").commitDelay, f.node("a").dropEvery = 100*time.Millisecond, 50
		f.start(t)
		f.waitForExit(t, 10*time.Minute)
		if skipped := assertOutput(t, f.firstTarget(), written); skipped != 0 {
			t.Errorf("%d bytes skipped, want 0", skipped)
		}
	})
}

// CLOCK_BOOTTIME keeps running during a suspend. A wrapper that is suspended between the grant and the exec must start
// nothing, and report that.
func TestSessionDeclinesAfterSuspendAfterGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
		f.Session.deps.Journal = &hookedJournal{f.journal, func() { f.bootClockSkew.Add(int64(90 * time.Second)) }}
		f.start(t)
		f.waitForExit(t, time.Minute)
		target := f.firstTarget()
		if f.executor.executedCount() != 0 || target.final == nil || target.final.Type != wire.TypeDeclined ||
			target.final.Code != codeNotStarted {
			t.Errorf("%d executions, final = %+v, want none and declined with codeNotStarted",
				f.executor.executedCount(), target.final)
		}
	})
}

// A spec can shorten the time that is allowed between the start request and the exec, to match the cluster's lost_after
// setting.
func TestSessionHonorsExecWithin(t *testing.T) {
	for within, runs := range map[time.Duration]bool{2 * time.Second: false, 10 * time.Second: true, time.Hour: true} {
		synctest.Test(t, func(t *testing.T) {
			f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
			f.state.targets[0].spec.ExecWithin = within
			f.Session.deps.Journal = &hookedJournal{f.journal, func() { f.bootClockSkew.Add(int64(5 * time.Second)) }}
			f.start(t)
			f.waitForExit(t, time.Minute)
			if got := f.executor.executedCount() == 1; got != runs {
				t.Errorf("limit %s, suspended for 5s: executed = %v, want the opposite", within, got)
			}
		})
	}
}

func TestDeclinedRunLogsFailedJournalRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
		var log strings.Builder
		f.Session.log = slog.New(slog.NewTextHandler(&log, nil))
		suspend := func() { f.bootClockSkew.Add(int64(90 * time.Second)) }
		f.Session.deps.Journal = &hookedJournal{failingRemoveJournal{f.journal}, suspend}
		f.start(t)
		f.waitForExit(t, time.Minute)
		if f.executor.executedCount() != 0 || !strings.Contains(log.String(), syscall.EROFS.Error()) {
			t.Errorf("%d executions, log = %q, want none and the journal's error", f.executor.executedCount(), &log)
		}
	})
}

// failingRemoveJournal reports an error from each Remove.
type failingRemoveJournal struct{ Journal }

func (j failingRemoveJournal) Remove(e Entry) error {
	return errors.Join(j.Journal.Remove(e), syscall.EROFS)
}

// hookedJournal calls beforeWrite before each Write. Tests use it to act between the grant and the exec, for example to
// simulate a suspend.
type hookedJournal struct {
	Journal
	beforeWrite func()
}

func (j *hookedJournal) Write(e Entry) error {
	j.beforeWrite()
	return j.Journal.Write(e)
}

// A directory on a dead file system must not keep a run open. Once the grant has expired, the child is killed and the
// run is declined.
func TestSessionDeclinesHungStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
		f.Session.deps.Executor = hangingExecutor{f.executor}
		f.start(t)
		f.waitForExit(t, model.MaxExecWithin+2*execKillDelay)
		target := f.firstTarget()
		if target.final == nil || target.final.Type != wire.TypeDeclined || target.final.Code != codeNotStarted ||
			target.final.Text != errStartHung.Error() {
			t.Errorf("final = %+v, want declined with codeNotStarted and errStartHung", target.final)
		}
	})
}

// hangingExecutor returns processes whose Exec hangs until they are killed, as if in chdir(2).
type hangingExecutor struct{ *fakeExecutor }

func (e hangingExecutor) Prepare(ctx context.Context, spec *model.CommandSpec) (Process, error) {
	p, err := e.fakeExecutor.Prepare(ctx, spec)
	return hangingProcess{p.(*fakeProcess)}, err
}

type hangingProcess struct{ *fakeProcess }

func (p hangingProcess) Exec(time.Duration) error {
	for sig := range p.signals {
		if sig == syscall.SIGKILL {
			break
		}
	}
	p.exit(137)
	return errors.New("died")
}

// A grant that names no start request has an unknown age, so it must not be used.
func TestSessionIgnoresGrantWithoutRequestNumber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
		f.node("a").omitRequestNum = true
		f.start(t)
		time.Sleep(30 * time.Second)
		if f.executor.executedCount() != 0 {
			t.Fatal("executed on a grant without a request number")
		}
		f.withLock(func() { f.node("a").omitRequestNum = false })
		f.waitForExit(t, 2*time.Minute)
		if f.executor.executedCount() != 1 {
			t.Error("not executed on a grant with a request number")
		}
	})
}

func TestStartWindow(t *testing.T) {
	tests := []struct {
		name     string
		setup    func(*sessionFixture)
		min, max time.Duration
	}{
		{"runs while a leader is near", func(f *sessionFixture) { f.node("a").noLeader = true }, 55 * time.Second,
			70 * time.Second},
		{"stands still while none is", func(f *sessionFixture) {
			f.node("a").noLeader, f.node("a").leaderAge = true, 11*time.Second
		}, 15 * time.Minute, 15*time.Minute + 30*time.Second},
		{"stands still without a node", func(f *sessionFixture) { f.node("a").down = true }, 15 * time.Minute,
			15*time.Minute + 30*time.Second},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
				tt.setup(f)
				start := time.Now()
				f.start(t)
				f.waitForExit(t, time.Hour)
				if d := time.Since(start); d < tt.min || d > tt.max || f.executor.executedCount() != 0 {
					t.Errorf("gave up after %v, want %v to %v; %d executions, want 0",
						d, tt.min, tt.max, f.executor.executedCount())
				}
			})
		})
	}
}

func TestSessionStartsNothingWhenRejected(t *testing.T) {
	tests := []struct {
		name       string
		setup      func(*sessionFixture)
		wantUpdate wire.Type
	}{
		{"start is refused", func(f *sessionFixture) { f.node("a").startRejection = "killed" }, ""},
		{"hello is refused", func(f *sessionFixture) { f.node("a").helloRejection = "token" }, ""},
		{"another wrapper won", func(f *sessionFixture) { f.state.targets[0].state = model.Granted }, ""},
		{"the lock is held", func(f *sessionFixture) {
			f.state.targets[0].entry.AllowOverlap = false
			f.locker.err = &HeldError{Job: "job", PID: 7}
		}, wire.TypeLocked},
		{"the same run has the lock", func(f *sessionFixture) {
			f.state.targets[0].entry.AllowOverlap = false
			f.locker.err = ErrSameRun
		}, ""},
		{"a command outlived its wrapper", func(f *sessionFixture) {
			f.state.targets[0].entry.AllowOverlap = false
			f.journal.orphans = []Entry{{Run: "job_0", Job: "job", PID: 9}}
		}, wire.TypeLocked},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
				tt.setup(f)
				f.start(t)
				f.waitForExit(t, 10*time.Second)
				var want []wire.Type
				if tt.wantUpdate != "" {
					want = []wire.Type{tt.wantUpdate}
				}
				if target := f.firstTarget(); f.executor.executedCount() != 0 || !slices.Equal(target.updates, want) {
					t.Errorf("%d executions, updates %v, want none and %v",
						f.executor.executedCount(), target.updates, want)
				}
			})
		})
	}
}

// A start was granted, but the grant was lost with the connection. Whatever rejection follows, the wrapper resumes its
// target with its secret. It executes the command if that is still allowed, and otherwise reports that it never did.
func TestSessionResumesLostGrantAfterRejection(t *testing.T) {
	markLost := func(f *sessionFixture) { f.state.targets[0].state = model.Lost }
	tests := []struct {
		name  string
		setup func(*sessionFixture)
		want  wire.Type // type of the final update
	}{
		{"hello is refused", func(f *sessionFixture) { f.node("a").helloRejection = "token" }, wire.TypeResult},
		{"hello is refused, and it was taken for lost",
			func(f *sessionFixture) { f.node("a").helloRejection = "token"; markLost(f) }, wire.TypeDeclined},
		{"start is refused, for it was taken for lost", markLost, wire.TypeDeclined},
		{"hello is refused, and the record has forgotten it",
			func(f *sessionFixture) { f.node("a").helloRejection = "token"; f.state.targets[0].unknown = true }, ""},
		{"another wrapper won", func(f *sessionFixture) { f.state.targets[0].nonce[0]++ }, ""},
		{"hello is refused, and another wrapper won",
			func(f *sessionFixture) { f.node("a").helloRejection = "token"; f.state.targets[0].nonce[0]++ }, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
				f.node("a").grantDelay = time.Hour
				f.start(t)
				time.Sleep(time.Second)
				f.withLock(func() {
					if f.state.targets[0].state != model.Granted {
						t.Error("the target is not in state Granted")
					}
					f.node("a").grantDelay = 0
					tt.setup(f)
				})
				f.node("a").closeLinks()
				f.waitForExit(t, 20*time.Second)
				got := f.firstTarget()
				if tt.want == "" {
					if len(got.updates) > 0 {
						t.Errorf("updates = %v, want none", got.updates)
					}
				} else if got.final == nil || got.final.Type != tt.want {
					t.Errorf("updates = %v, want a final %s", got.updates, tt.want)
				}
				if n := f.executor.executedCount(); (n == 1) != (tt.want == wire.TypeResult) {
					t.Errorf("executed %d times, want once only if a result is expected", n)
				}
			})
		})
	}
}

func TestSessionSkipsLockIfOverlapAllowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
		f.locker.err = &HeldError{Job: "job", PID: 7}
		f.journal.orphans = []Entry{{Run: "job_0", Job: "job", PID: 9}}
		f.start(t)
		f.waitForExit(t, time.Minute)
		if f.executor.executedCount() != 1 {
			t.Error("the command was not executed exactly once although overlap is allowed")
		}
	})
}

// A wrapper is killed while the next one waits for its lock. The lock is then free, but the first command is still
// running.
func TestSessionChecksOrphansAfterLocking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
		f.state.targets[0].entry.AllowOverlap = false
		f.Session.deps.Locker = hookedLocker{
			f.locker, func() { f.journal.orphans = []Entry{{Run: "job_0", Job: "job", PID: 9}} },
		}
		f.start(t)
		f.waitForExit(t, time.Minute)
		target := f.firstTarget()
		if f.executor.executedCount() != 0 || !slices.Equal(target.updates, []wire.Type{wire.TypeLocked}) {
			t.Errorf("%d executions, updates = %v, want none and only locked",
				f.executor.executedCount(), target.updates)
		}
	})
}

// hookedLocker calls beforeAcquire before each Acquire. Tests use it to simulate the death of the lock's holder.
type hookedLocker struct {
	Locker
	beforeAcquire func()
}

func (l hookedLocker) Acquire(ctx context.Context, req LockRequest) (func(), error) {
	l.beforeAcquire()
	return l.Locker.Acquire(ctx, req)
}

// The lock must be released before the result reaches the replicated state.
func TestSessionUnlocksBeforeReportingResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
		f.state.targets[0].entry.AllowOverlap = false
		f.start(t)
		time.Sleep(500 * time.Millisecond)
		synctest.Wait()
		if f.heldLocks != 1 {
			t.Fatalf("%d locks held while the command runs, want 1", f.heldLocks)
		}
		f.node("a").closeLinks()
		f.withLock(func() { f.node("a").down = true })
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if f.heldLocks != 0 {
			t.Error("the lock is still held while the result is pending")
		}
		f.withLock(func() { f.node("a").down = false })
		f.waitForExit(t, time.Minute)
	})
}

func TestSessionKillsCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 1, printThenExit("", time.Hour, 0))
		f.start(t)
		time.Sleep(5 * time.Second)
		f.withLock(func() { f.node("a").links[0].sendToWrapper(wire.Message{Type: wire.TypeKill, GraceMS: 1000}) })
		f.waitForExit(t, time.Minute)
		target := f.firstTarget()
		if target.final == nil || target.final.Cause != wire.CauseKill || target.final.Code != 99 {
			t.Errorf("final = %+v, want CauseKill with code 99", target.final)
		}
	})
}

func TestKillEscalatesToSIGKILL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []syscall.Signal
		f := newSessionFixture(t, 1, func(p *fakeProcess) int {
			for sig := range p.signals {
				got = append(got, sig)
				if sig == syscall.SIGKILL {
					return 97
				}
			}
			return 0
		})
		f.start(t)
		time.Sleep(5 * time.Second)
		f.withLock(func() { f.node("a").links[0].sendToWrapper(wire.Message{Type: wire.TypeKill}) })
		start := time.Now()
		f.waitForExit(t, time.Minute)
		if d := time.Since(start); d < 10*time.Second || d > 12*time.Second {
			t.Errorf("ended after %v, want the 10s grace period", d)
		}
		if !slices.Equal(got, []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}) {
			t.Errorf("signals = %v, want SIGTERM, then SIGKILL", got)
		}
	})
}

// The first SIGKILL can miss a process that is just moving to a new process group, so a second one must follow.
func TestKillRepeatsSIGKILL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 1, func(p *fakeProcess) int {
			for kills := 0; kills < 2; {
				if <-p.signals == syscall.SIGKILL {
					kills++
				}
			}
			return 97
		})
		f.start(t)
		time.Sleep(time.Second)
		f.withLock(func() { f.node("a").links[0].sendToWrapper(wire.Message{Type: wire.TypeKill}) })
		f.waitForExit(t, 15*time.Second)
	})
}

func TestSessionLogsOutputOfUnknownRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		spec := defaultSpec()
		spec.LogDir = dir
		f := newSessionFixture(t, 1, func(p *fakeProcess) int {
			fmt.Fprintln(p.writer, "before")
			time.Sleep(10 * time.Second)
			fmt.Fprintln(p.writer, "after")
			time.Sleep(10 * time.Second)
			return 0
		}, spec)
		f.start(t)
		time.Sleep(time.Second)
		f.withLock(func() { f.state.targets[0].unknown = true })
		f.node("a").closeLinks()
		time.Sleep(time.Second)
		f.node("a").closeLinks() // the wrapper has nothing to report, so it must not reconnect
		f.waitForExit(t, time.Minute)
		if f.node("a").dials != 2 {
			t.Errorf("dialed %d times, want 2", f.node("a").dials)
		}
		if f.executor.procs[0].code != 0 {
			t.Error("the command did not run to completion")
		}
		b, err := os.ReadFile(filepath.Join(dir, "job.log"))
		if err != nil {
			t.Fatal(err)
		}
		text := string(b)
		for _, want := range []string{
			"[job_1] Starting job\n", "--- OUTPUT START ---\nafter\n\n--- OUTPUT END ---\n",
			"[job_1] Job completed: SUCCESS\n",
		} {
			if !strings.Contains(text, want) {
				t.Errorf("%q is not in the log:\n%s", want, text)
			}
		}
	})
}

// An unwritable log directory causes a remark, but does not affect the job.
func TestSessionWarnsAboutUnwritableJobLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spec := defaultSpec()
		spec.LogDir = "/proc/no-such-directory"
		f := newSessionFixture(t, 1, printThenExit("x", time.Second, 0), spec)
		f.start(t)
		f.waitForExit(t, time.Minute)
		target := f.firstTarget()
		assertOutput(t, target, []byte("x"))
		want := []wire.Type{wire.TypeStarted, wire.TypeRemark, wire.TypeResult}
		if !slices.Equal(target.updates, want) || target.final.Code != 0 {
			t.Errorf("updates %v, want %v", target.updates, want)
		}
	})
}

// A job log that hangs, here a pipe with no reader, does not affect the job either. Writes succeed again once the file
// system responds.
func TestSessionWarnsAboutHungJobLog(t *testing.T) {
	spec := defaultSpec()
	spec.LogDir = t.TempDir()
	path := filepath.Join(spec.LogDir, "job.log")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	f := newSessionFixture(t, 1, printThenExit("x", 0, 0), spec)
	f.start(t)
	f.waitForExit(t, await.Limit)
	target := f.firstTarget()
	if !slices.Equal(target.updates, []wire.Type{wire.TypeStarted, wire.TypeRemark, wire.TypeResult}) ||
		target.final.Code != 0 {
		t.Errorf("updates = %v, final = %+v, want started, remark and a result with code 0",
			target.updates, target.final)
	}
	pipe, err := os.Open(path) // unblocks the first write
	if err != nil {
		t.Fatal(err)
	}
	defer pipe.Close()
	if first, err := io.ReadAll(pipe); err != nil || !strings.Contains(string(first), "Starting job") {
		t.Errorf("first record = %q, %v, want the start record", first, err)
	}
	await.True(t, "the log to be written again",
		func() bool { return f.logWriter.appendWithTimeout(path+".new", logEntry{text: []byte("on")}) == nil })
}

func TestSessionDeclinesIfJournalFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 1, printThenExit("x", time.Second, 0))
		f.journal.err = errors.New("disk full")
		f.start(t)
		f.waitForExit(t, time.Minute)
		target := f.firstTarget()
		if f.executor.executedCount() != 0 || target.final == nil || target.final.Type != wire.TypeDeclined ||
			!strings.Contains(target.final.Text, "disk full") {
			t.Errorf("%d executions, final = %+v, want none and declined with \"disk full\"",
				f.executor.executedCount(), target.final)
		}
	})
}

// After a backup is restored, the cluster may request frames that the wrapper discarded long ago. They are sent as a
// skip frame with the correct byte count.
func TestSessionSkipsDiscardedFramesAfterRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var written bytes.Buffer
		f := newSessionFixture(t, 1, func(p *fakeProcess) int {
			for i := range 20 {
				b := bytes.Repeat([]byte{byte('a' + i)}, 100*(i+1))
				written.Write(b)
				if _, err := p.writer.Write(b); err != nil {
					return 98
				}
				time.Sleep(time.Second)
			}
			return 0
		})
		f.start(t)
		time.Sleep(10*time.Second + 500*time.Millisecond)
		var lost int
		f.withLock(func() {
			target := f.state.targets[0]
			keep := 100 + 200 + 300
			lost = len(target.out) - keep
			target.nextSeq = 4
			target.out = target.out[:keep]
			target.seenFrames = map[uint64][]byte{}
		})
		f.node("a").closeLinks()
		f.waitForExit(t, time.Minute)
		if skipped := assertOutput(t, f.firstTarget(), written.Bytes()); skipped != uint64(lost) {
			t.Errorf("%d bytes skipped, want %d", skipped, lost)
		}
	})
}

func TestStopSignalEndsRequestsButNotCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stop := make(chan os.Signal, 1)
		f := newSessionFixture(t, 1, printThenExit("", time.Minute, 0))
		f.Session.deps.Stop = stop
		f.start(t)
		time.Sleep(time.Second)
		stop <- syscall.SIGTERM
		f.waitForExit(t, 2*time.Minute)
		if target := f.firstTarget(); target.final == nil || target.final.AtMillis != 60000 {
			t.Errorf("final = %+v, want the command to run its full 60s", target.final)
		}
		requesting := newSessionFixture(t, 1, printThenExit("", time.Minute, 0))
		requesting.Session.deps.Stop = stop
		requesting.node("a").down = true
		requesting.start(t)
		time.Sleep(time.Second)
		stop <- syscall.SIGTERM
		requesting.waitForExit(t, time.Second)
	})
}

// The machine shuts down while a start request is pending. The wrapper must not use the grant that follows, and must
// decline it.
func TestStopSignalDeclinesPendingGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stop := make(chan os.Signal, 1)
		f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
		f.Session.deps.Stop = stop
		f.node("a").grantDelay = 2 * time.Second
		f.start(t)
		time.Sleep(time.Second)
		stop <- syscall.SIGTERM
		f.waitForExit(t, 2*time.Second)
		target := f.firstTarget()
		if f.executor.executedCount() != 0 || target.final == nil || target.final.Type != wire.TypeDeclined ||
			target.final.Code != codeNotStarted {
			t.Errorf("%d executions, final = %+v, want none and declined with codeNotStarted",
				f.executor.executedCount(), target.final)
		}
	})
}

func TestHelloMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
		f.journal.orphans = []Entry{{Run: "old_1", Job: "old", PID: 9}}
		msg := func() *wire.Message {
			f.Session.orphanWarning = f.Session.describeOrphanedCommands()
			return f.Session.helloMessage(&gatewayLink{
				Link: &fakeLink{}, challenge: &wire.Message{Challenge: []byte("c")},
			})
		}()
		if msg.Proof != nil || msg.Text != "command may still be running: old_1 (PID 9)" || msg.Token != "token" ||
			len(msg.Nonce) != 32 {
			t.Errorf("hello = %+v, want the token, a 32-byte nonce, the orphan warning and no proof", msg)
		}
	})
}
