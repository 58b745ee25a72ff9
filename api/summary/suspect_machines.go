package summary

import "github.com/syscollective/saltpeter"

// findSuspectMachines returns the machine that probably causes each job's failure. It omits jobs without such a
// machine. The job must fail on only that machine, and there must be some evidence against it:
//
//   - The machine doesn't answer.
//   - The job succeeds on other machines.
//   - Several jobs fail there with the same message, and no job fails with that message elsewhere.
func (s *Summarizer) findSuspectMachines(jobs []*failingJobAnalysis) map[*failingJobAnalysis]string {
	type messageOnMachine struct{ key, machine string }
	jobsWithMessage := map[string]int{}
	jobsWithMessageOnMachine := map[messageOnMachine]int{}
	for _, job := range jobs {
		m := job.failureMessageOnMachine("")
		if m == nil {
			continue
		}
		jobsWithMessage[m.Key]++
		if !m.SeveralMachines {
			jobsWithMessageOnMachine[messageOnMachine{m.Key, m.Machine}]++
		}
	}
	hasLocalMessage := func(job *failingJobAnalysis) bool {
		m := job.failureMessageOnMachine("")
		return m != nil && jobsWithMessage[m.Key] > 1 &&
			jobsWithMessage[m.Key] == jobsWithMessageOnMachine[messageOnMachine{m.Key, m.Machine}]
	}
	suspects := map[*failingJobAnalysis]string{}
	for _, job := range jobs {
		if len(job.failures) != 1 {
			continue
		}
		f := job.failures[0]
		isSilent := f.state == saltpeter.Unreachable.String() || f.state == saltpeter.Lost.String()
		if isSilent || s.succeedsOnSomeMachine(&job.JobStatus) || hasLocalMessage(job) {
			suspects[job] = f.machine
		}
	}
	return suspects
}

// succeedsOnSomeMachine reports whether a machine succeeded in the job's last run, or in the full run before it if the
// last run was limited to some machines.
func (s *Summarizer) succeedsOnSomeMachine(j *saltpeter.JobStatus) bool {
	if j.LastEnd.Counts[saltpeter.OK] > 0 {
		return true
	}
	full := s.lastRunOnAllMachines(j)
	return full != nil && full.Counts.Total() > 1 && full.Counts[saltpeter.OK] > 0
}
