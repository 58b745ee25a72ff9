package summary

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/suggest"
)

// Bounds of what is told of a maintenance.
const (
	maxCovered  = 10              // starts and runs that are named
	maxCompared = 1000            // machines that are looked for in each run in progress
	fleetWait   = 3 * time.Second // for the Salt masters to say which machines there are
)

// coverage finds out what windows cover. All of them are of one scope and time.
type coverage struct {
	sc      *Summarizer
	windows []saltpeter.Window
	covered *machineSet // the known machines under these windows
}

// coverage finds the machines under windows, and warns of names and patterns that match nothing.
func (sc *Summarizer) coverage(ctx context.Context, windows []saltpeter.Window) (k *coverage, warnings []string) {
	k = &coverage{sc: sc, windows: windows, covered: sc.machineSet()}
	switch scope := windows[0].Scope; scope {
	case saltpeter.ScopeAll:
		return k, []string{}
	case saltpeter.ScopeMachine:
		return k, k.match(sc.fleet(ctx, true), "known machine", k.covered.add)
	default:
		names := map[string]bool{}
		sc.View.Jobs("", func(j saltpeter.JobStatus) bool {
			if scope == saltpeter.ScopeJob {
				names[j.Job.Name] = true
			} else {
				names[j.Job.Group] = true
			}
			return true
		})
		return k, k.match(slices.Sorted(maps.Keys(names)), scope.String(), func(string) {})
	}
}

// Covers tells what windows cover, and what about them is probably a typing error.
func (sc *Summarizer) Covers(ctx context.Context, windows []saltpeter.Window) (api.Covers, []string) {
	k, warnings := sc.coverage(ctx, windows)
	out := api.Covers{Machines: len(k.covered.names), RunIDs: []string{}}
	for r := range sc.View.Unfinished {
		if !k.coversRun(r) {
			continue
		}
		if k.dropsRun(r) {
			out.Waiting++
			continue
		}
		out.Runs++
		if out.Runs <= maxCovered {
			out.RunIDs = append(out.RunIDs, r.ID)
		}
	}
	out.Next = k.nextStarts(func(*cronexpr.Schedule) {})
	out.Jobs, out.Next = len(out.Next), out.Next[:min(len(out.Next), maxCovered)]
	return out, warnings
}

// nextStarts lists each job's first start in the windows, the earliest first. It calls each with the schedule of every listed job.
func (k *coverage) nextStarts(each func(*cronexpr.Schedule)) []api.Next {
	list := []api.Next{}
	from, until := k.sc.Now, time.UnixMilli(k.windows[0].UntilMillis)
	if at := time.UnixMilli(k.windows[0].FromMillis); at.After(from) {
		from = at.Add(-1)
	}
	k.sc.View.Jobs("", func(j saltpeter.JobStatus) bool {
		if !k.coversJob(&j) || j.Paused != nil && j.Paused.ActiveAt(from.UnixMilli()) {
			return true
		}
		s := cronexpr.Of(&j.Job.Schedule)
		if next, due := s.Next(from); due && (k.windows[0].UntilMillis == 0 || next.Before(until)) {
			list = append(list, api.Next{Job: j.Job.Name, At: api.TimeOf(next)})
			each(s)
		}
		return true
	})
	slices.SortFunc(list, func(a, b api.Next) int { return cmp.Or(cmp.Compare(a.At, b.At), strings.Compare(a.Job, b.Job)) })
	return list
}

// fleet lists the machines that took part in runs and, if it may ask, those that the launcher knows.
func (sc *Summarizer) fleet(ctx context.Context, ask bool) []string {
	ctx, cancel := context.WithTimeout(ctx, fleetWait)
	defer cancel()
	known := map[string]bool{}
	if ask && sc.m.Launcher != nil {
		if all, err := sc.m.Launcher.Match(ctx, "glob", []string{"*"}, false); err == nil {
			for i := range all.Machines {
				known[all.Machines[i].Machine] = true
			}
		}
	}
	if err := sc.m.index.Fleet(ctx, sc.View.Index(), func(m *index.Machine) { known[m.Name] = true }); err != nil {
		sc.m.Log.Debug("machines of runs are not known", "err", err)
	}
	return slices.Sorted(maps.Keys(known))
}

// match gives take those of the sorted names that the windows cover, and warns of windows that cover none. Without any names it can't tell.
func (k *coverage) match(names []string, noun string, take func(string)) []string {
	warnings := []string{}
	for _, w := range k.windows {
		_, found := slices.BinarySearch(names, w.Name)
		if found {
			take(w.Name)
		}
		for i := 0; w.Pattern && i < len(names); i++ {
			if saltpeter.MatchPattern(w.Name, names[i]) {
				found = true
				take(names[i])
			}
		}
		if found || len(names) == 0 || len(warnings) > maxCovered {
			continue
		}
		text := fmt.Sprintf("no %s is called %s", noun, w.Name)
		if w.Pattern {
			text = fmt.Sprintf("no %s matches %s", noun, w.Name)
		} else if near := suggest.Question(w.Name, names); near != "" {
			text += "; " + near
		}
		warnings = append(warnings, text)
	}
	return warnings
}

func (k *coverage) coversRun(r *saltpeter.Run) bool {
	if slices.ContainsFunc(k.windows, func(w saltpeter.Window) bool { return w.CoversJob(r.Job, r.Group) }) {
		return true
	}
	for _, name := range k.covered.names[:min(len(k.covered.names), maxCompared)] {
		if t, ok := k.sc.View.FindTarget(r.Num, name); ok && !t.State.Final() {
			return true
		}
	}
	return false
}

// dropsRun reports whether a covered run has not begun, so that the windows keep it from starting.
func (k *coverage) dropsRun(r *saltpeter.Run) bool {
	return k.windows[0].Scope != saltpeter.ScopeMachine && r.StartedMillis == 0 && k.sc.View.WaitsFor(r.Num) != ""
}

// coversJob reports whether the windows affect a job's starts.
func (k *coverage) coversJob(j *saltpeter.JobStatus) bool {
	if k.windows[0].Scope == saltpeter.ScopeMachine {
		return k.covered.usedBy(j)
	}
	return slices.ContainsFunc(k.windows, func(w saltpeter.Window) bool { return w.CoversJob(j.Job.Name, j.Job.Group) })
}
