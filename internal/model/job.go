package model

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/bits"
	"time"
	"unicode"
	"unicode/utf8"
)

// A "since" tag marks a field that older versions don't know. The cluster refuses a job that uses such a field until
// all nodes are upgraded. The tag holds the number of the upgrade, and the feature's name for users. With since:"-",
// older nodes may ignore the field.

// Job is the complete definition of a job. Defaults from the settings are already filled in, so a run needs nothing
// else.
//
// Its canonical encoding is JSON with the fields in declaration order. The job's [Digest] is the hash of that encoding.
type Job struct {
	Name  string `json:"name"`
	Group string `json:"group"`
	// Description is free text for people. It has no effect on runs.
	Description string `json:"description,omitempty"`

	Schedule Schedule `json:"schedule"`

	// Command is the shell command. If Function is set, Command is only for display.
	Command string `json:"command"`
	// Function is a Salt function and its arguments, written as they would follow salt-call in a shell.
	Function string            `json:"function,omitempty"`
	Cwd      string            `json:"cwd,omitempty"`
	User     string            `json:"user,omitempty"`
	Env      map[string]string `json:"env,omitempty"`
	// Shell is [ShellCmd], [ShellPowerShell], [ShellPwsh], or empty for /bin/sh. If it is set, UseWrapper is false.
	Shell string `json:"shell,omitempty"`
	// Secrets lists the environment variables whose values each machine looks up locally.
	Secrets map[string]Secret `json:"secrets,omitempty"`
	Limits  Limits            `json:"limits,omitempty"`

	// Targets holds a single target expression, or the machine names if TargetType is "list".
	Targets []string `json:"targets"`
	// TargetType is one of glob, pcre, list, grain, grain_pcre, pillar, pillar_pcre, nodegroup, range, compound and
	// ipcidr.
	TargetType      string `json:"target_type"`
	NumberOfTargets int    `json:"number_of_targets,omitempty"` // 0 = all matching machines
	Batch           Batch  `json:"batch,omitzero"`
	// Splay is the period over which the machines' start times are spread. If it is 0, all machines start at once. See
	// [Job.SplayDelay].
	Splay time.Duration `json:"splay,omitempty"`

	// MaxUnreachable is the largest share of machines that may be unreachable without counting as failed. With 0, every
	// unreachable machine is a failure. With 100%, unreachable machines are always ignored.
	MaxUnreachable Share `json:"unreachable,omitempty"`
	// MinSuccess is the share of machines that must succeed for the run to succeed. Skipped machines don't count. With
	// 0, all must succeed.
	MinSuccess Share `json:"success,omitempty"`
	// StopAfterFailures is the number or share of failed machines at which no more batches are launched.
	StopAfterFailures MachineLimit `json:"stop_after_failures,omitzero"`
	// Reboot extends each machine's turn until it has rebooted. It may be nil.
	Reboot *Reboot `json:"reboot,omitempty"`

	Retry Retry `json:"retry,omitzero"`
	// CatchUp lets a machine that was unreachable at the scheduled time run the job later. It is the longest such
	// delay, or 0 to disable late runs.
	CatchUp time.Duration `json:"catch_up,omitempty"`

	// After names a job whose success starts this job, in addition to this job's own schedule.
	After string `json:"after,omitempty"`
	// AfterAll is used instead of After when this job depends on several jobs. This job starts once each of them has
	// succeeded since this job's last start.
	AfterAll []string `json:"after_all,omitempty"`
	// AfterFailure names a job whose failure starts this job.
	AfterFailure string `json:"after_failure,omitempty"`

	// Parameters maps each variable that a manual run may set to a pattern that the whole value must match. The Env
	// field holds the defaults. A parameter without a default is required.
	Parameters map[string]string `json:"parameters,omitempty"`
	// ParameterDescriptions maps some of the parameters to a line of text for the user who enters a value.
	ParameterDescriptions map[string]string `json:"parameter_descriptions,omitempty"`

	// Uses names the resources that the job needs. Each machine holds one slot of each resource for as long as the
	// command may be running there.
	Uses []string `json:"uses,omitempty"`
	// OverlapAction selects what happens when the job is due while its previous run is still active. It is [QueueWait],
	// [QueueReplace], or empty to skip the new run.
	OverlapAction string `json:"queue,omitempty"`
	// StartWithin is how long a run or a machine may wait for its turn to start, or 0 for no limit.
	StartWithin time.Duration `json:"start_within,omitempty"`

	Timeout     time.Duration `json:"timeout,omitempty"`      // 0 = none
	SoftTimeout time.Duration `json:"soft_timeout,omitempty"` // 0 = none; only logs and alerts
	KillGrace   time.Duration `json:"kill_grace"`             // delay between SIGTERM and SIGKILL
	// MisfireGrace is how late a job may still start if the cluster missed its scheduled time. With 0, missed starts
	// are skipped.
	MisfireGrace time.Duration `json:"misfire_grace"`

	AllowOverlap bool `json:"allow_overlap,omitempty"`
	// OverlapScope is [OverlapMachine] to check for overlap on each machine separately. If it is empty, the whole
	// previous run must have finished.
	OverlapScope string `json:"overlap,omitempty"`
	// Lockfile is the path of the job's lock file. If it is empty, the wrapper uses its default for the job.
	Lockfile string `json:"lockfile,omitempty"`
	// WaitForChildren keeps the run active until the command's child processes have closed its output too.
	WaitForChildren bool `json:"wait_for_children"`
	// OutputLimit is the maximum size of each target's stored output, in bytes.
	OutputLimit int64 `json:"output_limit"`

	// Notify names the channels that are notified about the job.
	Notify []string `json:"notify,omitempty"`
	// NotifyAfter is the number of consecutive failures at which notifications begin. With 0, they begin at the first.
	NotifyAfter int `json:"notify_after,omitempty"`
	// NotifyOutput names the channels that receive the output of the job's successful machines.
	NotifyOutput []string `json:"notify_output,omitempty"`
	// FinishWithin is how long after its scheduled time the job must be finished before users are alerted. With 0,
	// there is no alert.
	FinishWithin time.Duration `json:"finish_within,omitempty"`
	// HeartbeatURL is called after each success of the job.
	HeartbeatURL string `json:"heartbeat_url,omitempty"`

	// OneOff reports whether this is a single command that a user runs, rather than a job from the configuration files.
	// Such a command has the job name [ExecJob].
	OneOff bool `json:"one_off,omitempty"`

	// UseWrapper runs the command under sp_wrapper, the program that supervises it on each machine.
	UseWrapper      bool   `json:"use_wrapper"`
	StartMode       string `json:"start"`        // StartClaim or StartDirect
	WrapperPath     string `json:"wrapper_path"` // see WrapperSearchPaths
	WrapperLogLevel string `json:"wrapper_loglevel"`
	WrapperLogDir   string `json:"wrapper_logdir"`
	// ServerHost is the HOST[:PORT] that wrappers try first to reach the cluster, such as a load balancer.
	ServerHost string `json:"saltpeter_server_host,omitempty"`

	// AsWritten is the job's YAML mapping as the user wrote it, converted to JSON and including unknown keys. The
	// /config route shows it.
	AsWritten json.RawMessage `json:"written,omitempty"`
	// Source is the job's location on the node that read the files, such as "file.yaml:12". It is not encoded, because
	// inserting a line at the top of a file must not change the digests of all jobs below it.
	Source string `json:"-"`
}

// AllowOverlapPhrase is the value that users must give the allow_overlap key to let runs of a job overlap. The phrase
// comes from the Python Saltpeter, this program's predecessor.
const AllowOverlapPhrase = "i know what i am doing!"

// OverlapMachine is the value of [Job.OverlapScope] that checks each machine separately. A new run then skips the
// machines on which the previous run is still active, and starts on the others.
const OverlapMachine = "machine"

// The possible values of [Job.OverlapAction], which apply when a job is due while its previous run is still active.
const (
	// QueueWait makes the new run wait for the previous run to finish.
	QueueWait = "wait"
	// QueueReplace kills the previous run and then starts the new run.
	QueueReplace = "replace"
)

// The possible values of [Job.StartMode], which selects how a job's command reaches the machine.
const (
	// StartClaim means that the machine's wrapper asks the cluster for permission to start, and receives the command in
	// the response. This is the default.
	StartClaim = "claim"
	// StartDirect means that the machine's wrapper receives the command in its environment variables, as it did in the
	// Python Saltpeter.
	StartDirect = "direct"
)

// ExecJob is the job name that is recorded for one-off commands, which users run with "spctl exec".
const ExecJob = "exec"

// Predecessors returns the names of the jobs whose success triggers this job.
func (j *Job) Predecessors() []string {
	if j.After != "" {
		return []string{j.After}
	}
	return j.AfterAll
}

// MayOverlap reports whether a run of the job may start while another is still active.
func (j *Job) MayOverlap() bool { return j.AllowOverlap || j.OverlapScope == OverlapMachine }

// Schedule specifies when a job is due. It holds the seven cron fields as the user wrote them, their time zone, and the
// rule for combining day of month with day of week.
type Schedule struct {
	Sec      string `json:"sec"`
	Min      string `json:"min"`
	Hour     string `json:"hour"`
	Dom      string `json:"dom"` // day of month
	Mon      string `json:"mon"`
	Dow      string `json:"dow"` // day of week
	Year     string `json:"year"`
	Timezone string `json:"timezone,omitempty"` // IANA name; empty means UTC
	// MatchEitherDay is true if a day needs to match only one of Dom and Dow, rather than both ("day_match: or").
	MatchEitherDay bool `json:"match_any,omitempty"`
	// AsWritten is the text of the job's "schedule" key, if the job uses that short form.
	AsWritten string `json:"written,omitempty"`

	// Every is an interval with a start date, such as "2 weeks from 2026-01-10".
	Every string `json:"every,omitempty"`
	// Except lists the days on which the job is not due. Days from a calendar are in parentheses after its name, as in
	// "holidays(25 dec,2027-03-26),2026-12-24".
	Except string `json:"except,omitempty"`
	// UsesLastWorkingDay reports whether the day-of-month field uses LW (last working day). Job digests include it.
	UsesLastWorkingDay bool `json:"last_working,omitempty"`
	// HasCompressedDays reports whether Except contains a compressed list of days.
	HasCompressedDays bool `json:"packed_days,omitempty"`

	// ExtraEntries holds the entries after the first if "schedule" is a list, as one line of seven fields each. It is a
	// string so that schedules can be compared.
	ExtraEntries string `json:"more,omitempty"`
}

// Batch is the size of a batch, either as a number of machines or as a percentage of the run's machines. The zero value
// runs all machines at once.
type Batch struct {
	Size    int  `json:"size,omitempty"`
	Percent bool `json:"percent,omitempty"`
}

// SizeFor returns how many machines go into each batch of a run on n machines. The zero Batch puts all n into one.
func (b Batch) SizeFor(n int) int {
	size := b.Size
	if b.Percent {
		size = (n*b.Size + 99) / 100 // rounded up
	}
	if b.Size == 0 || size > n {
		return n
	}
	return max(size, 1)
}

// Digest is a SHA-256 hash. It usually identifies the content of a job definition.
type Digest [sha256.Size]byte

// String returns the first 12 hexadecimal digits of the digest, for display.
func (d Digest) String() string { return hex.EncodeToString(d[:6]) }

// Encode returns the job's canonical encoding. It can't fail for a job that has passed validation.
func (j *Job) Encode() ([]byte, error) {
	b, err := json.Marshal(j)
	if err != nil {
		return nil, fmt.Errorf("encode job %q: %w", j.Name, err)
	}
	return b, nil
}

// DecodeJob decodes the output of [Job.Encode].
func DecodeJob(b []byte) (*Job, error) {
	j := new(Job)
	if err := json.Unmarshal(b, j); err != nil {
		return nil, fmt.Errorf("decode job: %w", err)
	}
	return j, nil
}

// DigestOf returns the digest of an encoded job definition.
func DigestOf(encoded []byte) Digest { return sha256.Sum256(encoded) }

// MaxJobName is the maximum length of a job's name, in bytes.
const MaxJobName = 128

// CheckJobName returns an error unless name is 1 to [MaxJobName] bytes of UTF-8 without control characters.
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

// The standard locations of sp_wrapper on a machine.
const (
	// WrapperPath is where the wrapper is installed from Salt's file server.
	WrapperPath = "/usr/local/bin/sp_wrapper"
	// PackagedWrapperPath is where the wrapper is installed by a system package.
	PackagedWrapperPath = "/usr/bin/sp_wrapper"
)

// WrapperSearchPaths returns the two paths at which to look for a job's wrapper binary. The first is always
// configuredPath. If that is one of the two standard locations, the second is the other standard location. For a custom
// path, both results are the same.
func WrapperSearchPaths(configuredPath string) (first, second string) {
	switch configuredPath {
	case WrapperPath:
		return configuredPath, PackagedWrapperPath
	case PackagedWrapperPath:
		return configuredPath, WrapperPath
	}
	return configuredPath, configuredPath
}

// SplayDelay returns how long the given machine waits after the launch before it starts the job. The delay is less than
// [Job.Splay], and is the same in every run.
func (j *Job) SplayDelay(machine string) time.Duration {
	sum := sha256.Sum256([]byte(j.Name + "\x00" + machine))
	hash := binary.BigEndian.Uint64(sum[:])
	splay := uint64(max(j.Splay, 0))

	// Scale the hash to the range [0, splay). The high half of the 128-bit product is hash * splay / 2^64.
	delay, _ := bits.Mul64(hash, splay)
	return time.Duration(delay) //nolint:gosec // less than Splay
}

// SplayProgress tracks a run whose machines start one after another, each after its own delay (see [Job.Splay]).
type SplayProgress struct {
	// BeganMillis is the time from which the delays of the current batch are measured.
	BeganMillis int64 `cbor:"1,keyasint,omitempty"`
	// NextMillis is the time when the next delay ends, or 0 if the current batch has no delays left.
	NextMillis int64 `cbor:"2,keyasint,omitempty"`
	// NextTarget is the index of the run's first target whose delay is not over.
	NextTarget uint32 `cbor:"3,keyasint,omitempty"`
	// BatchEnd is the index of the first target of the next batch.
	BatchEnd uint32 `cbor:"4,keyasint,omitempty"`
}
