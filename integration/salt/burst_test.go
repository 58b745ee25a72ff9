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
)

const (
	burst       = 300 // jobs due in one second
	burstRounds = 3
)

// burstLimits are how late the last start may be beside bare Salt's, by waiting_wrappers.
var burstLimits = map[bool]float64{false: 0.2, true: 0.05}

// bareScript publishes a small command again and again, each time to one minion, and prints the seconds until the last publish went out
// and until the last command ran, by its own account.
const bareScript = `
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

// bare is after how long Salt alone starts the last of as many commands, in a loop of its own client. Each says when it ran.
func (w *world) bare() (last float64) {
	w.t.Helper()
	cmd := exec.CommandContext(w.ctx, w.salt.Python, append([]string{"-c", bareScript, filepath.Join(w.salt.Masters[0].Conf, "master"), strconv.Itoa(burst)}, w.salt.IDs()...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	w.must(err)
	var got struct {
		Count           int
		Published, Last float64
	}
	w.must(json.Unmarshal(out, &got))
	if got.Count < burst*9/10 { // on a slow day Salt loses some by itself, which makes its last start earlier
		w.t.Fatalf("%d of %d returns came back to bare Salt", got.Count, burst)
	}
	w.t.Logf("LocalClient in a loop: last publish after %.2f s, last start after %.2f s, %d returns lost", got.Published, got.Last, burst-got.Count)
	return got.Last
}

// onlyAt is the schedule of one second.
func onlyAt(t time.Time) string {
	return fmt.Sprintf("%d %d %d %d %d * %d", t.Second(), t.Minute(), t.Hour(), t.Day(), t.Month(), t.Year())
}

// soon is a second by which new jobs are active, and wrappers wait for them.
func soon() time.Time { return time.Now().UTC().Truncate(time.Second).Add(30 * time.Second) }

// onceRun is a run of such a job, and its machines.
type onceRun struct {
	rig.Run
	Machines []onceMachine
}

type onceMachine struct {
	rig.Target
	Launched, Granted, Started, Ended time.Time
}

// once waits until all jobs of a round have a run that ended, and gives these.
func (w *world) once(round string, count int, limit time.Duration) (runs []onceRun) {
	w.t.Helper()
	w.must(rig.WaitFor(w.ctx, limit, "the runs to end", func() error {
		all, err := rig.List[rig.Run](w.ctx, w.c, "/runs")
		if err != nil {
			return err
		}
		runs = nil
		for _, r := range all {
			if strings.HasPrefix(r.Job, round+"-") && r.Ended != nil {
				runs = append(runs, onceRun{Run: r})
			}
		}
		if len(runs) != count {
			return fmt.Errorf("%d of %d have ended", len(runs), count)
		}
		return nil
	}))
	for i := range runs {
		var err error
		runs[i].Machines, err = rig.List[onceMachine](w.ctx, w.c, "/runs/"+runs[i].ID+"/machines")
		w.must(err)
	}
	return runs
}

// burst has all jobs fall due in one second, and gives how long after it the last command started, by the replicated state.
func (w *world) burst(round int) (last float64) {
	w.t.Helper()
	name, tick := fmt.Sprintf("burst%d", round), soon()
	jobs := make(map[string]map[string]any, burst)
	for i := range burst {
		jobs[fmt.Sprintf("%s-%03d", name, i)] = map[string]any{
			"schedule": onlyAt(tick), "command": "/bin/true", "targets": fmt.Sprintf("m%d", i%minions+1), "target_type": "list",
		}
	}
	w.configure("burst", jobs)
	var launched, started []float64
	for _, r := range w.once(name, burst, time.Until(tick)+2*time.Minute) {
		if r.State != "ok" || len(r.Machines) != 1 || r.Scheduled == nil || !r.Scheduled.Equal(tick) {
			w.t.Errorf("%s is %s for %v with %d machines: %s", r.ID, r.State, r.Scheduled, len(r.Machines), r.Text)
			continue
		}
		launched = append(launched, r.Machines[0].Launched.Sub(tick).Seconds())
		started = append(started, r.Machines[0].Started.Sub(tick).Seconds())
	}
	if len(started) != burst {
		w.t.Fatalf("%d of %d were executed", len(started), burst)
	}
	slices.Sort(started)
	w.t.Logf("Saltpeter: last launch committed after %.2f s, commands started after %.2f s (first), %.2f s (half), %.2f s (last)",
		slices.Max(launched), started[0], started[burst/2], started[burst-1])
	return started[burst-1]
}

// 300 jobs fall due in one second, each on one real minion. All are executed, and the last one starts much sooner than when bare
// Salt executes as many such. All in turn, and the medians of some rounds are compared: others may use the machine, too.
func TestThreeHundredJobs(t *testing.T) {
	if os.Getenv("SALT_BENCH") == "" {
		t.Skip("takes both cores for minutes: make bench-salt")
	}
	w := begin(t, nil)
	// What is measured is how soon they start: on a slow host bare Salt needs longer than the minute that a launch is good for.
	w.must(os.WriteFile(filepath.Join(w.c.Dir, "config", "window.yaml"), []byte("saltpeter_config: {start_window: 5m}\n"), 0o600))
	var bare []float64
	ours := make(map[bool][]float64)
	for round := range burstRounds {
		bare = append(bare, w.bare())
		for i, waits := range []bool{false, true} {
			w.waiting(waits)
			ours[waits] = append(ours[waits], w.burst(2*round+i))
		}
	}
	slices.Sort(bare)
	for waits, last := range ours {
		slices.Sort(last)
		ratio := last[burstRounds/2] / bare[burstRounds/2]
		t.Logf("%d jobs in one second, waiting_wrappers: %t, medians of %d rounds: last start after %.2f s, bare Salt %.2f s, ratio %.3f (at most %.2f)",
			burst, waits, burstRounds, last[burstRounds/2], bare[burstRounds/2], ratio, burstLimits[waits])
		if ratio > burstLimits[waits] {
			t.Errorf("waiting_wrappers: %t: the last start came after %.3f times bare Salt's, at most %.2f", waits, ratio, burstLimits[waits])
		}
	}
	w.must(w.c.StopAll())
}
