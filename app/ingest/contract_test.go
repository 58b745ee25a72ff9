package ingest

import (
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/test/contract"
)

func TestLeaderSatisfiesContract(t *testing.T) {
	contract.TestWrappers(t, false, func(t *testing.T) (contract.WrapperBackend, saltpeter.GrantRequest) {
		store, leader := newTestLeader(t, nil)
		store.Activate(apptest.NewJob("j"))
		store.MustApply(&fsm.StartRun{Request: saltpeter.StartRequest{Job: "j", Key: "k"}})
		store.MustApply(&fsm.SetTargets{Run: 1, Attempt: "1", Last: true, Machines: []string{"m"}})
		launch := store.MustApply(&fsm.LaunchBatch{Run: 1}).(fsm.BatchLaunched).Launch
		return leader, saltpeter.GrantRequest{
			Ref: saltpeter.TargetRef{Run: 1}, Sight: saltpeter.WrapperInfo{Launch: launch.ID, Machine: "m"},
		}
	})
}
