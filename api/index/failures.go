package index

import "github.com/syscollective/saltpeter/internal/model"

// IsFailure reports whether a machine in this state failed by itself: it ended without success, and nobody killed it.
func IsFailure(s model.TargetState) bool { return s.IsUnsuccessful() && s != model.Killed }

// IsRunFailure reports whether s is the state of a failed run, including a failed launch. Runs in other states can
// count as failures too; see [model.Run.FailsJob].
func IsRunFailure(s model.RunState) bool {
	return s == model.RunFailed || s == model.RunLaunchFailed
}
