package summary

import (
	"context"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
)

// Fleet gives the machines that the launcher knows or that took part in runs, by name.
func (sc *Summarizer) Fleet(ctx context.Context) (map[string]api.FleetMachine, error) {
	found := map[string]api.FleetMachine{}
	for _, name := range sc.fleet(ctx, true) {
		found[name] = api.FleetMachine{Machine: name}
	}
	ids := map[uint64]string{} // of runs: thousands of machines share one
	err := sc.m.index.Fleet(ctx, sc.View.Index(), func(m *index.Machine) {
		out := api.FleetMachine{Machine: m.Name, Heard: api.Time(m.Heard), Host: m.Host, Wrapper: m.Version}
		if n := len(m.Results); n > 0 {
			last := m.Results[n-1]
			if ids[last.Run] == "" {
				if r, ok := sc.View.Run(last.Run); ok {
					ids[last.Run] = r.ID
				}
			}
			out.State, out.Run = last.State.String(), ids[last.Run]
		}
		found[m.Name] = out
	})
	for _, w := range sc.View.Windows() {
		if w.Scope != saltpeter.ScopeMachine || !w.ActiveAt(sc.Now.UnixMilli()) {
			continue
		}
		for name, m := range found {
			if w.CoversMachine(name) {
				m.Maintenance = windowText(&w)
				found[name] = m
			}
		}
	}
	return found, err
}

// Targets tells what a job would run on now, of the machines that it matches, and what keeps it or them from that.
func (sc *Summarizer) Targets(job *saltpeter.Job, matched api.Matched) api.JobTargets {
	out := api.JobTargets{Job: job.Name, NumberOfTargets: job.NumberOfTargets, Batch: batchText(job.Batch), Matched: matched}
	now := sc.Now.UnixMilli()
	for _, w := range sc.View.Windows() {
		if w.OffMillis == 0 && w.ActiveAt(now) && w.CoversJob(job.Name, job.Group) {
			out.Maintenance = windowText(&w)
		}
	}
	for i := range out.Machines {
		if w := sc.holds.ofMachine(out.Machines[i].Machine); w != nil {
			out.Machines[i].Maintenance = windowText(w)
		}
	}
	return out
}

// windowText says what a window is, and why, if that was said.
func windowText(w *saltpeter.Window) string {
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
