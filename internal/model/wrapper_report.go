package model

import (
	"fmt"
	"time"
)

// This file defines the messages between the leader and a wrapper, the program that runs a command on one machine:
//
//   1. The wrapper connects and describes itself in a [WrapperInfo]. It learns about its run from a [LaunchedRun].
//   2. It sends a [GrantRequest] for permission to start the command. This permission is called the grant. Only one
//      wrapper per machine and run gets it, and that wrapper is the grant holder.
//   3. The grant holder runs the command, and sends its output and result as [Update] values, batched in a [Report].
//   4. If its connection breaks, the wrapper reconnects and sends a [ResumeRequest].
//
// A target is one machine's part in a run, and a [TargetRef] identifies it. A [Nonce] identifies one wrapper: it is the
// hash of a secret that only that wrapper knows.

// WrapperInfo is the information that a wrapper sends about itself when it connects.
type WrapperInfo struct {
	Launch  LaunchID `cbor:"1,keyasint"`
	Machine string   `cbor:"2,keyasint"`
	BootID  string   `cbor:"3,keyasint,omitempty"`
	Host    string   `cbor:"4,keyasint,omitempty"`
	// Version is the version of the wrapper.
	Version string `cbor:"5,keyasint,omitempty"`
	// Remark is a warning about an earlier run that the wrapper found in its records on the machine, such as "command
	// may still be running: …".
	Remark string `cbor:"6,keyasint,omitempty"`
	// PID1Start is the start time of PID 1, which changes when a container boots. It is empty if the wrapper is too old
	// for [Job.Reboot].
	PID1Start string `cbor:"7,keyasint,omitempty"`
}

// StandbyInfo is the information that a standby wrapper sends about itself. A standby wrapper is started in advance,
// stays connected, and waits until a job is launched on its machine.
type StandbyInfo struct {
	Machine string `cbor:"1,keyasint"`
	BootID  string `cbor:"2,keyasint,omitempty"`
	Host    string `cbor:"3,keyasint,omitempty"`
	Version string `cbor:"4,keyasint,omitempty"`
	// StandbyKey selects the jobs that the wrapper can run. The launcher computes such a key for every job, usually the
	// path of the job's wrapper binary. The wrapper accepts a launch only if the job's key equals StandbyKey.
	StandbyKey string `cbor:"5,keyasint,omitempty"`
	// StartedAfterBoot is when the wrapper started, measured from the machine's boot (CLOCK_BOOTTIME). If a machine has
	// two standby wrappers, the newer wrapper gets the launches.
	StartedAfterBoot time.Duration `cbor:"6,keyasint,omitempty"`
	// PID1Start is as in [WrapperInfo]. Only the gateway needs it.
	PID1Start string `cbor:"-"`
}

// LaunchedRun describes a run to a newly launched wrapper. The wrapper receives it before asking for permission to
// start the command.
type LaunchedRun struct {
	Ref TargetRef `cbor:"1,keyasint"`
	Run string    `cbor:"2,keyasint"`
	Job string    `cbor:"3,keyasint"`
	// Lockfile is copied from [Job.Lockfile]. If it is empty, the wrapper uses its default.
	Lockfile     string        `cbor:"4,keyasint,omitempty"`
	AllowOverlap bool          `cbor:"5,keyasint,omitempty"`
	State        TargetState   `cbor:"6,keyasint"`
	Heartbeat    time.Duration `cbor:"7,keyasint"`
	StartWindow  time.Duration `cbor:"8,keyasint"`
	// StartDelay is how long the wrapper must wait before it requests the grant. StartWindow includes this delay.
	StartDelay time.Duration `cbor:"9,keyasint,omitempty"`
}

// GrantRequest is a wrapper's request for permission to start its command. It is also called a start claim.
type GrantRequest struct {
	Wrapper WrapperInfo `cbor:"1,keyasint"` // the wrapper that sends the request
	Ref     TargetRef   `cbor:"2,keyasint"`
	Nonce   Nonce       `cbor:"3,keyasint"`
	// RequestNum numbers the wrapper's requests, starting at 1. A grant repeats the number of the request that it
	// answers.
	RequestNum uint32 `cbor:"4,keyasint"`
	// MinionReloaded is true if the minion has reloaded its grains or pillar during a splay. The leader clears it
	// before it proposes the grant.
	MinionReloaded bool `cbor:"5,keyasint,omitempty" since:"-"`
}

// GrantResponse is the leader's response to a [GrantRequest]. It is sent after the request has been committed.
type GrantResponse struct {
	Granted bool `cbor:"1,keyasint,omitempty"`
	// Refusal is the reason why the request was rejected. The wrapper then exits with code 0 without running the
	// command.
	Refusal string       `cbor:"2,keyasint,omitempty"`
	Spec    *CommandSpec `cbor:"3,keyasint,omitempty"`
	// Kill reports that a kill has been committed, so the wrapper must decline to run the command.
	Kill bool `cbor:"4,keyasint,omitempty"`
	// RetryAfter is how long the wrapper must wait before it repeats its request. It is set only if the machine's start
	// delay (see [Job.Splay]) is not over, or the leader is too busy. The request is then neither granted nor rejected.
	RetryAfter time.Duration `cbor:"5,keyasint,omitempty"`
}

// CommandSpec contains everything that a wrapper needs to run the command. The leader sends it when it gives the
// wrapper permission to start.
type CommandSpec struct {
	Ref     TargetRef         `cbor:"1,keyasint" json:"-"`
	Run     string            `cbor:"2,keyasint" json:"run"`
	Job     string            `cbor:"3,keyasint" json:"job"`
	Machine string            `cbor:"4,keyasint" json:"machine"`
	Command string            `cbor:"5,keyasint" json:"command"`
	User    string            `cbor:"6,keyasint,omitempty" json:"user,omitempty"`
	Cwd     string            `cbor:"7,keyasint,omitempty" json:"cwd,omitempty"`
	Env     map[string]string `cbor:"8,keyasint,omitempty" json:"env,omitempty"`
	// Timeout is encoded in nanoseconds. With 0, there is no timeout.
	Timeout         time.Duration `cbor:"9,keyasint,omitempty" json:"timeout,omitempty"`
	SoftTimeout     time.Duration `cbor:"10,keyasint,omitempty" json:"soft_timeout,omitempty"`
	KillGrace       time.Duration `cbor:"11,keyasint" json:"kill_grace"`
	OutputLimit     int64         `cbor:"12,keyasint" json:"output_limit"`
	WaitForChildren bool          `cbor:"13,keyasint,omitempty" json:"wait_for_children,omitempty"`
	LogDir          string        `cbor:"14,keyasint,omitempty" json:"log_dir,omitempty"`
	LogLevel        string        `cbor:"15,keyasint,omitempty" json:"log_level,omitempty"`
	Heartbeat       time.Duration `cbor:"16,keyasint" json:"heartbeat"`
	// ExecWithin is how long the wrapper has to start the command; see [GrantTTL]. With 0, [MaxExecWithin] applies. Use
	// [CommandSpec.StartTimeout] to read it.
	ExecWithin time.Duration `cbor:"17,keyasint,omitempty" json:"exec_within,omitempty"`
	// Script holds the command if the job needs features that old wrappers lack, such as secrets or limits. The Command
	// field then holds [TooOldCommand], so that an old wrapper fails instead of ignoring those features.
	Script  string            `cbor:"18,keyasint,omitempty" json:"script,omitempty"`
	Secrets map[string]Secret `cbor:"19,keyasint,omitempty" json:"secrets,omitempty"`
	Limits  Limits            `cbor:"20,keyasint,omitempty" json:"limits,omitempty"`
	// Function holds [Job.Function], and takes precedence over any command. The Command field then holds
	// [TooOldCommand], and Script is empty.
	Function string `cbor:"21,keyasint,omitempty" json:"function,omitempty"`
	// StartKey identifies this start, even after the nodes were rolled back. A machine declines a key that it has seen.
	// It is empty for a command that may be repeated.
	StartKey string `cbor:"22,keyasint,omitempty" json:"start_key,omitempty"`
	// FailsOnFalse makes a Function fail if it returns False, which Salt counts as a success.
	FailsOnFalse bool `cbor:"23,keyasint,omitempty" json:"fails_on_false,omitempty"`
	// TickKey identifies the scheduled time that this start serves, or is empty. Epoch identifies the branch of the
	// cluster's history that the last restore or recovery has begun. A machine declines a slot that it has started for
	// another Epoch, which is a sign of two clusters.
	TickKey string `cbor:"24,keyasint,omitempty" json:"slot,omitempty"`
	Epoch   uint64 `cbor:"25,keyasint,omitempty" json:"epoch,omitempty"`
	// OriginCluster is the ID of the cluster in which that history began. A machine keeps the slots under that ID.
	OriginCluster string `cbor:"26,keyasint,omitempty" json:"origin,omitempty"`
}

// Secret specifies where a machine reads the value of a secret variable. Exactly one field is set.
type Secret struct {
	File    string `cbor:"1,keyasint,omitempty" json:"file,omitempty"`
	EnvFile string `cbor:"2,keyasint,omitempty" json:"env_file,omitempty"`
	Pillar  string `cbor:"3,keyasint,omitempty" json:"pillar,omitempty"`
}

// Limits maps the names of a command's resource limits to their values. The "memory" limit is in bytes, and "cpus" is
// in thousandths of a CPU. The other names are those of limits.conf(5), such as "nofile". Their values are in bytes,
// seconds or counts.
type Limits map[string]int64

// Special keys and values of [Limits]. The kernel applies LimitMemory and LimitCPUs to the command as a whole. All
// other limits apply to each process separately.
const (
	LimitMemory = "memory"
	LimitCPUs   = "cpus"
	Unlimited   = -1
)

// TooOldCommand is the command that a wrapper runs if it is too old for a job. It prints an error and fails. See
// [CommandSpec.Script].
const TooOldCommand = "echo 'sp_wrapper on this machine is too old for this job: nothing was run. Upgrade it.' >&2; " +
	"exit 78"

// MaxExecWithin is the longest time that a wrapper may take to start the command, counted from when it asks for
// permission to start. It is the upper limit for [GrantTTL].
const MaxExecWithin = 20 * time.Second

// GrantTTL returns how long a wrapper's permission to start a command is valid. The time counts from when the wrapper
// asked for permission. lostAfter is how long the wrapper may be silent before its machine is recorded as lost.
func GrantTTL(lostAfter time.Duration) time.Duration {
	// The command must never start after its machine was recorded as lost, so stay well below lostAfter.
	return min(MaxExecWithin, lostAfter/3)
}

// StartTimeout returns how long the wrapper has to start the command, measured from its grant request.
func (s *CommandSpec) StartTimeout() time.Duration {
	if s.ExecWithin > 0 {
		return min(s.ExecWithin, MaxExecWithin)
	}
	return MaxExecWithin
}

// ResumeRequest is a wrapper's request to continue a run after reconnecting. The wrapper proves its identity by sending
// a secret. The node that receives the secret stores its hash in Nonce.
type ResumeRequest struct {
	Ref   TargetRef `cbor:"1,keyasint"`
	Nonce Nonce     `cbor:"2,keyasint"`
}

// ResumeResponse is the leader's response to a [ResumeRequest]. It is up to date, because the leader applies all
// committed log entries before it responds.
type ResumeResponse struct {
	// Unknown reports that the run is not in the replicated state, or no longer is. The command keeps running, and its
	// output goes to the job's log on the machine.
	Unknown bool        `cbor:"1,keyasint,omitempty"`
	State   TargetState `cbor:"2,keyasint,omitempty"`
	// HoldsGrant reports whether the requesting wrapper is the grant holder. If it is not, and State is [Launched], the
	// wrapper may still request the grant.
	HoldsGrant bool `cbor:"3,keyasint,omitempty"`
	// Done reports whether the grant holder's final result is in the replicated state. After that, the target has no
	// grant holder.
	Done bool `cbor:"4,keyasint,omitempty"`
	// NextSeq is the sequence number that the next update must have.
	NextSeq uint64 `cbor:"5,keyasint,omitempty"`
	// Spec repeats the command's details while the target is in state [Granted].
	Spec *CommandSpec `cbor:"6,keyasint,omitempty"`
	// Kill reports that the wrapper must stop the command.
	Kill bool `cbor:"7,keyasint,omitempty"`
	// Machine is the name of the grant holder's machine.
	Machine string `cbor:"8,keyasint,omitempty"`
}

// UpdateKind identifies the kind of an [Update].
type UpdateKind uint8

// The update kinds. Their values are stored in log entries, so add new kinds only at the end.
const (
	// UpdateStarted reports that the command was started. It has no sequence number, and is sent again after a
	// reconnect.
	//
	// For a command without a wrapper, [Update.AtMillis] holds a duration: how long Salt took to send out the command
	// after the start was permitted.
	UpdateStarted UpdateKind = iota + 1
	// UpdateOutput carries a chunk of output.
	UpdateOutput
	// UpdateSkip reports that [Update.SkippedBytes] bytes of output were omitted.
	UpdateSkip
	// UpdateResult reports that the command ended.
	UpdateResult
	// UpdateDeclined reports that the command was not started and never will be. It has no sequence number.
	UpdateDeclined
	// UpdateRemark carries a message for users. It has no sequence number.
	UpdateRemark
	// UpdateSoftTimeout reports that the command exceeded soft_timeout. It has no sequence number.
	UpdateSoftTimeout
)

// EndCause is the reason why a command ended.
type EndCause uint8

// The reasons why a command can end. Their values are stored in log entries, so add new reasons only at the end.
const (
	// EndExit means that the command exited by itself, or was ended by a signal that Saltpeter did not send.
	EndExit EndCause = iota
	// EndTimeout means that the wrapper stopped the command because it timed out.
	EndTimeout
	// EndKill means that the wrapper stopped the command because of a kill request.
	EndKill
	// EndUnmatched means that the wrapper did not start the command, because the machine's own Salt data (grains or
	// pillar) doesn't match the job's targets.
	EndUnmatched
	// EndRepeated means that the wrapper did not start the command, because of its [CommandSpec.StartKey] or
	// [CommandSpec.TickKey].
	EndRepeated
)

// The limits on the numbers in an [Update]. A correct wrapper never reaches them. They are low enough that sums of
// these numbers can't overflow.
const (
	// MaxSeq is the upper limit for [Update.Seq].
	MaxSeq = 1 << 62
	// MaxSkipSpan is the upper limit for [Update.SeqSpan].
	MaxSkipSpan = 1 << 32
	// MaxSkipped is the upper limit for [Update.SkippedBytes], in bytes.
	MaxSkipped = 1 << 50
)

// Update is a message in which a wrapper reports on its command, such as new output or the exit code. Updates that have
// a sequence number are accepted only in order.
type Update struct {
	Kind UpdateKind `cbor:"1,keyasint"`
	// Seq is the sequence number of an output, skip or result update. It starts at 1.
	Seq          uint64   `cbor:"2,keyasint,omitempty"`
	AtMillis     uint64   `cbor:"3,keyasint,omitempty"` // milliseconds since the command started
	Data         []byte   `cbor:"4,keyasint,omitempty"` // the output, in an output update
	SkippedBytes uint64   `cbor:"5,keyasint,omitempty"` // bytes of omitted output, in a skip update
	Code         int      `cbor:"6,keyasint,omitempty"` // exit code, or 128+n for signal n
	Signal       int      `cbor:"7,keyasint,omitempty"`
	Cause        EndCause `cbor:"8,keyasint,omitempty"`
	Text         string   `cbor:"9,keyasint,omitempty"`
	// SeqSpan is how many sequence numbers a skip update uses, including its own. The next update has the number
	// Seq+SeqSpan. A value of 0 is treated as 1.
	SeqSpan uint64 `cbor:"10,keyasint,omitempty"`
}

// Report is an ordered list of updates from the wrapper that runs one target's command.
type Report struct {
	Ref     TargetRef `cbor:"1,keyasint"`
	Nonce   Nonce     `cbor:"2,keyasint"`
	Updates []Update  `cbor:"3,keyasint"`
}

// ReportResponse is the leader's response to a committed [Report]. It acknowledges all updates with a sequence number
// below NextSeq.
type ReportResponse struct {
	Ref     TargetRef `cbor:"1,keyasint"`
	NextSeq uint64    `cbor:"2,keyasint,omitempty"`
	Started bool      `cbor:"3,keyasint,omitempty"` // the command's start is recorded
	// Done reports whether the grant holder's final result is in the replicated state.
	Done bool `cbor:"4,keyasint,omitempty"`
	Kill bool `cbor:"5,keyasint,omitempty"` // the wrapper must stop the command
	// Refused is the reason why the report was rejected, such as "unknown run" or "not the winner".
	Refused string `cbor:"6,keyasint,omitempty"`
	// RetryLater reports that the leader is not accepting output right now. The wrapper must wait and then resend the
	// unacknowledged updates.
	RetryLater bool `cbor:"7,keyasint,omitempty"`
}

// LockRefusal is a wrapper's message that it can't start the command because another run holds the job's lock on the
// machine.
type LockRefusal struct {
	Wrapper WrapperInfo `cbor:"1,keyasint"` // the wrapper that sends the message
	Ref     TargetRef   `cbor:"2,keyasint"`
	Text    string      `cbor:"3,keyasint"`
}

// OutputGap describes a range of bytes that is missing from a target's stored output.
type OutputGap struct {
	Offset int64  `json:"offset"` // offset of the first stored byte after the gap
	Bytes  uint64 `json:"bytes"`  // number of missing bytes
	// Dropped reports that the missing bytes were once stored. They were either deleted to free space or missing from a
	// backup (see [OutputGap.NotRestored]).
	Dropped bool `json:"dropped,omitempty"`
	// NotRestored reports that the run was restored from a backup that lacked the missing bytes.
	NotRestored bool `json:"not_restored,omitempty"`
}

// Placeholder returns the placeholder text that is shown instead of the missing bytes.
func (g OutputGap) Placeholder() string {
	if g.NotRestored {
		return fmt.Sprintf("[%d bytes were not in the restored backup]", g.Bytes)
	}
	if g.Dropped {
		return fmt.Sprintf("[%d bytes deleted to make room for newer output]", g.Bytes)
	}
	return fmt.Sprintf("[%d bytes left out]", g.Bytes)
}
