package fsm

import (
	"unique"

	"github.com/syscollective/saltpeter/internal/model"
)

// A launch starts a wrapper on each machine, and may start more than one if it is repeated. The command must still run
// only once. Each wrapper therefore asks for permission, called the grant, and only the first to ask gets it. The
// request carries a random nonce, by which the state recognizes that wrapper from then on.

// These are the reasons for denying a wrapper permission to start. They are sent to the wrapper.
const (
	rejectUnknownLaunch  = "unknown launch"
	rejectNotLaunched    = "this machine's batch is not launched"
	rejectAlreadyGranted = "another wrapper has won this start"
	rejectAlreadyStarted = "the command was started already"
	rejectMaintenance    = "the machine is under maintenance"
)

// apply answers a wrapper's request for permission to start the command.
func (c *StartTarget) apply(a *applier) any {
	req := &c.Request
	wrapper := &req.Wrapper // the wrapper's description of itself
	r, reason := a.s.findRequestedRun(req.Ref, wrapper)
	if r == nil {
		return GrantResult{Refusal: reason}
	}

	r = a.s.mutableRun(r.Num)
	if r.rebootOf(req.Ref.Target) != nil {
		if _, decided := r.decidedGrant(req.Ref.Target, wrapper, req.Nonce); !decided {
			a.grantRebootStep(r, req)
			a.finishRunIfDone(r)
		}
		result, _ := r.decidedGrant(req.Ref.Target, wrapper, req.Nonce)
		return result
	}
	a.flagDuplicateMachineID(r, req.Ref.Target, wrapper)
	if t := r.targetAt(req.Ref.Target); t.State != model.Launched {
		return t.responseToStartRequest(req.Nonce)
	}
	return a.grantCommandStart(r, req)
}

// apply records that a machine can't start the job because another process holds the job's lock. The machine's state
// stays unchanged if it already has a result or permission to start.
func (c *RefuseLock) apply(a *applier) any {
	wrapper := &c.Refusal.Wrapper // the wrapper's description of itself
	r, reason := a.s.findRequestedRun(c.Refusal.Ref, wrapper)
	if r == nil {
		return GrantResult{Refusal: reason}
	}

	r = a.s.mutableRun(r.Num)
	i := c.Refusal.Ref.Target
	a.flagDuplicateMachineID(r, i, wrapper)
	if r.targetAt(i).State == model.Launched {
		a.endTarget(r, i, notStartedResult(model.ReasonDeclined, c.Refusal.Text))
		a.finishRunIfDone(r)
	}
	return Done{}
}

// DecidedGrant tries to decide whether a wrapper may start its command, without writing to the Raft log. The caller
// must first wait for a Raft barrier, so that the view is up to date.
//
// On success, it returns true and the answer that a StartTarget command would give. If it returns false, the caller
// must propose a StartTarget or RefuseLock command.
func (v *View) DecidedGrant(
	ref model.TargetRef, wrapper *model.WrapperInfo, nonce model.Nonce,
) (result GrantResult, decided bool) {
	r, reason := v.s.findRequestedRun(ref, wrapper)
	if r == nil {
		return GrantResult{Refusal: reason}, true
	}
	return r.decidedGrant(ref.Target, wrapper, nonce)
}

func (r *run) decidedGrant(i uint32, wrapper *model.WrapperInfo, nonce model.Nonce) (GrantResult, bool) {
	t := r.targetAt(i)
	if p := r.rebootOf(i); p != nil {
		return t.decidedStepGrant(p, wrapper, nonce)
	}
	if t.State == model.Launched || t.isOtherHostWithSameID(wrapper) {
		return GrantResult{}, false
	}
	return t.responseToStartRequest(nonce), true
}

// findRequestedRun returns the run that a wrapper's request refers to. The caller must not modify it. If the wrapper's
// launch ID or machine doesn't match the target, it returns nil and the reason.
func (s *state) findRequestedRun(ref model.TargetRef, wrapper *model.WrapperInfo) (r *run, reason string) {
	r, ok := s.runs.Get(ref.Run)
	if !ok || ref.Target >= r.numTargets() {
		return nil, rejectUnknownLaunch
	}

	t := r.targetAt(ref.Target)
	if t.Batch < 0 { // the target is in no batch yet
		return nil, rejectNotLaunched
	}
	if t.machineName() != wrapper.Machine || r.Batches[t.Batch].Launch != wrapper.Launch {
		return nil, rejectUnknownLaunch
	}
	return r, ""
}

// grantCommandStart gives the requesting wrapper permission to start the command. It refuses if the machine is under
// maintenance or the request is too late. The target must be in state Launched.
func (a *applier) grantCommandStart(r *run, req *model.GrantRequest) GrantResult {
	i := req.Ref.Target
	wrapper := &req.Wrapper

	// There is no need to check for a kill: a killed target is no longer in state Launched.
	if w := a.s.windows.activeForMachine(wrapper.Machine, a.env.Millis); w != nil {
		state := a.s.stateForSkippedTarget(r, wrapper.Machine, model.InMaintenance)
		a.endTarget(r, i, targetResult{state: state, text: describeWindow(w)})
		a.finishRunIfDone(r)
		return GrantResult{Refusal: rejectMaintenance}
	}
	if w := a.s.findStoppingWindow(r, a.env.Millis); w != nil {
		a.endTarget(r, i, notStartedResult(model.ReasonCanceled, a.stopRollout(r, w)))
		a.finishRunIfDone(r)
		return r.targetAt(i).responseToStartRequest(req.Nonce)
	}
	if reason := a.s.reasonTooLateToStart(r, a.env.Millis); reason != "" {
		a.endTarget(r, i, notStartedResult(model.ReasonTooLate, reason))
		a.finishRunIfDone(r)
		return r.targetAt(i).responseToStartRequest(req.Nonce)
	}
	if text := a.s.describePendingShutdown(wrapper, a.env.Millis); text != "" && r.Cause != model.CauseExec {
		a.endTarget(r, i, targetResult{state: model.Unreachable, text: text})
		a.finishRunIfDone(r)
		return r.targetAt(i).responseToStartRequest(req.Nonce)
	}

	// Only with allow_overlap can a newer start have run here since the retry got its targets.
	if a.s.definitionOfRun(r).AllowOverlap && a.s.findOvertakenMachines(r)(wrapper.Machine) {
		a.endTarget(r, i, notStartedResult(model.ReasonCanceled, overtakenText))
		a.finishRunIfDone(r)
		return r.targetAt(i).responseToStartRequest(req.Nonce)
	}

	if a.s.definitionOfRun(r).Reboot != nil {
		if wrapper.PID1Start == "" {
			const text = "sp_wrapper on this machine is too old for reboot: nothing was run. Upgrade it."
			a.endTarget(r, i, notStartedResult(model.ReasonDeclined, text))
			a.finishRunIfDone(r)
			return r.targetAt(i).responseToStartRequest(req.Nonce)
		}
		a.putReboot(r, model.RebootProgress{Target: i, Machine: wrapper.Machine, PID1Start: wrapper.PID1Start})
	}

	t := a.setTargetState(r, i, model.Granted)
	nonce := req.Nonce
	t.nonce = &nonce
	t.GrantedMillis = a.env.Millis
	t.host = unique.Make(hostInfo{bootID: wrapper.BootID, host: wrapper.Host, version: wrapper.Version})
	t.Text = wrapper.Remark
	return GrantResult{Granted: true}
}

// responseToStartRequest returns the response for a wrapper that asks to start t's command too late, or asks a second
// time. It changes no state. Call it only if t has ended or has already been allowed to start.
func (t *target) responseToStartRequest(nonce model.Nonce) GrantResult {
	// A command that runs without a wrapper has a placeholder nonce, which no wrapper may use.
	isGrantHolder := t.nonce != nil && *t.nonce == nonce && !nonce.IsWrapperless()
	switch {
	case t.State == model.Granted && isGrantHolder:
		// The wrapper that has the permission may ask again, until its command has started.
		return GrantResult{Granted: true, Kill: t.hasFlag(flagKilling)}
	case t.State == model.Granted:
		return GrantResult{Refusal: rejectAlreadyGranted}
	case t.State == model.Started:
		return GrantResult{Refusal: rejectAlreadyStarted}
	case t.State == model.InMaintenance:
		return GrantResult{Refusal: rejectMaintenance}
	default:
		return GrantResult{Refusal: "this target has ended: " + t.State.String()}
	}
}

// flagDuplicateMachineID sets flagTwoHosts on target i if the wrapper's request shows that two hosts share one machine
// ID.
func (a *applier) flagDuplicateMachineID(r *run, i uint32, wrapper *model.WrapperInfo) {
	if r.targetAt(i).isOtherHostWithSameID(wrapper) && r.rebootOf(i) == nil {
		r.mutableTarget(i).Flags |= flagTwoHosts
		a.markRunChanged(r.Num)
	}
}

// isOtherHostWithSameID detects two hosts that share one machine ID. It returns true if one host was already allowed to
// run the command for this target, and the given wrapper is on a different host. It returns false if the target is
// already flagged as having two hosts.
func (t *target) isOtherHostWithSameID(wrapper *model.WrapperInfo) bool {
	wasGranted := t.GrantedMillis != 0
	if !wasGranted || t.hasFlag(flagTwoHosts) {
		return false
	}
	// A different boot ID means a different host, unless the machine has rebooted.
	reason := t.endReason()
	mayHaveRebooted := reason == model.ReasonRebooted || reason == model.ReasonRebootFailed
	return !t.hasFlag(flagRebooted) && !mayHaveRebooted && wrapper.BootID != t.host.Value().bootID
}
