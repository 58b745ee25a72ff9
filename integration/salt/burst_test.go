//go:build system

package salt

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/await"
)

const (
	burstJobs   = 300 // number of jobs due in the same second
	burstRounds = 3
)

// maxDelayRatio limits Saltpeter's delay until the last command starts, as a fraction of plain Salt's delay. The key is
// the value of waiting_wrappers. Without them, most of the time goes to the minions, which render each bundle.
var maxDelayRatio = map[bool]float64{false: 0.3, true: 0.05}

// plainSaltScript publishes a small command many times, each time to one minion. It prints the seconds until the last
// publish was sent, and until the last command ran according to that command's own timestamp.
const plainSaltScript = `
import json, sys, time, salt.client, salt.config, salt.utils.event
opts, count, minions = salt.config.master_config(sys.argv[1]), int(sys.argv[2]), sys.argv[3:]
client = salt.client.LocalClient(mopts=opts)
with salt.utils.event.get_event("master", sock_dir=opts["sock_dir"], opts=opts, listen=True) as events:
    events.get_event(wait=0.2)
    began = time.time()
    jids = {client.cmd_async(minions[i % len(minions)], "cmd.run", ["date +%s.%N"]) for i in range(count)}
    published, returned = time.time() - began, {}
    while len(returned) < count and time.time() < began + 120:
        event = events.get_event(wait=1, full=True)
        if event and "/ret/" in event["tag"] and event["data"].get("jid") in jids:
            returned[event["data"]["jid"]] = float(event["data"]["return"]) - began
print(json.dumps({"count": len(returned), "published": published, "last": max(returned.values())}))
`

// measurePlainSaltBurst publishes burstJobs commands in a loop with Salt's own client, without Saltpeter. It returns
// the seconds until the last command started, as reported by the commands themselves.
func (e *testEnv) measurePlainSaltBurst() (lastStart float64) {
	e.t.Helper()
	masterConfig := filepath.Join(e.salt.Masters[0].Conf, "master")
	args := append([]string{"-c", plainSaltScript, masterConfig, strconv.Itoa(burstJobs)}, e.salt.IDs()...)
	cmd := exec.CommandContext(e.ctx, e.salt.Python, args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	e.must(err)
	var result struct {
		Count           int
		Published, Last float64
	}
	e.must(json.Unmarshal(out, &result))
	// Under load, Salt itself loses some returns. That only makes its last start look earlier.
	if result.Count < burstJobs*9/10 {
		e.t.Fatalf("plain Salt received %d of %d returns, want at least nine tenths", result.Count, burstJobs)
	}
	e.t.Logf("LocalClient in a loop: last publish after %.2f s, last start after %.2f s, %d returns lost",
		result.Published, result.Last, burstJobs-result.Count)
	return result.Last
}

// scheduleAt returns a schedule that fires once, at t.
func scheduleAt(t time.Time) string {
	return fmt.Sprintf("%d %d %d %d %d * %d", t.Second(), t.Minute(), t.Hour(), t.Day(), t.Month(), t.Year())
}

// upcomingTick returns a whole second far enough ahead that new jobs are active and their standby wrappers are ready.
func upcomingTick() time.Time { return time.Now().UTC().Truncate(time.Second).Add(30 * time.Second) }

// finishedRun is a run that has ended, with its targets.
type finishedRun struct {
	rig.Run
	Machines []timedTarget
}

// timedTarget is a target with the timestamps of its state changes.
type timedTarget struct {
	rig.Target
	Launched, Granted time.Time
}

// waitForRuns waits until count runs have ended whose job name starts with jobPrefix and a hyphen, and returns them.
func (e *testEnv) waitForRuns(jobPrefix string, count int, timeout time.Duration) (runs []finishedRun) {
	e.t.Helper()
	e.must(rig.WaitFor(e.ctx, timeout, "the runs to end", func() error {
		all, err := rig.List[rig.Run](e.ctx, e.cluster, "/runs")
		if err != nil {
			return err
		}
		runs = nil
		for _, r := range all {
			if strings.HasPrefix(r.Job, jobPrefix+"-") && r.Ended != nil {
				runs = append(runs, finishedRun{Run: r})
			}
		}
		if len(runs) != count {
			return fmt.Errorf("%d of %d have ended", len(runs), count)
		}
		return nil
	}))
	for i := range runs {
		var err error
		runs[i].Machines, err = rig.List[timedTarget](e.ctx, e.cluster, "/runs/"+runs[i].ID+"/machines")
		e.must(err)
	}
	return runs
}

// measureBurst schedules burstJobs jobs for the same tick. It returns the seconds from that tick until the last command
// started, according to the replicated state.
func (e *testEnv) measureBurst(round int) (lastStart float64) {
	e.t.Helper()
	name, tick := fmt.Sprintf("burst%d", round), upcomingTick()
	jobs := make(map[string]map[string]any, burstJobs)
	for i := range burstJobs {
		jobs[fmt.Sprintf("%s-%03d", name, i)] = map[string]any{
			"schedule":    scheduleAt(tick),
			"command":     "/bin/true",
			"targets":     fmt.Sprintf("m%d", i%numMinions+1),
			"target_type": "list",
		}
	}
	e.writeJobs("burst", jobs)
	var launched, started []float64
	for _, run := range e.waitForRuns(name, burstJobs, time.Until(tick)+await.Limit) {
		if run.State != "ok" || len(run.Machines) != 1 || run.Scheduled == nil || !run.Scheduled.Equal(tick) {
			e.t.Errorf("%s is %s for %v on %d machines (%s), want ok for the tick on 1 machine",
				run.ID, run.State, run.Scheduled, len(run.Machines), run.Text)
			continue
		}
		launched = append(launched, run.Machines[0].Launched.Sub(tick).Seconds())
		started = append(started, run.Machines[0].Started.Sub(tick).Seconds())
	}
	if len(started) != burstJobs {
		e.t.Fatalf("%d commands were executed, want %d", len(started), burstJobs)
	}
	slices.Sort(started)
	e.t.Logf(
		"Saltpeter: last launch committed after %.2f s, commands started after %.2f s (first), %.2f s (half), "+
			"%.2f s (last)",
		slices.Max(launched), started[0], started[burstJobs/2], started[burstJobs-1])
	return started[burstJobs-1]
}

// This test schedules 300 jobs for the same second, each on one real minion. All of them must run, and the last one
// must start much sooner than with plain Salt. Other processes may load the host, so the measurements alternate and the
// test compares the medians of several rounds.
func TestThreeHundredJobsInOneSecond(t *testing.T) {
	if os.Getenv("SALT_BENCH") == "" {
		t.Skip("takes both cores for minutes: make bench-salt")
	}
	env := newTestEnv(t, nil)
	// Widen the start window, because this test only measures how soon commands start. On a slow host, even plain Salt
	// needs more than the minute for which a launch is valid.
	env.must(os.WriteFile(filepath.Join(env.cluster.Dir, "config", "window.yaml"),
		[]byte("saltpeter_config: {start_window: 5m}\n"), 0o600))
	var plainSaltDelays []float64
	delaysByMode := make(map[bool][]float64)
	for round := range burstRounds {
		plainSaltDelays = append(plainSaltDelays, env.measurePlainSaltBurst())
		for i, standby := range []bool{false, true} {
			env.setStandbyWrappers(standby)
			delaysByMode[standby] = append(delaysByMode[standby], env.measureBurst(2*round+i))
		}
	}
	slices.Sort(plainSaltDelays)
	for standby, delays := range delaysByMode {
		slices.Sort(delays)
		ratio := delays[burstRounds/2] / plainSaltDelays[burstRounds/2]
		t.Logf(
			"%d jobs in one second, waiting_wrappers: %t, medians of %d rounds: last start after %.2f s, "+
				"bare Salt %.2f s, ratio %.3f (at most %.2f)",
			burstJobs, standby, burstRounds, delays[burstRounds/2], plainSaltDelays[burstRounds/2], ratio,
			maxDelayRatio[standby])
		if ratio > maxDelayRatio[standby] {
			t.Errorf("waiting_wrappers %t: last start delay is %.3f times plain Salt's, want at most %.2f",
				standby, ratio, maxDelayRatio[standby])
		}
	}
	env.must(env.cluster.StopAll())
}
