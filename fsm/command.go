package fsm

import (
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/backup"
)

// This file declares the commands, which are the only way to change the replicated state. Each command has a code, a
// struct with its arguments, and an apply method in another file. Most of the newer structs are next to that method.
//
// The commands Rules1, Rules2 and so on each activate a new version of the state machine's behavior.
//
// A `since` tag marks a field that older versions don't know. It holds the command code that every node must support
// before the field may be used, and the feature's name for error messages. `since:"-"` means that older nodes may
// ignore the field.

// Code identifies a command type, and is the first byte of an encoded command. Codes are stored in raft logs, so they
// must never be changed or reused.
type Code byte

// These are the command codes. A test compares them with testdata/codes.golden. An unknown code halts the state
// machine.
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
	CodeRules6             Code = 46
	CodeReportProblems     Code = 47
	CodeCheckpoint         Code = 48

	CodeSetUnreachedGateways Code = 49
	CodeRules7               Code = 50
	CodeRules8               Code = 51
	CodeRules9               Code = 52
	CodeSetVoters            Code = 53
	CodeRules10              Code = 54
)

// Envelope holds the metadata that accompanies every command.
type Envelope struct {
	// Millis is the proposer's wall clock, in Unix milliseconds. The command uses it as the current time.
	Millis int64 `cbor:"1,keyasint"`
	// Term is the raft term in which the leader planned the command. It is 0 for commands that the leader did not plan,
	// such as a user's request.
	Term uint64 `cbor:"2,keyasint,omitempty"`
	// Actor is who asked for the command, such as a user or "schedule".
	Actor string `cbor:"3,keyasint,omitempty"`
	// Origin is where the command came from, such as a node.
	Origin string `cbor:"4,keyasint,omitempty"`
	// RequestID is the ID of the request that caused the command, if any.
	RequestID string `cbor:"5,keyasint,omitempty"`
	// Groups limits the actor to the jobs of these groups. Empty means all groups. Older versions don't know this
	// field, but they also have no tokens that would set it.
	Groups []string `cbor:"6,keyasint,omitempty"`
	// TokenHash, KeyPrefix and CommandID are described in [model.Actor]. Only Rules6 and later use them.
	TokenHash model.Digest `cbor:"7,keyasint,omitzero"`
	KeyPrefix string       `cbor:"8,keyasint,omitempty"`
	CommandID uint64       `cbor:"9,keyasint,omitempty"`
}

// Tick returns the envelope's time in Unix seconds.
func (e *Envelope) Tick() int64 { return e.Millis / 1000 }

// Command is one change to the replicated state.
type Command interface {
	Code() Code
	// apply changes the state, and returns the command's result or a *Refusal.
	apply(a *applier) any
}

// commandFactories maps each code to a function that returns an empty command to decode into. The last entry is the
// newest command.
var commandFactories = [...]func() Command{
	CodeInitCluster:    newCommand[InitCluster],
	CodePutDefinitions: newCommand[PutDefinitions],
	CodeApplyConfig:    newCommand[ApplyConfig],
	CodeClaimRuns:      newCommand[ClaimRuns],
	CodeStartRun:       newCommand[StartRun],
	CodeSetTargets:     newCommand[SetTargets],
	CodeLaunchBatch:    newCommand[LaunchBatch],
	CodeStartTarget:    newCommand[StartTarget],
	CodeRefuseLock:     newCommand[RefuseLock],
	CodeReport:         newCommand[Report],
	CodeEndTargets:     newCommand[EndTargets],
	CodeEndRun:         newCommand[EndRun],
	CodeKill:           newCommand[Kill],
	CodeSetWindow:      newCommand[SetWindow],
	CodeLiftWindow:     newCommand[LiftWindow],
	CodeRetain:         newCommand[Retain],
	CodeCompactOutput:  newCommand[CompactOutput],
	CodeSetNode:        newCommand[SetNode],
	CodePullMarks:      newCommand[PullMarks],
	CodeBeginEpoch:     newCommand[BeginEpoch],
	CodePutToken:       newCommand[PutToken],
	CodeRevokeToken:    newCommand[RevokeToken],
	CodeSetLaunchKey:   newCommand[SetLaunchKey],
	CodeRestorePart:    newCommand[RestorePart],
	CodeRestore:        newCommand[Restore],
	CodeForgetNode:     newCommand[ForgetNode],
	CodeLoseSegments:   newCommand[LoseSegments],
	CodeExecuteBatch:   newCommand[ExecuteBatch],
	CodeRules1:         newCommand[Rules1],
	CodeSetWindows:     newCommand[SetWindows],
	CodeMaintainFiles:  newCommand[MaintainFiles],
	CodeMoveReader:     newCommand[MoveReader],
	CodeMarkKnown:      newCommand[MarkKnown],
	CodeRules2:         newCommand[Rules2],
	CodeRetryRuns:      newCommand[RetryRuns],
	CodeMarkLate:       newCommand[MarkLate],
	CodeSetAlerts:      newCommand[SetAlerts],
	CodeRules3:         newCommand[Rules3],
	CodeRunCommand:     newCommand[RunCommand],
	CodeRules4:         newCommand[Rules4],
	CodePackOutput:     newCommand[PackOutput],
	CodeRules5:         newCommand[Rules5],

	CodeStartPlanned:       newCommand[StartPlanned],
	CodeCancelPlannedStart: newCommand[CancelPlannedStart],
	CodeCatchUp:            newCommand[CatchUp],
	CodeRules6:             newCommand[Rules6],
	CodeReportProblems:     newCommand[ReportProblems],
	CodeCheckpoint:         newCommand[Checkpoint],

	CodeSetUnreachedGateways: newCommand[SetUnreachedGateways],
	CodeRules7:               newCommand[Rules7],
	CodeRules8:               newCommand[Rules8],
	CodeRules9:               newCommand[Rules9],
	CodeSetVoters:            newCommand[SetVoters],
	CodeRules10:              newCommand[Rules10],
}

// newCommand returns an empty command of type *C.
func newCommand[C any, P interface {
	*C
	Command
}]() Command {
	return P(new(C))
}

// NewestCode is the highest command code that is defined.
const NewestCode = Code(len(commandFactories) - 1)

// InitCluster is the command that sets the cluster's ID. Only the first such command takes effect; a later one with a
// different ID is rejected.
type InitCluster struct {
	ClusterID string `cbor:"1,keyasint"`
}

// PutDefinitions is the command that uploads encoded job definitions (see model.Job.Encode). It must precede the
// ApplyConfig command that refers to them.
type PutDefinitions struct {
	Encoded [][]byte `cbor:"1,keyasint"`
}

// ApplyConfig is the command that uploads one part of a new revision of the configuration. The last part activates the
// revision. Across all parts, the jobs must be sorted by name, and so must the machines under maintenance.
type ApplyConfig struct {
	// ID identifies the upload, and is the same in all its parts.
	ID string `cbor:"1,keyasint"`
	// Part is the number of this part. Part 0 starts the upload over.
	Part int               `cbor:"2,keyasint,omitempty"`
	Last bool              `cbor:"3,keyasint,omitempty"`
	Jobs []model.JobDigest `cbor:"4,keyasint,omitempty"`
	// FilesDigest identifies the configuration files that the revision was made from. It is set in the last part.
	FilesDigest string `cbor:"5,keyasint,omitempty"`
	// Settings is a model.Settings as JSON. It is set in the last part.
	Settings    []byte                `cbor:"6,keyasint,omitempty"`
	Maintenance model.FileMaintenance `cbor:"7,keyasint,omitzero"`
	// Pushed is true if a user pushed this revision. The nodes then ignore their own configuration files, until a
	// revision made from those files is applied.
	Pushed bool `cbor:"8,keyasint,omitempty"`
	// BaseRevision is the number of the revision that this one is based on. It is set in the last part. The command is
	// rejected if a different revision is active. The value 0 disables this check, except in a pushed revision, where
	// it means that the cluster must not have a revision yet.
	BaseRevision uint64 `cbor:"9,keyasint,omitempty"`
	// By is the user who asked to activate a node's files. It is set in the last part.
	By string `cbor:"10,keyasint,omitempty"`
	// Files continues the list of the revision's files.
	Files []string `cbor:"11,keyasint,omitempty"`
	// SettingChanges is recorded in the history. It is set in the last part.
	SettingChanges []model.SettingChange `cbor:"12,keyasint,omitempty"`
}

// ClaimRuns is the command that turns scheduled times (ticks) into runs, or records why they are skipped.
type ClaimRuns struct {
	Claims []model.Claim `cbor:"1,keyasint"`
}

// StartRun is the command that starts a manual run of a job. If RequestID.At is set, it plans the run for that time
// instead. Request.Key must be set.
type StartRun struct {
	Request model.StartRequest `cbor:"1,keyasint"`
}

// SetTargets is the command that stores the list of a run's machines, in order of preference. A long list is split
// across several commands. If several lists are sent for one run, the first complete list wins.
type SetTargets struct {
	Run uint64 `cbor:"1,keyasint"`
	// ListID identifies the list, and is the same in all its parts.
	ListID string `cbor:"2,keyasint"`
	// Part is the number of this part. Part 0 starts the list over.
	Part     int      `cbor:"3,keyasint,omitempty"`
	Last     bool     `cbor:"4,keyasint,omitempty"`
	Machines []string `cbor:"5,keyasint,omitempty"`
	// DownIndexes holds the indexes in Machines of the machines that are down.
	DownIndexes []int `cbor:"6,keyasint,omitempty"`
	// Launch makes the command also launch the first batch. It then returns the same result as LaunchBatch.
	Launch bool `cbor:"7,keyasint,omitempty"`
	// DepartedMachines lists machines on which the job has failed, and which its targets no longer match. It is set in
	// the last part, and only for a run on named machines.
	DepartedMachines []string `cbor:"8,keyasint,omitempty"`
}

// LaunchBatch is the command that launches a run on its next batch of machines, under a new launch ID.
type LaunchBatch struct {
	Run uint64 `cbor:"1,keyasint"`
	// Batch is the number of the batch, counted from 0.
	Batch int `cbor:"2,keyasint,omitempty"`
}

// StartTarget is the command by which a wrapper asks for permission to start the job on its machine.
type StartTarget struct {
	Request model.GrantRequest `cbor:"1,keyasint"`
}

// RefuseLock is the command by which a wrapper reports that it can't start the job, because another process on its
// machine holds the job's lock.
type RefuseLock struct {
	Refusal model.LockRefusal `cbor:"1,keyasint"`
}

// Report is the command that carries output, results and other updates from the wrappers that run jobs on machines.
type Report struct {
	Reports []model.Report `cbor:"1,keyasint"`
}

// EndTargets is the command that ends a run on machines that don't respond. The leader infers their results.
type EndTargets struct {
	Run uint64 `cbor:"1,keyasint"`
	// Ends lists the inferred results. Each entry moves a target from one state (From) to another (State).
	//
	// If the two are equal, the entry marks a lost machine that had reconnected, and is now silent again. That machine
	// stops blocking new runs of the job until it sends another update.
	Ends []model.TargetEnd `cbor:"2,keyasint"`
}

// EndRun is the command that ends a run before it has any targets, because it could not be launched or has no machines
// to run on.
type EndRun struct {
	Run   uint64         `cbor:"1,keyasint"`
	State model.RunState `cbor:"2,keyasint"` // RunLaunchFailed or RunNoTargets
	Text  string         `cbor:"3,keyasint,omitempty"`
}

// Kill is the command that kills a run, or only some of its machines.
type Kill struct {
	Run uint64 `cbor:"1,keyasint"`
	// Machines lists the machines to kill the run on. If it is empty, the whole run is killed.
	Machines []string `cbor:"2,keyasint,omitempty"`
}

// SetWindow is the command that starts a maintenance window or a pause. It replaces the caller's active one with the
// same scope and name.
type SetWindow struct {
	Window model.Window `cbor:"1,keyasint"`
}

// LiftWindow is the command that ends the active and planned windows that the filter selects. If the cluster's own
// window is among the candidates, it counts as the caller's only one.
type LiftWindow model.WindowFilter

// Retain is the command that deletes history beyond the retention limits. Each command deletes a bounded amount, so
// that it applies quickly.
type Retain struct {
	// Round is a sequence number that makes the command safe to repeat (see View.NextRetentionRound). A command with
	// Round 0 is always applied. It measures ages from its own timestamp, without the usual protection against clock
	// jumps.
	Round uint64 `cbor:"1,keyasint,omitempty"`
	// ClockUntrusted is true if the proposer's clock may be wrong. The history then doesn't age.
	ClockUntrusted bool `cbor:"2,keyasint,omitempty"`
	// MaxOutputBytes and MaxFeedBytes are how many bytes of command output and of events fit on the smallest disk of
	// any node. They lower the output_total and feed_total limits; 0 leaves a limit unchanged. MaxOutputBytes can also
	// raise its limit if no configuration file sets output_total.
	MaxOutputBytes int64 `cbor:"3,keyasint,omitempty"`
	MaxFeedBytes   int64 `cbor:"4,keyasint,omitempty"`
	// Disk records how MaxOutputBytes was determined, for warnings and for the next leader.
	Disk DiskLimit `cbor:"5,keyasint,omitzero"`
}

// CompactOutput is the command that frees the disk space of deleted output. It merges the output store's segment files
// From through To into one file. The segments must no longer be open for writing.
type CompactOutput struct {
	From uint64 `cbor:"1,keyasint"`
	To   uint64 `cbor:"2,keyasint"`
}

// SetNode is the command that stores the information that a node publishes about itself.
type SetNode struct {
	Node NodeRecord `cbor:"1,keyasint"`
}

// NodeRecord is the information that a node publishes about itself.
type NodeRecord struct {
	ID      string `cbor:"1,keyasint"`
	Name    string `cbor:"2,keyasint"`
	Version string `cbor:"3,keyasint,omitempty"`
	// MaxCommandCode is the highest command code that the node supports.
	MaxCommandCode int `cbor:"4,keyasint,omitempty"`
	// Gateway is the URL at which wrappers reach the node.
	Gateway string `cbor:"5,keyasint,omitempty"`
	// FilesDigest is the digest of the node's configuration files.
	FilesDigest string `cbor:"6,keyasint,omitempty"`
	// MaxEnvelopeVersion is the highest version of the command encoding that the node can read.
	MaxEnvelopeVersion int `cbor:"7,keyasint,omitempty"`
	// MaxSnapshotVersion is the highest version of the snapshot format that the node can read.
	MaxSnapshotVersion int `cbor:"8,keyasint,omitempty"`
	// OnSaltMaster is true if the node runs on the same host as a Salt master.
	OnSaltMaster bool `cbor:"9,keyasint,omitempty"`
	// MinLogIndex is the index of an entry that has been in the node's log for at least an hour. If the node's log
	// later ends before that index, the node was started from an old copy of its disk.
	MinLogIndex uint64 `cbor:"10,keyasint,omitempty"`
	// FilesBaseDigest is the digest of the configuration that was active when this node's own files last changed.
	FilesBaseDigest string `cbor:"11,keyasint,omitempty"`
	// Host is the host name of the node's operating system.
	Host string `cbor:"12,keyasint,omitempty"`
}

// PullMarks is the command that rewinds the jobs' schedules after a clock was set too far ahead. Each job remembers the
// latest scheduled time that it has run or skipped. If that time is later than the RewindToUnix field, the command
// moves it back.
type PullMarks struct {
	// RewindToUnix is the time to rewind to, in Unix seconds.
	RewindToUnix int64 `cbor:"1,keyasint"`
}

// BeginEpoch is the command that abandons all work in progress after the cluster was restored, or recovered from losing
// most of its nodes. It advances the epoch, a counter of restores and recoveries.
type BeginEpoch struct {
	Epoch  uint64 `cbor:"1,keyasint"`
	Reason string `cbor:"2,keyasint,omitempty"`
}

// PutToken is the command that creates an API token. The token's creator and creation time come from the command's
// Envelope. Its secret must differ from those of earlier tokens.
type PutToken struct {
	Token model.Token `cbor:"1,keyasint"`
}

// RevokeToken is the command that permanently revokes an API token. It identifies the token by hash, so a delayed
// command can't revoke a newer token with the same name.
type RevokeToken struct {
	Hash model.Digest `cbor:"1,keyasint"`
	// KeepStarts keeps the future starts that were planned with the token, for example when a user only signs out. An
	// older node may ignore this field, because no start can be planned while such a node is a member.
	KeepStarts bool `cbor:"2,keyasint,omitempty"`
}

// SetLaunchKey is the command that selects the cluster key for future launches. The cluster key is the secret from
// which the wrappers' credentials are derived.
type SetLaunchKey struct {
	// KeyID is the ID of the key, not the secret itself.
	KeyID string `cbor:"1,keyasint"`
}

// RestorePart is the command that uploads one part of a backup (see internal/storage/backup). A later Restore command
// activates the backup.
//
// Uploading part 0 discards any other upload in progress. An unfinished upload is also discarded an hour after its
// latest part.
type RestorePart struct {
	// ID identifies the upload, and is the same in all its parts.
	ID   string          `cbor:"1,keyasint"`
	Part int             `cbor:"2,keyasint,omitempty"`
	Kind backup.PartKind `cbor:"3,keyasint"`
	Data []byte          `cbor:"4,keyasint"`
	// Epoch is the cluster's epoch when this restore was requested, or 0 to skip the check. Part 0 is rejected if the
	// epoch has changed since. This keeps an abandoned or slow restore from overwriting a newer one.
	Epoch uint64 `cbor:"5,keyasint,omitempty"`
}

// Restore is the command that replaces the replicated state with a backup. RestorePart commands must have uploaded the
// backup first. Like BeginEpoch, the command then abandons all work in progress.
type Restore struct {
	ID string `cbor:"1,keyasint"`
	// Parts is the number of parts that were uploaded.
	Parts int `cbor:"2,keyasint"`
	// AllowOtherCluster allows the backup to come from a different cluster.
	AllowOtherCluster bool `cbor:"3,keyasint,omitempty"`
}

// ForgetNode is the command that deletes the NodeRecord of a node that is no longer a member.
type ForgetNode struct {
	ID string `cbor:"1,keyasint"`
}

// LoseSegments is the command that discards segments that are missing from every node. A segment is a file of output or
// events.
type LoseSegments struct {
	// Round is a sequence number that makes the command safe to repeat (see View.NextLossRound).
	Round uint64 `cbor:"1,keyasint"`
	// InFeed is true if the segments belong to the change feed, and false if they hold output.
	InFeed   bool          `cbor:"2,keyasint,omitempty"`
	Segments []LostSegment `cbor:"3,keyasint"`
}

// LostSegment identifies a segment file of output or events that is missing on every node.
type LostSegment struct {
	// FirstNo and LastNo are the first and last segment number that the file covers. They differ after a compaction.
	FirstNo uint64 `cbor:"1,keyasint"`
	LastNo  uint64 `cbor:"2,keyasint"`
	// Gen is how many times the segment has been compacted.
	Gen uint32 `cbor:"3,keyasint,omitempty"`
}

// ExecuteBatch is the command that launches a run's next batch of machines without wrappers, so that Salt runs
// the job directly. The machines get permission to start right away. Their results arrive in Report commands, which
// carry model.WrapperlessNonce in place of a wrapper's nonce.
type ExecuteBatch struct {
	Run uint64 `cbor:"1,keyasint"`
	// Batch is the number of the batch, counted from 0.
	Batch int `cbor:"2,keyasint,omitempty"`
}

// SetWindows is the command that starts or plans several maintenance windows. Either all of them are set, or none.
type SetWindows struct {
	Windows []model.Window `cbor:"1,keyasint,omitempty"`
}

// MaintainFiles is the command that applies the maintenance windows from the configuration files. It starts the windows
// in the On field, and ends those in the Off field.
//
// The command doesn't need a new revision of the configuration, so it works even while a file has errors.
type MaintainFiles struct {
	On  model.FileMaintenance `cbor:"1,keyasint,omitzero"`
	Off model.FileMaintenance `cbor:"2,keyasint,omitzero"`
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
