package sim

import (
	"cmp"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

const (
	// defaultSilenceToPing and defaultPingTimeout are the defaults of the settings silence_to_ping and ping_timeout.
	defaultSilenceToPing = 5 * time.Second
	defaultPingTimeout   = 15 * time.Second
)

// checkSilence checks that a result that is based on a machine's silence is recorded only after a long enough silence.
// The silence counts both from the start of the term that recorded the result, and from when the machine sent its last
// update that is in the log. A paused gateway may have delayed that update.
func (w *world) checkSilence(log []*committedEntry) {
	termStart := map[uint64]time.Time{} // time of each term's first entry, the barrier
	lastUpdate := map[model.TargetRef]time.Time{}
	noteUpdate := func(ref model.TargetRef, seq uint64) {
		if sentAt := w.commits.firstSentAt(sentUpdate{ref, seq}); sentAt.After(lastUpdate[ref]) {
			lastUpdate[ref] = sentAt
		}
	}
	var activeJobs, pendingJobs map[string]bool
	for _, entry := range log {
		if termStart[entry.term].IsZero() {
			termStart[entry.term] = entry.appliedAt
		}
		for i, cmd := range entry.cmds {
			if _, rejected := entry.results[i].(*fsm.Refusal); rejected {
				continue
			}
			switch c := cmd.(type) {
			case *fsm.ApplyConfig:
				if c.Part == 0 {
					pendingJobs = map[string]bool{}
				}
				for _, j := range c.Jobs {
					pendingJobs[j.Name] = true
				}
				if c.Last {
					activeJobs = pendingJobs
				}
			case *fsm.StartTarget:
				noteUpdate(c.Request.Ref, 0)
			case *fsm.Report:
				for _, r := range c.Reports {
					for _, update := range r.Updates {
						noteUpdate(r.Ref, update.Seq)
					}
				}
			case *fsm.EndTargets:
				for _, end := range c.Ends {
					ref := model.TargetRef{Run: c.Run, Target: end.Target}
					target, _ := w.commits.targetHistory(ref)
					// For a deleted job, docs/stopping.md: "no further batch or retry starts"
					jobDeleted := end.State == model.NotStarted && !activeJobs[target.job]
					// docs/jobs.md: "A machine that misses this deadline fails, and isn't retried"
					tooLate := end.From == model.Waiting && strings.Contains(end.Text, "start_within")
					// saltclient/DESIGN.md: "Every launch checks the targets again on the minion". That needs no wait.
					wasRefused := end.State == model.Unmatched || strings.Contains(end.Text, "pillar has errors") ||
						isDispute(end.Text)
					// A lost target has already been silent for long enough.
					// docs/states.md: "If the machine has rebooted, the result becomes failed with code 137"
					rebooted := end.From == model.Lost && end.State != end.From
					// checkRebootTimeout covers the time limit of a reboot.
					rebooted = rebooted || end.Step != model.StepCommand
					// The check also applies to a lost target that reconnected and then went silent again. It is
					// skipped if this entry did not set the state, because then the target's own update arrived first.
					// Without a wrapper, docs/salt.md: "Kills and timeouts are assumed to have worked after 30 s."
					wasStopped := end.State == model.Killed || end.State == model.TimedOut
					isExempt := jobDeleted || tooLate || wasRefused || rebooted ||
						(wasStopped && !w.plan.usesWrapper(target.job))
					if !isExempt && w.commits.stateSetAt(ref, entry.index) == end.State {
						w.checkSilenceDuration(entry, ref, end.State, termStart[entry.term], lastUpdate)
					}
				}
			}
		}
	}
}

// checkSilenceDuration checks that the target had been silent for long enough when entry moved it to newState.
func (w *world) checkSilenceDuration(
	entry *committedEntry, ref model.TargetRef, newState model.TargetState, termStart time.Time,
	lastUpdate map[model.TargetRef]time.Time,
) {
	minSilence := w.plan.silenceTimeout
	// docs/configuration.md: "a machine that hasn't answered the ping by then is unreachable"
	if newState == model.Unreachable {
		minSilence = min(minSilence, cmp.Or(w.plan.unreachableAfter, defaultSilenceToPing+defaultPingTimeout))
	}
	// docs/states.md: "If the machine has rebooted, the result becomes failed with code 137"
	if newState == model.Failed {
		minSilence = model.GrantTTL(minSilence)
	}
	if elapsed := entry.appliedAt.Sub(termStart); elapsed < minSilence {
		w.history.failf("G4", "run %d.%d became %s at %d, %s after the leadership began",
			ref.Run, ref.Target, newState, entry.index, elapsed)
	}
	if last := lastUpdate[ref]; !last.IsZero() && entry.appliedAt.Sub(last) < minSilence {
		w.history.failf("G4", "run %d.%d became %s at %d, %s after its last update",
			ref.Run, ref.Target, newState, entry.index, entry.appliedAt.Sub(last))
	}
}
