package targeting

import (
	"github.com/syscollective/saltpeter/internal/model"
)

// Suspicion is the reason why a machine needs a [Ruling].
type Suspicion uint8

const (
	// FoundByMatch is for the machines from the launcher's FindSuspects.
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
