package scheduler

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/syscollective/saltpeter"
)

// TestClaimNeverBeforeTick: with a wall clock that lags behind the timers, and one that runs ahead of them, no claim
// comes before its tick, and none is much late.
func TestClaimNeverBeforeTick(t *testing.T) {
	for _, rate := range []float64{0.93, 0.999, 1, 1.001, 1.07} {
		t.Run(fmt.Sprint(rate), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStage(t)
				defer s.depose()
				start := time.Now()
				s.sched.options.Wall = func() time.Time {
					return start.Add(time.Duration(float64(time.Since(start)) * rate))
				}
				s.m.wall = s.sched.options.Wall
				s.none.Store(true)
				j := testJob("j")
				j.Schedule.Sec = "*"
				s.m.put(j, start.Unix())
				s.lead()
				time.Sleep(100500 * time.Millisecond)
				s.m.mu.Lock()
				defer s.m.mu.Unlock()
				want := int(100.5 * rate)
				if n := len(s.m.jobs["j"].skips); n != want {
					t.Errorf("%d claims, want %d", n, want)
				}
				for _, line := range s.m.log {
					if strings.Contains(line, "early") || strings.Contains(line, "missed") {
						t.Fatal(line)
					}
				}
			})
		})
	}
}

// TestEarlyAnswerIsPlannedAgain: a claim that the replicated state refuses as early comes again, without a busy loop, and a
// configuration waits for it.
func TestEarlyAnswerIsPlannedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		s.none.Store(true)
		s.m.wall = func() time.Time { return s.wall().Add(-300 * time.Millisecond) } // the commands' time
		s.m.put(testJob("j"), time.Now().Unix())
		s.lead()
		time.Sleep(60*time.Second + 100*time.Millisecond)
		s.config()
		time.Sleep(time.Second)
		var early, claimed, config int
		s.m.mu.Lock()
		defer s.m.mu.Unlock()
		for i, line := range s.m.log {
			switch {
			case strings.Contains(line, "early"):
				early++
			case strings.Contains(line, "skip"):
				claimed = i
			case strings.Contains(line, "config"):
				config = i
			}
		}
		if early == 0 || early > 40 || claimed == 0 || config < claimed {
			t.Errorf("%d early answers, claimed at line %d, configured at line %d", early, claimed, config)
		}
	})
}

// TestClaimErrorEndsLeadership: who can't commit a claim must not lead.
func TestClaimErrorEndsLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		broken := errors.New("store is broken")
		s.m.put(testJob("j"), time.Now().Unix())
		s.m.term = 3
		s.m.fail = func(what string) error { return broken }
		err := s.sched.Lead(t.Context(), 3)
		if !errors.Is(err, broken) || !strings.Contains(err.Error(), "lead term 3: claim 1 scheduled times") {
			t.Errorf("Lead: %v", err)
		}
		if st := s.sched.Status(); st.Leading {
			t.Errorf("status after it: %+v", st)
		}
		if err := s.sched.Apply(t.Context(), nil); !errors.Is(err, ErrNotLeading) {
			t.Errorf("Apply after it: %v", err)
		}
		s.sched.Changed([]uint64{1}, true) // nobody leads: no harm
		s.sched.Contact(saltpeter.TargetRef{Run: 1})
		s.sched.Came(saltpeter.WrapperInfo{Launch: 1, Machine: "a"})
	})
}

// TestOneRunsTroubleIsItsOwn: a run whose proposals are refused is tried again, ever less often; others go on.
func TestOneRunsTroubleIsItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		s.m.put(testJob("j"), time.Now().Unix())
		refused := 0
		s.m.fail = func(what string) error {
			if what == "targets" && refused < 10 {
				refused++
				return errors.New("refused")
			}
			return nil
		}
		s.lead()
		time.Sleep(121 * time.Second)
		s.m.mu.Lock()
		first, second := s.m.runs[1].State, s.m.runs[2].State
		s.m.mu.Unlock()
		if refused < 8 || first != saltpeter.RunClaimed || second == saltpeter.RunClaimed && refused < 10 {
			t.Errorf("refused %d times; first run %s, second %s", refused, first, second)
		}
		time.Sleep(120 * time.Second)
		s.m.mu.Lock()
		defer s.m.mu.Unlock()
		if s.m.runs[1].State == saltpeter.RunClaimed || s.m.runs[2].State == saltpeter.RunClaimed {
			t.Error("a run was given up")
		}
	})
}

// crowded is a launcher that answers on this host, and counts how many ask it at a time.
type crowded struct {
	*launcher
	now, most atomic.Int32
}

func (c *crowded) Resolve(ctx context.Context, job saltpeter.Job, subset []string, needUp bool) ([]saltpeter.Resolved, error) {
	if now := c.now.Add(1); now > c.most.Load() {
		c.most.Store(now)
	}
	defer c.now.Add(-1)
	time.Sleep(time.Millisecond)
	return c.launcher.Resolve(ctx, job, subset, needUp)
}

// TestManyRunsAreMatchedInTurn: what is due together does not keep everything else from this host's cores, and none is left out.
func TestManyRunsAreMatchedInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		c := &crowded{launcher: s.f}
		s.sched.options.Launcher = func(*saltpeter.Settings) Launcher { return c }
		const jobs = 200
		for i := range jobs {
			s.m.put(testJob(fmt.Sprint("j", i)), time.Now().Unix())
		}
		s.lead()
		time.Sleep(61 * time.Second)
		s.m.mu.Lock()
		defer s.m.mu.Unlock()
		for num, run := range s.m.runs {
			if run.State == saltpeter.RunClaimed {
				t.Errorf("run %d has no targets", num)
			}
		}
		if most := c.most.Load(); len(s.m.runs) != jobs || most == 0 || most > matches {
			t.Errorf("%d runs, matched up to %d at a time", len(s.m.runs), most)
		}
	})
}

// TestForgottenRunIsNoError: a run that a restored state lacks, and whose proposal is refused for that, is let go in silence.
func TestForgottenRunIsNoError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		var log bytes.Buffer
		s.sched.options.Logger = slog.New(slog.NewTextHandler(&log, nil))
		s.m.put(testJob("j"), time.Now().Unix())
		forgotten := 0
		s.m.fail = func(what string) error {
			if what != "targets" || forgotten > 0 {
				return nil
			}
			forgotten++
			delete(s.m.runs, 1)
			s.m.order = nil
			return saltpeter.Errorf(saltpeter.CodeNotFound, "run number 1 is not in the replicated state")
		}
		s.lead()
		time.Sleep(121 * time.Second)
		if st := s.sched.Status(); forgotten != 1 || st.Unfinished != 1 { // that of the second tick
			t.Errorf("forgotten %d runs: %+v", forgotten, st)
		}
		if strings.Contains(log.String(), "drive run") {
			t.Errorf("logged: %s", log.String())
		}
	})
}

// TestUnknownDefinition: a run whose definition the replicated state has lost is complained about and harms nobody.
func TestUnknownDefinition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		s.m.put(testJob("j"), time.Now().Unix())
		s.m.order, s.m.runs[1] = []uint64{1}, &modelRun{Run: saltpeter.Run{Num: 1, ID: "lost_1"}}
		s.lead()
		time.Sleep(61 * time.Second)
		if st := s.sched.Status(); st.Unfinished != 2 || st.Watched != 2 {
			t.Errorf("%+v", st)
		}
	})
}

// TestApplyGivesUp: who waits for a configuration may stop waiting.
func TestApplyGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		s.lead()
		synctest.Wait()
		gate := make(chan struct{})
		s.m.mu.Lock()
		s.m.gate = gate
		s.m.mu.Unlock()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := s.sched.Apply(ctx, nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Apply: %v", err)
		}
		close(gate)
		synctest.Wait()
		wrong := errors.New("wrong")
		s.m.mu.Lock()
		s.m.fail = func(string) error { return wrong }
		s.m.mu.Unlock()
		if err := s.sched.Apply(t.Context(), nil); !errors.Is(err, wrong) {
			t.Errorf("Apply of a refused configuration: %v", err)
		}
		if st := s.sched.Status(); !st.Leading {
			t.Error("a refused configuration ended the leadership")
		}
	})
}

// TestConfigurationIsPlannedAtOnce: a job that a configuration brings is due in the very next second.
func TestConfigurationIsPlannedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		s.none.Store(true)
		s.m.told = func([]uint64, bool) {} // not even told of
		s.lead()
		time.Sleep(1500 * time.Millisecond)
		err := s.sched.Apply(t.Context(), func() {
			j := testJob("new")
			j.Schedule.Sec = "*"
			s.m.put(j, s.wall().Unix())
		})
		time.Sleep(time.Second)
		s.m.mu.Lock()
		defer s.m.mu.Unlock()
		if n := len(s.m.jobs["new"].skips); err != nil || n != 1 {
			t.Errorf("%d ticks, %v", n, err)
		}
	})
}

// TestSubset: a manual start's machines reach the launcher, and a machine that comes twice is a target once. All of them are taken,
// and none is pinged before the launch.
func TestSubset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		s.f.machines, s.f.down["c"] = []string{"a", "b", "a", "c", "c"}, true
		j := testJob("j")
		j.NumberOfTargets = 1
		s.m.put(j, time.Now().Unix())
		s.lead()
		s.m.change(func() ([]uint64, bool) {
			num := s.m.begin(s.m.jobs["j"], 0, "manual")
			s.m.runs[num].Machines = []string{"a", "c"}
			return []uint64{num}, false
		})
		synctest.Wait()
		s.m.mu.Lock()
		got := fmt.Sprint(s.m.runs[1].by[0].Machines)
		s.m.mu.Unlock()
		if got != "[a c]" {
			t.Errorf("launched on %s", got)
		}
		s.m.change(func() ([]uint64, bool) {
			num := s.m.begin(s.m.jobs["j"], 0, "manual")
			s.m.runs[num].Machines = []string{"x"}
			return []uint64{num}, false
		})
		synctest.Wait()
		if r, _ := (view{s.m}).Run(2); r.State != saltpeter.RunNoTargets || r.Text != `glob "*" matches none of the machines asked for: x` {
			t.Errorf("%s: %s", r.State, r.Text)
		}
	})
}

// TestALongListIsNotTold: what matched nothing is told with the run, but not thousands of names.
func TestALongListIsNotTold(t *testing.T) {
	job := testJob("j")
	job.TargetType, job.Targets = "list", names(1000)
	if text := matchedNothing(&saltpeter.Run{}, job); len(text) > maxQuoted+50 || !strings.HasPrefix(text, `no machine matches list "m00000,m00001,`) || !strings.HasSuffix(text, `…"`) {
		t.Error(text)
	}
}

// TestTakeoverPublishesSameLaunch: what is published again has the same id. It goes to those without a wrapper.
func TestTakeoverPublishesSameLaunch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		var published []saltpeter.Launch
		s.f.started = func(l *saltpeter.Launch) { published = append(published, *l) }
		s.m.put(testJob("j"), time.Now().Unix())
		s.lead()
		time.Sleep(61 * time.Second)
		for _, granted := range []string{"none", "a"} {
			s.depose()
			s.m.set(1, granted, saltpeter.Granted)
			s.lead()
			synctest.Wait()
		}
		got := ""
		for _, l := range published {
			got += fmt.Sprintf("%d %v %v %v; ", l.ID, l.Machines, l.Targets, l.AllMatched)
		}
		if want := "10 [a b] [0 1] true; 10 [a b] [0 1] true; 10 [b] [1] true; "; got != want {
			t.Errorf("published %s, want %s", got, want)
		}
	})
}

// Many launches for one machine go out as its wrappers come, and the rest when half of the start window is over.
func TestCrowdQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		s.f.lossy, s.m.quiet, s.f.machines = true, true, names(1)
		var mu sync.Mutex
		sent := make(map[saltpeter.LaunchID]bool)
		came := 0
		s.f.started = func(l *saltpeter.Launch) {
			mu.Lock()
			defer mu.Unlock()
			sent[l.ID] = true
			if came < crowd { // the wrappers of the others never come
				came++
				time.AfterFunc(time.Second, func() { s.sched.Came(saltpeter.WrapperInfo{Launch: l.ID, Machine: l.Machines[0]}) })
			}
		}
		for i := range 10 * crowd {
			s.m.put(testJob(fmt.Sprint("j", i)), time.Now().Unix())
		}
		s.lead()
		due := time.Now().Truncate(time.Minute).Add(time.Minute)
		for _, c := range []struct {
			after time.Duration
			want  int
		}{
			{900 * time.Millisecond, crowd}, {1900 * time.Millisecond, 2 * crowd}, {5900 * time.Millisecond, 2 * crowd},
			{7 * time.Second, 3 * crowd}, {29 * time.Second, 7 * crowd}, {32 * time.Second, 10 * crowd},
		} {
			time.Sleep(time.Until(due.Add(c.after)))
			mu.Lock()
			if len(sent) != c.want {
				t.Errorf("%d launches went out after %s, want %d", len(sent), c.after, c.want)
			}
			mu.Unlock()
		}
	})
}

// Who is busy does not get a launch again, nor by the expression that matches all.
func TestBusyMachinesAreNotMatchedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		s.f.lossy = true
		var published []string
		s.f.started = func(l *saltpeter.Launch) { published = append(published, fmt.Sprint(l.Machines, l.AllMatched)) }
		s.m.put(testJob("j"), time.Now().Unix())
		s.lead()
		time.Sleep(64 * time.Second)
		s.sched.Came(saltpeter.WrapperInfo{Launch: 99, Machine: "a"})
		time.Sleep(12 * time.Second)
		synctest.Wait()
		if want := []string{"[a b] true", "[b] false", "[a b] true"}; !slices.Equal(published, want) {
			t.Errorf("published %q, want %q", published, want)
		}
	})
}

// A launch whose commit took longer than its proof is good for is not published before another commit.
func TestStaleLaunchIsNotExecuted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		j := testJob("j")
		j.UseWrapper = false
		s.m.put(j, time.Now().Unix())
		first := true
		s.m.fail = func(what string) error {
			if what == "launch" && first {
				first = false
				s.m.mu.Unlock()
				time.Sleep(3 * time.Second)
				s.m.mu.Lock()
			}
			return nil
		}
		s.lead()
		time.Sleep(70 * time.Second)
		log := strings.Join(s.m.drain(), "\n")
		if strings.Count(log, "execute 10 on a b") != 1 || strings.Contains(log, "+63.000s execute") {
			t.Error(log)
		}
	})
}

// While a node of the cluster does not know the command, the run ends and says so.
func TestExecutionTakesNewNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		j := testJob("j")
		j.UseWrapper = false
		s.m.put(j, time.Now().Unix())
		s.m.fail = func(what string) error {
			if what == "launch" {
				return saltpeter.Errorf(saltpeter.CodeConflict, "node b doesn't know ExecuteBatch yet")
			}
			return nil
		}
		s.lead()
		time.Sleep(61 * time.Second)
		r, _ := (view{s.m}).Run(1)
		target, _ := (view{s.m}).Target(saltpeter.TargetRef{Run: 1})
		if r.State != saltpeter.RunFailed || target.State != saltpeter.NotStarted || !strings.Contains(target.Text, "node b") {
			t.Errorf("%+v, %+v", r, target)
		}
	})
}

// TestDrawIsShuffled: where only some machines are taken, or some at a time, it isn't always the same ones.
func TestDrawIsShuffled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		s.f.machines = names(50)
		for name, number := range map[string]int{"some": 1, "all": 0} {
			j := testJob(name)
			j.Schedule.Sec, j.NumberOfTargets = "*", number
			s.m.put(j, time.Now().Unix())
		}
		s.lead()
		time.Sleep(20500 * time.Millisecond)
		drawn := map[string]map[string]bool{"some": {}, "all": {}}
		s.m.mu.Lock()
		defer s.m.mu.Unlock()
		for _, r := range s.m.runs {
			drawn[r.Job][r.targets[0].Machine] = true
		}
		if len(drawn["some"]) < 5 || len(drawn["all"]) != 1 {
			t.Errorf("first machines of 20 runs: %d different drawn, %d without a draw", len(drawn["some"]), len(drawn["all"]))
		}
	})
}

// TestAStepLooksAtNoMachineAgain: in a run of 10,000, one step follows each update of any of them.
func TestAStepLooksAtNoMachineAgain(t *testing.T) {
	r, looks := stepping(t, 10)
	for i := range 5 {
		if next, err := r.step(t.Context()); next != idle || err != nil || *looks > 10 {
			t.Fatalf("step %d: %d, %v, %d machines looked up", i, next, err, *looks)
		}
	}
}

// TestManyRuns: a thousand runs that start in one instant all end, and nothing is kept of them.
func TestManyRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		s.m.quiet = true
		s.f.machines = names(3)
		for i := range 1000 {
			s.m.put(testJob(fmt.Sprint("j", i)), time.Now().Unix())
		}
		s.f.started = func(l *saltpeter.Launch) {
			for i, name := range l.Machines[:2] { // the third never comes
				s.m.set(l.Run, name, saltpeter.Granted)
				s.sched.Contact(saltpeter.TargetRef{Run: l.Run, Target: l.Targets[i]})
				s.m.set(l.Run, name, saltpeter.Started)
				s.m.set(l.Run, name, saltpeter.OK)
			}
		}
		s.lead()
		time.Sleep(60*time.Second + time.Millisecond)
		for i := range 1000 { // once is enough
			s.m.change(func() ([]uint64, bool) { s.m.jobs[fmt.Sprint("j", i)].paused = true; return nil, true })
		}
		synctest.Wait()
		if st := s.sched.Status(); st.Unfinished != 1000 || st.Watched > 3000 || st.Watched < 1000 {
			t.Errorf("at the start %+v", st)
		}
		time.Sleep(61 * time.Second)
		if st := s.sched.Status(); st.Unfinished != 0 || st.Watched != 0 {
			t.Errorf("at the end %+v", st)
		}
		l := s.sched.current.Load()
		if len(l.silence.machines)+len(l.silence.hellos)+len(l.silence.heap.items) > 0 {
			t.Error("something is kept of finished runs")
		}
		s.m.mu.Lock()
		defer s.m.mu.Unlock()
		for num, r := range s.m.runs {
			if r.State != saltpeter.RunFailed || r.targets[2].State != saltpeter.NotStarted {
				t.Fatalf("run %d: %s, %+v", num, r.State, r.targets)
			}
		}
	})
}

// TestALongErrorEndsTheRun: an expression may name thousands of machines, and the error of each master repeats it.
func TestALongErrorEndsTheRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		s.m.put(testJob("j"), time.Now().Unix())
		s.f.resolve = "Invalid compound target: " + strings.Repeat("web-ü.example.com, ", 20_000)
		s.lead()
		time.Sleep(3 * time.Minute)
		r, ok := view{s.m}.Run(1)
		if !ok || r.State != saltpeter.RunLaunchFailed || len(r.Text) > 2*maxReason || !utf8.ValidString(r.Text) || !strings.Contains(r.Text, "Invalid compound target: web-ü") {
			t.Errorf("run is %s: %.100q", r.State, r.Text)
		}
	})
}

// TestStrangersAreUnreachableAtOnce: whom the launcher does not know is not pinged for 20 seconds.
func TestStrangersAreUnreachableAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		defer s.depose()
		s.f.machines = []string{"a", "stranger"}
		s.m.put(testJob("j"), time.Now().Unix())
		s.lead()
		time.Sleep(62 * time.Second) // it is due after 60
		states := map[string]saltpeter.TargetState{}
		view{s.m}.TargetsOf(1, 0, func(t saltpeter.Target) bool { states[t.Machine] = t.State; return true })
		if states["a"] != saltpeter.Launched || states["stranger"] != saltpeter.Unreachable {
			t.Errorf("after two seconds: %v", states)
		}
	})
}
