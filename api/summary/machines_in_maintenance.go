package summary

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// maintenanceCountKey identifies the starts that have the same number of machines in maintenance. Thousands of jobs
// share a few target expressions.
type maintenanceCountKey struct {
	targetType, targets string
	machineCount        int
	windows             string // the positions of the active windows in maintenanceWindowIndex.machineWindows
}

// addMachinesInMaintenance sets [api.Planned.InMaintenance] in the listed starts that won't be skipped.
func (s *Summarizer) addMachinesInMaintenance(plan *api.Plan) {
	add := func(start *api.Planned) {
		var subset []string
		if start.PlannedStart != nil {
			subset = start.PlannedStart.Subset
		}
		start.InMaintenance = s.MachinesInMaintenanceAt(start.Job, subset, start.At)
	}
	for i := range plan.Frequent {
		add(&plan.Frequent[i].Planned)
	}
	for _, hour := range plan.Hours {
		for i := range hour.Listed {
			if hour.Listed[i].Skipped == "" {
				add(&hour.Listed[i].Planned)
			}
		}
	}
}

// MachinesInMaintenanceAt returns how many machines of a start will be in maintenance at its time. The machines are
// subset or, if that is empty, those of the job's last full run. It returns 0 for a job that picks its machines again
// for each run. It reads no run unless a maintenance window for machines is active at that time.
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
