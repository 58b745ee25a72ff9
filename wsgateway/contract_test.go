package wsgateway

import (
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/contract"
)

func TestFakeLeaderSatisfiesContract(t *testing.T) {
	contract.TestWrappers(t, false, func(t *testing.T) (contract.WrapperBackend, model.GrantRequest) {
		leader := newFakeLeaderWithTarget(t)
		leader.setAllowGaps(true)
		return leader, model.GrantRequest{
			Ref: testRef, Wrapper: model.WrapperInfo{Launch: testLaunch, Machine: "web-1"},
		}
	})
}
