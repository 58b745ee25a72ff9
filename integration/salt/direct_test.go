//go:build system

package salt

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// directJobsConfig defines jobs that Salt runs directly, without a wrapper. Their commands append a line to a log when
// they start and when they end, each line with a single write.
const directJobsConfig = `
alone:
  command: 'echo "start $SP_JOB_NAME $SP_JOB_INSTANCE_NAME $$" >> %[1]s; echo "out of $SP_JOB_NAME" ; ` +
	`echo err >&2; until [ -e %[1]s.release ]; do sleep 0.2; done; ` +
	`echo "end $SP_JOB_NAME $SP_JOB_INSTANCE_NAME $$" >> %[1]s; exit 3'
  targets: 'm*'
  target_type: glob
  use_wrapper: false
  sec: '0'
  min: '0'
  hour: '0'
  dom: '1'
  mon: '1'
  dow: '*'
  year: '2099'
endless:
  command: 'echo "start $SP_JOB_NAME $SP_JOB_INSTANCE_NAME $$" >> %[1]s; sleep 600; ` +
	`echo "end $SP_JOB_NAME $SP_JOB_INSTANCE_NAME $$" >> %[1]s'
  targets: m1,m4
  target_type: list
  use_wrapper: false
  sec: '0'
  min: '0'
  hour: '0'
  dom: '1'
  mon: '1'
  dow: '*'
  year: '2099'
  kill_grace: 2
limited:
  command: 'echo "start $SP_JOB_NAME $SP_JOB_INSTANCE_NAME $$" >> %[1]s; sleep 600'
  targets: m2
  target_type: list
  use_wrapper: false
  sec: '0'
  min: '0'
  hour: '0'
  dom: '1'
  mon: '1'
  dow: '*'
  year: '2099'
  timeout: 3
`

// A command that Salt runs directly is published only once, even if the leader is killed afterwards. The next leader
// collects each result from the master that received it.
func TestDirectRunsWithoutWrapper(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1, OutputBytes: 100}})
	logFile := filepath.Join(env.cluster.Dir, "alone.txt")
	env.must(os.WriteFile(filepath.Join(env.cluster.Dir, "config", "alone.yaml"),
		fmt.Appendf(nil, directJobsConfig, logFile), 0o644))
	env.must(rig.Await(env.ctx, "the jobs to be active", func() error {
		var j struct{ Name string }
		return env.cluster.Get(env.ctx, "/jobs/limited", &j)
	}))

	runID := env.startDirectRun(logFile, "alone", numMinions)
	env.t.Log("the leader is killed while the commands run")
	env.must(env.killAndRestart(env.leader(), 2*time.Second))
	env.must(os.WriteFile(logFile+".release", nil, 0o644))
	env.assertRunResult(runID, "failed", numMinions, func(target rig.Target) bool {
		const output = "out of alone\nerr" // Salt strips the trailing newline
		return target.State == "failed" && target.Code != nil && *target.Code == 3 && !target.Presumed &&
			target.Stored == len(output)
	})
	env.assertExecutionCounts(logFile, runID, numMinions, numMinions)

	runID = env.startDirectRun(logFile, "limited", 1)
	env.assertRunResult(runID, "failed", 1, func(target rig.Target) bool {
		return target.State == "timeout" && *target.Code == 124 && !target.Presumed
	})

	runID = env.startDirectRun(logFile, "endless", 2)
	env.must(env.operator.Kill(env.ctx, runID))
	env.assertRunResult(runID, "killed", 2, func(target rig.Target) bool {
		return target.State == "killed" && *target.Code == 143 && target.Presumed
	})
	env.assertExecutionCounts(logFile, runID, 2, 0)
	env.must(env.cluster.StopAll())
}

// startDirectRun starts a manual run of job, waits until its command is running on numMachines machines, and returns
// the run's ID.
func (e *testEnv) startDirectRun(logFile, job string, numMachines int) string {
	e.t.Helper()
	runID, err := e.operator.StartManualRun(e.ctx, job)
	e.must(err)
	e.must(rig.Await(e.ctx, "the commands of "+runID+" to run", func() error {
		if started, _ := countExecutions(logFile, runID); started != numMachines {
			return fmt.Errorf("%d of %d run", started, numMachines)
		}
		return nil
	}))
	return runID
}

// assertRunResult waits for a run to end. It checks the run's state, its number of targets, and that every target has
// an exit code and satisfies targetOK.
func (e *testEnv) assertRunResult(runID, wantState string, wantMachines int, targetOK func(rig.Target) bool) {
	e.t.Helper()
	e.must(rig.Await(e.ctx, "the end of "+runID, func() error {
		var run rig.Run
		if err := e.cluster.Get(e.ctx, "/runs/"+runID, &run); err != nil {
			return err
		}
		if run.Ended == nil {
			return errors.New("it is " + run.State)
		}
		if run.State != wantState {
			e.t.Errorf("%s is %s, want %s", runID, run.State, wantState)
		}
		return nil
	}))
	targets, err := rig.List[rig.Target](e.ctx, e.cluster, "/runs/"+runID+"/machines")
	e.must(err)
	if len(targets) != wantMachines {
		e.t.Errorf("%s has %d machines, want %d", runID, len(targets), wantMachines)
	}
	for _, target := range targets {
		if target.Code == nil || !targetOK(target) {
			e.t.Errorf("%s: target %+v has no exit code or an unexpected result", runID, target)
		}
	}
}

// assertExecutionCounts checks how many commands of a run started and how many ended, according to logFile.
func (e *testEnv) assertExecutionCounts(logFile, runID string, wantStarts, wantEnds int) {
	e.t.Helper()
	if starts, ends := countExecutions(logFile, runID); starts != wantStarts || ends != wantEnds {
		e.t.Errorf("%s: %d commands began and %d ended, want %d and %d", runID, starts, ends, wantStarts, wantEnds)
	}
}

func countExecutions(logFile, runID string) (starts, ends int) {
	text, _ := os.ReadFile(logFile) // missing until the first command starts
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) == 4 && fields[2] == runID {
			switch fields[0] {
			case "start":
				starts++
			case "end":
				ends++
			}
		}
	}
	return starts, ends
}
