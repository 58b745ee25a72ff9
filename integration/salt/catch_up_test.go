//go:build system

package salt

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// maxCatchUpDelay is how long after its minion is started a machine may take to start a job that it missed.
const maxCatchUpDelay = 2 * time.Minute

// Two minions are off at the scheduled time, and the leader is killed before they return. Each must run the job once.
// They return one after the other, so that the second catch-up run proves that the first machine is no longer awaited.
func TestCatchUpSurvivesLeaderKill(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t, nil)
	env.must(env.salt.Kill("mn05", "mn06"))
	tick := upcomingTick()
	env.writeJobs("catch-up", map[string]map[string]any{"nightly-0": {
		"schedule": scheduleAt(tick), "targets": "m*", "target_type": "glob", "cwd": "/", "user": "root",
		"unreachable": "ignore", "catch_up": "1h",
		"command": fmt.Sprintf("exec %s %s 100 0 0", env.cluster.Bin.TestCommand, env.cluster.ExecutionLogDir()),
	}})
	scheduled := env.waitForRuns("nightly", 1, time.Until(tick)+await.Limit)[0]
	for _, target := range scheduled.Machines {
		wasOff := target.Machine == "m5" || target.Machine == "m6"
		if wasOff != (target.State == "unreachable") {
			t.Fatalf("%s on %s is %s, want only m5 and m6 unreachable", scheduled.ID, target.Machine, target.State)
		}
	}

	oldLeader := env.leader()
	env.must(oldLeader.Stop(syscall.SIGKILL))
	env.startMinionAndCheckCatchUp("mn06", "m6", scheduled.ID, 2)
	env.must(oldLeader.Start())
	env.startMinionAndCheckCatchUp("mn05", "m5", scheduled.ID, 3)

	env.must(env.cluster.WaitIdle(env.ctx, await.Limit))
	executions, err := rig.ReadExecutions(env.cluster.ExecutionLogDir())
	env.must(err)
	starts := map[string]int{}
	for key, list := range executions {
		starts[key.Machine] += len(list)
	}
	for _, target := range scheduled.Machines {
		if starts[target.Machine] != 1 {
			t.Errorf("%s started the command %d times, want 1", target.Machine, starts[target.Machine])
		}
	}
	env.must(env.cluster.StopAll())
}

// startMinionAndCheckCatchUp starts a minion, and checks that its machine soon catches up on the run parentID. wantRuns
// is the number of runs that the job has afterwards.
func (e *testEnv) startMinionAndCheckCatchUp(minion, machine, parentID string, wantRuns int) {
	e.t.Helper()
	switchedOn := time.Now()
	e.must(e.salt.Start(minion))
	runs := e.waitForRuns("nightly", wantRuns, maxCatchUpDelay+time.Minute)
	run := slices.MaxFunc(runs, func(a, b finishedRun) int { return a.Claimed.Compare(*b.Claimed) })
	isCatchUp := run.Cause == "catch-up" && run.Parent == parentID
	if !isCatchUp || run.State != "ok" || len(run.Machines) != 1 || run.Machines[0].Machine != machine {
		e.t.Fatalf("the newest run is %+v, want a successful catch-up of %s on %s alone", run, parentID, machine)
	}
	delay := run.Machines[0].Started.Sub(switchedOn)
	e.t.Logf("%s started the job %.1f s after its minion was started", machine, delay.Seconds())
	if delay < 0 || delay > maxCatchUpDelay {
		e.t.Errorf("the delay on %s is %s, want at most %s", machine, delay, maxCatchUpDelay)
	}
}
