package fsm

import (
	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/backup"
)

// Code identifies a command type, and is the first byte of an encoded command. Codes are stored in raft logs, so they
// must never be changed or reused.
type Code byte

// The command codes. testdata/codes.golden pins this table. An unknown code halts the state machine.
const (
	CodeInitCluster    Code = 1
	CodePutDefinitions Code = 2
	CodeApplyConfig    Code = 3
	CodeClaimRuns      Code = 4
	CodeStartRun       Code = 5
	CodeSetTargets     Code = 6
	CodeLaunchBatch    Code = 7
	CodeStartTarget    Code = 8
	CodeRefuseLock     Code = 9
	CodeReport         Code = 10
	CodeEndTargets     Code = 11
	CodeEndRun         Code = 12
	CodeKill           Code = 13
	CodeSetWindow      Code = 14
	CodeLiftWindow     Code = 15
	CodeRetain         Code = 16
	CodeCompactOutput  Code = 17
	CodeSetNode        Code = 18
	CodePullMarks      Code = 19
	CodeBeginEpoch     Code = 20
	CodePutToken       Code = 21
	CodeRevokeToken    Code = 22
	CodeSetLaunchKey   Code = 23
	CodeRestorePart    Code = 24
	CodeRestore        Code = 25
	CodeForgetNode     Code = 26
	CodeLoseSegments   Code = 27
	CodeExecuteBatch   Code = 28
	CodeRules1         Code = 29
	CodeSetWindows     Code = 30
	CodeMaintainFiles  Code = 31
	CodeMoveReader     Code = 32
	CodeMarkKnown      Code = 33
	CodeRules2         Code = 34
	CodeRetryRuns      Code = 35
	CodeMarkLate       Code = 36
	CodeSetAlerts      Code = 37
	CodeRules3         Code = 38
	CodeRunCommand     Code = 39
	CodeRules4         Code = 40
	CodePackOutput     Code = 41
	CodeRules5         Code = 42

	CodeStartPlanned       Code = 43
	CodeCancelPlannedStart Code = 44
	CodeCatchUp            Code = 45
)

// Envelope holds the metadata that accompanies every command.
type Envelope struct {
	Millis  int64  `cbor:"1,keyasint"`           // the proposer's wall clock, in Unix milliseconds
	Term    uint64 `cbor:"2,keyasint,omitempty"` // term in which a leader planned the command; 0 if no leader did
	Actor   string `cbor:"3,keyasint,omitempty"`
	Origin  string `cbor:"4,keyasint,omitempty"`
	Request string `cbor:"5,keyasint,omitempty"`
	// Groups limits the actor to the jobs of these groups. Empty means all groups. It is only set for tokens that are
	// limited to groups, which older versions don't have.
	Groups []string `cbor:"6,keyasint,omitempty"`
}

// Tick returns the envelope's time in Unix seconds.
func (e *Envelope) Tick() int64 { return e.Millis / 1000 }

// Command is one change to the replicated state.
type Command interface {
	Code() Code
	apply(a *applier) any
}

// commandFactories maps each code to a function that returns an empty command to decode into. The last entry is the
// newest command.
var commandFactories = [...]func() Command{
	CodeInitCluster:    func() Command { return new(InitCluster) },
	CodePutDefinitions: func() Command { return new(PutDefinitions) },
	CodeApplyConfig:    func() Command { return new(ApplyConfig) },
	CodeClaimRuns:      func() Command { return new(ClaimRuns) },
	CodeStartRun:       func() Command { return new(StartRun) },
	CodeSetTargets:     func() Command { return new(SetTargets) },
	CodeLaunchBatch:    func() Command { return new(LaunchBatch) },
	CodeStartTarget:    func() Command { return new(StartTarget) },
	CodeRefuseLock:     func() Command { return new(RefuseLock) },
	CodeReport:         func() Command { return new(Report) },
	CodeEndTargets:     func() Command { return new(EndTargets) },
	CodeEndRun:         func() Command { return new(EndRun) },
	CodeKill:           func() Command { return new(Kill) },
	CodeSetWindow:      func() Command { return new(SetWindow) },
	CodeLiftWindow:     func() Command { return new(LiftWindow) },
	CodeRetain:         func() Command { return new(Retain) },
	CodeCompactOutput:  func() Command { return new(CompactOutput) },
	CodeSetNode:        func() Command { return new(SetNode) },
	CodePullMarks:      func() Command { return new(PullMarks) },
	CodeBeginEpoch:     func() Command { return new(BeginEpoch) },
	CodePutToken:       func() Command { return new(PutToken) },
	CodeRevokeToken:    func() Command { return new(RevokeToken) },
	CodeSetLaunchKey:   func() Command { return new(SetLaunchKey) },
	CodeRestorePart:    func() Command { return new(RestorePart) },
	CodeRestore:        func() Command { return new(Restore) },
	CodeForgetNode:     func() Command { return new(ForgetNode) },
	CodeLoseSegments:   func() Command { return new(LoseSegments) },
	CodeExecuteBatch:   func() Command { return new(ExecuteBatch) },
	CodeRules1:         func() Command { return new(Rules1) },
	CodeSetWindows:     func() Command { return new(SetWindows) },
	CodeMaintainFiles:  func() Command { return new(MaintainFiles) },
	CodeMoveReader:     func() Command { return new(MoveReader) },
	CodeMarkKnown:      func() Command { return new(MarkKnown) },
	CodeRules2:         func() Command { return new(Rules2) },
	CodeRetryRuns:      func() Command { return new(RetryRuns) },
	CodeMarkLate:       func() Command { return new(MarkLate) },
	CodeSetAlerts:      func() Command { return new(SetAlerts) },
	CodeRules3:         func() Command { return new(Rules3) },
	CodeRunCommand:     func() Command { return new(RunCommand) },
	CodeRules4:         func() Command { return new(Rules4) },
	CodePackOutput:     func() Command { return new(PackOutput) },
	CodeRules5:         func() Command { return new(Rules5) },

	CodeStartPlanned:       func() Command { return new(StartPlanned) },
	CodeCancelPlannedStart: func() Command { return new(CancelPlannedStart) },
	CodeCatchUp:            func() Command { return new(CatchUp) },
}

// NewestCode is the highest command code that is defined.
const NewestCode = Code(len(commandFactories) - 1)

// InitCluster is the command that sets the cluster's ID. Only the first such command takes effect; a later one with a
// different ID is rejected.
type InitCluster struct {
	ClusterID string `cbor:"1,keyasint"`
}

// PutDefinitions uploads encoded job definitions (see saltpeter.Job.Encode). It must precede the ApplyConfig that
// refers to them.
type PutDefinitions struct {
	Encoded [][]byte `cbor:"1,keyasint"`
}

// ApplyConfig carries one part of a configuration revision. The revision becomes active when its last part is applied.
// Across all parts, the jobs must be sorted by name, and so must the machines under maintenance.
type ApplyConfig struct {
	ID          string                `cbor:"1,keyasint"` // identifies the proposal; part 0 restarts it
	Part        int                   `cbor:"2,keyasint,omitempty"`
	Last        bool                  `cbor:"3,keyasint,omitempty"`
	Jobs        []saltpeter.JobDigest `cbor:"4,keyasint,omitempty"`
	FilesDigest string                `cbor:"5,keyasint,omitempty"` // only in the last part
	// Settings is a saltpeter.Settings as JSON. It is set in the last part.
	Settings    []byte                    `cbor:"6,keyasint,omitempty"`
	Maintenance saltpeter.FileMaintenance `cbor:"7,keyasint,omitzero"`
	// Pushed is true if a user pushed this revision. The nodes then ignore their own configuration files, until a
	// revision made from those files is applied.
	Pushed bool `cbor:"8,keyasint,omitempty" since:"34,spctl config push"`
	// From is the number of the revision that this one is based on. It is set in the last part. The command is rejected
	// if a different revision is active. In a pushed revision, 0 means that the cluster must not have a revision yet.
	// In other revisions, 0 disables the check.
	From uint64 `cbor:"9,keyasint,omitempty" since:"34,the revision that a configuration was made from"`
	// By is the user who asked to activate a node's files. It is set in the last part.
	By string `cbor:"10,keyasint,omitempty" since:"34,who had a configuration become active"`
}

// ClaimRuns is the command that turns scheduled times (ticks) into runs, or records why they are skipped.
type ClaimRuns struct {
	Claims []saltpeter.Claim `cbor:"1,keyasint"`
}

// StartRun starts a manual run of a job, or plans one if Request.At is set. Request.Key must be set.
type StartRun struct {
	Request saltpeter.StartRequest `cbor:"1,keyasint"`
}

// SetTargets is the command that stores which machines a run matched, in order of preference. Each command carries one
// part of the list. If a run receives several lists, the first complete one is used.
type SetTargets struct {
	Run      uint64   `cbor:"1,keyasint"`
	Attempt  string   `cbor:"2,keyasint"` // identifies the list; part 0 restarts it
	Part     int      `cbor:"3,keyasint,omitempty"`
	Last     bool     `cbor:"4,keyasint,omitempty"`
	Machines []string `cbor:"5,keyasint,omitempty"`
	Down     []int    `cbor:"6,keyasint,omitempty"` // indexes in Machines of the machines that are down
	// Launch makes the command also do the work of a LaunchBatch for the first batch, and return its result.
	Launch bool `cbor:"7,keyasint,omitempty" since:"42,launch with the targets"`
}

// LaunchBatch launches a run's next batch under a new launch ID.
type LaunchBatch struct {
	Run   uint64 `cbor:"1,keyasint"`
	Batch int    `cbor:"2,keyasint,omitempty"` // zero-based
}

// StartTarget is the command by which a wrapper asks for permission to start the job on its machine.
type StartTarget struct {
	Ask saltpeter.GrantRequest `cbor:"1,keyasint"`
}

// RefuseLock is the command that records that a wrapper can't start, because the job's lock on its machine is already
// held.
type RefuseLock struct {
	Refusal saltpeter.LockRefusal `cbor:"1,keyasint"`
}

// Report is the command that carries output, results and other updates from the wrappers that run commands.
type Report struct {
	Reports []saltpeter.Report `cbor:"1,keyasint"`
}

// EndTargets is the command that ends targets whose machines don't respond. The leader infers their results.
//
// The command also handles a lost machine that reconnected and then fell silent again. The machine's entry in Ends then
// has From equal to State. The machine stops blocking new runs of the job, until it sends another update.
type EndTargets struct {
	Run  uint64                `cbor:"1,keyasint"`
	Ends []saltpeter.TargetEnd `cbor:"2,keyasint"`
}

// EndRun is the command that ends a run before it has any targets, because it could not be launched or has no machines
// to run on.
type EndRun struct {
	Run   uint64             `cbor:"1,keyasint"`
	State saltpeter.RunState `cbor:"2,keyasint"` // RunLaunchFailed or RunNoTargets
	Text  string             `cbor:"3,keyasint,omitempty"`
}

// Kill is the command that kills a run, or only some of its machines.
type Kill struct {
	Run      uint64   `cbor:"1,keyasint"`
	Machines []string `cbor:"2,keyasint,omitempty"` // empty means the whole run
}

// SetWindow starts a maintenance window or a pause. It replaces an active one with the same scope and name.
type SetWindow struct {
	Window saltpeter.Window `cbor:"1,keyasint"`
}

// LiftWindow ends the active and planned maintenance windows or pauses with the given scope and name. Windows defined
// in the configuration files are not affected.
type LiftWindow struct {
	Scope saltpeter.Scope `cbor:"1,keyasint"`
	Name  string          `cbor:"2,keyasint,omitempty"`
	Pause bool            `cbor:"3,keyasint,omitempty"`
}

// Retain is the command that deletes history beyond the retention limits. Each command deletes a bounded amount, so
// that it applies quickly.
//
// Round is a sequence number that makes the command safe to repeat (see View.NextRetentionNumber). Ages are measured
// with the state's RetentionClock, which dampens clock jumps.
//
// If Round is 0, the command is always applied, and measures ages from its own timestamp.
type Retain struct {
	Round uint64 `cbor:"1,keyasint,omitempty"`
	Doubt bool   `cbor:"2,keyasint,omitempty"` // the proposer's clock may be wrong, so ages must not advance
	// Output and Feed are how many bytes of command output and of change feed fit on the smallest disk of any node.
	// They lower output_total and feed_total; 0 leaves the limit unchanged. Output can also raise output_total if
	// View.OutputLimitFollowsDiskSize is true.
	Output int64 `cbor:"3,keyasint,omitempty" since:"38,output_total by the size of the disk"`
	Feed   int64 `cbor:"4,keyasint,omitempty" since:"38,feed_total by the size of the disk"`
	// Disk records how Output was determined, for warnings and for the next leader.
	Disk DiskLimit `cbor:"5,keyasint,omitzero" since:"42,delayed deletion"`
}

// CompactOutput merges a range of sealed output segments into one segment, and omits deleted output. The From and To
// fields give the range, inclusive.
type CompactOutput struct {
	From uint64 `cbor:"1,keyasint"`
	To   uint64 `cbor:"2,keyasint"`
}

// SetNode records the information that a node publishes about itself.
type SetNode struct {
	Node NodeRecord `cbor:"1,keyasint"`
}

// NodeRecord is the information that a node publishes about itself.
type NodeRecord struct {
	ID       string `cbor:"1,keyasint"`
	Name     string `cbor:"2,keyasint"`
	Version  string `cbor:"3,keyasint,omitempty"`
	Commands int    `cbor:"4,keyasint,omitempty"` // highest command code that the node supports
	Gateway  string `cbor:"5,keyasint,omitempty"` // URL at which wrappers reach the node
	Files    string `cbor:"6,keyasint,omitempty"` // digest of the node's configuration files
	Envelope int    `cbor:"7,keyasint,omitempty"` // highest envelope version that the node supports
	Snapshot int    `cbor:"8,keyasint,omitempty"` // highest snapshot format that the node can read
	Salt     bool   `cbor:"9,keyasint,omitempty"` // the node runs on a Salt master's host
	// Log is the index of an entry that has been in the node's log for at least an hour. If the node's log later ends
	// before that index, the node was started from an old copy of its disk.
	Log uint64 `cbor:"10,keyasint,omitempty"`
	// FilesOver is the digest of the configuration that the cluster was using at the moment when this node's own
	// configuration files last changed.
	FilesOver string `cbor:"11,keyasint,omitempty" since:"-"`
}

// PullMarks is the command that rewinds the jobs' schedules after a clock was wrongly ahead. Each job has a high-water
// mark: the latest scheduled time that it has run or skipped. The command sets each mark to min(mark, To).
type PullMarks struct {
	To int64 `cbor:"1,keyasint"` // a tick, in Unix seconds
}

// BeginEpoch is the command that resets all work in progress after a restore, or after recovery from a lost majority.
// It advances the epoch, a counter of restores and recoveries.
type BeginEpoch struct {
	Epoch  uint64 `cbor:"1,keyasint"`
	Reason string `cbor:"2,keyasint,omitempty"`
}

// PutToken creates an API token. Its creator and creation time come from the envelope. The hash of an earlier token
// can't be reused.
type PutToken struct {
	Token saltpeter.Token `cbor:"1,keyasint"`
}

// RevokeToken permanently revokes an API token. It identifies the token by hash, so a delayed command can't revoke a
// newer token with the same name.
type RevokeToken struct {
	Hash saltpeter.Digest `cbor:"1,keyasint"`
	// KeepStarts keeps the starts that were planned with the token, for example when a user only signs out. An older
	// node may ignore the field, because no start can be planned while it is a member.
	KeepStarts bool `cbor:"2,keyasint,omitempty" since:"-"`
}

// SetLaunchKey selects the cluster key that future launches use.
type SetLaunchKey struct {
	Key string `cbor:"1,keyasint"` // ID of the key
}

// RestorePart is the command that uploads one part of a backup (see internal/backup). A later Restore command activates
// the backup.
//
// Uploading part 0 discards any other upload in progress. An unfinished upload is also discarded an hour after its
// latest part.
type RestorePart struct {
	ID   string          `cbor:"1,keyasint"` // identifies the restore
	Part int             `cbor:"2,keyasint,omitempty"`
	Kind backup.PartKind `cbor:"3,keyasint"`
	Data []byte          `cbor:"4,keyasint"`
	// Epoch is the cluster's epoch when this restore was requested, or 0 if unspecified. Every completed restore begins
	// a new epoch, in which part 0 is rejected. This keeps an abandoned or slow restore from overwriting a newer one.
	Epoch uint64 `cbor:"5,keyasint,omitempty"`
}

// Restore is the command that replaces the replicated state with a backup, which RestorePart commands must have
// uploaded. It then resets all work in progress and advances the epoch, like BeginEpoch.
type Restore struct {
	ID      string `cbor:"1,keyasint"`
	Parts   int    `cbor:"2,keyasint"`           // number of parts that were uploaded
	Foreign bool   `cbor:"3,keyasint,omitempty"` // allow a backup of a different cluster
}

// ForgetNode deletes the NodeRecord of a node that is no longer a member.
type ForgetNode struct {
	ID string `cbor:"1,keyasint"`
}

// LoseSegments is the command that marks segment files of output or events as lost, because no node has them. The Round
// field is a sequence number (see View.NextLossRound), so that a repeated command has no effect.
type LoseSegments struct {
	Round    uint64        `cbor:"1,keyasint"`
	Feed     bool          `cbor:"2,keyasint,omitempty"`
	Segments []LostSegment `cbor:"3,keyasint"`
}

// LostSegment identifies a segment file of output or events that is missing on every node.
type LostSegment struct {
	No   uint64 `cbor:"1,keyasint"`
	Last uint64 `cbor:"2,keyasint"`
	Gen  uint32 `cbor:"3,keyasint,omitempty"`
}

// ExecuteBatch is the command that launches a run's next batch directly through Salt, without a wrapper. The targets
// get permission to start right away. Their results arrive in a Report that carries saltpeter.WrapperlessNonce.
type ExecuteBatch struct {
	Run   uint64 `cbor:"1,keyasint"`
	Batch int    `cbor:"2,keyasint,omitempty"` // zero-based
}

// SetWindows starts or schedules several maintenance windows. Either all of them are set, or none.
type SetWindows struct {
	Windows []saltpeter.Window `cbor:"1,keyasint,omitempty" since:"29,lists, wildcards and plans of maintenance"`
}

// MaintainFiles is the command that updates the maintenance windows defined in the configuration files, without
// creating a configuration revision. That way, maintenance settings from the valid files take effect even while another
// file has errors.
type MaintainFiles struct {
	On  saltpeter.FileMaintenance `cbor:"1,keyasint,omitzero" since:"29,wildcards and groups in saltpeter_maintenance"`
	Off saltpeter.FileMaintenance `cbor:"2,keyasint,omitzero" since:"29,wildcards and groups in saltpeter_maintenance"`
}

func (*InitCluster) Code() Code    { return CodeInitCluster }
func (*PutDefinitions) Code() Code { return CodePutDefinitions }
func (*ApplyConfig) Code() Code    { return CodeApplyConfig }
func (*ClaimRuns) Code() Code      { return CodeClaimRuns }
func (*StartRun) Code() Code       { return CodeStartRun }
func (*SetTargets) Code() Code     { return CodeSetTargets }
func (*LaunchBatch) Code() Code    { return CodeLaunchBatch }
func (*StartTarget) Code() Code    { return CodeStartTarget }
func (*RefuseLock) Code() Code     { return CodeRefuseLock }
func (*Report) Code() Code         { return CodeReport }
func (*EndTargets) Code() Code     { return CodeEndTargets }
func (*EndRun) Code() Code         { return CodeEndRun }
func (*Kill) Code() Code           { return CodeKill }
func (*SetWindow) Code() Code      { return CodeSetWindow }
func (*LiftWindow) Code() Code     { return CodeLiftWindow }
func (*Retain) Code() Code         { return CodeRetain }
func (*CompactOutput) Code() Code  { return CodeCompactOutput }
func (*SetNode) Code() Code        { return CodeSetNode }
func (*PullMarks) Code() Code      { return CodePullMarks }
func (*BeginEpoch) Code() Code     { return CodeBeginEpoch }
func (*PutToken) Code() Code       { return CodePutToken }
func (*RevokeToken) Code() Code    { return CodeRevokeToken }
func (*SetLaunchKey) Code() Code   { return CodeSetLaunchKey }
func (*RestorePart) Code() Code    { return CodeRestorePart }
func (*Restore) Code() Code        { return CodeRestore }
func (*ForgetNode) Code() Code     { return CodeForgetNode }
func (*LoseSegments) Code() Code   { return CodeLoseSegments }
func (*ExecuteBatch) Code() Code   { return CodeExecuteBatch }
func (*SetWindows) Code() Code     { return CodeSetWindows }
func (*MaintainFiles) Code() Code  { return CodeMaintainFiles }
func (*MarkKnown) Code() Code      { return CodeMarkKnown }
func (*RetryRuns) Code() Code      { return CodeRetryRuns }
func (*MarkLate) Code() Code       { return CodeMarkLate }
func (*SetAlerts) Code() Code      { return CodeSetAlerts }
