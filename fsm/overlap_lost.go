package fsm

import (
	"slices"
	"unique"

	"github.com/syscollective/saltpeter/internal/model"
)

// A machine that is lost may still be running the command. The wrapper's lock keeps a second command off that machine,
// but there are two cases in which no lock helps:
//
//   - With number_of_targets, the next start would do the same work on another machine. The whole job is blocked.
//   - A command without a wrapper takes no lock. Its machine counts as busy.
//
// The block ends when the result arrives, the machine is known to have rebooted, the timeout has passed, or a user
// kills the run. A job that retries lost machines accepts the risk, and is not blocked.

// hasLostCommand reports whether a lost command of st blocks new starts.
func (s *state) hasLostCommand(j *job, st *start, nowMillis int64) (found bool) {
	s.eachLostCommand(j, st, nowMillis, func(*run, *target) { found = true })
	return found
}

// eachLostCommand calls yield for each lost target of st that blocks new starts.
func (s *state) eachLostCommand(j *job, st *start, nowMillis int64, yield func(*run, *target)) {
	if !j.Active || len(st.Machines) == 0 {
		return
	}
	def := s.definitionByDigest(j.Digest).job
	isCoveredByLock := def.UseWrapper && (def.NumberOfTargets == 0 || def.MayOverlap())
	if isCoveredByLock || def.AllowOverlap || def.Retry.IncludesLost {
		return
	}

	for i := range st.Machines {
		m := &st.Machines[i]
		if m.State != model.Lost {
			continue
		}
		r, ok := s.runs.Get(m.Ref.Run)
		if !ok {
			continue
		}
		if t := r.targetAt(m.Ref.Target); s.mayStillRun(r, t, nowMillis) {
			yield(r, t)
		}
	}
}

// mayStillRun reports whether the command of r's lost target t has no result, no kill, and time left at nowMillis.
func (s *state) mayStillRun(r *run, t *target, nowMillis int64) bool {
	def := s.definitionOfRun(r)
	latestEndMillis := t.GrantedMillis + (def.Timeout + def.KillGrace).Milliseconds() + r.LostAfterMillis
	hasTimedOut := def.Timeout > 0 && nowMillis >= latestEndMillis
	return t.commandMayBeRunning() && !t.hasFlag(flagKilling) && !hasTimedOut
}

// findLostBlocker returns the lost command that blocks a new start of j on the given machines, or the zero value. An
// empty list means all machines.
func (s *state) findLostBlocker(j *job, def *model.Job, machines []string, nowMillis int64) overlapBlocker {
	doesWholeJob := def.NumberOfTargets > 0 && (len(machines) == 0 || meetsNumberOfTargets(def, len(machines)))
	if !doesWholeJob || def.MayOverlap() {
		return overlapBlocker{}
	}
	var blocker overlapBlocker
	for i := range j.Starts {
		s.eachLostCommand(j, &j.Starts[i], nowMillis, func(r *run, t *target) {
			if !t.hasFlag(flagReconnected) { // otherwise its run is active, and blocks as any other
				blocker = overlapBlocker{runID: r.ID, machine: t.machineName(), isLost: true}
			}
		})
	}
	return blocker
}

// describeLostBlocker says why a start is not made, and how to release the job.
func (s *state) describeLostBlocker(blocker overlapBlocker) string {
	return blocker.String() + " is lost and may still be running; release the job: " +
		s.formatCommandHint("kill", blocker.runID)
}

// addLostMachinesWithoutLock adds the machines on which a command without a wrapper may still run to busy, which maps
// a machine to the ID of its run.
func (s *state) addLostMachinesWithoutLock(busy map[unique.Handle[string]]string, job string, nowMillis int64) {
	j, _ := s.jobs.Get(job)
	for i := range slices.All(j.Starts) {
		s.eachLostCommand(j, &j.Starts[i], nowMillis, func(r *run, t *target) {
			if t.nonce.IsWrapperless() {
				busy[t.machine] = r.ID
			}
		})
	}
}
