package fsm

import (
	"unique"

	"github.com/syscollective/saltpeter"
)

// Reasons of refusals that wrappers are told.
const (
	refusedUnknown = "the record has no such launch"
	refusedWaiting = "this machine's batch is not launched"
	refusedTaken   = "another wrapper has won this start"
	refusedStarted = "the command was started already"
	refusedMaint   = "the machine is under maintenance"
)

// asked gives the run of a wrapper's ask, for reading; a refusal if launch, machine and target do not belong together.
func (s *state) asked(ref saltpeter.TargetRef, seen *saltpeter.WrapperInfo) (*run, string) {
	r, ok := s.runs.Get(ref.Run)
	if !ok || ref.Target >= r.size() {
		return nil, refusedUnknown
	}
	t := r.at(ref.Target)
	if t.Batch < 0 {
		return nil, refusedWaiting
	}
	if t.machine.Value() != seen.Machine || r.Batches[t.Batch].Launch != seen.Launch {
		return nil, refusedUnknown
	}
	return r, ""
}

func (c *StartTarget) apply(a *applier) any {
	ask := &c.Ask
	r, refusal := a.s.asked(ask.Ref, &ask.Sight)
	if r == nil {
		return TargetAsked{Refusal: refusal}
	}
	r = a.s.mutRun(r.Num)
	a.noteBoot(r, ask.Ref.Target, &ask.Sight)
	if t := r.at(ask.Ref.Target); t.State != saltpeter.Launched {
		return t.answer(ask.Nonce)
	}
	return a.grant(r, ask)
}

// answer is what who asks is told of a target that is not Launched (any more): it changes nothing.
func (t *target) answer(nonce saltpeter.Nonce) TargetAsked {
	switch {
	case t.State == saltpeter.Granted && t.nonce != nil && *t.nonce == nonce && !nonce.OfExecution():
		return TargetAsked{Granted: true, Kill: t.has(flagKilling)}
	case t.State == saltpeter.Granted:
		return TargetAsked{Refusal: refusedTaken}
	case t.State == saltpeter.Started:
		return TargetAsked{Refusal: refusedStarted}
	case t.State == saltpeter.InMaintenance:
		return TargetAsked{Refusal: refusedMaint}
	default:
		return TargetAsked{Refusal: "this target has ended: " + t.State.String()}
	}
}

// noteBoot marks a machine under whose id a second boot id asks within one launch, after the winner's.
func (a *applier) noteBoot(r *run, i uint32, seen *saltpeter.WrapperInfo) {
	if r.at(i).isNewHost(seen) {
		r.mutAt(i).Flags |= flagTwoHosts
		a.touch(r.Num)
	}
}

func (t *target) isNewHost(seen *saltpeter.WrapperInfo) bool {
	return t.Granted != 0 && !t.has(flagTwoHosts) && !t.has(flagRestarted) && seen.BootID != t.sight.Value().bootID
}

// Settled reports whether a start claim, or a wrapper's word that the job's lock is held, would change nothing: it is decided what becomes of
// that target. The answer is that to a start claim; it counts only after a barrier.
func (v *View) Settled(ref saltpeter.TargetRef, seen *saltpeter.WrapperInfo, nonce saltpeter.Nonce) (ans TargetAsked, settled bool) {
	r, refusal := v.s.asked(ref, seen)
	if r == nil {
		return TargetAsked{Refusal: refusal}, true
	}
	t := r.at(ref.Target)
	if t.State == saltpeter.Launched || t.isNewHost(seen) {
		return TargetAsked{}, false
	}
	return t.answer(nonce), true
}

// grant gives the start to the one who asks. It is given only from Launched; a kill would have ended the target.
func (a *applier) grant(r *run, ask *saltpeter.GrantRequest) TargetAsked {
	i := ask.Ref.Target
	if w := a.s.windows.activeForMachine(ask.Sight.Machine, a.env.Millis); w != nil {
		state := a.s.skippedState(r, ask.Sight.Machine, saltpeter.InMaintenance)
		a.end(r, i, ending{state: state, text: describeWindow(w)})
		a.finishIfDone(r)
		return TargetAsked{Refusal: refusedMaint}
	}
	if why := a.s.lateGrantReason(r, a.env.Millis); why != "" {
		a.end(r, i, ending{state: saltpeter.NotStarted, text: why})
		a.finishIfDone(r)
		return r.at(i).answer(ask.Nonce)
	}
	t := a.move(r, i, saltpeter.Granted)
	nonce := ask.Nonce
	t.nonce = &nonce
	t.Granted = a.env.Millis
	t.sight = unique.Make(sight{bootID: ask.Sight.BootID, host: ask.Sight.Host, version: ask.Sight.Version})
	t.Text = ask.Sight.Remark
	return TargetAsked{Granted: true}
}

func (c *RefuseLock) apply(a *applier) any {
	r, refusal := a.s.asked(c.Refusal.Ref, &c.Refusal.Sight)
	if r == nil {
		return TargetAsked{Refusal: refusal}
	}
	r = a.s.mutRun(r.Num)
	i := c.Refusal.Ref.Target
	a.noteBoot(r, i, &c.Refusal.Sight)
	if r.at(i).State == saltpeter.Launched {
		a.end(r, i, ending{state: saltpeter.NotStarted, text: c.Refusal.Text})
		a.finishIfDone(r)
	}
	return Done{}
}
