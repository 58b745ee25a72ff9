package targeting

import (
	"context"

	"github.com/syscollective/saltpeter/internal/model"
)

// DisputeSettler is implemented by launchers that have several copies of a machine's data, which may disagree about a
// job's targets. Its contexts must last as long as the leader's term, because other callers share the work.
type DisputeSettler interface {
	// TargetsMinionData reports whether the job's targets depend on such data. The other methods require that.
	TargetsMinionData(job *model.Job) bool
	// FindSuspects returns those of the machines that must not start the job before Settle allows it. It knows only
	// what earlier matches have shown, and doesn't block.
	FindSuspects(job *model.Job, machines []string) []string
	// Settle calls report for each machine as soon as it has a ruling, possibly from several goroutines at once. It
	// returns when all machines have one, or when ctx is done.
	Settle(ctx context.Context, job *model.Job, machines []string, cause Suspicion, report func(string, Ruling))
	// SearchForHolders reports whether it has found suspects that no match has shown. The next match includes them.
	// It returns at once while all masters work, and otherwise may take seconds.
	SearchForHolders(ctx context.Context, job *model.Job) (hasFound bool)
	// SettleAhead prepares the rulings that the job's next run will need.
	SettleAhead(ctx context.Context, job *model.Job)
}

// Suspicion is the reason why a machine needs a [Ruling].
type Suspicion uint8

const (
	// FoundByMatch is for the machines from [DisputeSettler.FindSuspects].
	FoundByMatch Suspicion = iota
	// Declined means that the minion has declined a launch, because its own data doesn't match.
	Declined
	// Reloaded means that the minion has reloaded its data since it accepted the launch.
	Reloaded
)

// Ruling says whether a machine runs a job.
type Ruling struct {
	// State is Launched if the machine may start, Unmatched if it has left the job, and NotStarted if it is disputed.
	State model.TargetState
	// Text explains the state. With Launched, it is empty or explains a failure to reach the machine.
	Text string
	// IsSilent is true if the minion has not answered.
	IsSilent bool
	// IsGuess is true if such a machine may start although the masters disagree about it.
	IsGuess bool
}
