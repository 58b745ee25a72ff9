package rig

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"
	"time"
)

// Job describes one job of the workload. The rig generates the job's YAML from it, and the checker computes the
// expected ticks and output from it.
type Job struct {
	Name string
	// Every makes the job due at each second of the minute that is a multiple of it. Zero means never.
	Every       int
	Targets     string
	TargetType  string // target_type, or "" for list
	Machines    int    // number of machines that Targets matches
	OutputBytes int
	Seconds     float64 // how long each command runs
	// UntilFile names a file in the cluster's directory. If it is set, commands end within a second after that file
	// is created, but not before Seconds have passed.
	UntilFile    string
	ExitCode     int
	AllowOverlap bool
	Lockfile     string
	Grace        int  // misfire_grace in seconds, or 0 for 60
	NoGrace      bool // sets misfire_grace to 0
	Timeout      int  // in seconds, or 0 for none
	BatchSize    int
	Retries      int // maximum number of retries, each one second after the failure
	// StopAfter is the number of failures after which a run starts no further machines. The batch size must be 1.
	StopAfter int
	// OverlapByMachine skips the machines on which the previous run is still running, and starts on the others.
	OverlapByMachine bool
	// SlowMachine, if set, is the only machine on which commands last for Seconds. Elsewhere they take 0.1 seconds.
	SlowMachine string
	Splay       int // seconds over which the starts on the machines are spread
	// After, if set, replaces the schedule. The job then starts whenever the named job succeeds.
	After string
	// Edited adds Cluster.EditVersion to the command, so that a test can change the job's definition.
	Edited bool
	// SingleTicks replaces Every with a schedule that is due only once, at the last of these Unix times. The others are
	// from earlier versions of the job. The checker accepts one run for each, but requires none.
	SingleTicks []int64
	CatchUp     bool   // sets catch_up to an hour
	ServerHost  string // the address that wrappers dial first
}

// isDue reports whether unixTime is a tick of the job. This is the only schedule logic in the checker.
func (j *Job) isDue(unixTime int64) bool {
	return j.Every > 0 && unixTime%60%int64(j.Every) == 0
}

func (j *Job) misfireGrace() int64 {
	switch {
	case j.NoGrace:
		return 0
	case j.Grace > 0:
		return int64(j.Grace)
	default:
		return 60
	}
}

func (j *Job) toYAML(c *Cluster) string {
	var b strings.Builder
	fmt.Fprintf(&b, "\n%s:\n  targets: %q\n  target_type: %s\n", j.Name, j.Targets, cmp.Or(j.TargetType, "list"))
	switch {
	case j.After != "":
		fmt.Fprintf(&b, "  after: %s\n", j.After)
	case len(j.SingleTicks) > 0:
		tick := time.Unix(j.SingleTicks[len(j.SingleTicks)-1], 0).UTC()
		fmt.Fprintf(&b, "  schedule: '%s'\n", tick.Format("5 4 15 2 1 * 2006"))
	case j.Every == 0:
		b.WriteString("  sec: '0'\n  min: '0'\n  hour: '0'\n  dom: '1'\n  mon: '1'\n  dow: '*'\n  year: '2099'\n")
	case j.Every == 1:
		b.WriteString("  schedule: '* * * * * *'\n")
	case j.Every >= 60: // the schedule parser rejects a step of 60
		b.WriteString("  schedule: '0 * * * * *'\n")
	default:
		fmt.Fprintf(&b, "  schedule: '*/%d * * * * *'\n", j.Every)
	}
	versionArg := ""
	if j.Edited {
		versionArg = fmt.Sprintf(" edition-%d", c.EditVersion)
	}
	duration := fmt.Sprintf("%g", j.Seconds)
	if j.UntilFile != "" {
		duration += "@" + filepath.Join(c.Dir, j.UntilFile)
	}
	if j.SlowMachine != "" {
		duration = fmt.Sprintf(`$([ "$SP_MACHINE_ID" = %s ] && echo %s || echo 0.1)`, j.SlowMachine, duration)
	}
	fmt.Fprintf(&b, "  command: %s%s\n", j.command(c, duration), versionArg)
	if j.AllowOverlap {
		b.WriteString("  allow_overlap: 'i know what i am doing!'\n")
	}
	if j.OverlapByMachine {
		b.WriteString("  overlap: machine\n")
	}
	if j.StopAfter > 0 {
		fmt.Fprintf(&b, "  stop_after_failures: %d\n", j.StopAfter)
	}
	if j.Lockfile != "" {
		fmt.Fprintf(&b, "  lockfile: %s\n", filepath.Join(c.Dir, j.Lockfile))
	}
	if j.NoGrace || j.Grace > 0 {
		fmt.Fprintf(&b, "  misfire_grace: %d\n", j.misfireGrace())
	}
	if j.Timeout > 0 {
		fmt.Fprintf(&b, "  timeout: %d\n", j.Timeout)
	}
	if j.Splay > 0 {
		fmt.Fprintf(&b, "  splay: %ds\n", j.Splay)
	}
	if j.Retries > 0 {
		fmt.Fprintf(&b, "  retry: {times: %d, delay: 1s}\n", j.Retries)
	}
	if j.CatchUp {
		b.WriteString("  catch_up: 1h\n")
	}
	if j.ServerHost != "" {
		fmt.Fprintf(&b, "  saltpeter_server_host: %s\n", j.ServerHost)
	}
	if j.BatchSize > 0 {
		fmt.Fprintf(&b, "  batch_size: %d\n", j.BatchSize)
	}
	return b.String()
}

// command returns the job's command line. duration is the SECONDS[@FILE] argument of testcommand.
func (j *Job) command(c *Cluster, duration string) string {
	return fmt.Sprintf("exec %s %s %d %s %d",
		c.Bin.TestCommand, c.ExecutionLogDir(), j.OutputBytes, duration, j.ExitCode)
}

// NewExecJob describes a command that the operator runs on two machines without a job. The product stores such runs
// under the job name "exec".
func NewExecJob() *Job {
	return &Job{Name: "exec", Targets: "m1,m2", Machines: 2, OutputBytes: 900, Seconds: 0.5, AllowOverlap: true}
}

// Names of the jobs that the Operator starts.
const (
	JobManual = "hand" // started manually
	JobLong   = "long" // started manually, then killed
)
