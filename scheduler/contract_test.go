package scheduler

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/contract"
)

func TestModelSatisfiesLeaderContract(t *testing.T) {
	contract.TestLeader(t, func(t *testing.T, j *model.Job) (contract.Leader, func() contract.StateView) {
		m := newModel(time.Now)
		m.putJob(j, time.Now().Unix())
		return memoryState{m, 0}, func() contract.StateView { return modelView{m} }
	})
}
