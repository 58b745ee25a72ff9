package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// In a job with "reboot", a machine's turn goes on after its command has succeeded. The leader keeps starting wrappers
// there, and each asks for a grant as usual. It gets the command of the next step, or a refusal if none is due. The
// steps only move forward, so the reboot is granted at most once. The request also shows whether the machine has
// booted.

const rejectNoStepDue = "no step of the reboot is due"

func (r *run) findReboot(i uint32) (index int, found bool) {
	return slices.BinarySearchFunc(r.Reboots, i, func(p *model.RebootProgress, i uint32) int {
		return cmp.Compare(p.Target, i)
	})
}

// rebootOf returns the progress of target i, or nil unless its turn has gone on beyond the job's command.
func (r *run) rebootOf(i uint32) *model.RebootProgress {
	if k, found := r.findReboot(i); found && r.Reboots[k].Step != model.StepCommand {
		return r.Reboots[k]
	}
	return nil
}

func (a *applier) putReboot(r *run, p model.RebootProgress) {
	k, found := r.findReboot(p.Target)
	r.Reboots = slices.Replace(slices.Clone(r.Reboots), k, k+boolToInt(found), &p) // views share the old list
	a.markRunChanged(r.Num)
}

// forgetReboot removes the progress of a target that is ending.
func (a *applier) forgetReboot(r *run, i uint32) {
	k, found := r.findReboot(i)
	if !found {
		return
	}
	if r.Reboots[k].Step != model.StepCommand {
		r.mutableTarget(i).nonce = nil // the late result of a step is no result of the target
		a.updateDowntime(r, i, func(d *downtime) {
			d.EndedMillis = a.env.Millis
			if t := r.targetAt(i); t.State == model.Killed {
				d.EndingBoot = t.host.Value().bootID + r.Reboots[k].PID1Start
			}
		})
	}
	a.recordRebootOutcome(r, r.targetAt(i), r.Reboots[k].Step)
	r.Reboots = slices.Concat(r.Reboots[:k], r.Reboots[k+1:])
}

// continueAfterCommand handles the success of the job's command on target i. It returns false if the machine's turn is
// over, and has then changed the result.
func (a *applier) continueAfterCommand(r *run, i uint32, result *targetResult) bool {
	t := r.targetAt(i)
	k, isInProgress := r.findReboot(i)
	switch {
	case t.hasFlag(flagKilling):
		result.state = model.Killed
		result.text = "the command had succeeded, but the machine was not rebooted"
	case !isInProgress:
		*result = notRebootedResult("it was assumed lost during its command, which succeeded")
	default:
		p := *r.Reboots[k]
		p.SinceMillis = a.env.Millis
		a.beginRebootStep(r, p, model.StepIf)
		return true
	}
	return false
}

func notRebootedResult(cause string) targetResult {
	text := "was not rebooted: " + cause
	return targetResult{state: model.Failed, code: 1, reason: model.ReasonNotRebooted, text: text, final: true}
}

// beginRebootStep makes a step due, or skips it if the job has no command for it.
func (a *applier) beginRebootStep(r *run, p model.RebootProgress, step model.RebootStep) {
	p.Step = step
	p.State = model.Waiting
	p.Code = 0
	p.Text = ""
	switch {
	case a.s.definitionOfRun(r).Reboot.CommandOf(step) != "":
		a.putReboot(r, p)
	case step == model.StepIf:
		a.beginRebootStep(r, p, model.StepReboot)
	default:
		result := targetResult{state: model.OK, final: true}
		if p.HasBooted {
			result.reason = model.ReasonRebooted
		}
		a.endTarget(r, p.Target, result)
	}
}

// showsBoot reports whether the wrapper is the first sign that t's machine has booted since the job's command.
func (t *target) showsBoot(p *model.RebootProgress, wrapper *model.WrapperInfo) bool {
	isKnown := func(start string) bool { return start != "" && start != model.UnknownPID1Start }
	hasNewInit := isKnown(p.PID1Start) && isKnown(wrapper.PID1Start) && p.PID1Start != wrapper.PID1Start
	return !p.HasBooted && (hasNewInit || wrapper.BootID != t.host.Value().bootID)
}

// decidedStepGrant returns the answer to a wrapper's request during a reboot, unless the request changes the state.
func (t *target) decidedStepGrant(
	p *model.RebootProgress, wrapper *model.WrapperInfo, nonce model.Nonce,
) (result GrantResult, decided bool) {
	hadLastGrant := *t.nonce == nonce
	if hadLastGrant && p.State == model.Granted {
		return GrantResult{Granted: true}, true
	}
	isStepDue := p.State == model.Waiting && p.Step != model.StepBoot
	return GrantResult{Refusal: rejectNoStepDue}, hadLastGrant || !(isStepDue || t.showsBoot(p, wrapper))
}

// grantRebootStep handles a wrapper's request during a reboot. The caller answers it from the resulting state.
func (a *applier) grantRebootStep(r *run, req *model.GrantRequest) {
	i := req.Ref.Target
	t, p := r.targetAt(i), *r.rebootOf(i)
	j, _ := a.s.jobs.Get(r.Job)
	window := a.s.windows.activeForMachine(p.Machine, a.env.Millis)
	stop := a.s.findStoppingWindow(r, a.env.Millis)
	switch {
	case t.hasFlag(flagTwoHosts):
		a.endTarget(r, i, notRebootedResult("two hosts use this machine's name"))
		return
	case t.showsBoot(&p, &req.Wrapper):
		p.HasBooted = true
		a.updateDowntime(r, i, func(d *downtime) { d.HasBooted = true })
		a.beginRebootStep(r, p, model.StepCheck)
		if r.rebootOf(i) == nil {
			return
		}
		p = *r.rebootOf(i)
	case p.Step == model.StepReboot && stop != nil:
		result := notRebootedResult(a.stopRollout(r, stop))
		result.reason = model.ReasonRolloutStopped
		a.endTarget(r, i, result)
		return
	case p.Step == model.StepReboot && window != nil:
		a.endTarget(r, i, notRebootedResult(describeWindow(window)))
		return
	case p.Step == model.StepReboot && !j.Active:
		a.endTarget(r, i, notRebootedResult(jobRemovedText.current))
		return
	case p.Step == model.StepReboot:
		p.Step = model.StepBoot
		p.SinceMillis = a.env.Millis
		a.beginDowntime(r, p.Machine)
	}

	r.mutableTarget(i).nonce = new(req.Nonce)
	p.State = model.Granted
	p.SeqOffset = t.NextSeq - 1
	p.MillisOffset = uint64(max(a.env.Millis-t.StartedMillis, 0))
	a.putReboot(r, p)
}

// holdsStepGrant reports whether the wrapper with the nonce has a step of target i's reboot to report on.
func (r *run) holdsStepGrant(i uint32, nonce model.Nonce) bool {
	p := r.rebootOf(i)
	return p != nil && p.State != model.Waiting && *r.targetAt(i).nonce == nonce
}

// applyStepUpdate applies an update from the wrapper that holds the grant of a step.
func (a *applier) applyStepUpdate(r *run, p model.RebootProgress, update model.Update) {
	update.Seq += p.SeqOffset
	update.AtMillis += p.MillisOffset
	switch update.Kind {
	case model.UpdateStarted:
		p.State = model.Started
		a.putReboot(r, p)
	case model.UpdateOutput, model.UpdateSkip:
		a.applyWrapperUpdate(r, p.Target, &update)
	case model.UpdateResult:
		if a.checkUpdateInSequence(r, p.Target, &update) {
			a.endRebootStep(r, p, resultFromUpdate(&update))
		}
	case model.UpdateDeclined:
		if update.Cause == model.EndRepeated { // the reboot is already under way
			a.endRebootStep(r, p, targetResult{state: model.OK})
			return
		}
		a.endRebootStep(r, p, targetResult{state: model.NotStarted, text: update.Text})
	}
}

func (a *applier) endRebootStep(r *run, p model.RebootProgress, result targetResult) {
	switch {
	case result.state == model.OK && p.Step != model.StepBoot:
		a.beginRebootStep(r, p, p.Step+1)
	case p.Step == model.StepIf && result.state == model.Failed && result.code == 1:
		a.beginRebootStep(r, p, model.StepCheck)
	case p.Step == model.StepIf:
		cause := cmp.Or(result.text, fmt.Sprintf("its exit code was %d, instead of 0 or 1", result.code))
		a.endTarget(r, p.Target, notRebootedResult("reboot.if failed: "+cause))
	case p.Step == model.StepBoot && result.state == model.NotStarted:
		a.endTarget(r, p.Target, notRebootedResult("reboot.command did not start: "+result.text))
	default: // the check is due again, or the boot is still awaited
		p.State = model.Waiting
		p.Code = result.code
		p.Text = result.text
		a.putReboot(r, p)
	}
}

// applyInferredStepEnd handles the leader's decision that a step's wrapper is lost, or that the time is up.
func (a *applier) applyInferredStepEnd(r *run, p model.RebootProgress, end model.TargetEnd) {
	switch {
	case end.Step != p.Step: // the machine has moved on since
	case end.State == model.Lost:
		p.State = model.Waiting
		a.putReboot(r, p)
	case end.State == model.Failed:
		a.abandonReboot(r, &p, model.Failed, end.Text)
	}
}

// abandonReboot stops waiting for a machine. A reboot that has its grant goes on.
func (a *applier) abandonReboot(r *run, p *model.RebootProgress, state model.TargetState, text string) {
	if p.State != model.Waiting && p.Step != model.StepBoot {
		a.changed.Kills = append(a.changed.Kills, r.targetRef(p.Target))
	}
	result := targetResult{state: state, code: 1, reason: model.ReasonRebootFailed, text: text, final: true}
	a.endTarget(r, p.Target, result)
}
