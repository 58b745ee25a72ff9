package contract

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// Leader is the interface through which the scheduler changes the replicated state while its node leads the cluster.
type Leader interface {
	Claim(ctx context.Context, claims []model.Claim) ([]model.ClaimResult, error)
	SetTargets(ctx context.Context, run uint64, machines []model.ResolvedMachine) error
	SetTargetsAndLaunch(
		ctx context.Context, run uint64, machines []model.ResolvedMachine,
	) (*model.Launch, error)
	LaunchBatch(ctx context.Context, run uint64, batch int) (*model.Launch, error)
	EndTargets(ctx context.Context, run uint64, ends []model.TargetEnd) error
	EndRun(ctx context.Context, run uint64, state model.RunState, text string) error
	RewindSchedules(ctx context.Context, tick int64) error
}

// StateView is the interface through which the scheduler reads the replicated state.
type StateView interface {
	Run(num uint64) (*model.Run, bool)
	TargetsOf(run uint64, from uint32, yield func(model.Target) bool)
}

// TestLeader checks that an implementation of the replicated state behaves as the scheduler expects. newLeader must
// create a state in which job j has just become active. It returns the state's Leader, and a function that reads the
// state's current view.
func TestLeader(t *testing.T, newLeader func(t *testing.T, j *model.Job) (Leader, func() StateView)) {
	synctest.Test(t, func(t *testing.T) {
		// The job is due every second, and each run uses two of the machines.
		job := &model.Job{
			Name:            "j",
			Targets:         []string{"*"},
			TargetType:      "glob",
			UseWrapper:      true,
			StartMode:       model.StartClaim,
			AllowOverlap:    true,
			NumberOfTargets: 2,
			Schedule:        model.Schedule{Sec: "*", Min: "*", Hour: "*", Dom: "*", Mon: "*", Dow: "*", Year: "*"},
		}
		encoded, err := job.Encode()
		if err != nil {
			t.Fatal(err)
		}

		leader, view := newLeader(t, job)
		d := &leaderDriver{
			ctx:       t.Context(),
			leader:    leader,
			view:      view,
			jobDigest: model.DigestOf(encoded),
			startUnix: time.Now().Unix(),
			runs:      []uint64{0},
		}
		time.Sleep(time.Minute) // the first 60 scheduled times can now be claimed

		// Building the steps makes the calls, in order. The loop only compares the results.
		for i, step := range slices.Concat(claimSteps(d), launchSteps(d)) {
			if step.got != step.want {
				t.Errorf("step %d: %q, want %q", i+1, step.got, step.want)
			}
		}
		if len(d.launchIDs) != 2 || d.launchIDs[0] != d.launchIDs[1] {
			t.Errorf("launch IDs = %v, want the same ID for both launches of the batch", d.launchIDs)
		}
	})
}

// leaderStep holds the result of one call of a Leader, and the expected result.
type leaderStep struct{ got, want string }

// claimSteps returns the test steps for claims, which are requests to create the run for one scheduled time of a job.
// The steps create runs 1 to 4.
func claimSteps(d *leaderDriver) []leaderStep {
	return []leaderStep{
		// A repeated claim returns the same run.
		{d.claim(model.Claim{Tick: 10}), "run 1"},
		{d.claim(model.Claim{Tick: 10}), "run 1"},

		// A claim gets no run if it comes too late, is based on another job definition, or is for a future time.
		{d.claim(model.Claim{Tick: 9}), "decided 0"},
		{d.claim(model.Claim{Tick: 11, Digest: model.Digest{1}}), "stale 0"},
		{d.claim(model.Claim{Tick: 61}), "early 0"},

		// One claim can skip several ticks. They stay skipped, and later ticks get runs.
		{d.claim(model.Claim{Tick: 12, LastTick: 20, Count: 9, Skip: model.SkipMissed}), "skipped 0"},
		{d.claim(model.Claim{Tick: 20}), "skipped 0"},
		{d.claim(model.Claim{Tick: 21}), "run 2"},
		{d.claim(model.Claim{Tick: 22}), "run 3"},
		{d.claim(model.Claim{Tick: 60}), "run 4"},

		// RewindSchedules rewinds the job's schedule. That doesn't create a second run for any tick.
		{fmt.Sprint(d.leader.RewindSchedules(d.ctx, d.startUnix+20)), "<nil>"},
		{d.claim(model.Claim{Tick: 21}), "run 2"},
		{d.claim(model.Claim{Tick: 60}), "run 4"},
		{d.claim(model.Claim{Tick: 59}), "decided 0"},
	}
}

// launchSteps returns the test steps that assign machines to four runs, launch the runs and end them.
func launchSteps(d *leaderDriver) []leaderStep {
	up := func(name string) model.ResolvedMachine { return model.ResolvedMachine{Machine: name, Up: true} }
	down := func(name string) model.ResolvedMachine { return model.ResolvedMachine{Machine: name} }
	const firstBatch, secondBatch = 0, 1
	const targetA, targetC = 0, 1

	return []leaderStep{
		// Run 1 can't be launched without targets. It picks two machines that are up, and keeps them.
		{d.launchRun1(firstBatch), "none"},
		{d.setTargets(1, up("a"), down("b"), up("c"), up("d")), "running a:waiting c:waiting"},
		{d.setTargets(1, up("e")), "running a:waiting c:waiting"},

		// A launch can be repeated, but the second batch must wait until the first has finished.
		{d.launchRun1(firstBatch), "a c"},
		{d.launchRun1(firstBatch), "a c"},
		{d.launchRun1(secondBatch), "conflict"},

		// A target ends only if it is in the state that the caller expects.
		{d.endTargetOfRun1(targetA, model.Waiting, model.Unreachable), "running a:launched c:launched"},
		{d.endTargetOfRun1(targetA, model.Launched, model.NotStarted), "running a:not-started c:launched"},
		{d.endTargetOfRun1(targetA, model.Launched, model.Unreachable), "running a:not-started c:launched"},
		{d.launchRun1(secondBatch), "conflict"},

		// The run ends with its last target, and can't be ended again.
		{d.endTargetOfRun1(targetC, model.Launched, model.Unreachable), "failed a:not-started c:unreachable"},
		{d.endRun(1, model.RunNoTargets), "failed a:not-started c:unreachable"},

		// If too few machines are up, run 2 includes one that is down.
		{d.setTargets(2, up("a"), down("b")), "running a:waiting b:unreachable"},

		// Run 3 accepts no targets after it has ended.
		{d.endRun(3, model.RunNoTargets), "no-targets"},
		{d.setTargets(3, up("a")), "no-targets"},
		{d.setTargetsAndLaunch(3, up("a")), "no launch; no-targets"},

		// Run 4 gets its targets and is launched in one call.
		{d.setTargetsAndLaunch(4, up("a"), down("b")), "a; running a:launched b:unreachable"},
	}
}

// leaderDriver calls a Leader, and describes each result as text that a test can compare.
type leaderDriver struct {
	ctx       context.Context
	leader    Leader
	view      func() StateView
	jobDigest model.Digest
	startUnix int64 // when the job became active

	// runs holds the run numbers in the order in which they appeared. The steps refer to runs by their index here,
	// because a skipped start may use up a run number. Index 0 means "no run".
	runs      []uint64
	launchIDs []model.LaunchID // the IDs that LaunchBatch has returned
}

// claim asks the leader to start or skip a scheduled run of the test job. c.Tick and c.Last are in seconds since the
// job became active. The returned text holds the outcome and the run's index, such as "run 1".
func (d *leaderDriver) claim(c model.Claim) string {
	c.Job = "j"
	c.Cause = model.CauseTick
	c.Tick += d.startUnix
	if c.LastTick != 0 {
		c.LastTick += d.startUnix
	}
	if c.Digest == (model.Digest{}) {
		c.Digest = d.jobDigest
	}

	results, err := d.leader.Claim(d.ctx, []model.Claim{c})
	if err != nil || len(results) != 1 {
		return fmt.Sprint(results, err)
	}

	result := results[0]
	if !slices.Contains(d.runs, result.Run) {
		d.runs = append(d.runs, result.Run)
	}
	return fmt.Sprint(outcomeNames[result.Outcome], " ", slices.Index(d.runs, result.Run))
}

var outcomeNames = []string{
	model.ClaimRun:            "run",
	model.ClaimSkipped:        "skipped",
	model.ClaimAlreadyDecided: "decided",
	model.ClaimStale:          "stale",
	model.ClaimEarly:          "early",
}

func (d *leaderDriver) setTargets(run int, machines ...model.ResolvedMachine) string {
	return d.describeRun(run, d.leader.SetTargets(d.ctx, d.runs[run], machines))
}

// launchRun1 launches the given batch of the test's run number 1. It returns the names of the launched machines,
// separated by spaces. It returns "none" if nothing was launched, and the error code if the call failed.
func (d *leaderDriver) launchRun1(batch int) string {
	launch, err := d.leader.LaunchBatch(d.ctx, d.runs[1], batch)
	switch {
	case err != nil:
		return string(model.CodeOf(err))
	case launch == nil:
		return "none"
	}
	d.launchIDs = append(d.launchIDs, launch.ID)
	return strings.Join(launch.Machines, " ")
}

func (d *leaderDriver) setTargetsAndLaunch(run int, machines ...model.ResolvedMachine) string {
	launch, err := d.leader.SetTargetsAndLaunch(d.ctx, d.runs[run], machines)
	if launch == nil {
		return "no launch; " + d.describeRun(run, err)
	}
	return strings.Join(launch.Machines, " ") + "; " + d.describeRun(run, err)
}

func (d *leaderDriver) endTargetOfRun1(target uint32, from, to model.TargetState) string {
	ends := []model.TargetEnd{{Target: target, From: from, State: to}}
	return d.describeRun(1, d.leader.EndTargets(d.ctx, d.runs[1], ends))
}

func (d *leaderDriver) endRun(run int, state model.RunState) string {
	return d.describeRun(run, d.leader.EndRun(d.ctx, d.runs[run], state, ""))
}

// describeRun returns the state of a run and of each of its targets, such as "running a:waiting c:waiting". If err is
// not nil, it returns the error's text instead.
func (d *leaderDriver) describeRun(run int, err error) string {
	if err != nil {
		return err.Error()
	}
	r, _ := d.view().Run(d.runs[run])
	text := r.State.String()
	const fromFirstTarget = 0
	d.view().TargetsOf(d.runs[run], fromFirstTarget, func(target model.Target) bool {
		text += " " + target.Machine + ":" + target.State.String()
		return true
	})
	return text
}
