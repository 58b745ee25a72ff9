// Package wire defines version 1 of the protocol between sp_wrapper and a node's gateway. The protocol uses WebSocket
// over TLS. Control messages ([Message]) are JSON in text frames, and output ([Frame]) is sent in binary frames. A
// machine authenticates with an [IdentityProof].
//
// A wrapper runs a job's command on one machine. It first needs a grant: the permission to start, which only one
// wrapper gets. A typical connection carries these messages:
//
//	gateway: challenge        random bytes to sign
//	wrapper: hello            the machine's name and signature
//	gateway: runs             the runs that the wrapper was launched for
//	wrapper: start            the request for a grant
//	gateway: grant            the command to run
//	wrapper: started, output frames, result
//	gateway: ack              those updates are committed
//
// An update is a wrapper's report about a command. Output frames have sequence numbers, which start at 1, and the
// result has the number after the last frame.
//
// A standby wrapper connects before there is anything to run. It sends wait instead of hello, and receives its runs
// later in launch messages.
//
// This package defines the names and formats, and PROTOCOL.md explains the design. The package starts no goroutines and
// opens no connections.
package wire

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/syscollective/saltpeter/internal/model"
)

// Version is the version of the protocol between wrappers and gateways. A gateway lists the versions that it supports
// in its first message.
const Version = 1

// Path is the URL path at which a gateway accepts wrappers.
const Path = "/v1/wrapper"

// Size limits, in bytes.
const (
	// MaxBytesToGateway is the size of the largest message that a wrapper may send.
	MaxBytesToGateway = 128 << 10
	// MaxBytesToWrapper is the size of the largest message that a gateway may send. It must have room for a command and
	// its environment.
	MaxBytesToWrapper = 1 << 20
	// MaxOutput is the most output that one binary frame may carry, in bytes.
	MaxOutput = 64 << 10
)

// ErrMalformed means that a message could not be decoded. Every decoding error wraps it.
var ErrMalformed = errors.New("malformed message")

// Type is the type of a control message.
type Type string

// Messages that the gateway sends.
const (
	// TypeChallenge is the first message on every connection. It carries random bytes that the wrapper signs to prove
	// its machine's identity.
	TypeChallenge Type = "challenge"
	// TypeRuns is the response to a "hello" or "wait" message. After a "hello", it lists the wrapper's runs.
	TypeRuns Type = "runs"
	// TypeGrant gives the wrapper permission to start a command. It is the response to "start". It is sent again if the
	// wrapper resumes a run whose command has not started yet.
	TypeGrant Type = "grant"
	// TypeRefused rejects a wrapper's request or update.
	TypeRefused Type = "refused"
	// TypeResumed is the response to a "resume" message. It tells the wrapper the state of its run.
	TypeResumed Type = "resumed"
	// TypeAck confirms that all updates numbered below Message.NextSeq are committed.
	TypeAck Type = "ack"
	// TypeExpect reports that an update is missing. The wrapper must resend its updates, starting at Message.NextSeq.
	TypeExpect Type = "expect"
	// TypeKill tells the wrapper to kill a command.
	TypeKill Type = "kill"
	// TypeBeat is a wrapper's heartbeat, or the gateway's response to it.
	TypeBeat Type = "beat"
	// TypeRetry tells the wrapper to repeat its request after Message.AfterMS, for example because the cluster has no
	// leader. The wrapper may use any node.
	TypeRetry Type = "retry"
	// TypeLaunch sends new runs to a standby wrapper, which is already connected and waiting for work. The wrapper must
	// still ask for permission to start each one.
	TypeLaunch Type = "launch"
	// TypeCheck asks the wrapper to dial all gateways, or ends that check if Message.Done is set. The wrapper sends its
	// results in a message of the same type.
	TypeCheck Type = "check"
)

// Messages that the wrapper sends, in addition to TypeBeat and TypeCheck.
const (
	// TypeHello is a newly launched wrapper's first message. It proves the machine's identity.
	TypeHello Type = "hello"
	// TypeStandby is the message by which a wrapper offers to stay connected and wait for work. If Message.Done is set,
	// the wrapper withdraws the offer.
	TypeStandby Type = "wait"
	// TypeStart asks for permission to start a command.
	TypeStart Type = "start"
	// TypeStarted reports that a command has started.
	TypeStarted Type = "started"
	// TypeResult reports how a command ended.
	TypeResult Type = "result"
	// TypeDeclined reports that the wrapper did not start a command, and never will.
	TypeDeclined Type = "declined"
	// TypeLocked reports that a command can't start, because another run holds the job's lock on this machine.
	TypeLocked Type = "locked"
	// TypeResume asks to continue a run after the wrapper has reconnected.
	TypeResume Type = "resume"
	// TypeRemark carries a note for users about a run, such as a warning.
	TypeRemark Type = "remark"
	// TypeSoftTimeout reports that a command has run for longer than the job's soft_timeout.
	TypeSoftTimeout Type = "soft-timeout"
)

// StateUnknown is a value of Message.State. It tells a reconnected wrapper that its run does not exist. Before giving
// this answer, the leader confirms that its own state is up to date.
const StateUnknown = "unknown"

// The values of Message.Cause, which is the reason why a command ended. A declined message has CauseKill or no cause.
const (
	// CauseExit means that the command exited by itself, or died of a signal that the wrapper did not send.
	CauseExit = "exit"
	// CauseTimeout means that the wrapper stopped the command because it timed out.
	CauseTimeout = "timeout"
	// CauseKill means that the wrapper stopped the command, or did not start it, because of a kill request.
	CauseKill = "kill"
)

// Message is a JSON control message between a wrapper and a gateway. It has the fields of all message types, and Type
// determines which ones are used. The others are zero.
type Message struct {
	Type Type `json:"type"`

	// Run is a small number (an ordinal) that says which run a message is about. It is valid only on this connection.
	// Normally it is the run's index in the "runs" message. A standby or resuming wrapper chooses the numbers itself.
	Run int `json:"run,omitempty"`

	// These fields belong to a "challenge" message.
	Versions       []int       `json:"versions,omitempty"`
	Cluster        string      `json:"cluster,omitempty"` // the cluster's UUID
	Node           string      `json:"node,omitempty"`
	Challenge      Base64Bytes `json:"challenge,omitempty"` // 32 random bytes
	AcceptsStandby bool        `json:"waits,omitempty"`     // the gateway accepts standby wrappers

	// LeaderAge is the number of milliseconds since the node last had contact with the leader. It is -1 if the node
	// never had any, or if its link to the leader is faulty. The gateway sets it in "challenge" and "beat" messages.
	LeaderAge *int64 `json:"leader_age_ms,omitempty"`

	// These fields belong to a "hello" message. A "wait" message also uses those that describe the machine.
	Version        int            `json:"version,omitempty"` // protocol version
	Launch         string         `json:"launch,omitempty"`  // launch ID; also set in a "launch" message
	Machine        string         `json:"machine,omitempty"`
	BootID         string         `json:"boot_id,omitempty"`
	Host           string         `json:"host,omitempty"`
	WrapperVersion string         `json:"build,omitempty"` // wrapper version
	Nonce          Base64Bytes    `json:"nonce,omitempty"` // SHA-256 of the wrapper's secret
	Token          string         `json:"token,omitempty"` // allows the wrapper to request starts for this launch
	Proof          *IdentityProof `json:"proof,omitempty"`
	// PID1Start is the start time of PID 1 in clock ticks, or "unknown". With BootID, it identifies a boot.
	PID1Start string `json:"init_start,omitempty"`

	// StandbyKey is set in a "wait" message. It is a key chosen by the launcher, usually the wrapper's path. The
	// standby wrapper receives only the jobs that have the same key.
	StandbyKey string `json:"place,omitempty"`
	// StartedAfterBootMS is set in a "wait" message. It is the wrapper's start time, in milliseconds since the machine
	// booted (CLOCK_BOOTTIME).
	StartedAfterBootMS int64 `json:"since_ms,omitempty"`

	// Runs lists the runs that the wrapper should start. It is set in "runs" and "launch" messages.
	Runs []RunAssignment `json:"runs,omitempty"`

	// RequestNum numbers the wrapper's "start" requests. A "grant" message repeats the number of the request that it
	// answers.
	RequestNum uint32 `json:"ask,omitempty"`
	// MinionReloaded is set in a "start" message if the minion has reloaded its data during the run's start delay.
	MinionReloaded bool `json:"reloaded,omitempty"`
	// Spec describes the command to run. It is set in a "grant" message.
	Spec *model.CommandSpec `json:"spec,omitempty"`
	// Kill is set in a "grant" message if the run has already been killed. The wrapper must not start the command.
	Kill bool `json:"kill,omitempty"`

	// Text is a human-readable explanation in "refused", "declined", "locked", "remark" and "retry" messages.
	Text string `json:"text,omitempty"`
	// Final is set in a "refused" message if repeating the request will not help.
	Final bool `json:"final,omitempty"`
	// StartDelayMS is a delay in milliseconds. In a "retry" message, it is the time until the wrapper should repeat its
	// request. In a wrapper's heartbeat, it is the time until the next heartbeat. In a "check" message, it is the time
	// until the wrapper should dial.
	AfterMS int64 `json:"after_ms,omitempty"`

	// Secret is set in a "resume" message. It proves that this wrapper got permission to start, because its hash is the
	// Nonce that the wrapper sent earlier.
	Secret Base64Bytes `json:"secret,omitempty"`
	// RunNum and Target identify a run and one of its machines across the whole cluster. They are set in a "resume"
	// message, and in the messages that a standby wrapper sends before it has permission to start.
	RunNum uint64 `json:"run_num,omitempty"`
	Target uint32 `json:"target,omitempty"`
	// State is set in a "resumed" message. It is the name of the target's state, or StateUnknown.
	State string `json:"state,omitempty"`
	// Done says in a "resumed" message that the command's final update is committed. In a "wait" message, it says that
	// the wrapper accepts no more launches. In a "check" message, it says that the check is over.
	Done bool `json:"done,omitempty"`

	// NextSeq is the sequence number of the next update that the cluster expects. It is set in "ack", "expect" and
	// "resumed" messages.
	NextSeq        uint64 `json:"next,omitempty"`
	Started        bool   `json:"started,omitempty"` // set in an "ack" once the command's start is committed
	FinalCommitted bool   `json:"ended,omitempty"`   // set in an "ack" once the final update is committed

	// AckWindow is how many sequence numbers of a run may be unacknowledged. A "challenge" sets it for each new run,
	// and an "ack" changes it for one run. 0 changes nothing.
	AckWindow uint64 `json:"window,omitempty"`

	// These fields describe a command's start or end, in "started", "result" and "declined" messages.
	PID      int    `json:"pid,omitempty"`
	Seq      uint64 `json:"seq,omitempty"`   // the update's sequence number
	AtMillis uint64 `json:"at_ms,omitempty"` // time since the command started
	Code     int    `json:"code,omitempty"`  // exit code
	Signal   int    `json:"signal,omitempty"`
	Cause    string `json:"cause,omitempty"`
	// Unmatched is set in a "declined" message if the machine is already running the command under another name. This
	// name then doesn't count as a separate target.
	Unmatched bool `json:"unmatched,omitempty"`
	// Repeated is set in a "declined" message if the machine has started a command with the same start key before.
	Repeated bool `json:"repeated,omitempty"`

	// BeatNum numbers the wrapper's heartbeats. The gateway's response repeats the number.
	BeatNum uint64 `json:"n,omitempty"`
	// Running is set in a wrapper's heartbeat. It lists the runs whose commands have no result yet, by their ordinals.
	Running []int `json:"running,omitempty"`
	// KeepStandby is set in a heartbeat response. It asks an idle standby wrapper to keep running, because no
	// replacement could be started.
	KeepStandby bool `json:"stay,omitempty"`
	// ResetIdleTimeout is set in a heartbeat response. It restarts a standby wrapper's idle timeout, because a launch
	// is coming.
	ResetIdleTimeout bool `json:"renew,omitempty"`
	// HandoverSpreadMS is set in a heartbeat response. A standby wrapper delays its handover by a random part of this
	// time.
	HandoverSpreadMS int64 `json:"spread_ms,omitempty"`
	// URLs lists the current gateways, in the format of the --urls flag. It is set in a heartbeat response if the list
	// has not yet been sent on this connection, and in a request for a check.
	URLs string `json:"urls,omitempty"`
	// CanCheck is set in the heartbeats of a wrapper that understands "check" messages.
	CanCheck bool `json:"can_check,omitempty"`
	// Gateways holds the results in a wrapper's "check" message.
	Gateways []DialCheckResult `json:"gateways,omitempty"`

	// GraceMS is set in a "kill" message. It is the time between SIGTERM and SIGKILL in milliseconds, or 0 to use the
	// job's setting.
	GraceMS int64 `json:"grace_ms,omitempty"`
}

// RunAssignment describes one run to a wrapper, in a message of type TypeRuns or TypeLaunch.
type RunAssignment struct {
	RunNum        uint64 `json:"run_num"`
	Target        uint32 `json:"target"`
	Run           string `json:"run"` // the run's ID, not an ordinal like Message.Run
	Job           string `json:"job"`
	Lockfile      string `json:"lockfile,omitempty"`
	AllowOverlap  bool   `json:"allow_overlap,omitempty"`
	State         string `json:"state"` // the name of the target's state
	HeartbeatMS   int64  `json:"heartbeat_ms"`
	StartWindowMS int64  `json:"start_window_ms"`
	// StartDelayMS is how long the wrapper waits before it takes the job's lock and asks for permission to start.
	// StartWindowMS includes this delay.
	StartDelayMS int64 `json:"after_ms,omitempty"`
}

// Base64Bytes is a byte slice that appears in JSON as standard base64 with padding.
type Base64Bytes []byte

// MarshalText encodes b as base64.
func (b Base64Bytes) MarshalText() ([]byte, error) {
	return base64.StdEncoding.AppendEncode(nil, b), nil
}

// UnmarshalText decodes base64 text into b.
func (b *Base64Bytes) UnmarshalText(text []byte) error {
	out, err := base64.StdEncoding.AppendDecode(nil, text)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	*b = out
	return nil
}

// Encode returns the JSON encoding of m, for use as a text frame.
func Encode(m *Message) ([]byte, error) {
	b, err := json.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", m.Type, err)
	}
	return b, nil
}

// Decode parses a text frame. It ignores unknown fields, so that later versions can add fields.
func Decode(b []byte) (*Message, error) {
	m := new(Message)
	if err := json.Unmarshal(b, m); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if m.Type == "" {
		return nil, fmt.Errorf("%w: no type", ErrMalformed)
	}
	if m.Run < 0 {
		return nil, fmt.Errorf("%w: run %d", ErrMalformed, m.Run)
	}
	return m, nil
}

// TokenRefused is the text with which a gateway refuses a launch's token. Released nodes send it, so it can't change.
const TokenRefused = "token refused"
