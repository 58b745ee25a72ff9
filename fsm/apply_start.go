package fsm

import (
	"unique"

	"github.com/syscollective/saltpeter"
)

// Reasons for denying a grant. They are sent to the wrapper.
const (
	rejectUnknownLaunch  = "unknown launch"
	rejectNotLaunched    = "this machine's batch is not launched"
	rejectAlreadyGranted = "another wrapper has won this start"
	rejectAlreadyStarted = "the command was started already"
	rejectMaintenance    = "the machine is under maintenance"
)

// findRequestedRun returns the run that a wrapper's request refers to. The caller must not modify it. If the wrapper's
// launch ID or machine doesn't match the target, it returns nil and the reason.
func (s *state) findRequestedRun(ref saltpeter.TargetRef, wrapper *saltpeter.WrapperInfo) (*run, string) {
	r, ok := s.runs.Get(ref.Run)
	if !ok || ref.Target >= r.numTargets() {
		return nil, rejectUnknownLaunch
	}
	t := r.targetAt(ref.Target)
	if t.Batch < 0 {
		return nil, rejectNotLaunched
	}
	if t.machine.Value() != wrapper.Machine || r.Batches[t.Batch].Launch != wrapper.Launch {
		return nil, rejectUnknownLaunch
	}
	return r, ""
}

func (c *StartTarget) apply(a *applier) any {
	req := &c.Ask
	r, reason := a.s.findRequestedRun(req.Ref, &req.Sight)
	if r == nil {
		return GrantResult{Refusal: reason}
	}
	r = a.s.mutableRun(r.Num)
	a.flagDuplicateMachineID(r, req.Ref.Target, &req.Sight)
	if t := r.targetAt(req.Ref.Target); t.State != saltpeter.Launched {
		return t.responseToStartRequest(req.Nonce)
	}
	return a.grantCommandStart(r, req)
}

// responseToStartRequest answers a wrapper that asks to start the command after the decision was already made: t has
// permission to start, or has ended. It changes nothing.
//
// The request is refused, unless the command has not started yet and nonce identifies the wrapper that already has the
// permission.
func (t *target) responseToStartRequest(nonce saltpeter.Nonce) GrantResult {
	switch {
	case t.State == saltpeter.Granted && t.nonce != nil && *t.nonce == nonce && !nonce.IsWrapperless():
		return GrantResult{Granted: true, Kill: t.hasFlag(flagKilling)}
	case t.State == saltpeter.Granted:
		return GrantResult{Refusal: rejectAlreadyGranted}
	case t.State == saltpeter.Started:
		return GrantResult{Refusal: rejectAlreadyStarted}
	case t.State == saltpeter.InMaintenance:
		return GrantResult{Refusal: rejectMaintenance}
	default:
		return GrantResult{Refusal: "this target has ended: " + t.State.String()}
	}
}

// flagDuplicateMachineID sets flagTwoHosts on target i if two hosts appear to share one machine ID. It detects this by
// comparing boot IDs: that of the given wrapper, and that of the wrapper that was allowed to start the command.
func (a *applier) flagDuplicateMachineID(r *run, i uint32, wrapper *saltpeter.WrapperInfo) {
	if r.targetAt(i).isDuplicateMachineID(wrapper) {
		r.mutableTarget(i).Flags |= flagTwoHosts
		a.markRunChanged(r.Num)
	}
}

func (t *target) isDuplicateMachineID(wrapper *saltpeter.WrapperInfo) bool {
	return t.GrantedMillis != 0 && !t.hasFlag(flagTwoHosts) && !t.hasFlag(flagRebooted) &&
		wrapper.BootID != t.host.Value().bootID
}

// DecidedGrant answers a wrapper's request to start a command without writing a log entry, if possible. The answer is
// only reliable after a raft barrier.
//
// The decided result is true if a StartTarget or RefuseLock command for this target would change nothing. In that case,
// the GrantResult is what StartTarget would return.
func (v *View) DecidedGrant(
	ref saltpeter.TargetRef, wrapper *saltpeter.WrapperInfo, nonce saltpeter.Nonce,
) (result GrantResult, decided bool) {
	r, reason := v.s.findRequestedRun(ref, wrapper)
	if r == nil {
		return GrantResult{Refusal: reason}, true
	}
	t := r.targetAt(ref.Target)
	if t.State == saltpeter.Launched || t.isDuplicateMachineID(wrapper) {
		return GrantResult{}, false
	}
	return t.responseToStartRequest(nonce), true
}

// grantCommandStart gives the requesting wrapper permission to start the command. It refuses if the machine is under
// maintenance or the request is too late. The target must be in state Launched, which implies that it has not been
// killed.
func (a *applier) grantCommandStart(r *run, req *saltpeter.GrantRequest) GrantResult {
	i := req.Ref.Target
	if w := a.s.windows.activeForMachine(req.Sight.Machine, a.env.Millis); w != nil {
		state := a.s.stateForSkippedTarget(r, req.Sight.Machine, saltpeter.InMaintenance)
		a.endTarget(r, i, targetResult{state: state, text: describeWindow(w)})
		a.finishRunIfDone(r)
		return GrantResult{Refusal: rejectMaintenance}
	}
	if reason := a.s.reasonTooLateToStart(r, a.env.Millis); reason != "" {
		a.endTarget(r, i, notStartedResult(saltpeter.ReasonTooLate, reason))
		a.finishRunIfDone(r)
		return r.targetAt(i).responseToStartRequest(req.Nonce)
	}
	t := a.setTargetState(r, i, saltpeter.Granted)
	nonce := req.Nonce
	t.nonce = &nonce
	t.GrantedMillis = a.env.Millis
	t.host = unique.Make(hostInfo{bootID: req.Sight.BootID, host: req.Sight.Host, version: req.Sight.Version})
	t.Text = req.Sight.Remark
	return GrantResult{Granted: true}
}

func (c *RefuseLock) apply(a *applier) any {
	r, reason := a.s.findRequestedRun(c.Refusal.Ref, &c.Refusal.Sight)
	if r == nil {
		return GrantResult{Refusal: reason}
	}
	r = a.s.mutableRun(r.Num)
	i := c.Refusal.Ref.Target
	a.flagDuplicateMachineID(r, i, &c.Refusal.Sight)
	if r.targetAt(i).State == saltpeter.Launched {
		a.endTarget(r, i, notStartedResult(saltpeter.ReasonDeclined, c.Refusal.Text))
		a.finishRunIfDone(r)
	}
	return Done{}
}
