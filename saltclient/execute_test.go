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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// executing joins masters of a fleet whose minions execute.
func executing(fakes ...*salttest.Fake) *saltclient.Masters {
	last := saltpeter.LaunchID(0)
	return saltclient.NewMasters(saltclient.Options{Logger: slog.New(slog.DiscardHandler),
		QuestionID: func([]string) saltpeter.LaunchID { last++; return last },
		Masters: func() []saltclient.Master {
			var out []saltclient.Master
			for _, f := range fakes {
				out = append(out, f)
			}
			return out
		}})
}

// Every fault of a publish, with two masters: nobody executes twice, and who is said not to have been reached has not.
func TestExecuteOnce(t *testing.T) {
	for what, c := range map[string]struct {
		fault     salttest.Fault
		done      int // of minions a and b
		unreached int
	}{
		"none":             {salttest.Fault{}, 2, 0},
		"certainly failed": {salttest.Fault{Ops: []string{"publish"}, Err: saltclient.ErrUnreachable}, 2, 0},
		"denied":           {salttest.Fault{Ops: []string{"publish"}, Err: saltclient.ErrDenied}, 2, 0},
		"resolve failed":   {salttest.Fault{Ops: []string{"resolve"}, Err: saltclient.ErrUnreachable}, 2, 0},
		"resolve hangs":    {salttest.Fault{Ops: []string{"resolve"}, Hang: true}, 2, 0}, // there is time for the other
		"doubtful, gone":   {salttest.Fault{Ops: []string{"publish"}, Err: saltclient.ErrOutcomeUnknown}, 0, 0},
		"doubtful, there":  {salttest.Fault{Ops: []string{"publish"}, Err: saltclient.ErrOutcomeUnknown, Delivered: true}, 2, 0},
		"hangs, there":     {salttest.Fault{Ops: []string{"publish"}, Hang: true, Delivered: true}, 2, 0},
		"empty, there":     {salttest.Fault{Ops: []string{"publish"}, Empty: true, Delivered: true}, 2, 0},
		"empty, gone":      {salttest.Fault{Ops: []string{"publish"}, Empty: true}, 0, 0},
		"slow":             {salttest.Fault{Ops: []string{"publish"}, After: 3 * time.Second}, 2, 0}, // refused as too old, and
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fleet := salttest.NewFleet("a", "b")
				one, two := fleet.Master("one"), fleet.Master("two")
				one.Fail(c.fault)
				launch := &saltpeter.Launch{ID: 7_000_000_000_000_000, Job: "j", RunID: "j_1", Machines: []string{"a", "b", "ghost"}}
				until := time.Now().Add(2 * time.Second)
				if what == "slow" {
					c.done, c.unreached = 0, 2
				}
				unreached, err := executing(one, two).Execute(t.Context(), launch, &saltpeter.Job{Command: "true"}, until)
				if len(unreached) != c.unreached+1 || !slices.Contains(unreached, "ghost") {
					t.Errorf("unreached %v, %v", unreached, err)
				}
				inDoubt := strings.Contains(what, "gone") || strings.Contains(what, "there")
				if n := two.Calls("publish"); inDoubt && n > 0 { // minions may have forgotten the id, and would do it again
					t.Errorf("%d publishes by the second master", n)
				}
				done := fleet.Executions(launch.ID)
				if len(done) != c.done || done["a"] > 1 || done["b"] > 1 {
					t.Errorf("executions %v, want %d", done, c.done)
				}
			})
		})
	}
}

// More is due at once than the limits let through in time. What they hold up is not published, and says nothing of the master.
func TestExecutionsBeyondTheLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := salttest.NewFleet("a")
		one := fleet.Master("one")
		m := executing(one)
		var g sync.WaitGroup
		var late atomic.Int64
		began := time.Now()
		for i := range 1000 {
			g.Go(func() {
				launch := &saltpeter.Launch{ID: saltpeter.LaunchID(1_000_000 + i), Machines: []string{"a"}}
				left, _ := m.Execute(t.Context(), launch, &saltpeter.Job{Command: "true"}, began.Add(2*time.Second))
				late.Add(int64(len(left)))
			})
		}
		g.Wait()
		if n := int(late.Load()); n < 400 || n+one.Calls("publish") != 1000 || time.Since(began) > 2*time.Second {
			t.Errorf("%d were too late, %d published, after %s", n, one.Calls("publish"), time.Since(began))
		}
		if s := m.States()[0]; s.Failing != "" {
			t.Errorf("the master, which is well, is said to fail: %s", s.Failing)
		}
	})
}

func TestExecutionArguments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := salttest.NewFleet("a")
		var got saltclient.Publication
		fleet.Does(func(_ string, p *saltclient.Publication) saltclient.Return {
			got = *p
			return saltclient.Return{Success: true}
		})
		until := time.Now().Add(time.Second)
		job := &saltpeter.Job{Command: "echo $HOME | cat", Cwd: "/srv", User: "web", Timeout: 1500 * time.Millisecond, Env: map[string]string{"X": "secret"}}
		launch := &saltpeter.Launch{ID: 9, Job: "j", RunID: "j_1", Machines: []string{"a"}}
		job.Parameters, job.Env["COLOR"], job.Env["SIZE"] = map[string]string{"COLOR": ".*", "SIZE": ".*"}, "blue", "1"
		launch.Variables = map[string]string{"SIZE": "2", "SP_AFTER": "a_1"}
		if left, err := executing(fleet.Master("m")).Execute(t.Context(), launch, job, until); len(left) > 0 || err != nil {
			t.Fatal(left, err)
		}
		want := saltclient.Publication{ID: 9, Target: saltclient.Expression{Type: "list", Text: []string{"a"}}, Function: "cmd.run_all", Deadline: until,
			Kwargs: map[string]any{"cmd": "echo $HOME | cat", "cwd": "/srv", "runas": "web", "timeout": 2, "python_shell": true, "shell": "/bin/sh",
				"redirect_stderr": true, "output_loglevel": "quiet",
				"env": map[string]string{"SP_JOB_NAME": "j", "SP_JOB_INSTANCE_NAME": "j_1",
					"COLOR": "blue", "SIZE": "2", "SP_AFTER": "a_1"}}}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}
	})
}

// What minions return is found at whichever master it came to, also while another one hangs.
func TestReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := salttest.NewFleet("a", "b", "c", "d")
		fleet.Does(func(minion string, _ *saltclient.Publication) saltclient.Return {
			return map[string]saltclient.Return{
				"a": {Success: true, Stdout: "hi\n"},
				"b": {Code: 7, Stdout: "no\n"},
				"c": {Code: 1, TimedOut: true, Success: true, Stdout: "Timed out"},
				"d": {Refused: "ERROR: User 'x' is not available\nmore"},
			}[minion]
		})
		fleet.Change("b", func(m *salttest.Minion) { m.Masters, m.Doubled = []string{"two"}, true })
		one, two := fleet.Master("one"), fleet.Master("two")
		launch := &saltpeter.Launch{ID: 9, Machines: []string{"a", "b", "c", "d"}}
		m := executing(one, two)
		if left, err := m.Execute(t.Context(), launch, &saltpeter.Job{}, time.Now().Add(time.Second)); len(left) > 0 || err != nil {
			t.Fatal(left, err)
		}
		want := []saltpeter.Returned{
			{Machine: "a", Output: []byte("hi\n")},
			{Machine: "c", Output: []byte("Timed out"), Code: 1, TimedOut: true},
			{Machine: "d", Output: []byte("ERROR: User 'x' is not available\nmore"), Code: 1, Text: "salt: ERROR: User 'x' is not available"},
		}
		// b listens to the second master alone, and it is not known: nobody is asked twice, so it stays silent.
		two.Fail(salttest.Fault{Hang: true})
		began := time.Now()
		got, err := m.Returned(t.Context(), launch, &saltpeter.Job{})
		if err != nil || fmt.Sprint(got) != fmt.Sprint(want) || time.Since(began) > time.Second {
			t.Errorf("%s: %v\n got %v\nwant %v", time.Since(began), err, got, want)
		}
		one.Fail(salttest.Fault{Err: saltclient.ErrUnreachable})
		if _, err := m.Returned(t.Context(), launch, &saltpeter.Job{}); err == nil {
			t.Error("no master could tell, and it is no error")
		}
	})
}

func TestRunningAndStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := salttest.NewFleet("a", "b", "c", "d")
		var asked []string
		fleet.Does(func(minion string, p *saltclient.Publication) saltclient.Return {
			if minion == "a" {
				asked = append(asked, fmt.Sprint(p.Function, p.Kwargs))
			}
			return saltclient.Return{Success: true, Stdout: map[string]string{"a": `{"pid": 5}`, "b": "{}"}[minion]}
		})
		fleet.Change("c", func(m *salttest.Minion) { m.Down = true })
		one := fleet.Master("one")
		m, launch := executing(one), &saltpeter.Launch{ID: saltpeter.LaunchIDAt(time.Now())}
		got, err := m.Running(timeout(t, 3*time.Second), launch, []string{"a", "b", "c", "d"})
		if err != nil || !slices.Equal(got, []string{"a"}) {
			t.Errorf("running %v, %v", got, err)
		}
		for _, hard := range []bool{false, true} {
			if err := m.Stop(timeout(t, 3*time.Second), launch, []string{"a"}, hard); err != nil {
				t.Error(err)
			}
		}
		jid := "map[jid:" + launch.ID.String() + "]"
		if want := []string{"saltutil.find_job" + jid, "saltutil.term_job" + jid, "saltutil.kill_job" + jid}; !slices.Equal(asked, want) {
			t.Errorf("asked %v, want %v", asked, want)
		}
		one.Fail(salttest.Fault{Err: saltclient.ErrUnreachable})
		if _, err := m.Running(timeout(t, time.Second), launch, []string{"a"}); err == nil {
			t.Error("nobody could be asked, and it is no error")
		}
	})
}

// More machines than one list takes are asked all the same, also where one of the first is down and leaves no time for a second question.
func TestManyAreAskedBesideOneThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := salttest.NewFleet()
		fleet.Does(func(string, *saltclient.Publication) saltclient.Return {
			return saltclient.Return{Stdout: `{"pid": 5}`}
		})
		all := make([]string, 450)
		for i := range all {
			all[i] = fmt.Sprintf("m%03d", i)
			fleet.Change(all[i], func(m *salttest.Minion) { m.Down = i == 0 })
		}
		one := fleet.Master("one")
		m, launch := executing(one), &saltpeter.Launch{ID: saltpeter.LaunchIDAt(time.Now())}
		if got, err := m.Running(timeout(t, 15*time.Second), launch, all); err != nil || !slices.Equal(got, all[1:]) {
			t.Errorf("%d run it, %v", len(got), err)
		}
		if err := m.Stop(timeout(t, 2*time.Second), launch, all, false); err != nil || len(fleet.Executions(2)) != len(all)-1 {
			t.Errorf("%d were told to end it, %v", len(fleet.Executions(2)), err)
		}
		one.Fail(salttest.Fault{Ops: []string{"publish"}, Calls: 1, Err: saltclient.ErrUnreachable})
		if got, err := m.Running(timeout(t, 15*time.Second), launch, all); err == nil {
			t.Errorf("one list could not be asked, and it is no error: %d run it", len(got))
		}
	})
}

func timeout(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}
