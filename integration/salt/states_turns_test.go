//go:build system

package salt

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// ledger returns what the states "turn" and "blocking" have written on web-1, and empties the file.
func (e *stateEnv) ledger() string {
	e.t.Helper()
	path := filepath.Join(e.dir, "web-1", "ledger")
	text, err := os.ReadFile(path)
	e.must(errors.Join(err, os.Remove(path)))
	return strings.Join(strings.Fields(string(text)), " ")
}

// waitUntilJobWaits waits until the state job on web-1 has reported that it waits for another state run.
func (e *stateEnv) waitUntilJobWaits(run string) {
	e.t.Helper()
	e.must(rig.Await(e.ctx, run+" to wait", func() error {
		processes, err := filepath.Glob("/proc/[0-9]*")
		for _, process := range processes {
			environment, _ := os.ReadFile(process + "/environ")
			program, _ := os.Readlink(process + "/exe")
			isOfRun := strings.Contains(string(environment), "SP_JOB_INSTANCE="+run+"\x00")
			if isOfRun && strings.HasSuffix(program, "sp_wrapper") && hasReportedWaiting(process) {
				return nil
			}
		}
		return cmp.Or(err, errors.New("no salt-call waits"))
	}))
}

// hasReportedWaiting reports whether a wrapper's process, given as /proc/PID, has a progress file that says "waiting".
func hasReportedWaiting(process string) bool {
	files, _ := filepath.Glob(process + "/fd/*")
	for _, file := range files {
		if target, _ := os.Readlink(file); strings.Contains(target, "/sp_wrapper-") {
			progress, _ := os.ReadFile(file)
			return strings.Contains(string(progress), `"waiting"`)
		}
	}
	return false
}

// Five jobs are due in the same second. SALT_ROUNDS sets how often, and is 2 by default.
func TestStateJobsTakeTurns(t *testing.T) {
	t.Parallel()
	const jobCount = 5
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("SALT_ROUNDS"), "2"))
	if err != nil {
		t.Fatal(err)
	}
	env := newStateEnv(t)
	arguments := [jobCount]string{"", "", "queue=True", "queue=100", "concurrent=True"}

	for round := range rounds {
		due := time.Now().UTC().Add(8 * time.Second)
		jobs := map[string]map[string]any{}
		for i := range jobCount {
			jobs[fmt.Sprintf("turn-%d-%d", round, i)] = map[string]any{
				"function": "state.apply turn " + arguments[i], "targets": "web-1",
				"schedule": due.Format("5 4 15 2 1 *"), "timezone": "UTC",
			}
		}
		env.writeJobs("turns", jobs)

		for job := range jobs {
			env.must(rig.WaitFor(env.ctx, 5*time.Minute, job+" to end", func() error {
				if env.spctl("runs", job, "--state", "ok,failed,launch-failed", "-o", "name") == "" {
					return errors.New("it has not ended")
				}
				return nil
			}))
			env.assertResult(env.newestRun(job), "web-1", 0, "changed cmd.run turn\n")
		}
		if got, want := env.ledger(), strings.TrimSpace(strings.Repeat("begin end ", jobCount)); got != want {
			t.Errorf("round %d: the states wrote %q, want %q", round, got, want)
		}
	}
	env.must(env.cluster.StopAll())
}

func TestStateJobsWaitForOtherStateRuns(t *testing.T) {
	t.Parallel()
	env := newStateEnv(t)
	job := func(function string) map[string]any { return map[string]any{"function": function, "targets": "web-1"} }
	env.writeJobs("states", map[string]map[string]any{
		"first": job("state.apply turn"), "second": job("state.apply turn"), "killed": job("state.apply turn"),
		"impatient": job("state.apply turn queue=False"),
	})
	const applied = "changed cmd.run turn\n"

	t.Log("two jobs wait for the master's state run, and another of the master's runs waits in Salt's queue")
	release := env.startBlocking(func() { env.salt1("--async", "web-1", "state.apply", "blocking") })
	first := env.startRun("first")
	env.waitUntilJobWaits(first)
	second, killed := env.startRun("second"), env.startRun("killed")
	env.assertResult(env.startRun("impatient"), "web-1", 1, `error: The function "state.apply" is running as PID .*\n`)
	env.waitForState(killed, "web-1", "started")
	env.must(env.operator.Kill(env.ctx, killed))
	env.assertResult(killed, "web-1", 143, "error: stopped while waiting for another state job "+first+"\n")
	env.waitForStateRuns(1) // the waiting jobs don't block Salt's other callers
	env.salt1("--async", "web-1", "state.apply", "turn", "queue=100")
	env.waitForStateRuns(2)
	release()
	env.assertResult(first, "web-1", 0, applied)
	env.assertResult(second, "web-1", 0, applied)
	env.waitForStateRuns(0)
	if got, want := env.ledger(), "blocked released begin end begin end begin end"; got != want {
		t.Errorf("the states wrote %q, want %q", got, want)
	}

	t.Log("a job waits for the minion's startup_states")
	release = env.startBlocking(func() { env.restartMinionWith("mn01", "{startup_states: sls, sls_list: [blocking]}") })
	killed = env.startRun("killed")
	env.waitUntilJobWaits(killed)
	env.must(env.operator.Kill(env.ctx, killed))
	env.assertResult(killed, "web-1", 143, `error: stopped while waiting for another state run: state.sls, PID \d+\n`)
	first = env.startRun("first")
	env.waitUntilJobWaits(first)
	release()
	env.assertResult(first, "web-1", 0, applied)
	if got, want := env.ledger(), "blocked released begin end"; got != want {
		t.Errorf("the states wrote %q, want %q", got, want)
	}
	env.must(env.cluster.StopAll())
}
