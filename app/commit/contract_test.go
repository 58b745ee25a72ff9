package commit

import (
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/test/contract"
)

func TestContract(t *testing.T) {
	contract.TestLeader(t, func(t *testing.T, j *saltpeter.Job) (contract.Leader, func() contract.StateView) {
		store := apptest.NewStore(t, nil)
		store.MustApply(&fsm.Rules5{})
		store.Activate(j)
		return newTestCommitter(store, store).Leadership(1), func() contract.StateView { return store.View() }
	})
}
