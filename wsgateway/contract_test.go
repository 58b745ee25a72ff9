package wsgateway

import (
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/test/contract"
)

func TestRecordKeepsTheContract(t *testing.T) {
	contract.TestWrappers(t, false, func(t *testing.T) (contract.Wrappers, saltpeter.GrantRequest) {
		r := oneTarget(t)
		r.tolerate(true)
		return r, saltpeter.GrantRequest{Ref: testRef, Sight: saltpeter.WrapperInfo{Launch: testLaunch, Machine: "web-1"}}
	})
}
