package saltclient_test

import (
	"context"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// newExecutingMasters returns Masters for the given fakes, configured to run jobs without the wrapper.
func newExecutingMasters(fakes ...*salttest.FakeMaster) *saltclient.Masters {
	lastID := model.LaunchID(0)
	return saltclient.NewMasters(saltclient.Options{Logger: slog.New(slog.DiscardHandler),
		NewSaltJobID: func([]string) model.LaunchID { lastID++; return lastID },
		Masters: func() []saltclient.Master {
			var out []saltclient.Master
			for _, f := range fakes {
				out = append(out, f)
			}
			return out
		}})
}

// With two masters and any fault on the first, no minion runs the command twice, and no minion that is reported as
// unreached has run it.
func TestExecuteAtMostOnce(t *testing.T) {
	for name, c := range map[string]struct {
		fault         salttest.Fault
		wantExecuted  int // how many of the minions a and b run the command
		wantUnreached int
	}{
		"none":             {salttest.Fault{}, 2, 0},
		"certainly failed": {salttest.Fault{Ops: []string{"publish"}, Err: saltclient.ErrUnreachable}, 2, 0},
		"denied":           {salttest.Fault{Ops: []string{"publish"}, Err: saltclient.ErrDenied}, 2, 0},
		"resolve failed":   {salttest.Fault{Ops: []string{"resolve"}, Err: saltclient.ErrUnreachable}, 2, 0},
		// Enough time is left for the second master.
		"resolve hangs":  {salttest.Fault{Ops: []string{"resolve"}, Hang: true}, 2, 0},
		"doubtful, gone": {salttest.Fault{Ops: []string{"publish"}, Err: saltclient.ErrOutcomeUnknown}, 0, 0},
		"doubtful, there": {salttest.Fault{
			Ops: []string{"publish"}, Err: saltclient.ErrOutcomeUnknown, Delivered: true,
		}, 2, 0},
		"hangs, there": {salttest.Fault{Ops: []string{"publish"}, Hang: true, Delivered: true}, 2, 0},
		"empty, there": {salttest.Fault{Ops: []string{"publish"}, EmptyResponse: true, Delivered: true}, 2, 0},
		"empty, gone":  {salttest.Fault{Ops: []string{"publish"}, EmptyResponse: true}, 0, 0},
		// The publish misses its deadline, so the loop below overrides the expected counts.
		"slow": {salttest.Fault{Ops: []string{"publish"}, Delay: 3 * time.Second}, 2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fleet := salttest.NewFleet("a", "b")
				one, two := fleet.NewMaster("one"), fleet.NewMaster("two")
				one.InjectFault(c.fault)
				launch := &model.Launch{
					ID: 7_000_000_000_000_000, Job: "j", RunID: "j_1", Machines: []string{"a", "b", "ghost"},
				}
				deadline := time.Now().Add(2 * time.Second)
				if name == "slow" {
					c.wantExecuted, c.wantUnreached = 0, 2
				}
				unreached, err := newExecutingMasters(one, two).Execute(t.Context(), launch,
					&model.Job{Command: "true"}, deadline)
				if len(unreached) != c.wantUnreached+1 || !slices.Contains(unreached, "ghost") {
					t.Errorf("unreached = %v, %v, want ghost plus wantUnreached others", unreached, err)
				}
				outcomeUnknown := strings.Contains(name, "gone") || strings.Contains(name, "there")
				// Minions may have forgotten the job ID, and would then run the command again.
				if n := two.CallCount("publish"); outcomeUnknown && n > 0 {
					t.Errorf("the second master published %d times after an unknown outcome, want 0", n)
				}
				executions := fleet.Executions(launch.ID)
				if len(executions) != c.wantExecuted || executions["a"] > 1 || executions["b"] > 1 {
					t.Errorf("executions %v, want %d", executions, c.wantExecuted)
				}
			})
		})
	}
}

// More executions are due than the rate limit allows before their deadline. The excess ones are not published, and the
// master is not marked as failing.
func TestExecuteOverRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := salttest.NewFleet("a")
		one := fleet.NewMaster("one")
		m := newExecutingMasters(one)
		var wg sync.WaitGroup
		var late atomic.Int64
		start := time.Now()
		for i := range 1000 {
			wg.Go(func() {
				launch := &model.Launch{ID: model.LaunchID(1_000_000 + i), Machines: []string{"a"}}
				unreached, _ := m.Execute(t.Context(), launch, &model.Job{Command: "true"},
					start.Add(2*time.Second))
				late.Add(int64(len(unreached)))
			})
		}
		wg.Wait()
		if n := int(late.Load()); n < 400 || n+one.CallCount("publish") != 1000 || time.Since(start) > 2*time.Second {
			t.Errorf("%d late, %d published after %s; want at least 400 late, 1000 in total, within 2s",
				n, one.CallCount("publish"), time.Since(start))
		}
		if s := m.States()[0]; s.ErrText != "" {
			t.Errorf("a healthy master is reported as failing: %s", s.ErrText)
		}
	})
}

func TestExecutePublication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := salttest.NewFleet("a")
		var got saltclient.Publication
		fleet.OnExecute(func(_ string, p *saltclient.Publication) saltclient.Return {
			got = *p
			return saltclient.Return{Success: true}
		})
		deadline := time.Now().Add(time.Second)
		job := &model.Job{
			Command: "echo $HOME | cat",
			Cwd:     "/srv",
			User:    "web",
			Timeout: 1500 * time.Millisecond,
			Env:     map[string]string{"X": "secret"},
		}
		launch := &model.Launch{ID: 9, Job: "j", RunID: "j_1", Machines: []string{"a"}}
		job.Parameters = map[string]string{"COLOR": ".*", "SIZE": ".*"}
		job.Env["COLOR"] = "blue"
		job.Env["SIZE"] = "1"
		launch.Variables = map[string]string{"SIZE": "2", "SP_AFTER": "a_1"}
		unreached, err := newExecutingMasters(fleet.NewMaster("m")).Execute(t.Context(), launch, job, deadline)
		if len(unreached) > 0 || err != nil {
			t.Fatal(unreached, err)
		}
		want := saltclient.Publication{
			ID:       9,
			Target:   saltclient.TargetExpression{Type: "list", Text: []string{"a"}},
			Function: "cmd.run_all",
			Deadline: deadline,
			Kwargs: map[string]any{
				"cmd":             "echo $HOME | cat",
				"cwd":             "/srv",
				"runas":           "web",
				"timeout":         2,
				"python_shell":    true,
				"shell":           "/bin/sh",
				"redirect_stderr": true,
				"output_loglevel": "quiet",
				"env": map[string]string{"SP_JOB_NAME": "j", "SP_JOB_INSTANCE_NAME": "j_1",
					"COLOR": "blue", "SIZE": "2", "SP_AFTER": "a_1"},
			},
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}
	})
}

// Returned finds the returns on any master, even while another master hangs.
func TestReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := salttest.NewFleet("a", "b", "c", "d")
		fleet.OnExecute(func(minion string, _ *saltclient.Publication) saltclient.Return {
			return map[string]saltclient.Return{
				"a": {Success: true, Stdout: "hi\n"},
				"b": {Code: 7, Stdout: "no\n"},
				"c": {Code: 1, TimedOut: true, Success: true, Stdout: "Timed out"},
				"d": {SaltError: "ERROR: User 'x' is not available\nmore"},
			}[minion]
		})
		fleet.UpdateMinion("b", func(m *salttest.Minion) { m.Masters, m.DuplicateReplies = []string{"two"}, true })
		one, two := fleet.NewMaster("one"), fleet.NewMaster("two")
		launch := &model.Launch{ID: 9, Machines: []string{"a", "b", "c", "d"}}
		m := newExecutingMasters(one, two)
		unreached, err := m.Execute(t.Context(), launch, &model.Job{}, time.Now().Add(time.Second))
		if len(unreached) > 0 || err != nil {
			t.Fatal(unreached, err)
		}
		want := []model.WrapperlessResult{
			{Machine: "a", Output: []byte("hi\n")},
			{Machine: "c", Output: []byte("Timed out"), Code: 1, TimedOut: true},
			{
				Machine: "d",
				Output:  []byte("ERROR: User 'x' is not available\nmore"),
				Code:    1,
				Text:    "salt: ERROR: User 'x' is not available",
			},
		}
		// b listens only to the second master, but Masters does not know that. Execute never publishes twice, so b has
		// no return.
		two.InjectFault(salttest.Fault{Hang: true})
		start := time.Now()
		got, err := m.FetchResults(t.Context(), launch, &model.Job{})
		if err != nil || fmt.Sprint(got) != fmt.Sprint(want) || time.Since(start) > time.Second {
			t.Errorf("Returned took %s (want at most 1s), error %v\n got %v\nwant %v",
				time.Since(start), err, got, want)
		}
		one.InjectFault(salttest.Fault{Err: saltclient.ErrUnreachable})
		if _, err := m.FetchResults(t.Context(), launch, &model.Job{}); err == nil {
			t.Error("Returned succeeded although no master answered")
		}
	})
}

func TestRunningAndStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := salttest.NewFleet("a", "b", "c", "d")
		var calls []string
		fleet.OnExecute(func(minion string, p *saltclient.Publication) saltclient.Return {
			if minion == "a" {
				calls = append(calls, fmt.Sprint(p.Function, p.Kwargs))
			}
			return saltclient.Return{Success: true, Stdout: map[string]string{"a": `{"pid": 5}`, "b": "{}"}[minion]}
		})
		fleet.UpdateMinion("c", func(m *salttest.Minion) { m.Down = true })
		one := fleet.NewMaster("one")
		m, launch := newExecutingMasters(one), &model.Launch{ID: model.LaunchIDAt(time.Now())}
		got, err := m.FindRunning(timeoutContext(t, 3*time.Second), launch, []string{"a", "b", "c", "d"})
		if err != nil || !slices.Equal(got, []string{"a"}) {
			t.Errorf("Running = %v, %v, want [a]", got, err)
		}
		for _, hard := range []bool{false, true} {
			if err := m.Stop(timeoutContext(t, 3*time.Second), launch, []string{"a"}, hard); err != nil {
				t.Error(err)
			}
		}
		jid := "map[jid:" + launch.ID.String() + "]"
		want := []string{"saltutil.find_job" + jid, "saltutil.term_job" + jid, "saltutil.kill_job" + jid}
		if !slices.Equal(calls, want) {
			t.Errorf("calls = %v, want %v", calls, want)
		}
		one.InjectFault(salttest.Fault{Err: saltclient.ErrUnreachable})
		if _, err := m.FindRunning(timeoutContext(t, time.Second), launch, []string{"a"}); err == nil {
			t.Error("Running succeeded although no master was reachable")
		}
	})
}

// Running and Stop must reach more machines than fit in one list, even if a machine in the first list is down and uses
// up all the time.
func TestRunningAndStopWithSeveralLists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := salttest.NewFleet()
		fleet.OnExecute(func(string, *saltclient.Publication) saltclient.Return {
			return saltclient.Return{Stdout: `{"pid": 5}`}
		})
		all := make([]string, 450)
		for i := range all {
			all[i] = fmt.Sprintf("m%03d", i)
			fleet.UpdateMinion(all[i], func(m *salttest.Minion) { m.Down = i == 0 })
		}
		one := fleet.NewMaster("one")
		m, launch := newExecutingMasters(one), &model.Launch{ID: model.LaunchIDAt(time.Now())}
		if got, err := m.FindRunning(timeoutContext(t, 15*time.Second), launch, all); err != nil ||
			!slices.Equal(got, all[1:]) {
			t.Errorf("Running = %d minions, %v, want all but the one that is down", len(got), err)
		}
		if err := m.Stop(timeoutContext(t, 2*time.Second), launch, all, false); err != nil ||
			len(fleet.Executions(2)) != len(all)-1 {
			t.Errorf("Stop reached %d minions, %v, want all but the one that is down", len(fleet.Executions(2)), err)
		}
		one.InjectFault(salttest.Fault{Ops: []string{"publish"}, Calls: 1, Err: saltclient.ErrUnreachable})
		if got, err := m.FindRunning(timeoutContext(t, 15*time.Second), launch, all); err == nil {
			t.Errorf("Running = %d minions, want an error because one publish failed", len(got))
		}
	})
}

func timeoutContext(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}
