package summary

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// A maintenance window can cover individual machines. A job then still starts, but skips those machines. This file
// predicts how many of a job's machines will be in maintenance at a future start.
//
// A job's machines are known only when it starts, so the prediction uses the machines of its last run.

// maintenanceCountCacheKey is the key for caching how many of a job's machines are in maintenance. The key uses the
// target expression instead of the job name, because thousands of jobs share a few expressions.
type maintenanceCountCacheKey struct {
	targetType, targets string
	machineCount        int
	windows             string // the positions of the active windows in maintenanceWindowIndex.machineWindows
}

// addMachinesInMaintenance annotates each predicted run in the plan with how many of its machines will be in
// maintenance. It ignores runs that will be skipped.
func (s *Summarizer) addMachinesInMaintenance(plan *api.Plan) {
	for i := range plan.Frequent {
		s.setMaintenanceMachineCount(&plan.Frequent[i].Planned)
	}
	for _, hour := range plan.Hours {
		for i := range hour.Listed {
			start := &hour.Listed[i]
			if start.Skipped != "" {
				continue
			}

			// A retry runs only on the machines that failed. RetryOf is the ID of the failed run, or empty.
			if r, isRetry := s.View.RunByID(start.RetryOf); isRetry {
				start.InMaintenance = s.MachinesInMaintenanceAt(start.Job, FailedMachinesOfRun(s.View, r), start.At)
			} else {
				s.setMaintenanceMachineCount(&start.Planned)
			}
		}
	}
}

func (s *Summarizer) setMaintenanceMachineCount(start *api.Planned) {
	var subset []string
	if start.PlannedStart != nil {
		subset = start.PlannedStart.Subset
	}
	count, total := s.countMachinesInMaintenance(start.Job, subset, start.At)
	if count > 0 {
		start.InMaintenance = count
		start.Machines = total
	}
}

// startsWithMachinesInMaintenance checks the job's next few starts, and returns those with at least one machine in
// maintenance. See [api.Job.StartsInMaintenance].
func (s *Summarizer) startsWithMachinesInMaintenance(job *api.Job) (starts []api.Planned) {
	status, ok := s.View.Job(job.Name)
	if !ok || len(s.windows.machineWindows) == 0 {
		return nil
	}
	startAt := func(at api.Time) api.Planned {
		start := api.Planned{Job: job.Name, Group: job.Group, At: at}
		s.setMaintenanceMachineCount(&start)
		return start
	}

	// Never means that the job has no future scheduled time. Check a start right now, and report it without a time.
	if job.NeverDue {
		if start := startAt(api.TimeOf(s.Now)); start.InMaintenance > 0 {
			start.At = 0
			starts = append(starts, start)
		}
	}
	for _, at := range s.upcomingStartTimes(&jobWithHistory{JobStatus: status, nextStart: job.Next}) {
		if start := startAt(at); start.InMaintenance > 0 {
			starts = append(starts, start)
		}
	}
	return starts
}

// MachinesInMaintenanceAt returns how many of a job's machines will be in maintenance at the given time.
//
// If subset is not empty, it checks only those machines. Otherwise it predicts the job's machines, normally from its
// last run. It returns 0 if they can't be predicted.
func (s *Summarizer) MachinesInMaintenanceAt(job string, subset []string, at api.Time) (count int) {
	count, _ = s.countMachinesInMaintenance(job, subset, at)
	return count
}

// allMachinesInMaintenance reports whether all of a job's machines are in maintenance at the given time, in Unix
// milliseconds. A start at that time would do nothing. If subset is not empty, only those machines are checked.
func (s *Summarizer) allMachinesInMaintenance(job string, subset []string, at int64) bool {
	count, total := s.countMachinesInMaintenance(job, subset, api.Time(at))
	return count > 0 && count == total
}

// countMachinesInMaintenance returns how many of a job's machines will be in maintenance at the given time, and how
// many machines it checked. If subset is not empty, it checks only those machines.
func (s *Summarizer) countMachinesInMaintenance(job string, subset []string, at api.Time) (count, total int) {
	active := s.activeMachineWindows(int64(at))
	if len(active) == 0 {
		return 0, 0 // no need to read the run history
	}
	if len(subset) > 0 {
		return s.countMachinesInWindows(active, subset), len(subset)
	}

	// The machines can't be predicted if the job picks new ones for each run.
	j, ok := s.View.Job(job)
	if !ok || j.Job.NumberOfTargets > 0 {
		return 0, 0
	}

	// Without a run on the job's current targets, only the machines that the targets name literally are known.
	r := s.lastRunOnAllMachines(&j)
	if r == nil || r.Counts.Total() == 0 || !s.targetsUnchangedSince(r, &j) {
		names := slices.Sorted(slices.Values(literalTargets(j.Job)))
		names = slices.Compact(names)
		return s.countMachinesInWindows(active, names), len(names)
	}

	// Otherwise assume that the job will have the same machines as in that run.
	total = r.Counts.Total()
	key := maintenanceCountCacheKey{
		targetType:   j.Job.TargetType,
		targets:      strings.Join(j.Job.Targets, "\n"),
		machineCount: total,
		windows:      fmt.Sprint(active),
	}
	cached, _ := s.maintenanceCounts.Load(key)
	if cachedCount, ok := cached.(int); ok {
		return cachedCount, total
	}
	s.View.TargetStates(r.Num, func(_ uint32, machine string, _ model.TargetState) bool {
		if s.isMachineInWindows(active, machine) {
			count++
		}
		return true
	})
	s.maintenanceCounts.Store(key, count)
	return count, total
}

// activeMachineWindows returns the indexes of the maintenance windows in s.windows.machineWindows that are active at
// the given time. The time is in Unix milliseconds.
func (s *Summarizer) activeMachineWindows(at int64) (active []int) {
	for i, w := range s.windows.machineWindows {
		if w.ActiveAt(at) {
			active = append(active, i)
		}
	}
	return active
}

func (s *Summarizer) isMachineInWindows(active []int, machine string) bool {
	return slices.ContainsFunc(active, func(i int) bool { return s.windows.machineWindows[i].CoversMachine(machine) })
}

func (s *Summarizer) countMachinesInWindows(active []int, machines []string) (count int) {
	for _, machine := range machines {
		if s.isMachineInWindows(active, machine) {
			count++
		}
	}
	return count
}
