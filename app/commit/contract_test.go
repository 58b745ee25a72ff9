package commit

import (
	"crypto/rand"
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/contract"
)

func TestContract(t *testing.T) {
	contract.TestLeader(t, func(t *testing.T, j *model.Job) (contract.Leader, func() contract.StateView) {
		store := apptest.NewStore(t, nil)
		store.Activate(j)
		return newTestCommitter(store, store).Leadership(1), func() contract.StateView { return store.View() }
	})
}

func TestProblemsContract(t *testing.T) {
	contract.TestProblems(t, func(t *testing.T) contract.JobHistory {
		store := apptest.NewStore(t, nil)
		store.Activate(apptest.NewJob("j"))
		return jobHistory{t, store}
	})
}

type jobHistory struct {
	t     *testing.T
	store *apptest.Store
}

func (h jobHistory) AddRun(run contract.FinishedRun) {
	request := model.StartRequest{Job: "j", IdempotencyKey: rand.Text()}
	if run.IsPartial {
		request.Machines = run.Machines
	}
	num := h.store.MustApply(&fsm.StartRun{Request: request}).(fsm.RunStarted).Run
	var matched []string
	for i, machine := range run.Machines {
		if run.States[i] != model.NotStarted {
			matched = append(matched, machine)
		}
	}
	h.store.MustApply(&fsm.SetTargets{Run: num, ListID: "1", Last: true, Machines: matched})
	if len(run.Machines) == 0 {
		return
	}

	launch := h.store.MustApply(&fsm.LaunchBatch{Run: num}).(fsm.BatchLaunched).Launch
	for i, machine := range run.Machines {
		target, _ := h.store.View().FindTarget(num, machine)
		wrapper := model.WrapperInfo{Launch: launch.ID, Machine: machine, BootID: "b"}
		switch run.States[i] {
		case model.OK:
			h.runCommand(target.Ref, wrapper, 0)
		case model.Failed:
			h.runCommand(target.Ref, wrapper, 1)
		case model.Unreachable:
			end := model.TargetEnd{Target: target.Ref.Target, From: target.State, State: model.Unreachable}
			h.store.MustApply(&fsm.EndTargets{Run: num, Ends: []model.TargetEnd{end}})
		default: // it has ended, or the kill below ends it
		}
	}
	if slices.Contains(run.States, model.Killed) {
		h.store.MustApply(&fsm.Kill{Run: num})
	}
}

func (h jobHistory) runCommand(ref model.TargetRef, wrapper model.WrapperInfo, exitCode int) {
	nonce := model.Nonce{byte(ref.Run), byte(ref.Target)}
	h.store.MustApply(&fsm.StartTarget{Request: model.GrantRequest{
		Ref: ref, Nonce: nonce, RequestNum: 1, Wrapper: wrapper,
	}})
	result := []model.Update{{Kind: model.UpdateResult, Seq: 1, Code: exitCode}}
	h.store.MustApply(&fsm.Report{Reports: []model.Report{{Ref: ref, Nonce: nonce, Updates: result}}})
}

func (h jobHistory) MarkKnown() bool {
	committer := newTestCommitter(h.store, h.store)
	_, err := committer.Propose(h.t.Context(), cluster.Low, committer.WrapperEnvelope(), &fsm.MarkKnown{Job: "j"})
	return err == nil
}

func (h jobHistory) Status() (model.JobStatus, []model.OpenFailure) {
	view := h.store.View()
	status, _ := view.Job("j")
	return status, view.OpenFailures("j")
}
