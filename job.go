package saltpeter

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/bits"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// MaxJobName is the longest name of a job, in bytes.
const MaxJobName = 128

// OverlapSentence is the one value of allow_overlap that allows it, inherited from the Python program.
const OverlapSentence = "i know what i am doing!"

// Schedule says when a job is due: the seven fields as the operator wrote them, the zone in which they are read
// and how day of month and day of week combine.
type Schedule struct {
	Sec      string `json:"sec"`
	Min      string `json:"min"`
	Hour     string `json:"hour"`
	Dom      string `json:"dom"`
	Mon      string `json:"mon"`
	Dow      string `json:"dow"`
	Year     string `json:"year"`
	Timezone string `json:"timezone,omitempty"`  // IANA name; empty is UTC
	MatchAny bool   `json:"match_any,omitempty"` // day_match: or
	Written  string `json:"written,omitempty"`   // the short form, where the job was written with it

	Every  string `json:"every,omitempty" since:"38,every"`   // such as `2 weeks from 2026-01-10`
	Except string `json:"except,omitempty" since:"38,except"` // days with the names of their calendars: `holidays(25 dec,2027-03-26),2026-12-24`
	// LastWorking is set where Dom has LW, which older programs can't read.
	LastWorking bool `json:"last_working,omitempty" since:"38,LW"`
	// PackedDays is set if Except contains a calendar in packed form, which older versions can't read.
	PackedDays bool `json:"packed_days,omitempty" since:"42,a calendar of more than 1000 dates"`
}

// Batch is the size of a batch: a number of machines, or a percentage of those taken. The zero value means all at once.
type Batch struct {
	Size    int  `json:"size,omitempty"`
	Percent bool `json:"percent,omitempty"`
}

// Of gives the number of machines in one batch of a run on n machines: at least 1, n where there is no limit.
func (b Batch) Of(n int) int {
	size := b.Size
	if b.Percent {
		size = (n*b.Size + 99) / 100
	}
	if b.Size == 0 || size > n {
		return n
	}
	return max(size, 1)
}

// OverlapMachine has a job leave out only the machines on which its last run still goes on.
const OverlapMachine = "machine"

// What may become of a start while the last run goes on.
const (
	QueueWait    = "wait"
	QueueReplace = "replace"
)

// Before gives the jobs after whose success this one starts.
func (j *Job) Before() []string {
	if j.After != "" {
		return []string{j.After}
	}
	return j.AfterAll
}

// MayOverlap reports whether a run of the job may begin while another goes on.
func (j *Job) MayOverlap() bool { return j.AllowOverlap || j.Overlap == OverlapMachine }

// ExecJob is the name under which the commands of spctl exec are kept.
const ExecJob = "exec"

// How a job's command reaches the machine.
const (
	StartClaim  = "claim"  // the wrapper asks for it with a start claim (default)
	StartDirect = "direct" // the command travels in the wrapper's environment, as the Python program did
)

// Job is the definition of a job, complete: defaults of the settings are filled in, so that a run needs nothing else.
// Its canonical encoding is JSON in the order of the fields; Digest is taken of that.
type Job struct {
	Name  string `json:"name"`
	Group string `json:"group"`

	Schedule Schedule `json:"schedule"`

	Command string            `json:"command"`
	Cwd     string            `json:"cwd,omitempty"`
	User    string            `json:"user,omitempty"`
	Env     map[string]string `json:"env,omitempty"`
	// Secrets are variables whose values each machine finds for itself.
	Secrets map[string]Secret `json:"secrets,omitempty" since:"38,secrets"`
	Limits  Limits            `json:"limits,omitempty" since:"38,limits"`

	Targets         []string `json:"targets"`                     // one expression, or the machines of target_type list
	TargetType      string   `json:"target_type"`                 // glob pcre list grain grain_pcre pillar pillar_pcre nodegroup range compound ipcidr
	NumberOfTargets int      `json:"number_of_targets,omitempty"` // 0 = all
	Batch           Batch    `json:"batch,omitzero"`
	// Splay is the time over which the machines' starts are spread; 0 = all start at once. See Moment.
	Splay time.Duration `json:"splay,omitempty" since:"34,splay"`

	// Unreachable is how many machines at most may be unreachable without counting: 0 = each is a failure, Whole = none is.
	Unreachable Share `json:"unreachable,omitempty" since:"29,unreachable"`
	// Success is how many of those that count must be ok for the run to be ok; 0 = all.
	Success Share `json:"success,omitempty" since:"29,success"`
	// StopAfter is how many machines may fail until no further batch is launched.
	StopAfter Limit `json:"stop_after_failures,omitzero" since:"34,stop_after_failures"`

	Retry Retry `json:"retry,omitzero" since:"34,retry"`

	// After names the job whose success starts this one, beside its schedule.
	After string `json:"after,omitempty" since:"34,after"`
	// AfterAll are several such jobs, in place of After: this one starts once each of them has succeeded since it started last.
	AfterAll []string `json:"after_all,omitempty" since:"38,several jobs in after"`
	// AfterFailure names the job after whose failure this one starts.
	AfterFailure string `json:"after_failure,omitempty" since:"38,after_failure"`

	// Parameters are variables that a manual start may set, each with a pattern for its whole value. Env has the defaults; without one it must be set.
	Parameters map[string]string `json:"parameters,omitempty" since:"38,parameters"`

	// Uses names the resources of which each machine takes one place while the command may run there.
	Uses []string `json:"uses,omitempty" since:"38,uses"`
	// Queue says what becomes of a start while the last run goes on: QueueWait, QueueReplace, or empty: it is skipped.
	Queue string `json:"queue,omitempty" since:"38,overlap: wait or replace"`
	// StartWithin is how long a start, or a machine, may wait for its turn; 0 = no limit.
	StartWithin time.Duration `json:"start_within,omitempty" since:"38,start_within"`

	Timeout      time.Duration `json:"timeout,omitempty"`      // 0 = none
	SoftTimeout  time.Duration `json:"soft_timeout,omitempty"` // 0 = none; only logged and alerted
	KillGrace    time.Duration `json:"kill_grace"`             // TERM → KILL
	MisfireGrace time.Duration `json:"misfire_grace"`          // 0 = ticks of a gap are not caught up

	AllowOverlap    bool   `json:"allow_overlap,omitempty"`
	Overlap         string `json:"overlap,omitempty" since:"34,overlap"` // OverlapMachine, or empty: a run waits for the whole of the last one
	Lockfile        string `json:"lockfile,omitempty"`                   // empty: the wrapper's default for the job
	WaitForChildren bool   `json:"wait_for_children"`                    // the run lasts until the last holder of its output ends
	OutputLimit     int64  `json:"output_limit"`                         // bytes per target

	// Notify names the channels on which people are told of the job, and NotifyAfter from which failure in a row on; 0 = the first.
	Notify      []string `json:"notify,omitempty" since:"34,notify"`
	NotifyAfter int      `json:"notify_after,omitempty" since:"34,notify_after"`
	// FinishWithin is how long after its time people are told if it is not done; 0 = never.
	FinishWithin time.Duration `json:"finish_within,omitempty" since:"34,finish_within"`
	HeartbeatURL string        `json:"heartbeat_url,omitempty" since:"34,heartbeat_url"` // is called after each success

	// OneOff says that this is no job of the files, but a single command that a person runs: its name is ExecJob.
	OneOff bool `json:"one_off,omitempty" since:"38,spctl exec"`

	UseWrapper      bool   `json:"use_wrapper"`
	Start           string `json:"start"`        // StartClaim or StartDirect
	WrapperPath     string `json:"wrapper_path"` // see WrapperPlaces
	WrapperLogLevel string `json:"wrapper_loglevel"`
	WrapperLogDir   string `json:"wrapper_logdir"`
	ServerHost      string `json:"saltpeter_server_host,omitempty"`

	// Written is the mapping as the operator wrote it, as JSON, unknown keys included: what /config shows.
	Written json.RawMessage `json:"written,omitempty"`
	// Source is where the job stands on the node that read it, "file.yaml:12". It is not part of the encoding: a line more
	// at the top of a file must not make new definitions of all jobs below it.
	Source string `json:"-"`
}

// Digest identifies the content of a definition.
type Digest [sha256.Size]byte

// String gives the first 12 hexadecimal digits, enough for people.
func (d Digest) String() string { return hex.EncodeToString(d[:6]) }

// Encode gives the canonical encoding of a definition. It can't fail for a Job that Check accepts.
func (j *Job) Encode() ([]byte, error) {
	b, err := json.Marshal(j)
	if err != nil {
		return nil, fmt.Errorf("encode job %q: %w", j.Name, err)
	}
	return b, nil
}

// DecodeJob is the inverse of Encode.
func DecodeJob(b []byte) (*Job, error) {
	j := new(Job)
	if err := json.Unmarshal(b, j); err != nil {
		return nil, fmt.Errorf("decode job: %w", err)
	}
	return j, nil
}

// DigestOf gives the digest of an encoded definition.
func DigestOf(encoded []byte) Digest { return sha256.Sum256(encoded) }

// CheckJobName says what is wrong with a name, or nil: 1 to MaxJobName bytes of UTF-8 without control characters.
func CheckJobName(name string) error {
	switch {
	case name == "":
		return fmt.Errorf("job name is empty")
	case len(name) > MaxJobName:
		return fmt.Errorf("job name has %d bytes (at most %d)", len(name), MaxJobName)
	case !utf8.ValidString(name):
		return fmt.Errorf("job name is not UTF-8")
	}
	for _, r := range name {
		if unicode.IsControl(r) {
			return fmt.Errorf("job name has a control character %U", r)
		}
	}
	return nil
}

// KnownFailure is what somebody said of a job that fails. It lasts until the job's next success.
type KnownFailure struct {
	Remark string `cbor:"1,keyasint,omitempty"`
	Actor  string `cbor:"2,keyasint,omitempty"`
	Millis int64  `cbor:"3,keyasint,omitempty"`
}

// JobStatus is an active job together with what the replicated state knows of it.
type JobStatus struct {
	Job      *Job
	Digest   Digest
	Revision uint64 // the configuration revision that brought this definition
	Mark     int64  // high-water mark: ticks up to and including it are decided
	Active   int    // runs that count for overlap: unfinished ones, and finished ones with a machine that came back
	LastRun  *Run   // newest claimed run, nil if none is kept
	LastEnd  *Run   // the run that says how the job is doing: while it fails, the newest that did, else its last; nil if none is kept
	// FailsOn names machines on which it has failed and not succeeded since, the first ones only; an empty name stands for the whole job.
	FailsOn  []string
	Failures int    // runs that failed and starts that were missed, in a row
	LastFail uint64 // number of the newest run that ended otherwise than ok, 0 if none is kept
	Paused   *Window
	Known    *KnownFailure // nil if nobody said that its failure is known
	Skipped  uint64        // ticks skipped, over all reasons, since the job is known
	Trimmed  bool          // it has as many runs or skips as are kept of one job, so its history may be shorter than that of others
	// AfterMissing names the jobs of Job.AfterAll that must still succeed before it starts.
	AfterMissing []string
}

// Where sp_wrapper lies on machines: Salt's file server brings it to the first place, a package to the second.
const (
	WrapperPath         = "/usr/local/bin/sp_wrapper"
	PackagedWrapperPath = "/usr/bin/sp_wrapper"
)

// WrapperPlaces gives where a job's wrapper is looked for: at its path, then, if that is one of the usual ones, at the other.
func WrapperPlaces(path string) (first, second string) {
	switch path {
	case WrapperPath:
		return path, PackagedWrapperPath
	case PackagedWrapperPath:
		return path, WrapperPath
	}
	return path, path
}

// Moment says when a machine starts the job, counted from the launch: somewhere within Splay, and at every run the same.
func (j *Job) Moment(machine string) time.Duration {
	sum := sha256.Sum256([]byte(j.Name + "\x00" + machine))
	moment, _ := bits.Mul64(binary.BigEndian.Uint64(sum[:]), uint64(max(j.Splay, 0)))
	return time.Duration(moment) //nolint:gosec // less than Splay
}

// SplayProgress records how far a run has come with its splay delays. Due and BatchEnd are positions among its targets.
type SplayProgress struct {
	BeganMillis int64  `cbor:"1,keyasint,omitempty"` // when the delays of the present batch began
	NextMillis  int64  `cbor:"2,keyasint,omitempty"` // when the next delay ends; 0 if the batch has none left
	Due         uint32 `cbor:"3,keyasint,omitempty"` // the first target whose delay isn't over
	BatchEnd    uint32 `cbor:"4,keyasint,omitempty"` // the first target of the next batch
}

// Share is a part of a run's machines, in hundredths of a percent.
type Share uint16

// Whole is all of them.
const Whole Share = 100_00

// ParseShare reads a text such as "2%" or "99.5%".
func ParseShare(text string) (Share, error) {
	number, ok := strings.CutSuffix(strings.TrimSpace(text), "%")
	whole, rest, dotted := strings.Cut(strings.TrimSpace(number), ".")
	if !ok || dotted && rest == "" || len(rest) > 2 || strings.ContainsAny(whole+rest, "+-_ ") {
		return 0, fmt.Errorf("%q is no percentage with up to two decimals", text)
	}
	n, err := strconv.ParseUint(whole+(rest + "00")[:2], 10, 16)
	if err != nil || whole == "" || n > uint64(Whole) {
		return 0, fmt.Errorf("%q is not between 0%% and 100%%", text)
	}
	return Share(n), nil
}

// String gives the text that ParseShare reads.
func (s Share) String() string { return strconv.FormatFloat(float64(s)/100, 'f', -1, 64) + "%" }

// Of compares n of all with the share, without rounding: negative if it is less, 0 if it is exactly that, positive if it is more.
func (s Share) Of(n, all int) int { return n*int(Whole) - int(s)*all }

// Limit is a number of machines, or a share of them. The zero value is none.
type Limit struct {
	Machines int   `json:"machines,omitempty"`
	Share    Share `json:"share,omitempty"`
}

// Reached reports whether n of all machines are as many as the limit has, or more.
func (l Limit) Reached(n, all int) bool {
	return n > 0 && (l.Machines > 0 && n >= l.Machines || l.Share > 0 && l.Share.Of(n, all) >= 0)
}

// String gives the text that people write, empty for none.
func (l Limit) String() string {
	switch {
	case l.Share > 0:
		return l.Share.String()
	case l.Machines > 0:
		return strconv.Itoa(l.Machines)
	default:
		return ""
	}
}
