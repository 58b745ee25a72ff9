package summary

import "github.com/syscollective/saltpeter/internal/model"

// When several jobs begin to fail, one broken machine is often the cause. This file finds the machine to suspect for
// each failing job, so that the overview can group the jobs with the same suspect.

// findSuspectMachines maps each failing job to the machine that is probably at fault. It omits the jobs for which no
// single machine stands out.
func (s *Summarizer) findSuspectMachines(jobs []*failingJobAnalysis) map[*failingJobAnalysis]string {
	messages := countMainMessages(jobs)
	suspects := map[*failingJobAnalysis]string{}
	for _, job := range jobs {
		// A suspect must be the job's only failing machine.
		if len(job.failures) != 1 {
			continue
		}
		f := job.failures[0]

		// There must also be a sign that the problem lies with the machine, rather than with the job.
		isUnresponsive := f.state == model.Unreachable.String() || f.state == model.Lost.String()
		if isUnresponsive || s.succeedsOnSomeMachine(&job.JobStatus) || messages.pointsToSingleMachine(job) {
			suspects[job] = f.machine
		}
	}
	return suspects
}

// jobCountsByMainMessage counts how many failing jobs share each main message. A job's main message is its most
// frequent failure message. Similar messages are counted together.
type jobCountsByMainMessage struct {
	total        map[string]int           // all jobs with the message
	onOneMachine map[messageOnMachine]int // the jobs that have the message on this machine only
}

type messageOnMachine struct{ key, machine string }

func countMainMessages(jobs []*failingJobAnalysis) jobCountsByMainMessage {
	counts := jobCountsByMainMessage{total: map[string]int{}, onOneMachine: map[messageOnMachine]int{}}
	for _, job := range jobs {
		m := job.failureMessageOnMachine(anyMachine) // the job's main message
		if m == nil {
			continue
		}
		counts.total[m.Key]++
		if !m.SeveralMachines {
			counts.onOneMachine[messageOnMachine{m.Key, m.Machine}]++
		}
	}
	return counts
}

// pointsToSingleMachine reports whether one machine is the likely cause of the job's failure. It looks at the job's
// most frequent failure message. The result is true if several jobs fail with that message, and all of them do so on
// the same single machine.
func (c jobCountsByMainMessage) pointsToSingleMachine(job *failingJobAnalysis) bool {
	m := job.failureMessageOnMachine(anyMachine)
	if m == nil {
		return false
	}
	total := c.total[m.Key]
	return total > 1 && total == c.onOneMachine[messageOnMachine{m.Key, m.Machine}]
}

// succeedsOnSomeMachine reports whether the job recently succeeded on at least one machine.
func (s *Summarizer) succeedsOnSomeMachine(j *model.JobStatus) bool {
	if j.StatusRun.Counts[model.OK] > 0 {
		return true
	}

	// The last finished run may have been limited to a few machines, so also check the last run on all of them.
	// If that run had only one machine, its success says nothing about other machines.
	full := s.lastRunOnAllMachines(j)
	return full != nil && full.Counts.Total() > 1 && full.Counts[model.OK] > 0
}
