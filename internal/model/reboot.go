package model

import "time"

// Reboot describes how a job's machines reboot after its command has succeeded. All three commands are for the shell.
type Reboot struct {
	// If exits with 0 if the machine needs a reboot, and with 1 if not. If it is empty, every machine reboots.
	If      string `json:"if,omitempty"`
	Command string `json:"command"`
	// Check is repeated until it succeeds, even if no reboot was needed. It may be empty.
	Check   string        `json:"check,omitempty"`
	Timeout time.Duration `json:"timeout"`
}

// CommandOf returns the command of a step, or "" if it has none.
func (r *Reboot) CommandOf(step RebootStep) string {
	return map[RebootStep]string{StepIf: r.If, StepReboot: r.Command, StepBoot: r.Command, StepCheck: r.Check}[step]
}

// RebootStep is one step of a machine's turn in a job with [Job.Reboot].
type RebootStep uint8

// The steps, in their order. Their values are stored.
const (
	StepCommand RebootStep = iota // the job's own command runs
	StepIf                        // Reboot.If is due or runs
	StepReboot                    // Reboot.Command is due
	StepBoot                      // Reboot.Command has its grant, and the machine has not booted yet
	StepCheck                     // Reboot.Check has not succeeded yet
)

// RebootProgress records how far one machine has got. Each command gets its own wrapper and its own grant, while the
// target's state stays [Started]. A value is never modified once it is stored.
type RebootProgress struct {
	Target  uint32     `cbor:"1,keyasint,omitempty"`
	Machine string     `cbor:"2,keyasint"`
	Step    RebootStep `cbor:"3,keyasint,omitempty"`
	// State is [Granted] or [Started] while a wrapper has the step's grant, and otherwise [Waiting].
	State TargetState `cbor:"4,keyasint,omitempty"`
	// SinceMillis is the time of the reboot's grant, or until then the end of the job's command.
	SinceMillis int64 `cbor:"5,keyasint,omitempty"`
	// PID1Start is the [WrapperInfo.PID1Start] of the job's command.
	PID1Start string `cbor:"6,keyasint,omitempty"`
	HasBooted bool   `cbor:"7,keyasint,omitempty"`
	// SeqOffset and MillisOffset place the output of the step's wrapper after the target's earlier output.
	SeqOffset    uint64 `cbor:"8,keyasint,omitempty"`
	MillisOffset uint64 `cbor:"9,keyasint,omitempty"`
	// Code and Text describe how the step's last command ended, or why it didn't start.
	Code int    `cbor:"10,keyasint,omitempty"`
	Text string `cbor:"11,keyasint,omitempty"`
}

// UnknownPID1Start is the [WrapperInfo.PID1Start] of a wrapper that can't see PID 1.
const UnknownPID1Start = "unknown"
