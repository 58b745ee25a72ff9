package sim

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/fsm"
)

// resource is something of which there is only so much, as the test knows it.
type resource struct {
	most int
	each bool // on each machine
}

// takes reports whether commands of a job take places of a resource.
func (j job) takes(name string) bool { return name == "*" || slices.Contains(j.uses, name) }

// checkLimits: no more commands run at once than a resource has places, but for those of machines that were taken for lost.
func (w *world) checkLimits() {
	known := w.factsByPlace()
	w.executions.mu.Lock()
	defer w.executions.mu.Unlock()
	for _, name := range sortedKeys(w.plan.resources) {
		limit := w.plan.resources[name]
		running := map[string]map[*execution]time.Time{} // by machine, with the ends of what began before
		for _, e := range w.executions.execs {           // in the order of their beginnings
			if i := slices.IndexFunc(w.plan.jobs, func(j job) bool { return j.name == e.spec.Job }); i < 0 || !w.plan.jobs[i].takes(name) {
				continue
			}
			machine := ""
			if limit.each {
				machine = e.machine
			}
			if running[machine] == nil {
				running[machine] = map[*execution]time.Time{}
			}
			now := running[machine]
			maps.DeleteFunc(now, func(_ *execution, end time.Time) bool { return !end.IsZero() && !end.After(e.at) })
			now[e] = e.ended
			for _, c := range known[where{e.run, e.machine}].since(e.at) {
				if c.state == saltpeter.Lost && (e.ended.IsZero() || c.at.Before(e.ended)) {
					now[e] = c.at
				}
			}
			if len(now) == limit.most {
				w.hist.count("full")
			}
			if len(now) > limit.most {
				w.hist.broken("limit", "%s on %s is command %d at once that uses %s, of which there are %d", e.run, e.machine, len(now), name, limit.most)
			}
		}
	}
}

// since gives a target's changes from an instant on.
func (f *facts) since(at time.Time) (list []change) {
	if f == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(f.changes), func(c change) bool { return c.at.Before(at) })
}

// nextStart is who has killed a run whose place the next one takes.
const nextStart = "the next start, "

// checkWaits: a start that waits for the last run ends in one of the ways that its job allows, and says why.
func (w *world) checkWaits(v *fsm.View) {
	edited := w.hist.has("config") || w.hist.has("config-lag")
	for _, j := range w.plan.jobs {
		v.RunsOfJob(j.name, 0, func(r *saltpeter.Run) bool {
			due := time.UnixMilli(r.ClaimedMillis)
			if r.Tick != 0 {
				due = time.Unix(r.Tick, 0)
			}
			if strings.HasPrefix(r.KilledBy, nextStart) {
				w.hist.count("replaced")
				by, ok := v.RunByID(strings.TrimPrefix(r.KilledBy, nextStart))
				if j.queue != saltpeter.QueueReplace || !ok || by.Num < r.Num || by.Job != r.Job {
					w.hist.broken("wait", "%s was killed by %s", r.ID, r.KilledBy)
				}
			}
			if r.State == saltpeter.RunNoTargets && r.Counts.Total() == 0 {
				w.hist.count("needless")
				kept := strings.HasPrefix(r.Text, "maintenance") || strings.HasPrefix(r.Text, "pause") ||
					j.queue == saltpeter.QueueReplace && strings.HasSuffix(r.Text, "is under maintenance")
				if !kept && !(edited && strings.Contains(r.Text, "no longer there")) {
					w.hist.broken("wait", "%s was not started: %s", r.ID, r.Text)
				}
			}
			if strings.Contains(r.Text, "start_within") {
				w.hist.count("given-up")
				if early := due.Add(j.within).Sub(time.UnixMilli(r.EndedMillis)); j.within == 0 || early > 2*w.plan.offset && !w.plan.jumps {
					w.hist.broken("wait", "%s was given up %s too early: %s", r.ID, early, r.Text)
				}
			}
			v.TargetsOf(r.Num, 0, func(t saltpeter.Target) bool {
				delays := time.Duration(splaysBeforeLaunch(j, r, t)) * j.splay
				late := time.UnixMilli(t.LaunchedMillis).Sub(due.Add(j.within + delays))
				if j.within > 0 && t.LaunchedMillis != 0 && late > 2*w.plan.offset+time.Second && !w.plan.jumps {
					w.hist.broken("wait", "%s was launched on %s %s after start_within", r.ID, t.Machine, late)
				}
				if strings.Contains(t.Text, "start_within") {
					w.hist.count("given-up-target")
				}
				return true
			})
			return true
		})
	}
}

// splaysBeforeLaunch returns how many splay delays may pass before a machine is launched: one for each earlier batch,
// and its own if the job uses resources.
func splaysBeforeLaunch(j job, r *saltpeter.Run, t saltpeter.Target) int {
	if len(j.uses) == 0 {
		return slices.IndexFunc(r.Batches, func(b saltpeter.RunBatch) bool { return b.Launch == t.Launch })
	}
	if slices.Contains(j.extra, "batch_size: 1") {
		return int(t.Ref.Target) + 1
	}
	return 1
}

// checkAfterFailure: each failure of a job starts those that come after it, once, when it is not tried again.
func (w *world) checkAfterFailure(v *fsm.View) {
	edited := w.hist.has("config") || w.hist.has("config-lag")
	for _, j := range w.plan.jobs {
		if j.afterFailure == "" {
			continue
		}
		started := w.startedAfter(v, j.name)
		newest := int64(0) // when the run after this one was claimed
		v.RunsOfJob(j.afterFailure, 0, func(r *saltpeter.Run) bool {
			n := started[r.ID]
			if n > 0 {
				w.hist.count("after-failure")
			}
			if n > 1 || n > 0 && (r.State == saltpeter.RunOK && !hasReplaced(v, r) || r.TriedAgain()) {
				w.hist.broken("after", "%s (%s) has started %s %d times after a failure", r.ID, r.State, j.name, n)
			}
			alone := (newest == 0 || newest > r.EndedMillis) && !w.plan.jumps // else a newer run answers for the machine
			if n == 0 && !edited && alone && r.State == saltpeter.RunFailed && !r.TriedAgain() && r.KilledBy == "" && !hasReplaced(v, r) {
				w.hist.broken("after", "%s has failed and has not started %s", r.ID, j.name)
			}
			newest = r.ClaimedMillis
			return true
		})
	}
}
