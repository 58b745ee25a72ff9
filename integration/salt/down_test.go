//go:build system

package salt

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

const (
	downDelay = 2 * time.Second  // allowed beyond the usual start; the shortest timeout in the rig is 3 s
	downEnd   = 25 * time.Second // after the slowest command's end, by which the run has ended
	downWork  = 2.0              // seconds that commands take
)

// One of six minions is down: no other waits for it, the run ends soon after the others, and it alone is unreachable.
// Waiting would delay every run by a timeout, while a busy host delays only some. So the fastest of three runs counts.
func TestOneMinionDown(t *testing.T) {
	w := begin(t, nil)
	w.waiting(false) // a waiting wrapper would run the command without its minion
	up := w.lateness("up", "")
	w.must(w.salt.Kill("mn06"))
	down := w.lateness("down", "m6")
	limit := up[1] + downDelay
	t.Logf("the last start after the tick: all up %v; one of %d down %v, the fastest may take %s",
		up, minions, down, limit)
	if up[0] < 0 || down[0] < 0 || down[0] > limit {
		t.Errorf("the last of the others started %v after the tick", down)
	}
	w.must(w.c.StopAll())
}

// lateness gives for three runs how long after the tick the last of those machines started that are up, the least first.
func (w *world) lateness(name, down string) (late []time.Duration) {
	w.t.Helper()
	for round := range 3 {
		late = append(late, w.allBut(down, fmt.Sprintf("%s%d", name, round)))
	}
	slices.Sort(late)
	return late
}

// allBut runs a job on all machines, of which one is down or none.
func (w *world) allBut(down, name string) (late time.Duration) {
	w.t.Helper()
	job, tick, outcome := name+"-0", soon(), "ok"
	if down != "" {
		outcome = "failed"
	}
	w.configure("down", map[string]map[string]any{job: {
		"schedule": onlyAt(tick), "targets": "m*", "target_type": "glob", "cwd": "/", "user": "root",
		"command": fmt.Sprintf("exec %s %s 100 %g 0", w.c.Bin.TestCommand, w.c.ExecutionLogDir(), downWork),
	}})
	run := w.once(name, 1, time.Until(tick)+90*time.Second)[0]
	executions, err := rig.ReadExecutions(w.c.ExecutionLogDir())
	w.must(err)
	var lastStart, lastEnd time.Time
	for _, m := range run.Machines {
		executed := executions[rig.Key{Instance: run.ID, Machine: m.Machine}]
		wanted, code := 1, 0
		if m.Machine == down {
			wanted, code = 0, 255
		}
		if len(executed) != wanted || m.Code == nil || *m.Code != code {
			w.t.Errorf("%s on %s: executed %d times, wanted %d; state %+v, wanted code %d", run.ID, m.Machine, len(executed), wanted, m.Target, code)
			continue
		}
		for _, x := range executed {
			start, end := x.Times()
			if start.After(lastStart) {
				lastStart = start
			}
			if end.After(lastEnd) {
				lastEnd = end
			}
		}
	}
	if len(run.Machines) != minions || run.State != outcome || lastEnd.IsZero() {
		w.t.Fatalf("%s is %s with %d machines, the last command ended at %s", run.ID, run.State, len(run.Machines), lastEnd)
	}
	late, after := lastStart.Sub(tick), run.Ended.Sub(lastEnd)
	w.t.Logf("last start %.2f s after the tick, the run's end %.2f s after the slowest command's (at most %s)", late.Seconds(), after.Seconds(), downEnd)
	if after < 0 || after > downEnd {
		w.t.Errorf("%s ended %s after its slowest command", run.ID, after)
	}
	return late
}
