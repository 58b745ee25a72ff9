package summary

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/failure"
)

// Many jobs can begin to fail for one reason, such as a broken machine or an unreachable database. This file groups the
// newly failing jobs by their probable cause, so that the overview shows each problem ([api.Trouble]) once.

const (
	// maxJobMessages limits how many different failure messages are listed for one failing job.
	maxJobMessages = 3
	// maxMachinesToBlame limits when a job's failure can be blamed on one broken machine. If the job fails on more
	// machines than this, the cause is probably something else.
	maxMachinesToBlame = 3
)

// groupByCause groups failing jobs by their probable cause, largest group first. Each job is in exactly one group.
func (s *Summarizer) groupByCause(candidates []*failingJobAnalysis) []api.Trouble {
	out := []api.Trouble{}

	// Each step sets job.grouped on the jobs that it takes, so that the later steps skip them.
	// First group the jobs whose failures point to the same machine.
	suspects := s.findSuspectMachines(candidates)
	suspectOf := func(job *failingJobAnalysis) string { return suspects[job] }
	for _, jobs := range groupBySharedKey(candidates, suspectOf) {
		machine := suspectOf(jobs[0])
		jobs = addJobsWithSameFailure(jobs, machine, candidates)
		out = append(out, s.summarizeFailureGroup("machine", machine, jobs))
	}

	// Then group the jobs that fail with the same message.
	unifyEquivalentMessages(candidates)
	for _, jobs := range groupBySharedKey(candidates, mainMessageKey) {
		out = append(out, s.summarizeFailureGroup("message", anyMachine, jobs))
	}

	// Each remaining job forms a group of its own.
	for _, job := range candidates {
		if !job.grouped {
			out = append(out, s.summarizeFailureGroup("job", anyMachine, []*failingJobAnalysis{job}))
		}
	}

	slices.SortStableFunc(out, func(a, b api.Trouble) int {
		return cmp.Or(cmp.Compare(len(b.Jobs), len(a.Jobs)), cmp.Compare(b.Jobs[0].Machines, a.Jobs[0].Machines))
	})
	return out
}

// groupBySharedKey returns the groups of two or more jobs that have the same key, and marks those jobs as grouped. It
// ignores empty keys and jobs that are already grouped.
func groupBySharedKey(
	candidates []*failingJobAnalysis, keyOf func(*failingJobAnalysis) string,
) (groups [][]*failingJobAnalysis) {
	indexByKey := map[string]int{} // index into groups, which keeps the order of the candidates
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

// addJobsWithSameFailure adds more jobs to a group of jobs that all fail because of the given machine. A candidate
// joins if it fails on that machine with the group's most common error message. A candidate that fails on more than
// maxMachinesToBlame machines is left out.
func addJobsWithSameFailure(
	group []*failingJobAnalysis, machine string, candidates []*failingJobAnalysis,
) []*failingJobAnalysis {
	common, _ := mostCommonFailureMessage(group, machine)
	for _, job := range candidates {
		message := job.failureMessageOnMachine(machine)
		// Key is the message's text with placeholders for values such as numbers and IDs.
		hasSameMessage := message != nil && common != nil && message.Key == common.Key
		if hasSameMessage && !job.grouped && len(job.failures) <= maxMachinesToBlame {
			job.grouped = true
			group = append(group, job)
		}
	}
	return group
}

// unifyEquivalentMessages finds jobs whose failure messages mean the same thing, and makes those messages equal. It
// looks only at each job's most frequent message. It skips jobs that have already been grouped.
func unifyEquivalentMessages(jobs []*failingJobAnalysis) {
	jobs = slices.DeleteFunc(slices.Clone(jobs), func(job *failingJobAnalysis) bool {
		return job.grouped || len(job.messages) == 0
	})

	// Messages are compared with the machine's own name masked. So "cannot reach db1" looks different when db1 itself
	// prints it. failure.UnifyEquivalentCauses corrects that by replacing elements of the slice.
	causes := make([]*failure.Cause, len(jobs))
	for i, job := range jobs {
		causes[i] = job.messages[0] // the most frequent one
	}
	failure.UnifyEquivalentCauses(causes)
	for i, job := range jobs {
		job.messages[0] = causes[i]
	}
}

// mainMessageKey returns a key that identifies the job's most frequent failure, or "" if that failure has no message.
// Two failures get the same key when their states and exit codes are equal and their messages are similar.
func mainMessageKey(job *failingJobAnalysis) string {
	if m := job.failureMessageOnMachine(anyMachine); m != nil {
		return fmt.Sprint(m.Kind) // Kind is a struct of the state, the exit code and the message's Key
	}
	return ""
}

// mostCommonFailureMessage returns the most common failure message among the jobs on the given machine, and how many
// jobs have that message. If machine is anyMachine, each job contributes its own most frequent message.
func mostCommonFailureMessage(jobs []*failingJobAnalysis, machine string) (common *failure.Cause, maxCount int) {
	// Similar messages have the same Key, and are merged into one Cause.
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

// summarizeFailureGroup converts a group of failing jobs to its API form. The kind argument says what the jobs have in
// common (see [api.Trouble.Kind]). If no single machine caused the failures, pass anyMachine as the machine.
func (s *Summarizer) summarizeFailureGroup(kind, machine string, jobs []*failingJobAnalysis) api.Trouble {
	problem := api.Trouble{Kind: kind, Machine: machine, Since: api.Time(jobs[0].sinceMillis)}
	if message, jobsWithMessage := mostCommonFailureMessage(jobs, machine); message != nil {
		problem.Line = message.Text()
		problem.Similar = !message.AllLinesEqual()
		problem.JobsWithLine = jobsWithMessage
	}

	failOnlyOnMachine := machine != anyMachine
	for _, job := range jobs {
		failing := s.summarizeFailingJob(job)
		problem.Since = min(problem.Since, failing.Since)
		problem.Jobs = append(problem.Jobs, failing)
		if failing.Machines != 1 {
			failOnlyOnMachine = false
		}
	}
	problem.OnlyOnMachine = failOnlyOnMachine
	return problem
}

// summarizeFailingJob converts one failing job to its API form.
func (s *Summarizer) summarizeFailingJob(job *failingJobAnalysis) api.FailingJob {
	var noLastLines *lastOutputLineReader // the messages come from the analysis instead
	jobSummary := s.summarizeJob(job.jobWithHistory, noLastLines)
	open := openFailuresOf(s.View, &job.JobStatus).onMachines()
	out := api.FailingJob{
		Name:      jobSummary.Name,
		Group:     jobSummary.Group,
		Since:     api.Time(job.sinceMillis),
		InARow:    jobSummary.InARow,
		Machines:  len(open),
		HoldsBack: jobSummary.HoldsBack,
		Recent:    jobSummary.Recent,
		Known:     jobSummary.Known,
		Problems:  jobSummary.Problems,
		Messages:  []api.MachineLine{},
	}
	if lastFailedRun(&job.JobStatus) == nil {
		out.InARow = 0 // the streak in the history may be one of successes
		return out
	}
	out.Last = jobSummary.Last
	out.NotStarted = open.countNotStarted(s.View)
	isFromOtherRun := func(f model.OpenFailure) bool { return f.Run != job.StatusRun.Num }
	out.FailsElsewhere = slices.ContainsFunc(open, isFromOtherRun)

	// Read is the number of machines whose failure message was read.
	for _, m := range job.messages {
		out.MachinesRead += m.Count()
	}

	// job.canceled says why some machines never started. That is a consequence of the failure, so it comes last.
	messages := slices.Concat(job.messages, job.canceled)
	for _, m := range firstN(messages, maxJobMessages) {
		line := api.MachineLine{Line: m.Text(), State: m.State, Machine: m.Machine, Count: m.Count()}
		if f := open.find(m.Machine); f != nil && f.Run != job.StatusRun.Num {
			earlier, _ := s.View.Run(f.Run) // the message was read from it
			line.Run = earlier.ID
		}
		out.Messages = append(out.Messages, line)
	}
	return out
}
