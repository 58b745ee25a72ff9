package api

import (
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// Reboot holds a job's "reboot" key.
type Reboot struct {
	If      string  `json:"if,omitempty"`
	Command string  `json:"command"`
	Check   string  `json:"check,omitempty"`
	Timeout float64 `json:"timeout"` // in seconds
}

// Rebooting describes a machine whose command has succeeded, and whose turn goes on because the job has [Reboot].
type Rebooting struct {
	Machine string `json:"machine"`
	// Step is what the run waits for: "if", "command", "boot" or "check".
	Step   string `json:"step"`
	Booted bool   `json:"booted"`
	// Since is when the reboot was allowed to begin, or until then when the job's command ended.
	Since Time `json:"since"`
}

// Text says what the run waits for.
func (r *Rebooting) Text() string {
	switch {
	case r.Step == "if":
		return "finding out whether it needs a reboot"
	case r.Step == "command":
		return "about to go down"
	case r.Step == "boot":
		return "has not booted yet"
	case r.Booted:
		return "has booted, but not passed its check yet"
	default:
		return "needs no reboot, but has not passed its check yet"
	}
}

// ShownState returns the machine's state as people see it: a started machine may be "rebooting".
func (m *Machine) ShownState() string {
	if m.Rebooting != nil {
		return "rebooting"
	}
	return m.State
}

// HasExitCode reports whether the machines failed with their command's exit code, rather than in their reboot.
func (g MachineGroup) HasExitCode() bool {
	return g.State == model.Failed.String() && g.EndReason != model.ReasonRebootFailed.String() &&
		g.EndReason != model.ReasonNotRebooted.String() && g.EndReason != model.ReasonRolloutStopped.String()
}

// Chain says what a start of a job can lead to.
type Chain struct {
	// Followers names the jobs that can start after its success or failure, directly or through others.
	Followers []string `json:"followers,omitempty"`
	// Rebooting names the jobs that reboot machines, of the job itself and its followers.
	Rebooting []string `json:"rebooting,omitempty"`
}

// RebootWarning returns the sentences that precede a start of the job, or "" if no reboot can follow.
func (c Chain) RebootWarning() string {
	if len(c.Rebooting) == 0 {
		return ""
	}
	const maxNames = 20
	text := "This start can reboot the machines of " + units.JoinNames(c.Rebooting, len(c.Rebooting), maxNames) + "."
	if len(c.Followers) > 0 {
		text += " It can be followed by " + units.JoinNames(c.Followers, len(c.Followers), maxNames) + "."
	}
	return text
}
