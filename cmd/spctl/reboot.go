package main

import (
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// rebootPolicyLine describes a job's "reboot" key, or returns "" if it has none.
func rebootPolicyLine(r *api.Reboot) string {
	if r == nil {
		return ""
	}
	wait := "waits up to " + units.FormatSeconds(r.Timeout) + " for the machine"
	return term.JoinNonEmpty(" · if: ", r.Command, r.If) + " · " + term.JoinNonEmpty(" and for: ", wait, r.Check)
}

// rebootingMachinesLine names the run's machines that are rebooting, and says for how long.
func (c *cli) rebootingMachinesLine(r *api.Run) string {
	var parts []string
	for _, m := range r.Rebooting {
		parts = append(parts, m.Machine+" for "+c.formatElapsed(m.Since, 0))
	}
	return joinFirstNames(parts)
}

// rebootingNote says for how long a machine has been rebooting, and how far it has got.
func (c *cli) rebootingNote(r *api.Rebooting) string {
	if r == nil {
		return ""
	}
	return "for " + c.formatElapsed(r.Since, 0) + ": " + r.Text()
}
