//go:build system

package production

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// These jobs exist in all scenes. "tick" takes no lock, so nothing hides a second start. "dump" always fails on db-2,
// so it must never recover, and "prune" must never start.
const workloadJobs = `
tick:
  schedule: '*/3 * * * * *'
  targets: 'G@role:web or G@role:db'
  target_type: compound
  command: record
  allow_overlap: 'i know what i am doing!'
dump: {schedule: never, targets: 'role:db', target_type: grain, command: record}
prune: {after: dump, targets: db-1, command: record}
`

const (
	tickInterval = 3 * time.Second
	// startWindow is the default of start_window. A command never starts later than this.
	startWindow = time.Minute
	// resolveAhead is how long before a start its targets may be resolved, according to docs/salt.md.
	resolveAhead = 30 * time.Second
)

// workload is the state of the checks that all scenes share.
type workload struct {
	checkedUntil time.Time // earlier starts of "tick" have been checked
	outages      []*outage
	reported     map[string]bool // a fault fails only the first scene that finds it
}

// outage is a period in which machines may miss starts. Its end is zero while it lasts.
type outage struct {
	machines   []string
	begin, end time.Time
}

func (o *outage) covers(machine string, due time.Time) bool {
	return slices.Contains(o.machines, machine) && !due.Before(o.begin) && (o.end.IsZero() || !due.After(o.end))
}

// beginOutage excuses machines from their starts, because Salt won't reach them or the manual says that jobs stop.
// That includes the start that is under way.
func (r *rig) beginOutage(names ...string) (end func()) {
	o := &outage{machines: names, begin: time.Now().Add(-tickInterval)}
	r.outages = append(r.outages, o)
	return func() { o.end = time.Now() }
}

func (r *rig) startWorkload() {
	r.logStep("starting the workload")
	r.shortenAlertDelays()
	r.writeFile("db-2", "/etc/broken-dump", "")
	r.deployJobs("workload", workloadJobs)
	r.workload = workload{checkedUntil: time.Now().Add(time.Second), reported: map[string]bool{}}
	r.checkManualStart("dump", "db-1", "db-2")
	r.waitForFailureMessage("dump", "db-2")
}

// checkWorkload checks that no start was missed, no command ran twice, and no false recovery or alarm was sent.
func (r *rig) checkWorkload() {
	r.Helper()
	r.checkManualStart("dump", "db-1", "db-2")
	if !r.Failed() { // proving that a start was missed takes a minute
		r.checkTicks(tickInterval)
	}
	r.checkNoRecovery("dump", "db-2", "prune")
	for i, c := range r.chatChanges("dump") {
		if len(without(c.FailedOn, "db-2")) > 0 {
			r.reportOnce("false alarm in the chat's message %d about dump: %s", i+1, c.Title)
		}
	}

	seen := map[execution]bool{}
	for _, e := range r.executions() {
		if seen[e] {
			r.reportOnce("%s ran twice on %s", e.run, e.machine)
		}
		seen[e] = true
	}
}

func (r *rig) reportOnce(format string, args ...any) {
	r.Helper()
	fault := fmt.Sprintf(format, args...)
	if !r.reported[fault] {
		r.Error(fault)
	}
	r.reported[fault] = true
}

// checkTicks waits for all starts of "tick" that are unchecked, or due within the given time.
func (r *rig) checkTicks(within time.Duration) {
	r.Helper()
	until := time.Now().Add(within)
	r.checkScheduledStarts("tick", tickInterval, r.checkedUntil, until, machines...)
	r.checkedUntil = until
}

// checkScheduledStarts waits until each machine has run each start of a job that is due in a period.
func (r *rig) checkScheduledStarts(job string, interval time.Duration, from, until time.Time, names ...string) {
	r.Helper()
	missed := map[string][]string{}
	for due := from.Truncate(interval).Add(interval); !due.After(until); due = due.Add(interval) {
		run := fmt.Sprintf("%s_%d", job, due.Unix())
		for _, name := range names {
			if slices.ContainsFunc(r.outages, func(o *outage) bool { return o.covers(name, due) }) {
				continue
			}
			hasRun := func() bool { return slices.Contains(r.executions(), execution{name, job, run, "root"}) }
			if !r.pollUntil(due.Add(startWindow), hasRun) {
				missed[name] = append(missed[name], run)
			}
		}
		if len(missed) > 0 && time.Since(due) < startWindow+interval {
			break // the scene has failed, so don't wait for more
		}
	}
	if len(missed) > 0 {
		r.Errorf("machines missed starts: %v", missed)
	}
}

// dueTime returns the scheduled time of an execution's run.
func (r *rig) dueTime(e execution) time.Time {
	seconds, err := strconv.ParseInt(strings.TrimPrefix(e.run, e.job+"_"), 10, 64)
	r.must(err)
	return time.Unix(seconds, 0)
}

// checkManualStart runs a job to its end, and checks that its command ran once on each of the wanted machines only.
func (r *rig) checkManualStart(job string, want ...string) {
	r.Helper()
	before := r.executionsOf(job)
	out, _ := r.try(r.liveMaster(), "spctl start --follow "+job+" 2>&1") // some of the jobs are meant to fail

	var got []string
	for _, e := range r.executionsOf(job) {
		if !slices.Contains(before, e) {
			got = append(got, e.machine)
		}
	}
	if !slices.Equal(got, want) {
		r.Errorf("%s ran on %v, want %v\n%s", job, got, want, out)
	}
}

// checkNoRecovery checks a job that still fails on a machine. No message may have said otherwise, and the job that
// comes after it must not have started.
func (r *rig) checkNoRecovery(job, machine, nextJob string) {
	r.Helper()
	r.waitForDelivery()
	for i, c := range r.chatChanges(job) {
		if c.Over || slices.Contains(c.EndedOn, machine) {
			r.reportOnce("false recovery in the chat's message %d about %s: %s", i+1, job, c.Title)
		}
	}
	for i, a := range r.pagerAlerts(job) {
		if a.Status == "resolved" {
			r.reportOnce("false recovery in the pager's alert %d: %v", i+1, a.Labels)
		}
	}
	for _, e := range r.executionsOf(nextJob) {
		r.reportOnce("%s ran, although %s has not succeeded on %s", e.run, job, machine)
	}
}
