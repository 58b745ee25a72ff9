package summary

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// A plan is a forecast of the runs in a period. This file finds the conflicts between those runs, which the API calls
// collisions. There are three kinds:
//   - A job is due again while it is still running (an overrun).
//   - Runs need more slots than a shared resource has.
//   - Several runs use the same machine.

const (
	// maxCollisionsPerKind limits how many conflicts of each kind a plan lists.
	maxCollisionsPerKind = 30
	// maxCollisionJobs limits how many jobs are named in the report of one conflict between runs.
	maxCollisionJobs = 10
	// minSharedMillis is how long two runs must use the same machine before a plan reports them as a conflict.
	minSharedMillis = 60_000
)

// predictedRunConflict is an [api.Collision] together with the predicted runs that conflict.
type predictedRunConflict struct {
	api.Collision
	runs []*predictedRun
}

// addRunConflictsToPlan predicts which runs will get in each other's way, and adds these conflicts to out.
//
// Jobs that start very often would conflict with every other job. They are only checked for overlap with their own
// previous run. runs must be sorted by start time.
func (f *runForecaster) addRunConflictsToPlan(out *api.Plan, jobs []jobForecast, runs []*predictedRun) {
	reportConflicts(out, findOverruns(jobs))
	reportConflicts(out, f.findResourceConflicts(runs))
	reportConflicts(out, f.findSharedMachineConflicts(runs))
}

// findOverruns returns a conflict for each job that will be due again while it is still running.
func findOverruns(jobs []jobForecast) (conflicts []predictedRunConflict) {
	for i := range jobs {
		job := &jobs[i]
		if job.firstOverrun == 0 { // the time of the first overrun, or 0 if there is none
			continue
		}
		conflicts = append(conflicts, predictedRunConflict{
			Kind:        api.CollisionOverrun,
			At:          api.Time(job.firstOverrun),
			UsualMillis: job.history.Expected.Milliseconds(),
			Overlap:     overlapPolicy(job.Job),
			runs:        []*predictedRun{{job: job}}, // a placeholder that only identifies the job
		})
	}
	return conflicts
}

// findResourceConflicts finds the times at which runs need more slots than a configured resource has.
func (f *runForecaster) findResourceConflicts(runs []*predictedRun) (conflicts []predictedRunConflict) {
	settings := f.summarizer.View.Settings()
	if len(settings.Resources) == 0 {
		return nil
	}

	// Every job uses AllJobsResource, in addition to the resources that it names.
	runsByResource := map[string][]*predictedRun{}
	for _, run := range runs {
		if !run.isCheckedForConflicts() {
			continue
		}
		runsByResource[model.AllJobsResource] = append(runsByResource[model.AllJobsResource], run)
		for _, name := range run.job.Job.Uses {
			runsByResource[name] = append(runsByResource[name], run)
		}
	}

	for _, name := range settings.ResourceNames() {
		resource := settings.Resources[name]
		slots := resource.Slots
		var found []predictedRunConflict
		if resource.PerMachine { // each machine has its own slots
			const anyOverlapMillis = 1
			found = f.findMachineConflicts(runsByResource[name], anyOverlapMillis, slots)
		} else {
			found = findResourceShortages(runsByResource[name], slots)
		}
		for _, conflict := range found {
			conflict.Kind = api.CollisionResource
			conflict.Resource = name
			conflict.Slots = slots
			conflicts = append(conflicts, conflict)
		}
	}
	return conflicts
}

// findSharedMachineConflicts finds the times at which several runs use the same machine for at least minSharedMillis.
func (f *runForecaster) findSharedMachineConflicts(runs []*predictedRun) []predictedRunConflict {
	var longRuns []*predictedRun
	for _, run := range runs {
		if run.isCheckedForConflicts() && run.end-run.at >= minSharedMillis {
			longRuns = append(longRuns, run)
		}
	}

	const maxRunsPerMachine = 1
	conflicts := f.findMachineConflicts(longRuns, minSharedMillis, maxRunsPerMachine)
	for i := range conflicts {
		conflicts[i].Kind = api.CollisionMachine
		conflicts[i].Needed = 0 // only resources have slots
	}
	return conflicts
}

// reportConflicts adds the given conflicts to the plan, earliest first, and marks their runs as colliding. The
// conflicts must all be of the same kind. A conflict is left out if none of its jobs matches the plan's filter.
func reportConflicts(plan *api.Plan, conflicts []predictedRunConflict) {
	matchesFilter := func(run *predictedRun) bool { return run.job.selected }
	conflicts = slices.DeleteFunc(conflicts, func(c predictedRunConflict) bool {
		return !slices.ContainsFunc(c.runs, matchesFilter)
	})
	slices.SortStableFunc(conflicts, func(a, b predictedRunConflict) int { return cmp.Compare(a.At, b.At) })

	plan.CollisionCount += len(conflicts)
	for i, conflict := range conflicts {
		for _, run := range conflict.runs {
			run.collides = true
		}
		if i < maxCollisionsPerKind {
			plan.Collisions = append(plan.Collisions, conflict.toAPI())
		}
	}
}

// findResourceShortages finds the times at which several runs together need more slots than a resource has. For each
// period of continuous use, it reports only the peak. The runs must be sorted by start time.
func findResourceShortages(runs []*predictedRun, slots int) (found []predictedRunConflict) {
	for len(runs) > 0 {
		// The first n runs keep the resource in use without a break.
		n := 1
		busyUntil := runs[0].endMillisForOverlap()
		for n < len(runs) && runs[n].at < busyUntil {
			busyUntil = max(busyUntil, runs[n].endMillisForOverlap())
			n++
		}

		if conflict, ok := findPeakSlotShortage(runs[:n], slots); ok {
			found = append(found, conflict)
		}
		runs = runs[n:]
	}
	return found
}

// findPeakSlotShortage finds the moment at which overlapping runs need the most slots of a resource. It returns false
// if the given number of slots is always enough. The runs must be sorted by start time.
func findPeakSlotShortage(runs []*predictedRun, slots int) (conflict predictedRunConflict, found bool) {
	byEnd := slices.SortedFunc(slices.Values(runs), func(a, b *predictedRun) int {
		return cmp.Compare(a.endMillisForOverlap(), b.endMillisForOverlap())
	})

	// Replay the starts and ends in order of time.
	var peakMillis int64 // stays 0 if there is no shortage
	peakNeeded := slots  // only a need above this is a shortage
	needed := 0
	endedCount := 0
	for startedCount, run := range runs {
		// Release the slots of the runs that have ended. This stops at run itself at the latest.
		for byEnd[endedCount].endMillisForOverlap() <= run.at {
			needed -= byEnd[endedCount].resourceSlotsNeeded()
			endedCount++
		}
		needed += run.resourceSlotsNeeded()
		othersAreRunning := endedCount < startedCount // a run on its own is not a conflict
		if othersAreRunning && needed > peakNeeded {
			peakMillis = run.at
			peakNeeded = needed
		}
	}
	if peakMillis == 0 {
		return conflict, false
	}

	conflict.At = api.Time(peakMillis)
	conflict.Needed = peakNeeded
	for _, run := range runs {
		if run.at <= peakMillis && peakMillis < run.endMillisForOverlap() {
			conflict.runs = append(conflict.runs, run)
		}
	}
	return conflict, true
}

// isCheckedForConflicts reports whether to check the run for conflicts over resources and machines. It is false if the
// run won't happen, or if it covers only some of the job's machines.
func (s *predictedRun) isCheckedForConflicts() bool {
	return s.willRunOnAnyMachine() && !s.isOnMachineSubset()
}

// endMillisForOverlap returns the run's predicted end, in Unix milliseconds. Every run is assumed to take at least one
// second, so runs of unknown duration overlap if they start in the same second.
func (s *predictedRun) endMillisForOverlap() int64 { return max(s.end, s.at+1000) }

// resourceSlotsNeeded returns how many slots of a shared resource the run needs: one for each machine that it runs on
// at the same time.
func (s *predictedRun) resourceSlotsNeeded() int {
	return s.job.Job.Batch.SizeFor(max(s.job.machineCount, 1))
}

// toAPI converts the conflict to an api.Collision, and fills in the job names and the job count.
func (c *predictedRunConflict) toAPI() api.Collision {
	out := c.Collision
	seen := map[*jobForecast]bool{}
	for _, run := range c.runs {
		if !seen[run.job] && len(out.Jobs) < maxCollisionJobs {
			out.Jobs = append(out.Jobs, run.job.Job.Name)
		}
		seen[run.job] = true
	}
	out.JobCount = len(seen)
	return out
}
