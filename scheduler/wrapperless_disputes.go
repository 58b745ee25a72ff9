package scheduler

import (
	"context"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
)

// This file applies the rulings on suspects (see disputes.go) to a command that Salt runs without a wrapper.

// settleWaitingTargets comes before a launch without the wrapper is committed, because a leader that died in between
// would leave the machines lost.
func (r *runController) settleWaitingTargets(ctx context.Context, job *model.Job) map[string]targeting.Ruling {
	var machines []string
	const firstTarget = 0
	r.leader.state.View().TargetsOf(r.num, firstTarget, func(t model.Target) bool {
		if t.State == model.Waiting {
			machines = append(machines, t.Machine)
		}
		return true
	})
	return r.awaitRulings(ctx, job, machines)
}

// endRuledOutTargets keeps the command from the machines that have left or are disputed.
func (w *wrapperlessLaunch) endRuledOutTargets(ctx context.Context) {
	var reports []model.Report
	w.mu.Lock()
	for i, machine := range w.launch.Machines {
		if ruling, isSuspect := w.rulings[machine]; isSuspect && ruling.State != model.Launched {
			target := model.Target{Ref: model.TargetRef{Target: w.launch.Targets[i]}}
			reports = append(reports, w.reportsFromResult(&target, new(declineByRuling(machine, ruling)))...)
			delete(w.unpublished, machine) // never send the command, even if the report fails
		}
	}
	w.mu.Unlock()
	w.commitTargetReports(ctx, reports)
}

// settleDeclines replaces the declines of minions whose own data doesn't match by their rulings, and omits those that
// have none yet. The command is never sent to them again, because a new leader would find only the decline.
func (w *wrapperlessLaunch) settleDeclines(
	ctx context.Context, results []model.WrapperlessResult,
) (settled []model.WrapperlessResult) {
	settler := w.leader.disputeSettlerFor(w.job)
	var open, fresh []string
	w.mu.Lock()
	for _, result := range results {
		switch ruling, isKnown := w.declined[result.Machine]; {
		case settler == nil || !result.Unmatched:
			settled = append(settled, result)
		case ruling != nil:
			settled = append(settled, declineByRuling(result.Machine, *ruling))
		case isKnown:
			open = append(open, result.Machine)
		default:
			w.declined[result.Machine] = nil
			fresh = append(fresh, result.Machine)
		}
	}
	w.mu.Unlock()

	w.recordMachinesAlive(open)
	if len(fresh) > 0 {
		w.hasHadSuspect.Store(true)
		w.settling.Go(func() {
			settler.RuleOnSuspects(ctx, w.job, fresh, targeting.Declined,
				func(machine string, ruling targeting.Ruling) {
					w.mu.Lock()
					defer w.mu.Unlock()
					w.declined[machine] = &ruling
				})
		})
	}
	return settled
}

// declineByRuling returns the result of a machine that has run nothing.
func declineByRuling(machine string, ruling targeting.Ruling) model.WrapperlessResult {
	if ruling.State == model.Launched {
		ruling = declinedInError(machine)
	}
	return model.WrapperlessResult{
		Machine: machine, Declined: true, Unmatched: ruling.State == model.Unmatched, Text: ruling.Text,
	}
}
