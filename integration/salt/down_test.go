//go:build system

package salt

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/await"
)

const (
	// maxExtraStartDelay is how much later than usual commands may start while a minion is down. It is below the
	// shortest timeout in the rig, which is 3 s.
	maxExtraStartDelay = 2 * time.Second
	// maxRunEndDelay is how long a run may continue after its slowest command has ended.
	maxRunEndDelay = 25 * time.Second
	// commandSeconds is how long each command runs.
	commandSeconds = 2.0
)

// When one of six minions is down, the others must not wait for it. The run must end soon after their commands, and
// only that minion is unreachable. Waiting would delay every run by a timeout, while a busy host delays only some runs,
// so the test checks the fastest of three.
func TestDownMinionDoesNotDelayOthers(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t, nil)
	env.setStandbyWrappers(false) // a standby wrapper would run the command without its minion
	allUpDelays := env.measureStartDelays("up", "")
	env.must(env.salt.Kill("mn06"))
	oneDownDelays := env.measureStartDelays("down", "m6")
	limit := allUpDelays[1] + maxExtraStartDelay
	t.Logf("the last start after the tick: all up %v; one of %d down %v, the fastest may take %s",
		allUpDelays, numMinions, oneDownDelays, limit)
	if allUpDelays[0] < 0 || oneDownDelays[0] < 0 || oneDownDelays[0] > limit {
		t.Errorf("start delays with one minion down = %v, want the shortest between 0 and the limit", oneDownDelays)
	}
	env.must(env.cluster.StopAll())
}

// measureStartDelays calls measureStartDelay for three runs and returns the delays in ascending order.
func (e *testEnv) measureStartDelays(name, downMachine string) (delays []time.Duration) {
	e.t.Helper()
	for round := range 3 {
		delays = append(delays, e.measureStartDelay(downMachine, fmt.Sprintf("%s%d", name, round)))
	}
	slices.Sort(delays)
	return delays
}

// measureStartDelay runs a job on all machines, checks the results, and returns the time from the tick until the last
// command started. downMachine is the machine that is down, or "" if all are up.
func (e *testEnv) measureStartDelay(downMachine, name string) (delay time.Duration) {
	e.t.Helper()
	job := name + "-0"
	tick := upcomingTick()
	wantState := "ok"
	if downMachine != "" {
		wantState = "failed"
	}
	e.writeJobs("down", map[string]map[string]any{job: {
		"schedule": scheduleAt(tick), "targets": "m*", "target_type": "glob", "cwd": "/", "user": "root",
		"command": fmt.Sprintf("exec %s %s 100 %g 0",
			e.cluster.Bin.TestCommand, e.cluster.ExecutionLogDir(), commandSeconds),
	}})
	run := e.waitForRuns(name, 1, time.Until(tick)+await.Limit)[0]
	executions, err := rig.ReadExecutions(e.cluster.ExecutionLogDir())
	e.must(err)
	var lastStart, lastEnd time.Time
	for _, target := range run.Machines {
		executed := executions[rig.TargetKey{Instance: run.ID, Machine: target.Machine}]
		wantExecutions, wantCode := 1, 0
		if target.Machine == downMachine {
			wantExecutions, wantCode = 0, 255
		}
		if len(executed) != wantExecutions || target.Code == nil || *target.Code != wantCode {
			e.t.Errorf("%s on %s: executed %d times, want %d; target %+v, want code %d",
				run.ID, target.Machine, len(executed), wantExecutions, target.Target, wantCode)
			continue
		}
		for _, execution := range executed {
			start, end := execution.Times()
			if start.After(lastStart) {
				lastStart = start
			}
			if end.After(lastEnd) {
				lastEnd = end
			}
		}
	}
	if len(run.Machines) != numMinions || run.State != wantState || lastEnd.IsZero() {
		e.t.Fatalf("%s has the wrong state (%s) or machine count (%d), or no last end time (%s)",
			run.ID, run.State, len(run.Machines), lastEnd)
	}
	delay, endDelay := lastStart.Sub(tick), run.Ended.Sub(lastEnd)
	e.t.Logf("last start %.2f s after the tick, the run's end %.2f s after the slowest command's (at most %s)",
		delay.Seconds(), endDelay.Seconds(), maxRunEndDelay)
	if endDelay < 0 || endDelay > maxRunEndDelay {
		e.t.Errorf("%s ended %s after its slowest command, want 0 to maxRunEndDelay", run.ID, endDelay)
	}
	return delay
}
