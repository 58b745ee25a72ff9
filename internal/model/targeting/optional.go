// Package targeting declares what the scheduler finds in its launcher and its state by type assertion, so that their
// packages can check it at compile time.
package targeting

import (
	"context"

	"github.com/syscollective/saltpeter/internal/model"
)

// DepartureRecorder is implemented by a state that ends the failures of machines which have left a job.
type DepartureRecorder interface {
	// FailedMachines returns the machines whose departure the run should record.
	FailedMachines(run *model.Run) []string
	// SetTargetsAfterDepartures is like SetTargets, but machines may be empty. left must not be.
	SetTargetsAfterDepartures(
		ctx context.Context, run uint64, machines []model.ResolvedMachine, left []string,
	) error
}

// TargetExpander is implemented by launchers whose targets can refer to definitions elsewhere, such as nodegroups.
type TargetExpander interface {
	// ExpandedTargets returns a text that changes with those definitions, as of the last match.
	ExpandedTargets(job *model.Job) string
}

// MachineLocator is implemented by launchers that have several ways to reach a machine.
type MachineLocator interface {
	// Locate finds out which way reaches each machine now.
	Locate(ctx context.Context, machines []string)
}

// StreamingJudge is a Prestarter that reports each confirmation as it arrives, so a silent minion holds up no other.
type StreamingJudge interface {
	JudgeEach(ctx context.Context, job *model.Job, machines []string, onConfirmed func(machine string)) error
}
