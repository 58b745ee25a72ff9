package scheduler

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/test/contract"
)

func TestModelKeepsTheContract(t *testing.T) {
	contract.TestLeader(t, func(t *testing.T, j *saltpeter.Job) (contract.Leader, func() contract.View) {
		m := newModel(time.Now)
		m.put(j, time.Now().Unix())
		return memoryState{m, 0}, func() contract.View { return view{m} }
	})
}
