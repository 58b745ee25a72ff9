package summary

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// Bounds of what is told of maintenance.
const (
	coverAhead     = 24 * time.Hour // of one without end
	maxTicks       = 2000           // starts of one schedule that are counted one by one
	maxImpactNames = 200            // machines and jobs
	maxDetails     = 200            // maintenances and pauses
)

// Impact tells what windows of one scope and time would keep from starting.
func (sc *Summarizer) Impact(ctx context.Context, windows []saltpeter.Window) api.Impact {
	end := sc.Now.Add(coverAhead)
	if until := windows[0].UntilMillis; until != 0 {
		end = time.UnixMilli(until)
	}
	k, warnings := sc.coverage(ctx, windows)
	machines := slices.Sorted(slices.Values(k.covered.names))
	out := api.Impact{Warnings: warnings, MachineCount: len(machines), Machines: machines[:min(len(machines), maxImpactNames)]}
	counts := map[*cronexpr.Schedule]int{}
	next := k.nextStarts(func(s *cronexpr.Schedule) {
		if _, known := counts[s]; !known {
			counts[s] = startsUntil(s, sc.Now.Unix(), end.Unix())
		}
		out.Starts += counts[s]
	})
	if out.Jobs, out.Next = len(next), next[:min(len(next), maxImpactNames)]; len(next) > 0 {
		out.First, out.FirstJob = next[0].At, next[0].Job
	}
	for r := range sc.View.Unfinished {
		out.Running += btoi(k.coversRun(r) && !k.dropsRun(r))
	}
	return out
}

// startsUntil counts the starts after an instant and before another. Very many are counted by the first ones.
func startsUntil(s *cronexpr.Schedule, from, until int64) (n int) {
	for at, due := s.NextUnix(from); due && at < until; at, due = s.NextUnix(at) {
		if n++; n == maxTicks {
			return int(float64(n) * float64(until-from) / float64(at-from))
		}
	}
	return n
}

// Maintenance lists maintenances and pauses, also those that ended not long ago, the newest first.
func (sc *Summarizer) Maintenance(ctx context.Context) []api.WindowDetail {
	windows := sc.View.Windows()
	slices.SortStableFunc(windows, func(a, b saltpeter.Window) int { return cmp.Compare(b.FromMillis, a.FromMillis) })
	// If there are too many, those that have ended are omitted.
	ended := func(w saltpeter.Window) int { return btoi(w.End() != 0 && w.End() <= sc.Now.UnixMilli()) }
	slices.SortStableFunc(windows, func(a, b saltpeter.Window) int { return cmp.Compare(ended(a), ended(b)) })
	out := make([]api.WindowDetail, 0, min(len(windows), maxDetails))
	for _, w := range windows[:min(len(windows), maxDetails)] {
		out = append(out, api.WindowDetail{Window: WindowOf(&w, sc.Now)})
	}
	covers := sc.machinesUnder(ctx, windows[:len(out)])
	for i := range out {
		out[i].Machines = len(covers[i].covered.names)
	}
	sc.View.Jobs("", func(j saltpeter.JobStatus) bool {
		for i := range out {
			w := &windows[i]
			out[i].Jobs += btoi(covers[i].coversJob(&j))
			if !w.CoversJob(j.Job.Name, j.Job.Group) {
				continue
			}
			if j.Skipped > 0 {
				addSkips(&out[i], w, sc.View.LastSkips(j.Job.Name, w.FromMillis/1000, 0))
			}
			if !out[i].Active {
				continue
			}
			if next, due := cronexpr.Of(&j.Job.Schedule).NextUnix(sc.Now.Unix()); due && w.ActiveAt(next*1000) && (out[i].NextSkipped == 0 || tick(next) < out[i].NextSkipped) {
				out[i].NextSkipped = tick(next)
			}
		}
		return true
	})
	for r := range sc.View.Unfinished {
		for i := range out {
			out[i].Running += btoi(out[i].Active && covers[i].coversRun(r) && !covers[i].dropsRun(r))
		}
	}
	return out
}

// machinesUnder finds the machines under each window, among those that took part in runs: this is asked too often to ask Salt.
func (sc *Summarizer) machinesUnder(ctx context.Context, windows []saltpeter.Window) []*coverage {
	out, fleet := make([]*coverage, len(windows)), []string(nil)
	for i := range windows {
		out[i] = &coverage{sc: sc, windows: windows[i : i+1], covered: sc.machineSet()}
		if windows[i].Scope != saltpeter.ScopeMachine {
			continue
		}
		if fleet == nil {
			fleet = sc.fleet(ctx, false)
		}
		if windows[i].Pattern {
			out[i].match(fleet, "", out[i].covered.add)
		} else {
			out[i].covered.add(windows[i].Name)
		}
	}
	return out
}

// addSkips counts the starts that a window has kept from happening.
func addSkips(d *api.WindowDetail, w *saltpeter.Window, skips []saltpeter.Skip) {
	reason := saltpeter.SkipMaintenance
	if w.Pause {
		reason = saltpeter.SkipPaused
	}
	for _, s := range slices.Backward(skips) {
		if s.Last*1000 < w.FromMillis {
			return
		}
		if s.Reason == reason && w.ActiveAt(s.Last*1000) {
			_, n := skipsSince(&s, w.FromMillis/1000)
			d.Skipped += int(n)
		}
	}
}
