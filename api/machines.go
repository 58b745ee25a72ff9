package api

import "github.com/syscollective/saltpeter/internal/model"

// A command runs on a machine in four steps. Salt launches the wrapper, a small program on the machine. The cluster
// grants the wrapper permission to start. The wrapper starts the command. Finally it reports the result. If the wrapper
// goes silent instead, the cluster assumes a result, which a later report can replace.

// Machine is the state of one machine (a target) in a run.
type Machine struct {
	Machine string `json:"machine"`
	State   string `json:"state"`
	// Code is the exit code. It is null until the machine has a result.
	Code *int `json:"code"`
	// Signal is the number of the signal that ended the command, if any.
	Signal int `json:"signal,omitempty"`

	// Assumed reports whether the result is only assumed, because the machine went silent after it got permission to
	// start the command.
	Assumed bool `json:"presumed"`
	// Replaced is true if the result was first assumed, and the machine reported the real one later.
	Replaced bool `json:"replaced,omitempty"`
	// Reconnected reports whether the machine was assumed lost, but has reconnected and is still running the command.
	Reconnected bool `json:"back,omitempty"`
	// DuplicateMinionID reports whether two hosts use this machine's name as their Salt minion ID.
	DuplicateMinionID bool `json:"two_hosts,omitempty"`
	// Killing reports whether a kill is pending.
	Killing bool `json:"killing,omitempty"`
	// Rebooting is set while the machine reboots. Its state is "started" then.
	Rebooting *Rebooting `json:"rebooting,omitempty"`
	// Rebooted is true if the machine has succeeded after a reboot.
	Rebooted bool `json:"rebooted,omitempty"`

	// The next four fields are the times of the four steps. Each is null until its step has happened.
	Launched Time   `json:"launched"`         // the wrapper was launched
	Granted  Time   `json:"granted"`          // the wrapper got permission to start
	Started  Time   `json:"started"`          // the command started
	Ended    Time   `json:"ended"`            // the machine got its result
	Launch   string `json:"launch,omitempty"` // ID of the Salt job (jid) that launched the wrapper

	// OutputBytes is the number of bytes of output that are stored.
	OutputBytes uint64 `json:"output_bytes"`
	// OutputLeftOut is the number of bytes of output that exceeded output_limit or are no longer stored.
	OutputLeftOut uint64 `json:"output_left_out"`

	// Text explains the state, for example with an error message from Salt.
	Text           string `json:"text,omitempty"`
	Host           string `json:"host,omitempty"`
	BootID         string `json:"boot_id,omitempty"`
	WrapperVersion string `json:"wrapper_version,omitempty"`
}

// Final reports whether the machine has finished its part of the run, and so has a result.
func (m *Machine) Final() bool {
	s, ok := model.ParseTargetState(m.State)
	return ok && s.Final()
}
