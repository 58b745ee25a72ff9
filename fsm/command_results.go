package fsm

import "github.com/syscollective/saltpeter/internal/model"

// Every command returns one of the types in this file, or a *Refusal. Results are plain values, because they may be
// sent to another node.

// Refusal is the result of a command that was rejected, and so has not changed the state.
type Refusal struct {
	Code    model.ErrorCode `cbor:"1,keyasint"`
	Message string          `cbor:"2,keyasint"`
	Hint    string          `cbor:"3,keyasint,omitempty"`
}

// Error returns the message for the user.
func (r *Refusal) Error() string { return r.Message }

// AsError converts the refusal to a *model.Error.
func (r *Refusal) AsError() error {
	return &model.Error{Code: r.Code, Message: r.Message, Hint: r.Hint, Err: r}
}

// Done is the result of commands that return no data.
type Done struct{}

// ClaimRunsResult is the result of a ClaimRuns command. It holds one result for each scheduled time in the command, in
// the same order.
type ClaimRunsResult struct {
	Results []model.ClaimResult
}

// RetryRunsResult is the result of RetryRuns.
type RetryRunsResult struct {
	// Runs has one element for each run in the command: the number of the run that retries it, or 0 if there is none.
	Runs []uint64
}

// RunStarted is the result of StartRun and RunCommand.
type RunStarted struct {
	// Run is the number of the new run. It is 0 if the start is planned for later, because no run exists yet.
	Run   uint64
	RunID string
}

// BatchLaunched is the result of LaunchBatch and ExecuteBatch. Launch is nil if there was nothing to launch.
type BatchLaunched struct {
	Launch *model.Launch
}

// GrantResult is the result of StartTarget. It answers a machine's request for permission to start its command.
type GrantResult struct {
	Granted bool
	// Kill is true if permission was granted, but a kill of the command has been requested since.
	Kill bool
	// Refusal says why permission was denied.
	Refusal string
}

// ReportResult is the result of Report. It has one response per report, in order.
type ReportResult struct {
	Answers []model.ReportResponse
}

// KillResult is the result of Kill.
type KillResult struct {
	// Ended counts the targets that ended immediately.
	Ended int
	// Pending counts the targets whose commands still have to be killed.
	Pending int
}

// SetWindowResult is the result of SetWindow.
type SetWindowResult struct {
	Window model.Window
}

// SetWindowsResult is the result of SetWindows. It has the windows as they were stored, in the order of the request.
type SetWindowsResult struct {
	Windows []model.Window
}

// TokenResult is the result of PutToken and RevokeToken. It has the token as it is now stored.
type TokenResult struct {
	Token model.Token
}

// LiftWindowResult is the result of LiftWindow, which cancels maintenance windows or pauses.
type LiftWindowResult struct {
	// Count is the number of canceled windows.
	Count int
	// File is true if the configuration files keep a window with the same scope and name active.
	File bool
	// Ended holds the canceled windows. It is empty before Rules10.
	Ended []model.Window `cbor:",omitempty" json:",omitempty"`
}

// Retained is the result of Retain, which deletes old history. Snapshots store it as an array, so its fields must not
// change.
type Retained struct {
	// Runs and Targets count the deleted runs and their targets.
	Runs, Targets int
	// Early counts the runs that were deleted before they expired, because a cluster-wide limit was exceeded.
	Early int
	// More is true if work remains for another Retain command.
	More bool
}

// RestorePartResult is the result of RestorePart.
type RestorePartResult struct {
	Next int // number of the next part to send
}

// Restored is the result of Restore. Snapshots store it as an array, so its fields must not change.
type Restored struct {
	Epoch   uint64
	Index   uint64 // log index of the Restore command
	Ended   int    // number of unfinished targets that the restore ended
	LeftOut uint64 // bytes of output that the restored runs refer to, but that are not available
}
