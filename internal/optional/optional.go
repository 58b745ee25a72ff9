// Package optional declares what the scheduler finds in its launcher and its state by type assertion, so that their
// packages can check it at compile time.
package optional

import (
	"context"

	"github.com/syscollective/saltpeter"
)

// HoldPrefix begins each [saltpeter.ResolvedMachine.Hold]. It marks the held machines of an earlier run.
const HoldPrefix = "the masters' pillar for it doesn't match the targets, so it runs nothing"

// DepartureRecorder is implemented by a state that ends the failures of machines which have left a job.
type DepartureRecorder interface {
	// FailedMachines returns the machines whose departure the run should record.
	FailedMachines(run *saltpeter.Run) []string
	// SetTargetsAfterDepartures is like SetTargets, but machines may be empty. left must not be.
	SetTargetsAfterDepartures(
		ctx context.Context, run uint64, machines []saltpeter.ResolvedMachine, left []string,
	) error
}

// MachineHolder is implemented by launchers that set ResolvedMachine.Hold for some jobs.
type MachineHolder interface {
	MayHold(job *saltpeter.Job) bool
}

// MachineLocator is implemented by launchers that have several ways to reach a machine.
type MachineLocator interface {
	// Locate finds out which way reaches each machine now.
	Locate(ctx context.Context, machines []string)
}

// StreamingJudge is a Prestarter that reports each confirmation as it arrives, so a silent minion holds up no other.
type StreamingJudge interface {
	JudgeEach(ctx context.Context, job *saltpeter.Job, machines []string, onConfirmed func(machine string)) error
}
