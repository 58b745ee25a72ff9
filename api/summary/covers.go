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
	maxCompared = 1000            // machines that each job's targets are compared with
	fleetWait   = 3 * time.Second // for the Salt masters to say which machines there are
)

// coverage finds out what windows cover. All of them are of one scope and time.
type coverage struct {
	sc      *Scene
	windows []saltpeter.Window
	fleet   []string // all machines that are known
	covered []string // those of them under these windows, and those that are named
}

// coverage finds the machines under windows, and says what about their names is probably a typing error.
func (sc *Scene) coverage(ctx context.Context, windows []saltpeter.Window) (k *coverage, warnings []string) {
	k, warnings = &coverage{sc: sc, windows: windows}, []string{}
	if windows[0].Scope == saltpeter.ScopeMachine {
		k.fleet = sc.fleet(ctx, true)
		warnings = k.findMachines()
	}
	return k, warnings
}

// Covers tells what windows cover, and what about them is probably a typing error.
func (sc *Scene) Covers(ctx context.Context, windows []saltpeter.Window) (api.Covers, []string) {
	k, warnings := sc.coverage(ctx, windows)
	out := api.Covers{Machines: len(k.covered), Next: []api.Next{}, RunIDs: []string{}}
	for r := range sc.View.Unfinished {
		if k.coversRun(r) {
			if out.Runs++; out.Runs <= maxCovered {
				out.RunIDs = append(out.RunIDs, r.ID)
			}
		}
	}
	k.eachStart(func(job string, _ *cronexpr.Schedule, next api.Time) {
		out.Next = append(out.Next, api.Next{Job: job, At: next})
	})
	slices.SortFunc(out.Next, func(a, b api.Next) int { return cmp.Or(cmp.Compare(a.At, b.At), strings.Compare(a.Job, b.Job)) })
	out.Jobs, out.Next = len(out.Next), out.Next[:min(len(out.Next), maxCovered)]
	return out, warnings
}

// eachStart gives the jobs whose next starts fall into the windows.
func (k *coverage) eachStart(yield func(job string, s *cronexpr.Schedule, next api.Time)) {
	from, until := k.sc.Now, time.UnixMilli(k.windows[0].UntilMillis)
	if at := time.UnixMilli(k.windows[0].FromMillis); at.After(from) {
		from = at.Add(-1)
	}
	k.sc.View.Jobs("", func(j saltpeter.JobStatus) bool {
		if !k.coversJob(j.Job) || j.Paused != nil && j.Paused.ActiveAt(from.UnixMilli()) {
			return true
		}
		s := cronexpr.Of(&j.Job.Schedule)
		if next, due := s.Next(from); due && (k.windows[0].UntilMillis == 0 || next.Before(until)) {
			yield(j.Job.Name, s, api.TimeOf(next))
		}
		return true
	})
}

// fleet lists the machines that took part in runs and, if it may ask, those that the launcher knows.
func (sc *Scene) fleet(ctx context.Context, ask bool) []string {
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

// findMachines notes the machines under the windows, and says which names nobody knows. Without any known machine there is nothing to compare with.
func (k *coverage) findMachines() []string {
	warnings := []string{}
	for i := range k.windows {
		w := &k.windows[i]
		before := len(k.covered)
		if w.Pattern {
			for _, name := range k.fleet {
				if w.CoversMachine(name) && !slices.Contains(k.covered, name) {
					k.covered = append(k.covered, name)
				}
			}
		} else if _, known := slices.BinarySearch(k.fleet, w.Name); known {
			k.covered = append(k.covered, w.Name)
		}
		if len(k.covered) > before || len(k.fleet) == 0 || len(warnings) > maxCovered {
			continue
		}
		text := fmt.Sprintf("no known machine is called %s", w.Name)
		if w.Pattern {
			text = fmt.Sprintf("no known machine matches %s", w.Name)
		} else if near := suggest.Question(w.Name, k.fleet); near != "" {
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
	for _, name := range k.covered[:min(len(k.covered), maxCompared)] {
		if t, ok := k.sc.View.FindTarget(r.Num, name); ok && !t.State.Final() {
			return true
		}
	}
	return false
}

// coversJob reports whether a job's starts are touched. Which machines an expression of Salt means is not asked here.
func (k *coverage) coversJob(j *saltpeter.Job) bool {
	if slices.ContainsFunc(k.windows, func(w saltpeter.Window) bool { return w.CoversJob(j.Name, j.Group) }) {
		return true
	}
	return slices.ContainsFunc(k.covered[:min(len(k.covered), maxCompared)], func(machine string) bool {
		return slices.ContainsFunc(j.Targets, func(target string) bool {
			return j.TargetType == "list" && target == machine || j.TargetType == "glob" && saltpeter.MatchPattern(target, machine)
		})
	})
}
