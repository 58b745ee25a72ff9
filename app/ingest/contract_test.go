package ingest

import (
	"testing"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/contract"
)

func TestLeaderSatisfiesContract(t *testing.T) {
	contract.TestWrappers(t, false, func(t *testing.T) (contract.WrapperBackend, model.GrantRequest) {
		store, leader := newTestLeader(t, nil)
		store.Activate(apptest.NewJob("j"))
		store.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}})
		store.MustApply(&fsm.SetTargets{Run: 1, ListID: "1", Last: true, Machines: []string{"m"}})
		launch := store.MustApply(&fsm.LaunchBatch{Run: 1}).(fsm.BatchLaunched).Launch
		return leader, model.GrantRequest{
			Ref: model.TargetRef{Run: 1}, Wrapper: model.WrapperInfo{Launch: launch.ID, Machine: "m"},
		}
	})
}
