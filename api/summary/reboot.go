package summary

import (
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

var rebootStepNames = map[model.RebootStep]string{
	model.StepIf: "if", model.StepReboot: "command", model.StepBoot: "boot", model.StepCheck: "check",
}

func rebootToAPI(r *model.Reboot) *api.Reboot {
	if r == nil {
		return nil
	}
	return &api.Reboot{If: r.If, Command: r.Command, Check: r.Check, Timeout: r.Timeout.Seconds()}
}

// rebootingOf converts a machine's progress, which may be nil. It returns nil while the job's own command runs.
func rebootingOf(p *model.RebootProgress) *api.Rebooting {
	if p == nil || p.Step == model.StepCommand {
		return nil
	}
	return &api.Rebooting{
		Machine: p.Machine, Step: rebootStepNames[p.Step], Booted: p.HasBooted, Since: api.Time(p.SinceMillis),
	}
}

func rebootingMachinesOf(r *model.Run) (machines []api.Rebooting) {
	for _, p := range r.Reboots {
		if machine := rebootingOf(p); machine != nil {
			machines = append(machines, *machine)
		}
	}
	return machines
}

// rebootingMachines returns the machines that any run is rebooting, keyed by name.
func (s *Summarizer) rebootingMachines() map[string]*api.Rebooting {
	byName := map[string]*api.Rebooting{}
	s.View.UnfinishedRuns(func(r *model.Run) bool {
		for _, machine := range rebootingMachinesOf(r) {
			byName[machine.Machine] = &machine
		}
		return true
	})
	return byName
}

// stopsRollout reports whether r reboots machines, and one of the windows stops it.
func (s *Summarizer) stopsRollout(r *model.Run, windows []model.Window) bool {
	job, ok := s.View.Definition(r.Digest)
	return ok && job.Reboot != nil && slices.ContainsFunc(windows, func(w model.Window) bool {
		return !w.Pause && w.CoversJob(r.Job, r.Group)
	})
}
