package summary

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// maintenanceCountKey is the cache key for the number of a job's machines that are in maintenance. It holds the job's
// target expression rather than its name, because thousands of jobs share a few expressions.
type maintenanceCountKey struct {
	targetType, targets string
	machineCount        int
	windows             string // the positions of the active windows in maintenanceWindowIndex.machineWindows
}

// addMachinesInMaintenance sets [api.Planned.InMaintenance] in the listed starts that won't be skipped.
func (s *Summarizer) addMachinesInMaintenance(plan *api.Plan) {
	for i := range plan.Frequent {
		s.setInMaintenance(&plan.Frequent[i].Planned)
	}
	for _, hour := range plan.Hours {
		for i := range hour.Listed {
			start := &hour.Listed[i]
			if start.Skipped != "" {
				continue
			}
			if r, isRetry := s.View.RunByID(start.RetryOf); isRetry {
				start.InMaintenance = s.MachinesInMaintenanceAt(start.Job, FailedMachinesOfRun(s.View, r), start.At)
			} else {
				s.setInMaintenance(&start.Planned)
			}
		}
	}
}

func (s *Summarizer) setInMaintenance(start *api.Planned) {
	var subset []string
	if start.PlannedStart != nil {
		subset = start.PlannedStart.Subset
	}
	start.InMaintenance = s.MachinesInMaintenanceAt(start.Job, subset, start.At)
}

// MachinesInMaintenanceAt returns how many of a job's machines will be in maintenance at the given time.
//
// If subset is not empty, it checks only those machines. Otherwise it checks the machines of the job's last run that
// was not limited to a subset. It then returns 0 if that run can't predict the next one, because the job picks new
// machines for each run or its targets have changed.
//
// It reads the run history only if a maintenance window for machines is active at that time.
func (s *Summarizer) MachinesInMaintenanceAt(job string, subset []string, at api.Time) (count int) {
	windows := s.windows.machineWindows
	var active []int
	for i, w := range windows {
		if w.ActiveAt(int64(at)) {
			active = append(active, i)
		}
	}
	if len(active) == 0 {
		return 0
	}
	isCovered := func(machine string) bool {
		return slices.ContainsFunc(active, func(i int) bool { return windows[i].CoversMachine(machine) })
	}
	if len(subset) > 0 {
		return len(subset) - len(slices.DeleteFunc(slices.Clone(subset), isCovered))
	}
	j, ok := s.View.Job(job)
	if !ok || j.Job.NumberOfTargets > 0 {
		return 0
	}
	r := s.lastRunOnAllMachines(&j)
	if r == nil || !s.hasCurrentTargets(r, &j) {
		return 0
	}
	targets := strings.Join(j.Job.Targets, "\n")
	key := maintenanceCountKey{j.Job.TargetType, targets, r.Counts.Total(), fmt.Sprint(active)}
	cached, _ := s.maintenanceCounts.Load(key)
	if count, ok := cached.(int); ok {
		return count
	}
	s.View.Outcomes(r.Num, func(_ uint32, machine string, _ saltpeter.TargetState) bool {
		count += boolToInt(isCovered(machine))
		return true
	})
	s.maintenanceCounts.Store(key, count)
	return count
}
