package summary

import (
	"context"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
)

// Fleet returns the machines that the launcher knows or that took part in runs, keyed by name.
func (s *Summarizer) Fleet(ctx context.Context) (map[string]api.FleetMachine, error) {
	machines := map[string]api.FleetMachine{}
	for _, name := range s.knownMachines(ctx, true) {
		machines[name] = api.FleetMachine{Machine: name}
	}
	runIDs := map[uint64]string{} // cached, because thousands of machines share one run
	err := s.service.index.Fleet(ctx, s.View.Index(), func(m *index.Machine) {
		out := api.FleetMachine{Machine: m.Name, Heard: api.Time(m.Heard), Host: m.Host, Wrapper: m.Version}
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
	for _, w := range s.View.Windows() {
		if w.Scope != saltpeter.ScopeMachine || !w.ActiveAt(s.Now.UnixMilli()) {
			continue
		}
		for name, m := range machines {
			if w.CoversMachine(name) {
				m.Maintenance = describeWindow(&w)
				machines[name] = m
			}
		}
	}
	return machines, err
}

// Targets returns the machines that a job would run on now. It takes the machines that match the job's target
// expression, and notes any maintenance window or pause that blocks the job or a machine.
func (s *Summarizer) Targets(job *saltpeter.Job, matched api.Matched) api.JobTargets {
	out := api.JobTargets{
		Job: job.Name, NumberOfTargets: job.NumberOfTargets, Batch: formatBatch(job.Batch), Matched: matched,
	}
	now := s.Now.UnixMilli()
	for _, w := range s.View.Windows() {
		if w.OffMillis == 0 && w.ActiveAt(now) && w.CoversJob(job.Name, job.Group) {
			out.Maintenance = describeWindow(&w)
		}
	}
	for i := range out.Machines {
		if w := s.windows.activeForMachine(out.Machines[i].Machine); w != nil {
			out.Machines[i].Maintenance = describeWindow(w)
		}
	}
	return out
}

// describeWindow returns a short description of a maintenance window or pause for users, including the reason if one
// was given.
func describeWindow(w *saltpeter.Window) string {
	text := "maintenance of " + w.Scope.String()
	if w.Pause {
		text = "paused"
	}
	if w.Scope == saltpeter.ScopeGroup {
		text += " " + w.Name
	}
	if w.Reason != "" {
		text += ": " + w.Reason
	}
	return text
}
