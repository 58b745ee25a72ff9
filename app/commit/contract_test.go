package commit

import (
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/internal/test/contract"
)

func TestContract(t *testing.T) {
	contract.TestLeader(t, func(t *testing.T, j *saltpeter.Job) (contract.Leader, func() contract.View) {
		m := apptest.NewStore(t, nil)
		m.Activate(j)
		return committerOf(m, m).Leadership(1), func() contract.View { return m.View() }
	})
}
