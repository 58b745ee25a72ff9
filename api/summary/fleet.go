package summary

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model"
)

// fleetTimeout limits how long a request waits for the list of all machines, which may have to come from the Salt
// masters.
const fleetTimeout = 3 * time.Second

// Fleet returns all known machines, keyed by name. A machine is known if the launcher (such as Salt) lists it, or if it
// appears in the run history.
func (s *Summarizer) Fleet(ctx context.Context) (map[string]api.FleetMachine, error) {
	machines := map[string]api.FleetMachine{}
	for _, name := range s.knownMachines(ctx) {
		machines[name] = api.FleetMachine{Machine: name}
	}

	// Add the details of the machines that have a history. Run IDs are cached, because thousands of machines share one
	// run.
	runIDs := map[uint64]string{}
	rebooting := s.rebootingMachines()
	err := s.service.index.ForEachMachine(ctx, s.View.Index(), func(m *index.Machine) {
		out := api.FleetMachine{
			Machine: m.Name, LastContact: api.Time(m.LastReportMillis), Host: m.Host, Wrapper: m.WrapperVersion,
		}
		out.Rebooting = rebooting[m.Name]
		if n := len(m.Results); n > 0 {
			last := m.Results[n-1]
			if runIDs[last.Run] == "" {
				if r, ok := s.View.Run(last.Run); ok {
					runIDs[last.Run] = r.ID
				}
			}
			out.State = last.State.String()
			out.Run = runIDs[last.Run]
		}
		machines[m.Name] = out
	})

	// Mark the machines that are in maintenance.
	for name, m := range machines {
		if w := s.windows.activeForMachine(name); w != nil {
			m.Maintenance = describeMaintenanceWindow(w)
			machines[name] = m
		}
	}
	return machines, err
}

// knownMachines returns the sorted names of the machines that the launcher (such as Salt) lists, or that appear in the
// run history.
func (s *Summarizer) knownMachines(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, fleetTimeout)
	defer cancel()

	var names []string
	if s.service.Launcher != nil && AwaitSaltTurn(ctx) == nil {
		const ping = false
		if matched, err := s.service.Launcher.Match(ctx, "glob", []string{"*"}, ping); err == nil {
			for i := range matched.Machines {
				names = append(names, matched.Machines[i].Machine)
			}
		}
	}
	names = append(names, s.MachineNames(ctx)...)
	slices.Sort(names)
	return slices.Compact(names)
}

// MachineNames returns the sorted names of the machines that took part in runs.
func (s *Summarizer) MachineNames(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, fleetTimeout)
	defer cancel()

	var names []string
	addName := func(m *index.Machine) { names = append(names, m.Name) }
	if err := s.service.index.ForEachMachine(ctx, s.View.Index(), addName); err != nil {
		s.service.Log.Debug("failed to list machines from the run history", "err", err)
	}
	slices.Sort(names)
	return names
}

// Targets returns the machines that a job would run on now. The caller supplies the matching machines. Targets adds any
// active pause or maintenance window, both for the job and for each machine.
func (s *Summarizer) Targets(job *model.Job, matched api.Matched) api.JobTargets {
	out := api.JobTargets{
		Job: job.Name, NumberOfTargets: job.NumberOfTargets, Batch: formatBatchSize(job.Batch), Matched: matched,
	}
	now := s.Now.UnixMilli()
	for _, w := range s.View.Windows() {
		wasCanceled := w.CanceledMillis != 0
		if !wasCanceled && w.ActiveAt(now) && w.CoversJob(job.Name, job.Group) {
			out.Maintenance = describeMaintenanceWindow(&w)
		}
	}
	for i := range out.Machines {
		if w := s.windows.activeForMachine(out.Machines[i].Machine); w != nil {
			out.Machines[i].Maintenance = describeMaintenanceWindow(w)
		}
	}
	return out
}

// describeMaintenanceWindow returns a short description of a maintenance window or pause for users, including the
// reason if one was given.
func describeMaintenanceWindow(w *model.Window) string {
	text := "maintenance of " + w.Scope.String()
	if w.Pause {
		text = "paused"
	}
	if w.Scope == model.ScopeGroup {
		text += " " + w.Name
	}
	if w.Reason != "" {
		text += ": " + w.Reason
	}
	return text
}
