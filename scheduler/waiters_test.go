package scheduler

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter"
)

// waiters are wrappers that wait on machines.
type waiters struct {
	s  *stage
	mu sync.Mutex
	on map[string]bool // false: it is handed launches, and never asks
}

func (w *waiters) Waits(machine, place string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, here := w.on[machine]
	return here && place == "here"
}

func (w *waiters) Hand(_ context.Context, _ string, l *saltpeter.Launch, run saltpeter.LaunchedRun) (left []uint32) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var to []string
	for i, name := range l.Machines {
		asks, here := w.on[name]
		if !here {
			left = append(left, l.Targets[i])
			continue
		}
		to = append(to, name)
		if asks {
			ref := saltpeter.TargetRef{Run: run.Ref.Run, Target: l.Targets[i]}
			go func() {
				w.s.sched.Came(saltpeter.WrapperInfo{Launch: l.ID, Machine: name})
				w.s.sched.Contact(ref)
				w.s.end(run.Ref.Run, name)
			}()
		}
	}
	if len(to) > 0 {
		w.s.m.noteLocked("hand %d to %s", l.ID, strings.Join(to, " "))
	}
	return left
}

// end has a machine's command start and end well.
func (s *stage) end(run uint64, machine string) {
	for _, state := range []saltpeter.TargetState{saltpeter.Granted, saltpeter.Started, saltpeter.OK} {
		s.m.set(run, machine, state)
	}
}

func (f *launcher) Place(*saltpeter.Job) string { return "here" }

func (f *launcher) Judged(job *saltpeter.Job) bool { return job.TargetType == "grain" }

// Judge says that the data of b alone matches.
func (f *launcher) Judge(ctx context.Context, job *saltpeter.Job, machines []string) ([]string, error) {
	if err := f.trouble(ctx, &f.judge); err != nil {
		return nil, err
	}
	f.m.noteLocked("judge %s for %s", strings.Join(machines, " "), job.Name)
	return []string{"b"}, nil
}

func (f *launcher) Summon(_ context.Context, job *saltpeter.Job, machines []string, _ time.Duration) error {
	f.m.noteLocked("ring %s for %s", strings.Join(machines, " "), job.Name)
	return nil
}

// waitingStage has a job that is due each minute on a and b.
func waitingStage(t *testing.T, on map[string]bool) (*stage, *waiters) {
	s := newStage(t)
	w := &waiters{s: s, on: on}
	s.sched.options.Waiters = w
	s.f.lossy = true
	s.f.started = func(l *saltpeter.Launch) {
		for _, name := range l.Machines {
			s.sched.Came(saltpeter.WrapperInfo{Launch: l.ID, Machine: name})
			go s.end(l.Run, name)
		}
	}
	j := testJob("j")
	j.UseWrapper = true
	s.m.put(j, time.Now().Unix())
	return s, w
}

// byGrain has the machines' own data decide whom the job matches.
func (s *stage) byGrain() {
	j := *s.m.jobs["j"].job
	j.TargetType = "grain"
	s.m.put(&j, time.Now().Unix())
}

// happened gives the log's lines of some kinds, with the second of each.
func happened(s *stage, kinds ...string) string {
	var out []string
	for _, line := range s.m.drain() {
		at, what, _ := strings.Cut(line, " ")
		if slices.ContainsFunc(kinds, func(k string) bool { return strings.HasPrefix(what, k) }) {
			out = append(out, strings.TrimSuffix(strings.TrimSuffix(at, "s"), ".000")+" "+what)
		}
	}
	return strings.Join(out, "\n")
}

func TestWhoWaitsIsHandedLaunches(t *testing.T) {
	for name, c := range map[string]struct {
		on   map[string]bool
		want string
	}{
		"both":        {map[string]bool{"a": true, "b": true}, "+60 hand 10 to a b"},
		"one":         {map[string]bool{"a": true}, "+45 ring b for j\n+60 hand 10 to a\n+60 publish 10 to b"},
		"nobody":      {nil, "+45 ring a b for j\n+60 publish 10 to a b"},
		"one is deaf": {map[string]bool{"a": true, "b": false}, "+60 hand 10 to a b\n+61 publish 10 to b"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, _ := waitingStage(t, c.on)
				defer s.depose()
				s.lead()
				time.Sleep(70 * time.Second)
				if got := happened(s, "ring", "hand", "publish"); got != c.want {
					t.Errorf("got\n%s\nwant\n%s", got, c.want)
				}
			})
		})
	}
}

// Where their own data decides, machines say so before a launch is handed to them; the others get it as ever, and look then.
func TestOwnDataDecides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := waitingStage(t, map[string]bool{"a": true, "b": true})
		defer s.depose()
		s.byGrain()
		s.lead()
		time.Sleep(11*time.Minute + time.Second) // beyond the last tick
		got := happened(s, "judge", "hand", "publish")
		if !strings.HasPrefix(got, "+45 judge a b for j\n+60 hand 10 to b\n+60 publish 10 to a\n") || strings.Count(got, "judge") != 2 || strings.Count(got, "to b") != 11 {
			t.Error(got)
		}
	})
}

// What the settings, the job or the launcher don't want is brought by the launcher alone.
func TestWhoseLaunchesAreNotHandedOver(t *testing.T) {
	for name, change := range map[string]func(s *stage, j *saltpeter.Job){
		"switched off":      func(s *stage, _ *saltpeter.Job) { s.m.settings.NoneWaits = true },
		"token as identity": func(s *stage, _ *saltpeter.Job) { s.m.settings.WrapperIdentity = saltpeter.IdentityToken },
		"no wrapper":        func(_ *stage, j *saltpeter.Job) { j.UseWrapper = false },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, _ := waitingStage(t, map[string]bool{"a": true, "b": true})
				defer s.depose()
				j := *s.m.jobs["j"].job
				change(s, &j)
				s.m.put(&j, time.Now().Unix())
				s.lead()
				time.Sleep(70 * time.Second)
				if got := happened(s, "ring", "hand"); got != "" {
					t.Error(got)
				}
			})
		})
	}
}

// A launcher that takes its time, or is silent, holds up no run whose targets it told before.
func TestTargetsAreMatchedBeforeTheyAreDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := waitingStage(t, nil)
		defer s.depose()
		s.lead()
		time.Sleep(55 * time.Second)
		s.f.mu.Lock()
		s.f.resolve = "hang"
		s.f.mu.Unlock()
		time.Sleep(6 * time.Second)
		if got := happened(s, "publish"); got != "+60 publish 10 to a b" {
			t.Error(got)
		}
	})
}

// TestOwnDataUnderANewLeader: while no master answers, a leader that never heard the machines goes by where the job ran last.
func TestOwnDataUnderANewLeader(t *testing.T) {
	for _, mode := range [][2]string{{"hang", ""}, {"down", ""}, {"", "hang"}, {"", "down"}} { // of matching, and of asking the machines
		synctest.Test(t, func(t *testing.T) {
			s, _ := waitingStage(t, map[string]bool{"a": true, "b": true})
			defer s.depose()
			s.byGrain()
			s.f.started = func(l *saltpeter.Launch) { // a says that its own data does not match
				s.sched.Came(saltpeter.WrapperInfo{Launch: l.ID, Machine: "a"})
				go s.m.set(l.Run, "a", saltpeter.Unmatched)
			}
			s.lead()
			time.Sleep(65 * time.Second)
			s.depose()
			s.f.mu.Lock()
			s.f.resolve, s.f.judge, s.f.publish = mode[0], mode[1], "salt is down"
			s.f.mu.Unlock()
			s.lead()
			time.Sleep(5 * time.Minute)
			want := "+60 hand 10 to b"
			for i := 2; i <= 6; i++ {
				want += fmt.Sprintf("\n+%d hand %d to b", 60*i, 10*i)
			}
			if got := happened(s, "hand"); got != want {
				t.Errorf("%s: got\n%s", mode, got)
			}
			s.m.mu.Lock()
			defer s.m.mu.Unlock()
			// Where a master still says that a matches, it is waited for.
			if st := s.m.runs[4].State; mode[0] != "" && st != saltpeter.RunOK {
				t.Errorf("%s: run 4 is %s", mode, st)
			}
		})
	}
}

// TestAllMastersAreSilent: jobs go on on machines where wrappers wait, without a tick that is late, also under a new leader. Where none
// waits nothing can start, and the run says so as before.
func TestAllMastersAreSilent(t *testing.T) {
	for _, waits := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s, w := waitingStage(t, map[string]bool{"a": true, "b": true})
			defer s.depose()
			s.lead()
			time.Sleep(65 * time.Second)
			s.f.mu.Lock()
			s.f.resolve, s.f.publish = "hang", "salt is down"
			s.f.mu.Unlock()
			if !waits {
				w.mu.Lock()
				clear(w.on)
				w.mu.Unlock()
			}
			time.Sleep(5 * time.Minute)
			s.depose()
			s.f.mu.Lock()
			s.f.resolve = "down"
			s.f.mu.Unlock()
			s.lead()
			time.Sleep(5 * time.Minute)
			var want []string
			for i := range 11 {
				want = append(want, fmt.Sprintf("+%d hand %d to a b", 60*(i+1), 10*(i+1)))
			}
			if !waits {
				want = want[:1]
			}
			if got := happened(s, "hand"); got != strings.Join(want, "\n") {
				t.Errorf("waits %t: got\n%s", waits, got)
			}
			s.m.mu.Lock()
			defer s.m.mu.Unlock()
			if st := s.m.runs[3].State; waits != (st == saltpeter.RunOK) || !waits && st != saltpeter.RunLaunchFailed {
				t.Errorf("waits %t: run 3 is %s", waits, st)
			}
		})
	}
}

// What was launched on a machine and nobody asked for is handed to the wrapper that comes.
func TestWrapperThatComesLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, w := waitingStage(t, map[string]bool{"a": true})
		defer s.depose()
		s.f.publish = "salt is down"
		s.lead()
		time.Sleep(65 * time.Second)
		w.mu.Lock()
		w.on["b"] = true
		w.mu.Unlock()
		s.sched.Awaited([]string{"b", "a", "c"})
		time.Sleep(time.Second)
		if got := happened(s, "hand"); got != "+60 hand 10 to a\n+65 hand 10 to b" {
			t.Error(got)
		}
		s.m.mu.Lock()
		defer s.m.mu.Unlock()
		if st := s.m.runs[1].State; st != saltpeter.RunOK {
			t.Errorf("the run is %s", st)
		}
	})
}

// A machine on which no wrapper comes to wait is rung for ever less often.
func TestRingsInVain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := waitingStage(t, map[string]bool{"a": true})
		defer s.depose()
		s.lead()
		time.Sleep(3 * time.Hour)
		rings := strings.Count(happened(s, "ring"), "ring b for j")
		if rings < 6 || rings > 10 {
			t.Errorf("rung %d times in three hours", rings)
		}
	})
}
