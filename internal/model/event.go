package model

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// The change feed is the cluster's ordered list of events, such as "a run finished". The state machine appends the
// events. Feed readers deliver them to destinations such as notification channels and search servers. Each reader has a
// name, and a cursor that records how far it has got.

// EventType identifies the kind of an [Event] in the change feed.
type EventType uint8

// The event types. Their values are stored on disk, so add new types only at the end.
const (
	// EventRunClaimed means that a run was created.
	EventRunClaimed EventType = iota + 1
	// EventMachineStarted means that a run was launched on one machine. The job log shows the event as "Starting … on
	// …".
	EventMachineStarted
	// EventMachineResult reports the result of a run on one machine. It can occur twice for a machine that goes silent:
	// first with the result that the leader assumes, and later with the real result.
	EventMachineResult
	// EventRunFinished means that a run has ended. [Event.State] holds its outcome.
	EventRunFinished
	// EventOverlap means that a scheduled start was skipped because an earlier run was still active. [Event.Text] names
	// the earlier run.
	EventOverlap
	// EventNoTargets means that the job matched no machines.
	EventNoTargets
	// EventLauncherError means that a request failed in the launcher, which finds machines and starts commands on them.
	EventLauncherError
	// EventMachineMaintenance means that a run skipped a machine that is under maintenance.
	EventMachineMaintenance
	// EventSkipped means that a scheduled start was skipped. A start that was skipped because an earlier run was still
	// active gets [EventOverlap] instead.
	EventSkipped
	// EventWindowSet means that a maintenance window or a job's pause was set.
	EventWindowSet
	// EventWindowLifted means that a maintenance window or a job's pause was canceled.
	EventWindowLifted
	// EventRunKilled means that [Event.Actor] asked to kill a run.
	EventRunKilled
	// EventConfigApplied means that a new revision of the configuration became active.
	EventConfigApplied
	// EventSoftTimeout means that a machine's command exceeded the job's soft_timeout.
	EventSoftTimeout
	// EventNodeChanged means that a node was added, updated or removed. It is also emitted when the last copy of some
	// stored data is lost.
	EventNodeChanged
	// EventEpochBegun means that the cluster was restored from a backup, or recovered after losing most of its nodes.
	EventEpochBegun
	// EventTokenCreated means that an API token was created.
	EventTokenCreated
	// EventTokenRevoked means that an API token was revoked.
	EventTokenRevoked
	// EventKnownFailureSet means that a user marked a failing job as a [KnownFailure].
	EventKnownFailureSet
	// EventKnownFailureCleared means that a job's failure is no longer marked as known, because a user removed the mark
	// or the job succeeded.
	EventKnownFailureCleared
	// EventRetryDropped means that the retry of a failed run was canceled. An earlier [EventRunFinished] had announced
	// that retry. [Event.State] holds the run's final state, which can be "ok".
	EventRetryDropped
	// EventAlertRaised means that an [Alert] began and users should be notified. [Event.State] holds the alert's kind.
	EventAlertRaised
	// EventAlertEnded means that an [Alert] is resolved and users should be notified.
	EventAlertEnded
	// EventOutput means that a run has output to send to the notification channels in [Event.Channels]. One event
	// covers all machines that have a confirmed result and printed something. [Event.Counted] counts these machines,
	// [Event.OKCount] counts the successful ones, and [Event.Ref] identifies the first. In events from older versions,
	// Counted is 0, and only the successful machines are covered.
	//
	// A machine that reports its result late gets an event of its own, with [Event.IsLateResult] set.
	EventOutput
	// EventStartPlanned means that a user created a [PlannedStart]. [Event.PlannedStartID] returns its ID, and
	// [Event.SinceMillis] holds the planned time.
	EventStartPlanned
	// EventStartDropped means that a [PlannedStart] did not run on some or all of its machines. The fields are:
	//
	//   - [Event.PlannedStartID]: the start's ID
	//   - [Event.SinceMillis]: the planned time
	//   - [Event.State]: the start's final state
	//   - [Event.Text]: the reason
	//   - [Event.Actor]: the user who planned the start
	//   - [Event.CanceledBy]: the user who canceled the start, if any
	//   - [Event.Channels]: the channels to notify
	EventStartDropped
	// EventJobSucceeded means that a start of a job with a heartbeat_url has succeeded on all of its machines.
	// [Event.Run] is the run that completed it.
	EventJobSucceeded
	// EventMachineKilled means that [Event.Actor] asked to kill a run on some of its machines. [Event.Text] names the
	// first few, and [Event.Counted] counts all.
	EventMachineKilled
)

// SuccessDecidedLater is the value of [Event.Success] if [EventJobSucceeded] reports the job's success instead.
const SuccessDecidedLater = "later"

var eventTypeNames = [...]string{
	EventRunClaimed:          "run-claimed",
	EventMachineStarted:      "machine-started",
	EventMachineResult:       "machine-result",
	EventRunFinished:         "run-finished",
	EventOverlap:             "overlap",
	EventNoTargets:           "no-targets",
	EventLauncherError:       "launcher-error",
	EventMachineMaintenance:  "machine-maintenance",
	EventSkipped:             "skipped",
	EventWindowSet:           "window-set",
	EventWindowLifted:        "window-lifted",
	EventRunKilled:           "run-killed",
	EventConfigApplied:       "config-applied",
	EventSoftTimeout:         "soft-timeout",
	EventNodeChanged:         "node-changed",
	EventEpochBegun:          "epoch-begun",
	EventTokenCreated:        "token-created",
	EventTokenRevoked:        "token-revoked",
	EventKnownFailureSet:     "known-set",
	EventKnownFailureCleared: "known-lifted",
	EventRetryDropped:        "retry-dropped",
	EventAlertRaised:         "alert-raised",
	EventAlertEnded:          "alert-ended",
	EventOutput:              "output",
	EventStartPlanned:        "start-planned",
	EventStartDropped:        "start-dropped",
	EventJobSucceeded:        "job-succeeded",
	EventMachineKilled:       "machine-killed",
}

// String returns the event type's name as used in messages and the API.
func (t EventType) String() string {
	if t > 0 && int(t) < len(eventTypeNames) {
		return eventTypeNames[t]
	}
	return fmt.Sprintf("event %d", uint8(t))
}

// Event is one record in the change feed. Its sequence number is the same on every node.
//
// Some types of event store other facts in Run, Code, Counted and Name. Read those through the methods, each of which
// is meaningful only for the events that it names. Add a field for each new fact.
type Event struct {
	Seq    uint64    `cbor:"1,keyasint"`
	Millis int64     `cbor:"2,keyasint"`
	Type   EventType `cbor:"3,keyasint"`
	Job    string    `cbor:"4,keyasint,omitempty"`
	Group  string    `cbor:"5,keyasint,omitempty"`
	Run    string    `cbor:"6,keyasint,omitempty"`
	Ref    TargetRef `cbor:"7,keyasint,omitzero"` // identifies one machine's part in a run, called a target
	// Machine is empty if the event is about a whole run.
	Machine string `cbor:"8,keyasint,omitempty"`
	Code    int    `cbor:"9,keyasint,omitempty"`  // a machine's exit code; in a run-finished event, 0 if ok, else 1
	State   string `cbor:"10,keyasint,omitempty"` // name of the target's or run's state
	Text    string `cbor:"11,keyasint,omitempty"`
	// OKCount is the number of targets that succeeded, in a run-finished event.
	OKCount int `cbor:"12,keyasint,omitempty"`
	// Counted is the number of targets that count toward the run's outcome, in a run-finished event. In a
	// start-dropped event, it is 0 unless the start has run on some machines. In a config-applied event, it counts
	// jobs.
	Counted int    `cbor:"13,keyasint,omitempty"`
	Actor   string `cbor:"14,keyasint,omitempty"`
	// IsLateResult is true if the machine's real result replaced a result that the leader had assumed.
	IsLateResult bool `cbor:"15,keyasint,omitempty"`
	// StoredBytes and LeftOutBytes are set in a machine-result event. They count the bytes of output that had been
	// stored and omitted by then. More output may arrive later, but feed readers must see the same output no matter
	// when they process the event.
	StoredBytes  uint64 `cbor:"16,keyasint,omitempty"`
	LeftOutBytes uint64 `cbor:"17,keyasint,omitempty"`
	// RequestID is the ID of the request that caused the event, or empty if no request did.
	RequestID string `cbor:"18,keyasint,omitempty"`
	// RetryMillis is set in a run-finished event if the run will be retried. It holds the time of the retry.
	RetryMillis int64 `cbor:"19,keyasint,omitempty"`
	// Channels lists the notification channels that the event is sent to.
	Channels []string `cbor:"20,keyasint,omitempty"`
	// SinceMillis is the time when an alert began, or the time of a planned start, in Unix milliseconds.
	SinceMillis int64 `cbor:"21,keyasint,omitempty"`
	// Name says what an alert is about, if that is neither a job nor the whole cluster.
	Name string `cbor:"22,keyasint,omitempty"`
	// Success is [SuccessDecidedLater] in a run-finished event. In events from older versions, it is empty, or says
	// with "yes" or "no" whether the job counts as successful after the run.
	Success string `cbor:"23,keyasint,omitempty"`
	// Window is the maintenance window or pause that the event sets or ends. It is nil in events from older versions.
	Window *Window `cbor:"24,keyasint,omitempty"`
	// Report holds the details of an alert about a job, or of a reminder. It is nil in events from older versions.
	Report *ProblemReport `cbor:"25,keyasint,omitempty"`
}

// DueSecond returns the Unix time at which a start was due, for [EventSkipped] and for an alert about a late or missed
// start. If the event covers several starts, it returns the time of the first.
func (e *Event) DueSecond() int64 { return int64(e.Code) }

// MissedStarts returns the number of starts that an alert about missed starts covers.
func (e *Event) MissedStarts() int { return e.Counted }

// FailureStreak returns the number of consecutive failures in an alert about a failed job, or 0 if it is unknown.
func (e *Event) FailureStreak() int { return e.Code }

// BlockingRunID returns the ID of the earlier run that caused an [EventOverlap].
func (e *Event) BlockingRunID() string { return e.Run }

// PlannedStartID returns the ID of the [PlannedStart] in an [EventStartPlanned] or [EventStartDropped].
func (e *Event) PlannedStartID() string { return e.Run }

// CanceledBy returns the user who canceled the start in an [EventStartDropped], or "" if no user did.
func (e *Event) CanceledBy() string { return e.Name }

// FeedReader holds the position and status of one reader of the change feed. A reader delivers events to a destination
// such as a search server. This record is replicated, so a new leader continues from the same position.
type FeedReader struct {
	Name string `cbor:"1,keyasint"`
	// Next is the sequence number of the first event that has not been delivered.
	Next uint64 `cbor:"2,keyasint"`
	// AdvancedMillis is the time when Next last advanced.
	AdvancedMillis int64 `cbor:"3,keyasint,omitempty"`
	// Refused counts the events that the destination rejected permanently. Refusal is the reason for the last
	// rejection.
	Refused uint64 `cbor:"4,keyasint,omitempty"`
	Refusal string `cbor:"5,keyasint,omitempty"`
	// Dropped counts the events that were deleted before delivery because of the feed_total limit.
	Dropped uint64 `cbor:"6,keyasint,omitempty"`
	// StallReason describes why delivery is stalled. StalledMillis is the time when the problem began, in Unix
	// milliseconds.
	StallReason   string `cbor:"7,keyasint,omitempty"`
	StalledMillis int64  `cbor:"8,keyasint,omitempty"`
	// RefusedMillis is the time when the destination last rejected an event.
	RefusedMillis int64 `cbor:"9,keyasint,omitempty"`
	// RefusedSeqs holds the sequence numbers of the most recently rejected events.
	RefusedSeqs RecentNumbers `cbor:"10,keyasint,omitempty"`
}

// The names of the change feed readers that don't belong to a notification channel.
const (
	ReaderElasticsearch = "elasticsearch"
	ReaderOpensearch    = "opensearch"
	// ReaderHeartbeat is the name of the event feed reader that calls a job's heartbeat_url after each successful run.
	ReaderHeartbeat = "heartbeat"
)

const (
	// channelReaderPrefix is the name prefix of the feed readers that send events to notification channels, as in
	// "notify:ops".
	channelReaderPrefix = "notify:"
	// outputReaderSuffix marks a change feed reader that delivers job output, as in "notify:ops/output". The suffix is
	// unambiguous, because a channel's name can't contain a slash.
	outputReaderSuffix = "/output"
)

// ReaderOfChannel returns the name of the change feed reader that delivers events to the named channel.
func ReaderOfChannel(name string) string { return channelReaderPrefix + name }

// OutputReaderOfChannel returns the name of the feed reader that sends job output to the given notification channel.
// Output and alerts have separate readers, so that output never delays an alert. The output reader is created when it
// is first needed.
func OutputReaderOfChannel(name string) string { return ReaderOfChannel(name) + outputReaderSuffix }

// ChannelOfReader converts the name of a change feed reader to the name of its notification channel. It is the inverse
// of [ReaderOfChannel] and [OutputReaderOfChannel].
func ChannelOfReader(reader string) string {
	return strings.TrimSuffix(strings.TrimPrefix(reader, channelReaderPrefix), outputReaderSuffix)
}

// IsChannelReader reports whether the named reader delivers to a notification channel.
func IsChannelReader(reader string) bool { return strings.HasPrefix(reader, channelReaderPrefix) }

// RecentNumbers is a list of numbers that drops its oldest entries when it gets too long. It is stored as a string in
// which each number is followed by a space, such as "7 12 ".
type RecentNumbers string

// maxRecentNumbersBytes is the maximum length of a [RecentNumbers] string.
const maxRecentNumbersBytes = 1000

// With returns the list with number appended. It drops the oldest numbers if the list gets too long.
func (n RecentNumbers) With(number uint64) RecentNumbers {
	n += RecentNumbers(strconv.FormatUint(number, 10) + " ")
	for len(n) > maxRecentNumbersBytes {
		_, rest, _ := strings.Cut(string(n), " ")
		n = RecentNumbers(rest)
	}
	return n
}

// Has reports whether the list contains number.
func (n RecentNumbers) Has(number uint64) bool {
	return strings.Contains(" "+string(n), " "+strconv.FormatUint(number, 10)+" ")
}

// StallReasons maps a job's name to the reason why the job's events can't be delivered. A feed reader that delivers
// each job's events separately stores this map, as text, in [FeedReader.StallReason].
type StallReasons map[string]string

// maxJobProblemsBytes limits the text that [StallReasons.String] returns. [FeedReader.StallReason] can't store more.
const maxJobProblemsBytes = 1000

// String returns one line per job, sorted by job name. It omits the lines that don't fit in the size limit.
func (p StallReasons) String() string {
	var lines []string
	size := 0
	for _, job := range slices.Sorted(maps.Keys(p)) {
		line := job + "\t" + p[job]
		size += len(line) + 1
		if size > maxJobProblemsBytes {
			break
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n")
}

// ParseStallReasons parses the output of [StallReasons.String].
func ParseStallReasons(text string) StallReasons {
	p := StallReasons{}
	for line := range strings.Lines(text) {
		if job, problem, ok := strings.Cut(strings.TrimSuffix(line, "\n"), "\t"); ok {
			p[job] = problem
		}
	}
	return p
}
