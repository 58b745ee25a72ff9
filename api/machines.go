package api

import (
	"github.com/syscollective/saltpeter"
)

// Machine is the state of one machine (a target) in a run.
type Machine struct {
	Machine string `json:"machine"`
	State   string `json:"state"`
	// Code is the exit code. It is null until the machine has a result.
	Code *int `json:"code"`
	// Signal is the number of the signal that ended the command, if any.
	Signal int `json:"signal,omitempty"`
	// Presumed reports whether the result is only assumed, because the machine went silent after it got permission to
	// start the command.
	Presumed bool `json:"presumed"`
	// Replaced reports whether a confirmed result replaced an assumed one.
	Replaced bool `json:"replaced,omitempty"`
	// Back reports whether the machine was assumed lost, but has reconnected and is still running the command.
	Back bool `json:"back,omitempty"`
	// TwoHosts reports whether two hosts use this machine's minion ID.
	TwoHosts bool `json:"two_hosts,omitempty"`
	// Killing reports whether a kill is pending.
	Killing bool `json:"killing,omitempty"`
	// Launched, Granted, Started and Ended are the times at which the wrapper was launched, the wrapper got permission
	// to start, the command started, and the machine got its result. Each is null if that step has not happened.
	Launched Time   `json:"launched"`
	Granted  Time   `json:"granted"`
	Started  Time   `json:"started"`
	Ended    Time   `json:"ended"`
	Launch   string `json:"launch,omitempty"` // Salt job ID (jid)
	// Stored is the number of bytes of output that are stored.
	Stored uint64 `json:"output_bytes"`
	// LeftOut is the number of bytes of output that exceeded output_limit or are no longer stored.
	LeftOut uint64 `json:"output_left_out"`
	// Text explains the state, for example with the launcher's error.
	Text           string `json:"text,omitempty"`
	Host           string `json:"host,omitempty"`
	BootID         string `json:"boot_id,omitempty"`
	WrapperVersion string `json:"wrapper_version,omitempty"`
}

// Final reports whether the machine has a result.
func (m *Machine) Final() bool {
	s, ok := saltpeter.ParseTargetState(m.State)
	return ok && s.Final()
}
