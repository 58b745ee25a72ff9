package summary

import (
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

var rebootStepNames = map[saltpeter.RebootStep]string{
	saltpeter.StepIf: "if", saltpeter.StepReboot: "command", saltpeter.StepBoot: "boot", saltpeter.StepCheck: "check",
}

func rebootToAPI(r *saltpeter.Reboot) *api.Reboot {
	if r == nil {
		return nil
	}
	return &api.Reboot{If: r.If, Command: r.Command, Check: r.Check, Timeout: r.Timeout.Seconds()}
}

// rebootingOf converts a machine's progress, which may be nil. It returns nil while the job's own command runs.
func rebootingOf(p *saltpeter.RebootProgress) *api.Rebooting {
	if p == nil || p.Step == saltpeter.StepCommand {
		return nil
	}
	return &api.Rebooting{
		Machine: p.Machine, Step: rebootStepNames[p.Step], Booted: p.HasBooted, Since: api.Time(p.SinceMillis),
	}
}

func rebootingMachinesOf(r *saltpeter.Run) (machines []api.Rebooting) {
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
	s.View.Unfinished(func(r *saltpeter.Run) bool {
		for _, machine := range rebootingMachinesOf(r) {
			byName[machine.Machine] = &machine
		}
		return true
	})
	return byName
}

// stopsRollout reports whether r reboots machines, and one of the windows stops it.
func (s *Summarizer) stopsRollout(r *saltpeter.Run, windows []saltpeter.Window) bool {
	if !s.View.StopsRollouts() {
		return false
	}
	job, ok := s.View.Definition(r.Digest)
	return ok && job.Reboot != nil && slices.ContainsFunc(windows, func(w saltpeter.Window) bool {
		return !w.Pause && w.CoversJob(r.Job, r.Group)
	})
}
