package saltpeter

import (
	"fmt"
	"time"
)

// WrapperInfo is what a wrapper tells of itself when it says hello.
type WrapperInfo struct {
	Launch  LaunchID `cbor:"1,keyasint"`
	Machine string   `cbor:"2,keyasint"`
	BootID  string   `cbor:"3,keyasint,omitempty"`
	Host    string   `cbor:"4,keyasint,omitempty"`
	Version string   `cbor:"5,keyasint,omitempty"` // of the wrapper
	Remark  string   `cbor:"6,keyasint,omitempty"` // "command may still run: …", from the journal
}

// StandbyInfo is what a wrapper tells of itself that takes its machine's launches as they come.
type StandbyInfo struct {
	Machine string        `cbor:"1,keyasint"`
	BootID  string        `cbor:"2,keyasint,omitempty"`
	Host    string        `cbor:"3,keyasint,omitempty"`
	Version string        `cbor:"4,keyasint,omitempty"`
	Place   string        `cbor:"5,keyasint,omitempty"` // whose launches it takes, as the launcher called it
	Since   time.Duration `cbor:"6,keyasint,omitempty"` // its start by the machine's CLOCK_BOOTTIME: of two the younger one takes launches
}

// LaunchedRun is one run of a launch on the machine that said hello.
type LaunchedRun struct {
	Ref          TargetRef     `cbor:"1,keyasint"`
	Run          string        `cbor:"2,keyasint"`
	Job          string        `cbor:"3,keyasint"`
	Lockfile     string        `cbor:"4,keyasint,omitempty"` // as in the job; empty = the wrapper's default
	AllowOverlap bool          `cbor:"5,keyasint,omitempty"`
	State        TargetState   `cbor:"6,keyasint"`
	Heartbeat    time.Duration `cbor:"7,keyasint"`
	StartWindow  time.Duration `cbor:"8,keyasint"`
	After        time.Duration `cbor:"9,keyasint,omitempty"` // the wrapper is to ask only then; StartWindow has it in it
}

// GrantRequest is a wrapper's request to execute one target: the start claim.
type GrantRequest struct {
	Sight WrapperInfo `cbor:"1,keyasint"`
	Ref   TargetRef   `cbor:"2,keyasint"`
	Nonce Nonce       `cbor:"3,keyasint"`
	Ask   uint32      `cbor:"4,keyasint"` // numbered from 1 by the wrapper; the grant names the ask that it answers
}

// GrantResponse is the leader's answer to a GrantRequest, after it was committed.
type GrantResponse struct {
	Granted bool   `cbor:"1,keyasint,omitempty"`
	Refusal string `cbor:"2,keyasint,omitempty"` // why not; the wrapper exits 0 without executing
	Spec    *Spec  `cbor:"3,keyasint,omitempty"`
	Kill    bool   `cbor:"4,keyasint,omitempty"` // a kill is committed: decline
	// After says that the machine's moment has not come: nothing was decided, and the wrapper is to ask again then.
	After time.Duration `cbor:"5,keyasint,omitempty"`
}

// Spec is what a grant brings: all that the wrapper needs to execute the command.
type Spec struct {
	Ref             TargetRef         `cbor:"1,keyasint" json:"-"`
	Run             string            `cbor:"2,keyasint" json:"run"`
	Job             string            `cbor:"3,keyasint" json:"job"`
	Machine         string            `cbor:"4,keyasint" json:"machine"`
	Command         string            `cbor:"5,keyasint" json:"command"`
	User            string            `cbor:"6,keyasint,omitempty" json:"user,omitempty"`
	Cwd             string            `cbor:"7,keyasint,omitempty" json:"cwd,omitempty"`
	Env             map[string]string `cbor:"8,keyasint,omitempty" json:"env,omitempty"`
	Timeout         time.Duration     `cbor:"9,keyasint,omitempty" json:"timeout,omitempty"` // nanoseconds; 0 = none
	SoftTimeout     time.Duration     `cbor:"10,keyasint,omitempty" json:"soft_timeout,omitempty"`
	KillGrace       time.Duration     `cbor:"11,keyasint" json:"kill_grace"`
	OutputLimit     int64             `cbor:"12,keyasint" json:"output_limit"`
	WaitForChildren bool              `cbor:"13,keyasint,omitempty" json:"wait_for_children,omitempty"`
	LogDir          string            `cbor:"14,keyasint,omitempty" json:"log_dir,omitempty"`
	LogLevel        string            `cbor:"15,keyasint,omitempty" json:"log_level,omitempty"`
	Heartbeat       time.Duration     `cbor:"16,keyasint" json:"heartbeat"`
	// ExecWithin is GrantLimit of the cluster's lost_after; 0 = 20 s. Read it by ExecLimit.
	ExecWithin time.Duration `cbor:"17,keyasint,omitempty" json:"exec_within,omitempty"`
	// Script is the command where a wrapper has to know more than the first one did. Command then is TooOldCommand.
	Script  string            `cbor:"18,keyasint,omitempty" json:"script,omitempty"`
	Secrets map[string]Secret `cbor:"19,keyasint,omitempty" json:"secrets,omitempty"`
	Limits  Limits            `cbor:"20,keyasint,omitempty" json:"limits,omitempty"`
}

// Secret says where a machine finds the value of a variable; one of the fields is set.
type Secret struct {
	File    string `cbor:"1,keyasint,omitempty" json:"file,omitempty"`
	EnvFile string `cbor:"2,keyasint,omitempty" json:"env_file,omitempty"`
	Pillar  string `cbor:"3,keyasint,omitempty" json:"pillar,omitempty"`
}

// Limits are what a command may use, by name: memory in bytes, cpus in thousandths, and the items of limits.conf, in bytes, seconds or numbers.
type Limits map[string]int64

// The limits that the kernel counts for a whole command; all others are those of each process.
const (
	LimitMemory = "memory"
	LimitCPUs   = "cpus"
	Unlimited   = -1
)

// TooOldCommand is what a wrapper runs that doesn't know what its job needs.
const TooOldCommand = "echo 'sp_wrapper on this machine is too old for this job: nothing was run. Upgrade it.' >&2; exit 78"

// MaxExecWithin is the longest time that may go by between an ask and the execution on its grant, whatever lost_after is.
const MaxExecWithin = 20 * time.Second

// GrantLimit gives how long after its ask a grant may be executed: a third of lost_after, at most MaxExecWithin, so that nothing
// starts after the replicated state says that it was lost.
func GrantLimit(lostAfter time.Duration) time.Duration { return min(MaxExecWithin, lostAfter/3) }

// ExecLimit gives how long after its ask this grant may be executed.
func (s *Spec) ExecLimit() time.Duration {
	if s.ExecWithin > 0 {
		return min(s.ExecWithin, MaxExecWithin)
	}
	return MaxExecWithin
}

// ResumeRequest is a wrapper's return after a break. Nonce is computed by the gateway from the secret that was presented.
type ResumeRequest struct {
	Ref   TargetRef `cbor:"1,keyasint"`
	Nonce Nonce     `cbor:"2,keyasint"`
}

// ResumeResponse is the leader's answer to a ResumeRequest, after a barrier.
type ResumeResponse struct {
	// Unknown says that the replicated state has no such run (any more): the command goes on, its output goes to the job's log on its machine.
	Unknown bool        `cbor:"1,keyasint,omitempty"`
	State   TargetState `cbor:"2,keyasint,omitempty"`
	// Winner says that the nonce is the winner's. A stranger on a target in Launched may ask to start.
	Winner bool `cbor:"3,keyasint,omitempty"`
	// Done says that the replicated state has the winner's own final result. Nobody is the winner any more then.
	Done bool   `cbor:"4,keyasint,omitempty"`
	Next uint64 `cbor:"5,keyasint,omitempty"` // expected sequence number
	Spec *Spec  `cbor:"6,keyasint,omitempty"` // while granted: the grant again
	Kill bool   `cbor:"7,keyasint,omitempty"`
}

// UpdateKind says what a winner tells.
type UpdateKind uint8

// The kinds. The numbers are in log entries: append only.
const (
	UpdateStarted     UpdateKind = iota + 1 // the command was executed; not numbered, repeated after a break
	UpdateOutput                            // bytes of output
	UpdateSkip                              // a range of output that is left out: Skipped bytes
	UpdateResult                            // the command ended
	UpdateDeclined                          // it was not and will not be executed; not numbered
	UpdateRemark                            // something people should see; not numbered
	UpdateSoftTimeout                       // soft_timeout went by; not numbered
)

// EndCause says why a command ended.
type EndCause uint8

// The causes. The numbers are in log entries: append only.
const (
	EndExit      EndCause = iota // by itself, or by a signal that we did not send
	EndTimeout                   // the wrapper ended it at its timeout
	EndKill                      // the wrapper ended it because of a kill
	EndUnmatched                 // it was declined, because the machine is no target by its own data
)

// Bounds of an update's numbers, which no honest wrapper reaches. They are so low that no sum of them overflows.
const (
	MaxSeq     = 1 << 62
	MaxCovers  = 1 << 32
	MaxSkipped = 1 << 50 // bytes
)

// Update is one thing that the winner of a start claim tells. Numbered updates are taken only in order.
type Update struct {
	Kind     UpdateKind `cbor:"1,keyasint"`
	Seq      uint64     `cbor:"2,keyasint,omitempty"` // of output, skip and result; the first is 1
	AtMillis uint64     `cbor:"3,keyasint,omitempty"` // since the command's start
	Data     []byte     `cbor:"4,keyasint,omitempty"`
	Skipped  uint64     `cbor:"5,keyasint,omitempty"`
	Code     int        `cbor:"6,keyasint,omitempty"` // the command's exit code, 128+n for signal n
	Signal   int        `cbor:"7,keyasint,omitempty"`
	Cause    EndCause   `cbor:"8,keyasint,omitempty"`
	Text     string     `cbor:"9,keyasint,omitempty"`
	// Covers says of a skip how many numbers it covers, itself included (0 and 1 = one): the next update has Seq+Covers.
	Covers uint64 `cbor:"10,keyasint,omitempty"`
}

// Report is a series of updates of one winner, in order.
type Report struct {
	Ref     TargetRef `cbor:"1,keyasint"`
	Nonce   Nonce     `cbor:"2,keyasint"`
	Updates []Update  `cbor:"3,keyasint"`
}

// ReportResponse is what became of a Report once it was committed: everything numbered below Next is in the replicated state.
type ReportResponse struct {
	Ref     TargetRef `cbor:"1,keyasint"`
	Next    uint64    `cbor:"2,keyasint,omitempty"`
	Started bool      `cbor:"3,keyasint,omitempty"`
	Done    bool      `cbor:"4,keyasint,omitempty"` // the winner's final result is in the replicated state
	Kill    bool      `cbor:"5,keyasint,omitempty"`
	Refused string    `cbor:"6,keyasint,omitempty"` // "unknown run", "not the winner"
	Later   bool      `cbor:"7,keyasint,omitempty"` // the leader takes no output at present: the updates from Next on are to come again in a while
}

// LockRefusal is a wrapper's message that the job's lock on its machine is held by another run.
type LockRefusal struct {
	Sight WrapperInfo `cbor:"1,keyasint"`
	Ref   TargetRef   `cbor:"2,keyasint"`
	Text  string      `cbor:"3,keyasint"`
}

// Gap is a place in a target's stored output at which bytes of the command are missing.
type Gap struct {
	Offset int64  `json:"offset"` // of the first stored byte after it
	Bytes  uint64 `json:"bytes"`  // that were left out there
	// Dropped reports that they were stored once: they were deleted to make room, unless NotRestored is set.
	Dropped bool `json:"dropped,omitempty"`
	// NotRestored reports that the backup from which the run was restored lacked them.
	NotRestored bool `json:"not_restored,omitempty"`
}

// Remark gives the words that readers see in the place of the missing bytes.
func (g Gap) Remark() string {
	if g.NotRestored {
		return fmt.Sprintf("[%d bytes were not in the restored backup]", g.Bytes)
	}
	if g.Dropped {
		return fmt.Sprintf("[%d bytes deleted to make room for newer output]", g.Bytes)
	}
	return fmt.Sprintf("[%d bytes left out]", g.Bytes)
}
