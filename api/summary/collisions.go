package summary

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// Limits on the search for collisions.
const (
	maxCollisionsPerKind = 30
	maxCollisionJobs     = 10 // jobs named in one collision
	maxCollisionMachines = 3  // machines named in one collision
	maxPlanComparisons   = 500_000
	maxConcurrentRuns    = 100    // runs on one machine that are checked for overlap
	minSharedMillis      = 60_000 // runs that share a machine for less time don't collide
)

// predictedRunConflict is an [api.Collision] together with the predicted runs that conflict.
type predictedRunConflict struct {
	api.Collision
	runs []*predictedRun
}

// addRunConflictsToPlan predicts conflicts between runs and adds them to out. There are three kinds:
//   - A job overlaps its own previous run.
//   - A shared resource has too few slots.
//   - Several runs use the same machine.
//
// Very frequent jobs are checked only for the first kind, because they would conflict with every other job. A conflict
// is reported only if one of its jobs matches the plan's filter.
func (f *runForecaster) addRunConflictsToPlan(out *api.Plan, jobs []jobForecast, starts []*predictedRun) {
	var overruns, resources []predictedRunConflict
	for i := range jobs {
		if job := &jobs[i]; job.firstOverrun != 0 {
			c := api.Collision{
				Kind:        api.CollisionOverrun,
				At:          api.Time(job.firstOverrun),
				UsualMillis: job.history.Expected.Milliseconds(),
				Overlap:     overlapPolicy(job.Job),
			}
			overruns = append(overruns, predictedRunConflict{c, []*predictedRun{{job: job}}})
		}
	}
	var longStarts []*predictedRun
	startsByResource := map[string][]*predictedRun{}
	settings := f.summarizer.View.Settings()
	for _, start := range starts {
		if !start.willRunOnAnyMachine() || start.isOnMachineSubset() {
			continue
		}
		if start.end-start.at >= minSharedMillis {
			longStarts = append(longStarts, start)
		}
		if len(settings.Resources) == 0 {
			continue
		}
		startsByResource[saltpeter.AllJobsResource] = append(startsByResource[saltpeter.AllJobsResource], start)
		for _, name := range start.job.Job.Uses {
			startsByResource[name] = append(startsByResource[name], start)
		}
	}
	for _, name := range settings.ResourceNames() {
		var found []predictedRunConflict
		resource := settings.Resources[name]
		if resource.Each {
			found = f.findMachineConflicts(startsByResource[name], 1, resource.Most)
		} else {
			found = findResourceShortages(startsByResource[name], resource.Most)
		}
		for _, c := range found {
			c.Kind = api.CollisionResource
			c.Resource = name
			c.Places = resource.Most
			resources = append(resources, c)
		}
	}
	machines := f.findMachineConflicts(longStarts, minSharedMillis, 1)
	for i := range machines {
		machines[i].Kind = api.CollisionMachine
		machines[i].Needed = 0
	}
	for _, collisions := range [][]predictedRunConflict{overruns, resources, machines} {
		collisions = slices.DeleteFunc(collisions, func(c predictedRunConflict) bool {
			return !slices.ContainsFunc(c.runs, func(s *predictedRun) bool { return s.job.selected })
		})
		slices.SortStableFunc(collisions, func(a, b predictedRunConflict) int { return cmp.Compare(a.At, b.At) })
		out.CollisionCount += len(collisions)
		for i, c := range collisions {
			for _, s := range c.runs {
				s.collides = true
			}
			if i < maxCollisionsPerKind {
				out.Collisions = append(out.Collisions, c.toAPI())
			}
		}
	}
}

func (c *predictedRunConflict) toAPI() api.Collision {
	seen := map[*jobForecast]bool{}
	for _, s := range c.runs {
		if !seen[s.job] && len(c.Jobs) < maxCollisionJobs {
			c.Jobs = append(c.Jobs, s.job.Job.Name)
		}
		seen[s.job] = true
	}
	c.JobCount = len(seen)
	return c.Collision
}

// endMillisForOverlap returns the run's end in Unix milliseconds, but at least one second after its start. The minimum
// lets a run of unknown duration overlap runs that start in the same second.
func (s *predictedRun) endMillisForOverlap() int64 { return max(s.end, s.at+1000) }

// resourceSlotsNeeded returns how many slots of a shared resource the run needs: one for each machine that it runs on
// at the same time.
func (s *predictedRun) resourceSlotsNeeded() int {
	return s.job.Job.Batch.SizeFor(max(s.job.machineCount, 1))
}

// findResourceShortages finds the times at which several runs together need more slots than a resource has. For each
// period of continuous use, it reports only the peak. The runs must be sorted by start time.
func findResourceShortages(runs []*predictedRun, slots int) (found []predictedRunConflict) {
	for len(runs) > 0 {
		n := 1
		for end := runs[0].endMillisForOverlap(); n < len(runs) && runs[n].at < end; n++ {
			end = max(end, runs[n].endMillisForOverlap())
		}
		overlapping := runs[:n]
		runs = runs[n:]
		byEnd := slices.SortedFunc(slices.Values(overlapping), func(a, b *predictedRun) int {
			return cmp.Compare(a.endMillisForOverlap(), b.endMillisForOverlap())
		})
		needed := 0
		ended := 0
		worst := api.Collision{Needed: slots}
		for i, start := range overlapping {
			for ; byEnd[ended].endMillisForOverlap() <= start.at; ended++ {
				needed -= byEnd[ended].resourceSlotsNeeded()
			}
			needed += start.resourceSlotsNeeded()
			if needed > worst.Needed && i > ended {
				worst.At = api.Time(start.at)
				worst.Needed = needed
			}
		}
		if at := int64(worst.At); at != 0 {
			found = append(found, predictedRunConflict{
				worst,
				slices.DeleteFunc(slices.Clone(overlapping), func(s *predictedRun) bool {
					return s.at > at || s.endMillisForOverlap() <= at
				}),
			})
		}
	}
	return found
}

// concurrentRuns is a set of predicted runs that overlap in time on one machine. All machines with the same set of runs
// share one concurrentRuns.
type concurrentRuns struct {
	runs         []*predictedRun // in order of their start
	machines     []string        // the first few machines that have these runs
	machineCount int             // machines on which no larger set has replaced this one
}

// findMachineConflicts finds the times at which more than maxRuns runs share a machine for at least minOverlapMillis.
// It assumes that each job uses the machines of its last run, and ignores jobs that pick their machines at random.
func (f *runForecaster) findMachineConflicts(
	runs []*predictedRun, minOverlapMillis int64, maxRuns int,
) (found []predictedRunConflict) {
	var groups []*concurrentRuns
	groupByMachine := map[string]*concurrentRuns{}
	for _, start := range runs {
		if start.job.LastEnd == nil || start.job.Job.NumberOfTargets > 0 {
			continue
		}
		if f.comparisons >= maxPlanComparisons {
			f.truncated = true
			break
		}
		windows := f.summarizer.activeMachineWindows(start.at)
		successors := map[*concurrentRuns]*concurrentRuns{}
		f.summarizer.View.Outcomes(start.job.LastEnd.Num, func(_ uint32, machine string, _ saltpeter.TargetState) bool {
			if !start.running && f.summarizer.isMachineInWindows(windows, machine) {
				f.comparisons++
				return true
			}
			previous := groupByMachine[machine]
			group := successors[previous]
			if group == nil {
				group = previous.withOverlappingRun(start, minOverlapMillis)
				f.comparisons += len(group.runs)
				successors[previous] = group
				groups = append(groups, group)
			}
			if previous != nil && len(group.runs) >= min(len(previous.runs)+1, maxConcurrentRuns) {
				previous.machineCount--
			}
			group.machineCount++
			if len(group.machines) < maxCollisionMachines {
				group.machines = append(group.machines, machine)
			}
			groupByMachine[machine] = group
			f.comparisons++
			return true
		})
	}
	for _, group := range groups {
		if len(group.runs) > maxRuns && group.machineCount > 0 {
			found = append(found, predictedRunConflict{
				api.Collision{
					At:           api.Time(group.runs[len(group.runs)-1].at),
					Needed:       len(group.runs),
					Machines:     group.machines[:min(len(group.machines), group.machineCount)],
					MachineCount: group.machineCount,
				},
				group.runs,
			})
		}
	}
	return found
}

// withOverlappingRun returns a new set that holds the run s, plus the runs in c that overlap s by at least
// minOverlapMillis. The receiver may be nil.
func (c *concurrentRuns) withOverlappingRun(s *predictedRun, minOverlapMillis int64) *concurrentRuns {
	next := &concurrentRuns{}
	if c != nil {
		for _, other := range c.runs[max(len(c.runs)+1-maxConcurrentRuns, 0):] {
			if other.job != s.job && other.endMillisForOverlap()-s.at >= minOverlapMillis {
				next.runs = append(next.runs, other)
			}
		}
	}
	next.runs = append(next.runs, s)
	return next
}
