package summary

import "github.com/syscollective/saltpeter"

// findSuspectMachines maps each failing job to the machine that is probably at fault. Jobs without a suspect are
// omitted.
//
// A suspect must be the job's only failing machine. One of these must also be true:
//   - The machine doesn't respond.
//   - The job succeeds on other machines.
//   - Several jobs fail with the same message, all of them on this machine.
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

// succeedsOnSomeMachine reports whether the job recently succeeded on at least one machine. It checks the last finished
// run. That run may have been limited to a few machines, so it also checks the last run on all machines.
func (s *Summarizer) succeedsOnSomeMachine(j *saltpeter.JobStatus) bool {
	if j.LastEnd.Counts[saltpeter.OK] > 0 {
		return true
	}
	full := s.lastRunOnAllMachines(j)
	return full != nil && full.Counts.Total() > 1 && full.Counts[saltpeter.OK] > 0
}
