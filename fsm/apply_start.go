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

// findRequestedRun returns the run that a wrapper's request refers to, for reading only. If the request's launch,
// machine and target don't match, it returns nil and the reason.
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
	a.detectSecondHost(r, req.Ref.Target, &req.Sight)
	if t := r.targetAt(req.Ref.Target); t.State != saltpeter.Launched {
		return t.grantResponse(req.Nonce)
	}
	return a.grantStart(r, req)
}

// grantResponse answers a wrapper's request to start the command, for a target whose start was already granted or that
// has ended. It changes nothing.
func (t *target) grantResponse(nonce saltpeter.Nonce) GrantResult {
	switch {
	case t.State == saltpeter.Granted && t.nonce != nil && *t.nonce == nonce && !nonce.IsExecutionNonce():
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

// detectSecondHost sets flagTwoHosts on target i if two hosts appear to use the same machine ID. The sign of that is a
// wrapper whose boot ID differs from that of the wrapper that was granted the start.
func (a *applier) detectSecondHost(r *run, i uint32, wrapper *saltpeter.WrapperInfo) {
	if r.targetAt(i).isSecondHost(wrapper) {
		r.mutableTarget(i).Flags |= flagTwoHosts
		a.markRunChanged(r.Num)
	}
}

func (t *target) isSecondHost(wrapper *saltpeter.WrapperInfo) bool {
	return t.GrantedMillis != 0 && !t.hasFlag(flagTwoHosts) && !t.hasFlag(flagRebooted) &&
		wrapper.BootID != t.host.Value().bootID
}

// DecidedGrant lets a caller answer a wrapper's start request without writing a log entry. decided is true if a
// StartTarget or RefuseLock command for this target would change nothing; result is then what StartTarget would return.
// The answer is only reliable after a raft barrier.
func (v *View) DecidedGrant(
	ref saltpeter.TargetRef, wrapper *saltpeter.WrapperInfo, nonce saltpeter.Nonce,
) (result GrantResult, decided bool) {
	r, reason := v.s.findRequestedRun(ref, wrapper)
	if r == nil {
		return GrantResult{Refusal: reason}, true
	}
	t := r.targetAt(ref.Target)
	if t.State == saltpeter.Launched || t.isSecondHost(wrapper) {
		return GrantResult{}, false
	}
	return t.grantResponse(nonce), true
}

// grantStart grants the start to the requesting wrapper, unless the machine is under maintenance or the request is too
// late. The target must be in state Launched, which implies that it has not been killed.
func (a *applier) grantStart(r *run, req *saltpeter.GrantRequest) GrantResult {
	i := req.Ref.Target
	if w := a.s.windows.activeForMachine(req.Sight.Machine, a.env.Millis); w != nil {
		state := a.s.stateForSkippedTarget(r, req.Sight.Machine, saltpeter.InMaintenance)
		a.endTarget(r, i, targetResult{state: state, text: describeWindow(w)})
		a.finishRunIfDone(r)
		return GrantResult{Refusal: rejectMaintenance}
	}
	if reason := a.s.lateGrantReason(r, a.env.Millis); reason != "" {
		a.endTarget(r, i, targetResult{state: saltpeter.NotStarted, text: reason})
		a.finishRunIfDone(r)
		return r.targetAt(i).grantResponse(req.Nonce)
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
	a.detectSecondHost(r, i, &c.Refusal.Sight)
	if r.targetAt(i).State == saltpeter.Launched {
		a.endTarget(r, i, targetResult{state: saltpeter.NotStarted, text: c.Refusal.Text})
		a.finishRunIfDone(r)
	}
	return Done{}
}
