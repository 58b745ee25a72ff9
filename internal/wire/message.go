// Package wire defines version 1 of the protocol between sp_wrapper and a node's gateway. The protocol uses WebSocket
// over TLS. Control messages ([Message]) are JSON in text frames, and output ([Frame]) is sent in binary frames. A
// machine authenticates with an [IdentityProof].
//
// This package is the authority on names and formats, and PROTOCOL.md explains the design. The package starts no
// goroutines and opens no connections.
package wire

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/syscollective/saltpeter"
)

// Version is the protocol version. A gateway lists the versions that it supports in its challenge.
const Version = 1

// Path is the URL path at which a gateway accepts wrappers.
const Path = "/v1/wrapper"

// Size limits for one message, in bytes. The limit for messages to the wrapper is larger because a grant contains the
// command and its environment.
const (
	MaxBytesToGateway = 128 << 10
	MaxBytesToWrapper = 1 << 20
	MaxOutput         = 64 << 10 // data in one binary frame
)

// ErrMalformed is wrapped by every decoding error.
var ErrMalformed = errors.New("malformed message")

// Type is the type of a control message.
type Type string

// Messages that the gateway sends.
const (
	TypeChallenge Type = "challenge" // the first message on every connection
	TypeRuns      Type = "runs"      // response to hello or wait
	TypeGrant     Type = "grant"     // response to start, or to resume if the target is still in state granted
	TypeRefused   Type = "refused"   // rejects a request or an update
	TypeResumed   Type = "resumed"   // response to resume
	TypeAck       Type = "ack"       // all updates numbered below Message.Next are committed
	TypeExpect    Type = "expect"    // an update is missing; resend starting at Message.Next
	TypeKill      Type = "kill"
	TypeBeat      Type = "beat"   // a heartbeat, or the response to one
	TypeRetry     Type = "retry"  // repeat the request after after_ms, on any node (no leader, or busy)
	TypeLaunch    Type = "launch" // lists runs for which a standby wrapper may request grants
)

// Messages that the wrapper sends, in addition to TypeBeat.
const (
	TypeHello       Type = "hello"
	TypeWait        Type = "wait" // registers a standby wrapper, or unregisters it (Message.Done)
	TypeStart       Type = "start"
	TypeStarted     Type = "started"
	TypeResult      Type = "result"
	TypeDeclined    Type = "declined"
	TypeLocked      Type = "locked" // another run holds the job's lock on this machine
	TypeResume      Type = "resume"
	TypeRemark      Type = "remark"
	TypeSoftTimeout Type = "soft-timeout"
)

// StateUnknown tells a resuming wrapper that its run does not exist. It is a value of Message.State. The leader gives
// this response only after confirming that its own state is up to date.
const StateUnknown = "unknown"

// The values of Message.Cause, which is the reason why a command ended. A declined message has CauseKill or no cause.
const (
	CauseExit    = "exit" // the command exited, or got a signal that the wrapper did not send
	CauseTimeout = "timeout"
	CauseKill    = "kill"
)

// Message is the union of all control messages. Type determines which fields are used. Absent fields are zero.
type Message struct {
	Type Type `json:"type"`

	// Run is the number that identifies a run on this session, called its ordinal. Every message about a run includes
	// it. Ordinals start at 0 and follow the order of the runs in the response to a hello message. A wrapper that
	// resumes its runs chooses the ordinals itself.
	Run int `json:"run,omitempty"`

	// Fields of challenge.
	Versions  []int       `json:"versions,omitempty"`
	Cluster   string      `json:"cluster,omitempty"` // the cluster's UUID
	Node      string      `json:"node,omitempty"`
	Challenge Base64Bytes `json:"challenge,omitempty"` // 32 random bytes
	Waits     bool        `json:"waits,omitempty"`     // the gateway accepts standby wrappers

	// LeaderAge, in challenge and beat, is the number of milliseconds since the node last had contact with the leader,
	// or -1 if it never had any.
	LeaderAge *int64 `json:"leader_age_ms,omitempty"`

	// Fields of hello.
	Version int            `json:"version,omitempty"` // protocol version
	Launch  string         `json:"launch,omitempty"`
	Machine string         `json:"machine,omitempty"`
	BootID  string         `json:"boot_id,omitempty"`
	Host    string         `json:"host,omitempty"`
	Build   string         `json:"build,omitempty"` // wrapper version
	Nonce   Base64Bytes    `json:"nonce,omitempty"` // SHA-256 of the wrapper's secret
	Token   string         `json:"token,omitempty"`
	Proof   *IdentityProof `json:"proof,omitempty"`

	// Place, in wait, selects the launches that a standby wrapper accepts. Its value is chosen by the launcher. A wait
	// message also has the fields of hello that describe the machine.
	Place string `json:"place,omitempty"`
	// SinceMS, in wait, is the machine's CLOCK_BOOTTIME when the wrapper started, in milliseconds.
	SinceMS int64 `json:"since_ms,omitempty"`

	// Runs, in the runs and launch messages, lists the runs of a launch on this machine.
	Runs []RunAssignment `json:"runs,omitempty"`

	// Fields of start and grant. Ask numbers the wrapper's start requests, and a grant repeats the number of the
	// request that it responds to.
	Ask  uint32                 `json:"ask,omitempty"`
	Spec *saltpeter.CommandSpec `json:"spec,omitempty"`
	Kill bool                   `json:"kill,omitempty"`

	// Text is a human-readable explanation in refused, declined, locked, remark and retry.
	Text string `json:"text,omitempty"`
	// Final, in refused, means that repeating the request will not help.
	Final bool `json:"final,omitempty"`
	// AfterMS is a delay in milliseconds. In retry, it is the time until the wrapper should repeat its request. In a
	// wrapper's beat, it is the time until the next beat.
	AfterMS int64 `json:"after_ms,omitempty"`

	// Fields of resume. RunNum and Target identify the target. A standby wrapper also sets them in the messages that it
	// sends before a grant.
	Secret Base64Bytes `json:"secret,omitempty"`
	RunNum uint64      `json:"run_num,omitempty"`
	Target uint32      `json:"target,omitempty"`
	// State, in resumed, is the name of the target's state, or StateUnknown.
	State string `json:"state,omitempty"`
	// Done, in resumed, means that the grant holder's final update is committed. In wait, it means that the wrapper
	// accepts no more launches.
	Done bool `json:"done,omitempty"`

	// Fields of ack, expect and resumed. Next is the sequence number that is expected next.
	Next    uint64 `json:"next,omitempty"`
	Started bool   `json:"started,omitempty"` // in ack: the started message is committed
	Ended   bool   `json:"ended,omitempty"`   // in ack: the final update is committed

	// Fields of started and result.
	PID      int    `json:"pid,omitempty"`
	Seq      uint64 `json:"seq,omitempty"`
	AtMillis uint64 `json:"at_ms,omitempty"`
	Code     int    `json:"code,omitempty"`
	Signal   int    `json:"signal,omitempty"`
	Cause    string `json:"cause,omitempty"`
	// Unmatched, in declined, means that this machine name is not a separate target, because the same machine runs the
	// command under another name.
	Unmatched bool `json:"unmatched,omitempty"`

	// N, in beat, numbers the wrapper's heartbeats. The response repeats it.
	N uint64 `json:"n,omitempty"`
	// Stay, in a heartbeat response, asks a standby wrapper to keep running even without launches, because no
	// replacement could be started.
	Stay bool `json:"stay,omitempty"`
	// URLs, in a heartbeat response, lists the current gateways in the format of the --urls flag. It is set only if the
	// list has not yet been sent on this connection.
	URLs string `json:"urls,omitempty"`

	// GraceMS, in kill, is the time between TERM and KILL in milliseconds, or 0 to use the value from the grant.
	GraceMS int64 `json:"grace_ms,omitempty"`
}

// RunAssignment describes one run to a wrapper, in a message of type TypeRuns or TypeLaunch.
type RunAssignment struct {
	RunNum        uint64 `json:"run_num"`
	Target        uint32 `json:"target"`
	Run           string `json:"run"`
	Job           string `json:"job"`
	Lockfile      string `json:"lockfile,omitempty"`
	AllowOverlap  bool   `json:"allow_overlap,omitempty"`
	State         string `json:"state"`
	HeartbeatMS   int64  `json:"heartbeat_ms"`
	StartWindowMS int64  `json:"start_window_ms"`
	// AfterMS is how long the wrapper waits before it takes the job's lock and requests the grant. StartWindowMS
	// includes this delay.
	AfterMS int64 `json:"after_ms,omitempty"`
}

// Base64Bytes is a byte slice that is encoded as standard base64 with padding.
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
