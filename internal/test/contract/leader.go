package contract

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter"
)

// Leader is the interface through which the leader's scheduler changes the replicated state.
type Leader interface {
	Claim(ctx context.Context, claims []saltpeter.Claim) ([]saltpeter.ClaimResult, error)
	SetTargets(ctx context.Context, run uint64, machines []saltpeter.ResolvedMachine) error
	SetTargetsAndLaunch(
		ctx context.Context, run uint64, machines []saltpeter.ResolvedMachine,
	) (*saltpeter.Launch, error)
	LaunchBatch(ctx context.Context, run uint64, batch int) (*saltpeter.Launch, error)
	EndTargets(ctx context.Context, run uint64, ends []saltpeter.TargetEnd) error
	EndRun(ctx context.Context, run uint64, state saltpeter.RunState, text string) error
	PullMarks(ctx context.Context, tick int64) error
}

// StateView is the interface through which the scheduler reads the replicated state.
type StateView interface {
	Run(num uint64) (*saltpeter.Run, bool)
	TargetsOf(run uint64, from uint32, yield func(saltpeter.Target) bool)
}

// TestLeader checks that an implementation of the replicated state behaves as the scheduler expects. newLeader must
// create a state in which job j has just become active. It returns the state's Leader, and a function that reads the
// state's current view.
func TestLeader(t *testing.T, newLeader func(t *testing.T, j *saltpeter.Job) (Leader, func() StateView)) {
	synctest.Test(t, func(t *testing.T) {
		job := &saltpeter.Job{
			Name:            "j",
			Targets:         []string{"*"},
			TargetType:      "glob",
			UseWrapper:      true,
			Start:           saltpeter.StartClaim,
			AllowOverlap:    true,
			NumberOfTargets: 2,
			Schedule:        saltpeter.Schedule{Sec: "*", Min: "*", Hour: "*", Dom: "*", Mon: "*", Dow: "*", Year: "*"},
		}
		encoded, err := job.Encode()
		if err != nil {
			t.Fatal(err)
		}
		leader, view := newLeader(t, job)
		startUnix := time.Now().Unix()
		time.Sleep(time.Minute)
		// The steps refer to runs by their index in runs, because a skipped start may use up a run number.
		runs := []uint64{0}
		claim := func(c saltpeter.Claim) string {
			c.Job = "j"
			c.Tick = startUnix + c.Tick
			c.Cause = saltpeter.CauseTick
			if c.Last != 0 {
				c.Last += startUnix
			}
			if c.Digest == (saltpeter.Digest{}) {
				c.Digest = saltpeter.DigestOf(encoded)
			}
			got, err := leader.Claim(t.Context(), []saltpeter.Claim{c})
			if err != nil || len(got) != 1 {
				return fmt.Sprint(got, err)
			}
			outcomes := []string{"", "run", "skipped", "decided", "stale", "early"}
			if !slices.Contains(runs, got[0].Run) {
				runs = append(runs, got[0].Run)
			}
			return fmt.Sprint(outcomes[got[0].Outcome], " ", slices.Index(runs, got[0].Run))
		}
		describeRun := func(run int, err error) string {
			if err != nil {
				return err.Error()
			}
			r, _ := view().Run(runs[run])
			text := r.State.String()
			view().TargetsOf(runs[run], 0, func(target saltpeter.Target) bool {
				text += " " + target.Machine + ":" + target.State.String()
				return true
			})
			return text
		}
		setTargets := func(run int, machines ...saltpeter.ResolvedMachine) string {
			return describeRun(run, leader.SetTargets(t.Context(), runs[run], machines))
		}
		var ids []saltpeter.LaunchID
		launch := func(run, batch int) string {
			got, err := leader.LaunchBatch(t.Context(), runs[run], batch)
			switch {
			case err != nil:
				return string(saltpeter.CodeOf(err))
			case got == nil:
				return "none"
			}
			ids = append(ids, got.ID)
			return strings.Join(got.Machines, " ")
		}
		setTargetsAndLaunch := func(run int, machines ...saltpeter.ResolvedMachine) string {
			got, err := leader.SetTargetsAndLaunch(t.Context(), runs[run], machines)
			if got == nil {
				return "no launch; " + describeRun(run, err)
			}
			return strings.Join(got.Machines, " ") + "; " + describeRun(run, err)
		}
		endTarget := func(run int, e saltpeter.TargetEnd) string {
			return describeRun(run, leader.EndTargets(t.Context(), runs[run], []saltpeter.TargetEnd{e}))
		}
		for i, step := range []struct{ got, want string }{
			{claim(saltpeter.Claim{Tick: 10}), "run 1"},
			{claim(saltpeter.Claim{Tick: 10}), "run 1"},
			{claim(saltpeter.Claim{Tick: 9}), "decided 0"},
			{claim(saltpeter.Claim{Tick: 11, Digest: saltpeter.Digest{1}}), "stale 0"},
			{claim(saltpeter.Claim{Tick: 61}), "early 0"},
			{claim(saltpeter.Claim{Tick: 12, Last: 20, Count: 9, Skip: saltpeter.SkipMissed}), "skipped 0"},
			{claim(saltpeter.Claim{Tick: 20}), "skipped 0"},
			{claim(saltpeter.Claim{Tick: 21}), "run 2"},
			{claim(saltpeter.Claim{Tick: 22}), "run 3"},
			{claim(saltpeter.Claim{Tick: 60}), "run 4"},
			{fmt.Sprint(leader.PullMarks(t.Context(), startUnix+20)), "<nil>"},
			{claim(saltpeter.Claim{Tick: 21}), "run 2"},
			{claim(saltpeter.Claim{Tick: 60}), "run 4"},
			{claim(saltpeter.Claim{Tick: 59}), "decided 0"},

			{launch(1, 0), "none"},
			{setTargets(1, saltpeter.ResolvedMachine{Machine: "a", Up: true}, saltpeter.ResolvedMachine{Machine: "b"},
				saltpeter.ResolvedMachine{Machine: "c", Up: true}, saltpeter.ResolvedMachine{Machine: "d", Up: true}),
				"running a:waiting c:waiting"},
			{setTargets(1, saltpeter.ResolvedMachine{Machine: "e", Up: true}), "running a:waiting c:waiting"},
			{launch(1, 0), "a c"},
			{launch(1, 0), "a c"},
			{launch(1, 1), "conflict"}, // the first batch has not finished
			{endTarget(1, saltpeter.TargetEnd{Target: 0, From: saltpeter.Waiting, State: saltpeter.Unreachable}),
				"running a:launched c:launched"},
			{endTarget(1, saltpeter.TargetEnd{Target: 0, From: saltpeter.Launched, State: saltpeter.NotStarted}),
				"running a:not-started c:launched"},
			{endTarget(1, saltpeter.TargetEnd{Target: 0, From: saltpeter.Launched, State: saltpeter.Unreachable}),
				"running a:not-started c:launched"},
			{launch(1, 1), "conflict"},
			{endTarget(1, saltpeter.TargetEnd{Target: 1, From: saltpeter.Launched, State: saltpeter.Unreachable}),
				"failed a:not-started c:unreachable"},
			{describeRun(1, leader.EndRun(t.Context(), runs[1], saltpeter.RunNoTargets, "")),
				"failed a:not-started c:unreachable"},

			{setTargets(2, saltpeter.ResolvedMachine{Machine: "a", Up: true}, saltpeter.ResolvedMachine{Machine: "b"}),
				"running a:waiting b:unreachable"},
			{describeRun(3, leader.EndRun(t.Context(), runs[3], saltpeter.RunNoTargets, "")), "no-targets"},
			{setTargets(3, saltpeter.ResolvedMachine{Machine: "a", Up: true}), "no-targets"},
			{setTargetsAndLaunch(3, saltpeter.ResolvedMachine{Machine: "a", Up: true}), "no launch; no-targets"},

			{setTargetsAndLaunch(4, saltpeter.ResolvedMachine{Machine: "a", Up: true},
				saltpeter.ResolvedMachine{Machine: "b"}), "a; running a:launched b:unreachable"},
		} {
			if step.got != step.want {
				t.Errorf("step %d: %q, want %q", i+1, step.got, step.want)
			}
		}
		if len(ids) != 2 || ids[0] != ids[1] {
			t.Errorf("launch IDs = %v, want the same ID for both launches of the batch", ids)
		}
	})
}
