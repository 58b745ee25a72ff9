package saltpeter

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// EventType says what an event of the change feed tells.
type EventType uint8

// The events, in the past tense. The numbers are on disk: append only.
const (
	EventRunClaimed     EventType = iota + 1
	EventMachineStarted           // a target was launched: the log's "Starting … on …"
	EventMachineResult            // a target has an outcome; after an assumed one a second may follow
	EventRunFinished
	EventOverlap       // a tick was skipped because Text, a run, was still going
	EventNoTargets     // nothing matched
	EventLauncherError // the launcher could not answer
	EventMachineMaintenance
	EventSkipped // a tick was skipped for another reason
	EventWindowSet
	EventWindowLifted
	EventRunKilled
	EventConfigApplied
	EventSoftTimeout
	EventNodeChanged
	EventEpochBegun
	EventTokenCreated
	EventTokenRevoked
	EventKnownSet    // somebody said that a job's failure is known
	EventKnownLifted // and took that back, or the job succeeded
	// EventRetryDropped says that a run that failed is not tried again as its run-finished had it: its failure stands, unless State is ok.
	EventRetryDropped
	EventAlertRaised // people are to be told of something; State is its kind
	EventAlertEnded  // and that it is over
)

var eventTypes = [...]string{
	EventRunClaimed: "run-claimed", EventMachineStarted: "machine-started", EventMachineResult: "machine-result",
	EventRunFinished: "run-finished", EventOverlap: "overlap", EventNoTargets: "no-targets",
	EventLauncherError: "launcher-error", EventMachineMaintenance: "machine-maintenance", EventSkipped: "skipped",
	EventWindowSet: "window-set", EventWindowLifted: "window-lifted", EventRunKilled: "run-killed",
	EventConfigApplied: "config-applied", EventSoftTimeout: "soft-timeout", EventNodeChanged: "node-changed",
	EventEpochBegun: "epoch-begun", EventTokenCreated: "token-created", EventTokenRevoked: "token-revoked",
	EventKnownSet: "known-set", EventKnownLifted: "known-lifted",
	EventRetryDropped: "retry-dropped",
	EventAlertRaised:  "alert-raised", EventAlertEnded: "alert-ended",
}

// String gives the word for people and the API.
func (t EventType) String() string {
	if t > 0 && int(t) < len(eventTypes) {
		return eventTypes[t]
	}
	return fmt.Sprintf("event %d", uint8(t))
}

// Event is one record of the change feed. Its sequence number is the same on every node.
type Event struct {
	Seq    uint64    `cbor:"1,keyasint"`
	Millis int64     `cbor:"2,keyasint"`
	Type   EventType `cbor:"3,keyasint"`
	Job    string    `cbor:"4,keyasint,omitempty"`
	Group  string    `cbor:"5,keyasint,omitempty"`
	Run    string    `cbor:"6,keyasint,omitempty"`
	Ref    TargetRef `cbor:"7,keyasint,omitzero"`
	// Machine is empty for what concerns a whole run.
	Machine string `cbor:"8,keyasint,omitempty"`
	Code    int    `cbor:"9,keyasint,omitempty"`
	State   string `cbor:"10,keyasint,omitempty"` // of the target or run, as a word
	Text    string `cbor:"11,keyasint,omitempty"`
	OK      int    `cbor:"12,keyasint,omitempty"` // run-finished: targets that are ok
	Counted int    `cbor:"13,keyasint,omitempty"` // run-finished: targets that count
	Actor   string `cbor:"14,keyasint,omitempty"`
	// Again says that a confirmed result replaced an assumed one.
	Again bool `cbor:"15,keyasint,omitempty"`
	// Stored and LeftOut are the bytes of output in the replicated state, and those left out of it, at a machine-result. More may
	// follow an assumed one; what is written of the event must not depend on when its reader comes to it.
	Stored  uint64 `cbor:"16,keyasint,omitempty"`
	LeftOut uint64 `cbor:"17,keyasint,omitempty"`
	// Request is the id of the request that asked for the change of which this tells; empty where nobody did.
	Request string `cbor:"18,keyasint,omitempty"`
	// RetryMillis is when the run is tried again, at a run-finished: that start is not decided yet. 0 = it is not tried again.
	RetryMillis int64 `cbor:"19,keyasint,omitempty"`
	// Channels are those on which people are told of an alert, and Since is when it began.
	Channels []string `cbor:"20,keyasint,omitempty"`
	Since    int64    `cbor:"21,keyasint,omitempty"`
	Name     string   `cbor:"22,keyasint,omitempty"` // of what an alert is about, where that is neither a job nor the whole cluster
	// Success says at a run-finished whether the job is ok by that, "yes" or "no"; empty where older rules didn't say so.
	Success string `cbor:"23,keyasint,omitempty"`
}

// AlertKind says what people are told of.
type AlertKind string

// The kinds. They are in snapshots, log entries and messages: what a word means never changes.
const (
	AlertFailed AlertKind = "failed" // a job's run
	AlertMissed AlertKind = "missed" // a job's start
	AlertLate   AlertKind = "late"   // a job is not done in time

	AlertQuorum      AlertKind = "quorum"      // no node may fail any more
	AlertSalt        AlertKind = "salt"        // no Salt master works
	AlertConfig      AlertKind = "config"      // configuration files have errors
	AlertMaintenance AlertKind = "maintenance" // one seems forgotten
	AlertCertificate AlertKind = "certificate" // that of the API has expired or will soon, or can't be used
	AlertHistory     AlertKind = "history"     // a lowered limit or a full disk deletes history, or is about to
)

// Alert is something that people were told of and that is not over. When it is, the same channels tell that too.
type Alert struct {
	Kind     AlertKind `cbor:"1,keyasint"`
	Run      string    `cbor:"2,keyasint,omitempty"` // that it is about
	Text     string    `cbor:"3,keyasint,omitempty"` // why, in words
	Millis   int64     `cbor:"4,keyasint"`           // when it began
	Channels []string  `cbor:"5,keyasint,omitempty"`
	Name     string    `cbor:"6,keyasint,omitempty"` // of what it is about, where that is neither a job nor the whole cluster
}

// JobAlert is an alert about a job, or about the cluster where Job is empty.
type JobAlert struct {
	Alert
	Job, Group string
}

// Kinds of channels.
const (
	ChannelWebhook      = "webhook"
	ChannelEmail        = "email"
	ChannelAlertmanager = "alertmanager"
)

// Channel is a way on which people are told what happens, as saltpeter_notify names it. It holds no secret, but says where each node finds it.
type Channel struct {
	Name string `json:"name"`
	Kind string `json:"kind"`
	// URLs are where it leads; a webhook's may be a secret, which is then in a file or a variable.
	URLs    []string        `json:"urls,omitempty"`
	URLFile string          `json:"url_file,omitempty"`
	URLEnv  string          `json:"url_env,omitempty"`
	Body    json.RawMessage `json:"body,omitempty"` // of a webhook: its template
	// Of email: the server as host:port, whether it is spoken to without TLS, and the addresses.
	Server string       `json:"server,omitempty"`
	Plain  bool         `json:"plain,omitempty"`
	From   string       `json:"from,omitempty"`
	To     []string     `json:"to,omitempty"`
	Access SearchAccess `json:"access,omitzero"`
}

// ChannelWords are what stands behind a $ in the template of a webhook's body.
var ChannelWords = []string{"title", "text", "link", "state", "cluster", "id"}

const channelReader = "notify:"

// ReaderOfChannel names the reader that brings events to a channel.
func ReaderOfChannel(name string) string { return channelReader + name }

// ChannelOfReader is the inverse of ReaderOfChannel.
func ChannelOfReader(reader string) string { return strings.TrimPrefix(reader, channelReader) }

// IsChannelReader reports whether a reader is one of a channel.
func IsChannelReader(reader string) bool { return strings.HasPrefix(reader, channelReader) }

// Reader is how far somebody has come who brings the replicated events to another place, such as a search server. Every leader goes on
// from here.
type Reader struct {
	Name string `cbor:"1,keyasint"`
	Next uint64 `cbor:"2,keyasint"` // number of the first event that is not there yet
	// Millis is when it moved last.
	Millis int64 `cbor:"3,keyasint,omitempty"`
	// Refused counts events that the place will never take; Refusal is why the last one was refused. Dropped counts those that feed_total
	// made go before they were read.
	Refused uint64 `cbor:"4,keyasint,omitempty"`
	Refusal string `cbor:"5,keyasint,omitempty"`
	Dropped uint64 `cbor:"6,keyasint,omitempty"`
	// Problem is why nothing moves, and Since from when on.
	Problem string `cbor:"7,keyasint,omitempty"`
	Since   int64  `cbor:"8,keyasint,omitempty"`
	// RefusedMillis is when the place refused something last.
	RefusedMillis int64 `cbor:"9,keyasint,omitempty" since:"38,when a place refused something"`
	// NotTold has the numbers of the last events that were refused.
	NotTold Numbers `cbor:"10,keyasint,omitempty" since:"38,what a place refused"`
}

// Numbers are the last ones of a list, separated by blanks.
type Numbers string

// maxNumbers bounds their text, in bytes.
const maxNumbers = 1000

// With adds a number, and drops the oldest where there are too many.
func (n Numbers) With(number uint64) Numbers {
	n += Numbers(strconv.FormatUint(number, 10) + " ")
	for len(n) > maxNumbers {
		_, rest, _ := strings.Cut(string(n), " ")
		n = Numbers(rest)
	}
	return n
}

// Has reports whether a number is among them.
func (n Numbers) Has(number uint64) bool {
	return strings.Contains(" "+string(n), " "+strconv.FormatUint(number, 10)+" ")
}

// Names of readers.
const (
	ReaderElasticsearch = "elasticsearch"
	ReaderOpensearch    = "opensearch"
	ReaderHeartbeat     = "heartbeat" // calls the jobs' heartbeat_url
)

// JobProblems are the Problem of a Reader that works for each job by itself: what is wrong, by job.
type JobProblems map[string]string

// maxJobProblems bounds their text, in bytes: a reader keeps no longer one.
const maxJobProblems = 1000

// String gives as many as have room, a line for each.
func (p JobProblems) String() string {
	var lines []string
	size := 0
	for _, job := range slices.Sorted(maps.Keys(p)) {
		line := job + "\t" + p[job]
		if size += len(line) + 1; size > maxJobProblems {
			break
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n")
}

// ParseJobProblems reads what String has written.
func ParseJobProblems(text string) JobProblems {
	p := JobProblems{}
	for line := range strings.Lines(text) {
		if job, problem, ok := strings.Cut(strings.TrimSuffix(line, "\n"), "\t"); ok {
			p[job] = problem
		}
	}
	return p
}
