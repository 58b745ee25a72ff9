package summary

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/failure"
)

// Limits on a triage.
const (
	maxNewJobs           = 300
	maxTriageReads       = 20_000 // failed machines whose message is read, across all jobs
	maxTriageReadsPerJob = 1000
	maxJobMessages       = 3
	maxMachinesToBlame   = 3   // if a job fails on more machines, none of them is blamed
	maxFailsOnLen        = 200 // JobStatus.FailsOn is truncated to this length
)

// failingJobAnalysis describes a failing job: since when it fails, on which machines, and with which messages.
type failingJobAnalysis struct {
	*jobWithHistory
	sinceMillis int64           // when the failure began
	newMachines map[string]bool // newly failing machines; set only if the job already failed on others
	failures    []machineFailure
	messages    []*failure.Cause // most frequent first
	canceled    []*failure.Cause // why machines never started; it is no cause of the failure
	grouped     bool             // true once the job is assigned to a problem
	// otherRuns maps each machine whose message was not read from LastEnd to the ID of the run that has it.
	otherRuns map[string]string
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
	var old, known []*jobWithHistory
	for _, j := range failingJobs {
		if j.JobStatus.Known != nil {
			known = append(known, j)
		} else if job := s.detectNewFailure(j, since.UnixMilli()); job != nil {
			newFailures = append(newFailures, job)
		} else {
			old = append(old, j)
		}
	}
	old = append(old, known...)
	out.NewJobs = len(newFailures)
	out.OldJobs = len(old)
	out.Known = len(known)
	for _, j := range old[:min(len(old), maxFailing)] {
		out.Old = append(out.Old, s.summarizeFailingJob(&failingJobAnalysis{jobWithHistory: j}))
	}
	newFailures = newFailures[:min(len(newFailures), maxNewJobs)]
	// Read small runs first, so that one run on thousands of machines can't use up all the time.
	slices.SortStableFunc(newFailures, func(a, b *failingJobAnalysis) int {
		return cmp.Compare(failedMachineCount(a.LastEnd), failedMachineCount(b.LastEnd))
	})
	for _, job := range newFailures {
		job.readFailureMessages(lastLines, min(maxTriageReadsPerJob, maxTriageReads/len(newFailures)))
	}
	slices.SortFunc(newFailures, func(a, b *failingJobAnalysis) int {
		return cmp.Or(cmp.Compare(b.sinceMillis, a.sinceMillis), cmp.Compare(a.Job.Name, b.Job.Name))
	})
	out.Problems = s.groupByCause(newFailures)
	return out
}

func failedMachineCount(r *saltpeter.Run) int { return basicRunSummary(r, 0).Failed }

// detectNewFailure returns an analysis of the job's failure if the failure is new. It returns nil if the job was
// already failing in a similar way before cutoffMillis, a Unix time.
func (s *Summarizer) detectNewFailure(j *jobWithHistory, cutoffMillis int64) *failingJobAnalysis {
	streakStart := s.failureStreakStart(j, cutoffMillis)
	if streakStart >= cutoffMillis {
		return &failingJobAnalysis{jobWithHistory: j, sinceMillis: streakStart}
	}
	earlier := newestRunBeforeNumber(s.View, saltpeter.RunFilter{
		Job: j.Job.Name, UntilMillis: cutoffMillis, State: index.IsRunFailure,
	}, 0)
	if earlier == nil || earlier.Num >= j.LastEnd.Num || failedMachineCount(j.LastEnd) < 2*failedMachineCount(earlier) {
		return nil
	}
	// The job now fails on at least twice as many machines as before. The failure is new on the machines that succeeded
	// then.
	wasOK := map[string]bool{}
	newMachines := map[string]bool{}
	s.View.FindOutcomes(earlier.Num, func(state saltpeter.TargetState) bool { return state == saltpeter.OK },
		func(machine string) { wasOK[machine] = true })
	s.View.FindOutcomes(j.LastEnd.Num, index.IsFailure, func(machine string) {
		if wasOK[machine] && j.stillFailsOn(machine) {
			newMachines[machine] = true
		}
	})
	if len(newMachines) == 0 {
		return nil
	}
	return &failingJobAnalysis{jobWithHistory: j, sinceMillis: j.LastEnd.EndedMillis, newMachines: newMachines}
}

// failureStreakStart returns when the job's current streak of failures began, in Unix milliseconds. That is when the
// first failed run ended. The search stops at cutoffMillis, so any earlier result only means "before the cutoff".
//
// It reads the run history rather than JobStatus.Failures, because a restore resets that counter.
func (s *Summarizer) failureStreakStart(j *jobWithHistory, cutoffMillis int64) int64 {
	streakStart := j.LastEnd.EndedMillis
	fixedMachines := 0
	walked := 0
	foundSuccess := false
	s.View.RunsOfJob(j.Job.Name, j.LastEnd.Num, func(r *saltpeter.Run) bool {
		switch {
		case r.State == saltpeter.RunOK:
			// A run on only some machines ends the streak only if it fixed all the machines that failed before it.
			fixedMachines += len(r.Machines)
			foundSuccess = len(r.Machines) == 0
		case !index.IsJobFailure(r):
			// A run that neither failed nor succeeded does not affect the streak.
		case fixedMachines > 0 && fixedMachines >= failedMachineCount(r):
			foundSuccess = true
		default:
			streakStart = r.EndedMillis
			fixedMachines = 0
		}
		walked++
		return !foundSuccess && streakStart >= cutoffMillis && walked < index.MaxInARow
	})
	if foundSuccess || streakStart < cutoffMillis || walked < index.MaxInARow {
		return streakStart
	}
	// The job runs often, so its last success is close to its first failure.
	filter := saltpeter.RunFilter{Job: j.Job.Name, SinceMillis: cutoffMillis, UntilMillis: streakStart, State: isRunOK}
	if lastOK := newestRunBeforeNumber(s.View, filter, 0); lastOK != nil {
		return lastOK.EndedMillis
	}
	return s.View.HistoryFrom(j.Job.Name)
}

// hasCompleteFailingMachineList reports whether j.FailsOn names every machine on which the job is failing. The result
// is false if the list is empty or truncated, or if the job failed as a whole.
func hasCompleteFailingMachineList(j *saltpeter.JobStatus) bool {
	return len(j.FailsOn) > 0 && len(j.FailsOn) < maxFailsOnLen && !slices.Contains(j.FailsOn, "")
}

// stillFailsOn reports whether the job is still failing on machine. If the job's list of failing machines is
// incomplete, it assumes so. Call it only for machines that failed in the job's last failed run.
func (j *jobWithHistory) stillFailsOn(machine string) bool {
	return !hasCompleteFailingMachineList(&j.JobStatus) || slices.Contains(j.FailsOn, machine)
}

// FindFailingMachines returns the ID of a job's last failed run, and the machines on which the job is still failing. An
// empty list means that the job failed as a whole.
func FindFailingMachines(v View, job string) (run string, machines []string, err error) {
	j, err := FindJob(v, job)
	switch {
	case err != nil:
		return "", nil, err
	case !isFailing(&j):
		return "", nil, saltpeter.Errorf(saltpeter.CodeConflict, "job %q is not failing", job)
	case hasCompleteFailingMachineList(&j):
		return j.LastEnd.ID, j.FailsOn, nil
	case slices.Contains(j.FailsOn, ""):
		return j.LastEnd.ID, nil, nil
	}
	machines = append(FailedMachinesOfRun(v, j.LastEnd), j.FailsOn...)
	slices.Sort(machines)
	return j.LastEnd.ID, slices.Compact(machines), nil
}

// readFailureMessages reads the messages of the machines on which the job failed, up to maxMachines of them. Each
// message comes from the run in which the machine last failed.
func (job *failingJobAnalysis) readFailureMessages(lastLines *lastOutputLineReader, maxMachines int) {
	var tally, canceled failure.CauseCounter
	addTarget := func(t saltpeter.Target) bool {
		isOldFailure := job.newMachines != nil && !job.newMachines[t.Machine]
		if !targetFailed(&t) || !job.stillFailsOn(t.Machine) || isOldFailure {
			return true
		}
		if failure.WasCanceledBeforeStart(&t) {
			canceled.Add(t.Machine, t.State.String(), t.Code, sanitizeLine(t.Text))
			return true
		}
		f := machineFailure{machine: t.Machine, state: t.State.String(), code: t.Code}
		if tail, ok := lastLines.outputTailOf(&t); ok {
			f.message = tail.message
			tally.Add(f.machine, f.state, f.code, f.message)
		}
		job.failures = append(job.failures, f)
		return len(job.failures) < maxMachines
	}
	view := lastLines.view
	findTargetsInState(view, job.LastEnd.Num, index.IsFailure, addTarget)
	job.otherRuns = map[string]string{}
	for _, result := range job.findOlderOpenFailures(view) {
		if t, ok := view.FindTarget(result.run.Num, result.machine); ok && len(job.failures) < maxMachines {
			job.otherRuns[result.machine] = result.run.ID
			addTarget(t)
		}
	}
	if len(job.failures) == 0 && job.LastEnd.Text != "" { // the run reached no machine
		tally.Add("", job.LastEnd.State.String(), 0, sanitizeLine(job.LastEnd.Text))
	}
	job.messages = tally.Causes()
	job.canceled = canceled.Causes()
}

// findOlderOpenFailures returns the unresolved failures left over from the job's earlier runs: the latest one for
// each machine. It omits machines that also failed in the last run (j.LastEnd). It searches only recent runs.
func (j *jobWithHistory) findOlderOpenFailures(v View) (failures []*latestMachineResult) {
	if !hasCompleteFailingMachineList(&j.JobStatus) {
		return nil
	}
	machines := machinesFailingFromOtherRuns(v, &j.JobStatus, j.LastEnd.Num)
	if len(machines) == 0 {
		return nil
	}
	latest := findLatestResults(v, j.Job.Name, machines, 0, index.IsFailure)
	for _, machine := range machines {
		if result, ok := latest[machine]; ok {
			failures = append(failures, result)
		}
	}
	return failures
}

// failureMessageOnMachine returns the message with which the job failed on the named machine, or nil if there is none.
// For an empty name, it returns the job's most frequent message.
func (job *failingJobAnalysis) failureMessageOnMachine(machine string) (m *failure.Cause) {
	if i := slices.IndexFunc(job.failures, func(f machineFailure) bool { return f.machine == machine }); i >= 0 {
		f := job.failures[i]
		m = failure.NewCause(f.machine, f.state, f.code, f.message)
	} else if machine == "" && len(job.messages) > 0 {
		m = job.messages[0]
	}
	if m == nil || m.Key == "" {
		return nil
	}
	return m
}

// groupByCause groups failing jobs by their probable cause. It first groups jobs whose failures point to the same
// machine, and then jobs that fail with the same message. Each remaining job forms a group of its own.
func (s *Summarizer) groupByCause(candidates []*failingJobAnalysis) []api.Trouble {
	out := []api.Trouble{}
	suspects := s.findSuspectMachines(candidates)
	for _, jobs := range groupBySharedKey(candidates, func(job *failingJobAnalysis) string { return suspects[job] }) {
		machine := jobs[0].failures[0].machine
		common, _ := mostCommonFailureMessage(jobs, machine)
		// A job that also fails on a few other machines joins the group if it has the same message on this machine.
		for _, job := range candidates {
			m := job.failureMessageOnMachine(machine)
			sameMessage := m != nil && common != nil && m.Key == common.Key
			if sameMessage && !job.grouped && len(job.failures) <= maxMachinesToBlame {
				job.grouped = true
				jobs = append(jobs, job)
			}
		}
		out = append(out, s.summarizeFailureGroup("machine", machine, jobs))
	}
	unifyEquivalentMessages(candidates)
	for _, jobs := range groupBySharedKey(candidates, func(job *failingJobAnalysis) string {
		if m := job.failureMessageOnMachine(""); m != nil {
			return fmt.Sprint(m.Kind)
		}
		return ""
	}) {
		out = append(out, s.summarizeFailureGroup("message", "", jobs))
	}
	for _, job := range candidates {
		if !job.grouped {
			out = append(out, s.summarizeFailureGroup("job", "", []*failingJobAnalysis{job}))
		}
	}
	slices.SortStableFunc(out, func(a, b api.Trouble) int {
		return cmp.Or(cmp.Compare(len(b.Jobs), len(a.Jobs)), cmp.Compare(b.Jobs[0].Machines, a.Jobs[0].Machines))
	})
	return out
}

// unifyEquivalentMessages makes equivalent failure messages compare equal across jobs. Without it, "cannot reach db1"
// would count as a different message when db1 itself prints it. It looks only at the most frequent message of each
// ungrouped job. See [failure.UnifyEquivalentCauses].
func unifyEquivalentMessages(jobs []*failingJobAnalysis) {
	jobs = slices.DeleteFunc(slices.Clone(jobs), func(job *failingJobAnalysis) bool {
		return job.grouped || len(job.messages) == 0
	})
	causes := make([]*failure.Cause, len(jobs))
	for i, job := range jobs {
		causes[i] = job.messages[0]
	}
	failure.UnifyEquivalentCauses(causes)
	for i, job := range jobs {
		job.messages[0] = causes[i]
	}
}

// groupBySharedKey returns the groups of two or more jobs that have the same key, and marks those jobs as grouped. It
// ignores empty keys and jobs that are already grouped.
func groupBySharedKey(
	candidates []*failingJobAnalysis, keyOf func(*failingJobAnalysis) string,
) (groups [][]*failingJobAnalysis) {
	indexByKey := map[string]int{}
	for _, job := range candidates {
		key := keyOf(job)
		if job.grouped || key == "" {
			continue
		}
		if _, ok := indexByKey[key]; !ok {
			indexByKey[key] = len(groups)
			groups = append(groups, nil)
		}
		groups[indexByKey[key]] = append(groups[indexByKey[key]], job)
	}
	groups = slices.DeleteFunc(groups, func(jobs []*failingJobAnalysis) bool { return len(jobs) < 2 })
	for _, job := range slices.Concat(groups...) {
		job.grouped = true
	}
	return groups
}

// mostCommonFailureMessage looks at how the jobs failed on the given machine. It returns the most common message, and
// the number of jobs with that message. If machine is empty, it uses each job's most frequent message across all
// machines.
func mostCommonFailureMessage(jobs []*failingJobAnalysis, machine string) (common *failure.Cause, maxCount int) {
	counts := map[string]int{}
	merged := map[string]*failure.Cause{}
	for _, job := range jobs {
		m := job.failureMessageOnMachine(machine)
		if m == nil {
			continue
		}
		if merged[m.Key] == nil {
			merged[m.Key] = &failure.Cause{}
		}
		merged[m.Key].Merge(m)
		counts[m.Key]++
		if counts[m.Key] > maxCount {
			common = merged[m.Key]
			maxCount = counts[m.Key]
		}
	}
	return common, maxCount
}

func (s *Summarizer) summarizeFailureGroup(kind, machine string, jobs []*failingJobAnalysis) api.Trouble {
	problem := api.Trouble{Kind: kind, Machine: machine, Only: machine != "", Since: api.Time(jobs[0].sinceMillis)}
	if m, n := mostCommonFailureMessage(jobs, machine); m != nil {
		problem.Line = m.Text()
		problem.Similar = !m.AllLinesEqual()
		problem.Saying = n
	}
	for _, job := range jobs {
		failing := s.summarizeFailingJob(job)
		problem.Since = min(problem.Since, failing.Since)
		problem.Only = problem.Only && failing.Machines == 1
		problem.Jobs = append(problem.Jobs, failing)
	}
	return problem
}

func (s *Summarizer) summarizeFailingJob(job *failingJobAnalysis) api.FailingJob {
	jobSummary := s.summarizeJob(job.jobWithHistory, nil)
	out := api.FailingJob{
		Name:     jobSummary.Name,
		Group:    jobSummary.Group,
		Since:    api.Time(job.sinceMillis),
		InARow:   jobSummary.InARow,
		Last:     jobSummary.Last,
		Machines: jobSummary.Last.Failed,
		Recent:   jobSummary.Recent,
		Known:    jobSummary.Known,
		Messages: []api.MachineLine{},
	}
	out.NotStarted = jobSummary.Last.NotStarted
	out.FailsElsewhere = len(machinesFailingFromOtherRuns(s.View, &job.JobStatus, job.LastEnd.Num)) > 0
	if hasCompleteFailingMachineList(&job.JobStatus) {
		out.Machines = len(job.FailsOn)
		out.NotStarted = s.countNotStartedMachines(job.jobWithHistory)
	}
	for _, m := range job.messages {
		out.Read += m.Count()
	}
	for _, m := range slices.Concat(job.messages, job.canceled) {
		if len(out.Messages) < maxJobMessages {
			out.Messages = append(out.Messages, api.MachineLine{
				Line: m.Text(), State: m.State, Machine: m.Machine, Count: m.Count(), Run: job.otherRuns[m.Machine],
			})
		}
	}
	return out
}

// countNotStartedMachines counts the machines on which the job is failing because its command never started. Only each
// machine's latest failure counts. It reads several recent runs, because the last one may have covered only some
// machines.
func (s *Summarizer) countNotStartedMachines(j *jobWithHistory) (count int) {
	runs := s.recentFinishedRuns(j)
	if !slices.ContainsFunc(runs, func(r *saltpeter.Run) bool { return r.Counts[saltpeter.NotStarted] > 0 }) {
		return 0
	}
	pending := make(map[string]bool, len(j.FailsOn))
	for _, machine := range j.FailsOn {
		pending[machine] = true
	}
	for _, r := range runs {
		s.View.Outcomes(r.Num, func(_ uint32, machine string, state saltpeter.TargetState) bool {
			if index.IsFailure(state) && pending[machine] {
				delete(pending, machine)
				count += boolToInt(state == saltpeter.NotStarted)
			}
			return len(pending) > 0
		})
	}
	return count
}
