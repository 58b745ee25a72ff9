package fsm

import "github.com/syscollective/saltpeter"

// Every command returns one of the types in this file, or a *Refusal. Results are plain values, because they may be
// sent to another node.

// Refusal is the result of a rejected command. The state is unchanged.
type Refusal struct {
	Code    saltpeter.ErrorCode `cbor:"1,keyasint"`
	Message string              `cbor:"2,keyasint"`
	Hint    string              `cbor:"3,keyasint,omitempty"`
}

// Error returns the message for the user.
func (r *Refusal) Error() string { return r.Message }

// AsError converts the refusal to a *saltpeter.Error.
func (r *Refusal) AsError() error {
	return &saltpeter.Error{Code: r.Code, Message: r.Message, Hint: r.Hint, Err: r}
}

// Done is the result of commands that return no data.
type Done struct{}

// ClaimRunsResult is the result of ClaimRuns. It has one result per claim, in order.
type ClaimRunsResult struct {
	Results []saltpeter.ClaimResult
}

// RetryRunsResult is the result of RetryRuns. For each requested run, it has the number of the retry, or 0 if there is
// none.
type RetryRunsResult struct {
	Runs []uint64
}

// RunStarted is the result of StartRun and RunCommand. For a planned start, Run is 0.
type RunStarted struct {
	Run   uint64
	RunID string
}

// BatchLaunched is the result of LaunchBatch and ExecuteBatch. Launch is nil if there was nothing to launch.
type BatchLaunched struct {
	Launch *saltpeter.Launch
}

// GrantResult is the result of StartTarget. It holds either the grant or the reason why it was denied.
type GrantResult struct {
	Granted bool
	Kill    bool
	Refusal string
}

// ReportResult is the result of Report. It has one response per report, in order.
type ReportResult struct {
	Answers []saltpeter.ReportResponse
}

// KillResult is the result of Kill. Ended counts the targets that ended immediately, and Pending those whose commands
// still have to be killed.
type KillResult struct {
	Ended   int
	Pending int
}

// SetWindowResult is the result of SetWindow.
type SetWindowResult struct {
	Window saltpeter.Window
}

// SetWindowsResult is the result of SetWindows. It has the windows as they were stored, in the order of the request.
type SetWindowsResult struct {
	Windows []saltpeter.Window
}

// TokenResult is the result of PutToken and RevokeToken. It has the token as it is now stored.
type TokenResult struct {
	Token saltpeter.Token
}

// LiftWindowResult is the result of LiftWindow.
type LiftWindowResult struct {
	Count int
	File  bool // a window from the configuration files with this scope and name is still active
}

// Retained is the result of Retain. Snapshots store it as an array, so its fields must not change.
type Retained struct {
	Runs, Targets int
	Early         int  // how many of Runs were deleted only because a hard total was exceeded
	More          bool // the limits are still exceeded, so another round is needed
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
