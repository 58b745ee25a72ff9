package rig

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"
)

// Job is one of the workload, as the checker understands it: due at every second of a minute that every divides.
type Job struct {
	Name     string
	Every    int // 0 = never
	Targets  string
	Type     string // of the targets; empty = list
	Machines int    // how many of m1…m3 match
	Bytes    int
	Seconds  float64
	Until    string // a file of the cluster's directory; with it, in place of Seconds, commands end in the second after it is made
	Code     int
	Overlap  bool
	Lockfile string
	Grace    int // misfire_grace in seconds; 0 = 60
	NoGrace  bool
	Timeout  int
	Batch    int
	Retries  int // it is tried again so often, a second after it failed
	// StopAfter is how many machines may fail until no other has its turn; Batch is 1 then.
	StopAfter int
	ByMachine bool   // it leaves out the machines on which its last run goes on, and starts on the others
	Slow      string // the machine on which commands last for Seconds; on the others they are over soon
	Splay     int    // seconds over which its machines' starts are spread
	After     string // it is never due, but starts when this job has succeeded
	Edited    bool   // its definition changes with the cluster's edition
}

// due says whether a second is a tick. It is all that is known here of schedules.
func (j *Job) due(second int64) bool {
	return j.Every > 0 && second%60%int64(j.Every) == 0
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

func (j *Job) yaml(c *Cluster) string {
	var b strings.Builder
	fmt.Fprintf(&b, "\n%s:\n  targets: %q\n  target_type: %s\n", j.Name, j.Targets, cmp.Or(j.Type, "list"))
	switch {
	case j.After != "":
		fmt.Fprintf(&b, "  after: %s\n", j.After)
	case j.Every == 0:
		b.WriteString("  sec: '0'\n  min: '0'\n  hour: '0'\n  dom: '1'\n  mon: '1'\n  dow: '*'\n  year: '2099'\n")
	case j.Every == 1:
		b.WriteString("  schedule: '* * * * * *'\n")
	case j.Every >= 60: // a step of 60 is refused
		b.WriteString("  schedule: '0 * * * * *'\n")
	default:
		fmt.Fprintf(&b, "  schedule: '*/%d * * * * *'\n", j.Every)
	}
	extra := ""
	if j.Edited {
		extra = fmt.Sprintf(" edition-%d", c.Edition)
	}
	length := fmt.Sprintf("%g", j.Seconds)
	if j.Until != "" {
		length = "@" + filepath.Join(c.Dir, j.Until)
	}
	if j.Slow != "" {
		length = fmt.Sprintf(`$([ "$SP_MACHINE_ID" = %s ] && echo %s || echo 0.1)`, j.Slow, length)
	}
	fmt.Fprintf(&b, "  command: %s%s\n", j.command(c, length), extra)
	if j.Overlap {
		b.WriteString("  allow_overlap: 'i know what i am doing!'\n")
	}
	if j.ByMachine {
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
	if j.Batch > 0 {
		fmt.Fprintf(&b, "  batch_size: %d\n", j.Batch)
	}
	return b.String()
}

// command gives what the job runs, for a length.
func (j *Job) command(c *Cluster, length string) string {
	return fmt.Sprintf("exec %s %s %d %s %d", c.Bin.TestCommand, c.ExecutionLogDir(), j.Bytes, length, j.Code)
}

// SingleCommand is what people run without a job, on two machines. Its runs are kept like those of a job with this name.
func SingleCommand() *Job {
	return &Job{Name: "exec", Targets: "m1,m2", Machines: 2, Bytes: 900, Seconds: 0.5, Overlap: true}
}

// Names that provocations need.
const (
	JobManual = "hand" // started manually
	JobLong   = "long" // started manually, and killed
)
