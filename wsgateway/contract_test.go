package wsgateway

import (
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/test/contract"
)

func TestFakeLeaderSatisfiesContract(t *testing.T) {
	contract.TestWrappers(t, false, func(t *testing.T) (contract.WrapperBackend, saltpeter.GrantRequest) {
		leader := newFakeLeaderWithTarget(t)
		leader.setAllowGaps(true)
		return leader, saltpeter.GrantRequest{
			Ref: testRef, Sight: saltpeter.WrapperInfo{Launch: testLaunch, Machine: "web-1"},
		}
	})
}
