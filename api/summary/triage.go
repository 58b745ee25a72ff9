package summary

import (
	"cmp"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/failure"
)

// Triage sorts the failing jobs for the overview, so that users see first what has just broken. A failure is new if it
// began after a cutoff time, or has spread to many more machines since then. Old failures are only listed. For new
// ones, triage reads the failure messages and groups the jobs by their probable cause.
//
// If lastFailedRun finds a run for a job, that run is the StatusRun field of the embedded model.JobStatus.

// Limits on a triage.
const (
	// maxNewJobs limits how many jobs with a new failure are analyzed and grouped by cause.
	maxNewJobs = 300
	// maxTriageReads limits how many failure messages one triage reads, across all jobs and machines.
	maxTriageReads = 20_000
	// maxTriageReadsPerJob limits how many failure messages one triage reads for each job.
	maxTriageReadsPerJob = 1000
)

// failingJobAnalysis describes a failing job: when it began to fail, on which machines, and with which messages.
type failingJobAnalysis struct {
	*jobWithHistory
	sinceMillis int64 // when the failure began
	isOverdue   bool  // true if the new problem is no failure, but a start that is missed, blocked or late
	// newMachines is set only if the job was already failing on some machines. It holds the machines to which the
	// failure has spread.
	newMachines map[string]bool
	failures    []machineFailure
	messages    []*failure.Cause // the different failure messages, most frequent first
	// canceled tells why the command was canceled on some machines before it started. These messages describe a
	// consequence of the failure, not its cause.
	canceled []*failure.Cause
	grouped  bool // true once groupByCause has put the job in a group
}

// machineFailure is a job's failure on one machine. Its message is empty if the output could not be read in time.
type machineFailure struct {
	machine, state string
	code           int
	message        string
}

// triageFailingJobs divides the failing jobs into new and old failures, and groups the new ones by common cause.
// failingJobs must be sorted with the newest failure first.
func (s *Summarizer) triageFailingJobs(
	failingJobs []*jobWithHistory, since time.Time, lastLines *lastOutputLineReader,
) api.Triage {
	out := api.Triage{Since: api.TimeOf(since), Old: []api.FailingJob{}}
	var newFailures []*failingJobAnalysis
	var old, acknowledged []*jobWithHistory
	for _, j := range failingJobs {
		j = s.withUnfinishedFailureAsLastEnd(j)
		if j.JobStatus.Known != nil { // a user has acknowledged the failure
			acknowledged = append(acknowledged, j)
		} else if job := s.detectNewFailure(j, since.UnixMilli()); job != nil {
			newFailures = append(newFailures, job)
		} else if due := newestUnmarkedDueMillis(&j.JobStatus); due >= since.UnixMilli() {
			newFailures = append(newFailures, &failingJobAnalysis{jobWithHistory: j, sinceMillis: due, isOverdue: true})
		} else {
			old = append(old, j)
		}
	}

	// Acknowledged failures count as old, and are listed last.
	old = append(old, acknowledged...)
	out.NewJobs = len(newFailures)
	out.OldJobs = len(old)
	out.Known = len(acknowledged)
	for _, j := range firstN(old, maxFailing) {
		out.Old = append(out.Old, s.summarizeFailingJob(&failingJobAnalysis{jobWithHistory: j}))
	}

	// Read the messages of the new failures. Begin with the small runs, so that one run on thousands of machines can't
	// use up all the time.
	newFailures = firstN(newFailures, maxNewJobs)
	slices.SortStableFunc(newFailures, func(a, b *failingJobAnalysis) int {
		return cmp.Compare(failedMachineCount(a.StatusRun), failedMachineCount(b.StatusRun))
	})
	for _, job := range newFailures {
		maxMachines := min(maxTriageReadsPerJob, maxTriageReads/len(newFailures))
		if !job.isOverdue {
			job.readFailureMessages(lastLines, maxMachines)
		}
	}

	slices.SortFunc(newFailures, func(a, b *failingJobAnalysis) int {
		return cmp.Or(cmp.Compare(b.sinceMillis, a.sinceMillis), cmp.Compare(a.Job.Name, b.Job.Name))
	})
	out.Problems = s.groupByCause(newFailures)
	return out
}

// withUnfinishedFailureAsLastEnd lets the triage treat a failing run that is still in progress as if it had ended with
// its last failure. It returns j itself if the job has no such run.
func (s *Summarizer) withUnfinishedFailureAsLastEnd(j *jobWithHistory) *jobWithHistory {
	r := unfinishedFailedRun(s.View, &j.JobStatus)
	if r == nil {
		return j
	}
	ended := *r
	ended.State = model.RunFailed
	openFailuresOf(s.View, &j.JobStatus).eachTarget(s.View, j.Job.Name, func(t model.Target) bool {
		ended.EndedMillis = max(ended.EndedMillis, t.EndedMillis)
		return true
	})
	changed := *j
	changed.StatusRun = &ended
	return &changed
}

// detectNewFailure returns an analysis of the failing job j if its failure is new, and nil if not. A failure is new if
// it began after the Unix time cutoffMillis, or has spread to many more machines since then.
//
// The messages in the analysis are not filled in yet.
func (s *Summarizer) detectNewFailure(j *jobWithHistory, cutoffMillis int64) *failingJobAnalysis {
	if lastFailedRun(&j.JobStatus) == nil {
		return nil
	}
	streakStart := s.failureStreakStart(j, cutoffMillis)
	if streakStart >= cutoffMillis {
		return &failingJobAnalysis{jobWithHistory: j, sinceMillis: streakStart}
	}

	// The job was already failing before the cutoff. Check whether it now fails on at least twice as many machines.
	failedBeforeCutoff := model.RunFilter{Job: j.Job.Name, UntilMillis: cutoffMillis, State: index.IsRunFailure}
	earlier := findNewestRun(s.View, failedBeforeCutoff)
	if earlier == nil || earlier.Num >= j.StatusRun.Num {
		return nil
	}
	if failedMachineCount(j.StatusRun) < 2*failedMachineCount(earlier) {
		return nil
	}

	newMachines := s.findNewlyFailingMachines(j, earlier)
	if len(newMachines) == 0 {
		return nil
	}
	return &failingJobAnalysis{jobWithHistory: j, sinceMillis: j.StatusRun.EndedMillis, newMachines: newMachines}
}

// findNewlyFailingMachines returns the machines that succeeded in the given earlier run but are failing now.
func (s *Summarizer) findNewlyFailingMachines(j *jobWithHistory, earlier *model.Run) map[string]bool {
	wasOK := map[string]bool{}
	isOK := func(state model.TargetState) bool { return state == model.OK }
	s.View.FindMachinesByState(earlier.Num, isOK, func(machine string) { wasOK[machine] = true })

	newMachines := map[string]bool{}
	for _, f := range openFailuresOf(s.View, &j.JobStatus) {
		if wasOK[f.Machine] {
			newMachines[f.Machine] = true
		}
	}
	return newMachines
}

// failureStreakStart returns the end time of the first run in the job's current streak of failures, in Unix
// milliseconds. The search stops once it passes cutoffMillis. For an older streak, the result is just some time before
// the cutoff.
func (s *Summarizer) failureStreakStart(j *jobWithHistory, cutoffMillis int64) int64 {
	streakStart, tooLong := s.walkFailureStreak(j, cutoffMillis)
	if !tooLong {
		return streakStart
	}

	// A job with such a long streak must run often, so its last success is close to its first failure.
	filter := model.RunFilter{Job: j.Job.Name, SinceMillis: cutoffMillis, UntilMillis: streakStart, State: isRunOK}
	if lastOK := findNewestRun(s.View, filter); lastOK != nil {
		return lastOK.EndedMillis
	}
	// The job has not succeeded since the cutoff. Assume that it has failed since its history began.
	return s.View.HistoryStartMillis(j.Job.Name)
}

// walkFailureStreak returns the time at which the job's current streak of failures began. That is when the streak's
// oldest run ended.
//
// The search goes backward from j.LastEnd, and stops early once it passes cutoffMillis. It gives up after
// index.MaxStreak runs, and then sets tooLong.
func (s *Summarizer) walkFailureStreak(j *jobWithHistory, cutoffMillis int64) (streakStart int64, tooLong bool) {
	streakStart = j.StatusRun.EndedMillis
	fixedMachines := 0 // how many machines succeeded in the runs visited since the last failed one
	runsRead := 0
	// The counter JobStatus.FailureStreak can't replace this walk, because it may not match the runs of a restored
	// backup.
	s.View.RunsOfJob(j.Job.Name, j.StatusRun.Num, func(r *model.Run) bool {
		switch {
		case r.State == model.RunOK && len(r.Machines) == 0:
			return false // the job succeeded on all its machines
		case r.State == model.RunOK:
			// A run on only some machines ends the streak only if it fixed all the machines that failed before it.
			fixedMachines += len(r.Machines)
		case !r.FailsJob():
			// A run that neither failed nor succeeded does not affect the streak.
		case fixedMachines > 0 && fixedMachines >= failedMachineCount(r):
			return false // later runs fixed the failures of r
		default:
			streakStart = r.EndedMillis
			fixedMachines = 0
		}
		if streakStart < cutoffMillis {
			return false
		}
		runsRead++
		tooLong = runsRead >= index.MaxStreak
		return !tooLong
	})
	return streakStart, tooLong
}

// readFailureMessages adds error messages to the analysis. It reads one message for each machine where the job is
// failing, up to maxMachines. Each message comes from the machine's last failed run.
func (job *failingJobAnalysis) readFailureMessages(lastLines *lastOutputLineReader, maxMachines int) {
	var messages, cancellations failure.CauseCounter

	view := lastLines.view
	openFailuresOf(view, &job.JobStatus).eachTarget(view, job.Job.Name, func(t model.Target) bool {
		if isOldFailure := job.newMachines != nil && !job.newMachines[t.Machine]; isOldFailure {
			return true
		}
		if failure.WasCanceledBeforeStart(&t) {
			cancellations.Add(t.Machine, t.State.String(), t.Code, sanitizeLine(t.Text))
			return true
		}

		f := machineFailure{machine: t.Machine, state: t.State.String(), code: t.Code}
		if tail, ok := lastLines.outputTailOf(&t); ok {
			f.message = tail.message
			messages.Add(f.machine, f.state, f.code, f.message)
		}
		job.failures = append(job.failures, f)
		return len(job.failures) < maxMachines
	})

	if len(job.failures) == 0 && job.StatusRun.Text != "" { // the run reached no machine
		addFailureOfWholeRun(&messages, job.StatusRun.State, job.StatusRun.Text)
	}
	job.messages = messages.Causes()
	job.canceled = cancellations.Causes()
}

// anyMachine is passed instead of a machine's name to ask about a job's failures on all of its machines.
const anyMachine = ""

// failureMessageOnMachine returns the job's failure message on the given machine, or nil if there is none. If the
// argument is anyMachine, it returns the job's most frequent failure message.
func (job *failingJobAnalysis) failureMessageOnMachine(machine string) (m *failure.Cause) {
	isOnMachine := func(f machineFailure) bool { return f.machine == machine }
	if i := slices.IndexFunc(job.failures, isOnMachine); i >= 0 {
		f := job.failures[i]
		m = failure.NewCause(f.machine, f.state, f.code, f.message)
	} else if machine == anyMachine && len(job.messages) > 0 {
		m = job.messages[0]
	}
	if m == nil || m.Key == "" { // the key is empty if the failure had no message
		return nil
	}
	return m
}

func failedMachineCount(r *model.Run) int {
	if r == nil {
		return 0
	}
	return basicRunSummary(r, unknownUsualDuration).Failed
}
