package scheduler

import (
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestUpdatesFromResultKeepsWindowsCodes(t *testing.T) {
	for _, c := range []struct{ saltCode, wantCode, wantSignal int }{
		{3, 3, 0},
		{-9, 137, 9},
		{3010, 3010, 0},
		{0xC0000005, -1073741819, 0},
		{-1073741819, -1073741819, 0},
		{0xFFFFFFFF, -1, 0},
	} {
		got := updatesFromResult(&model.WrapperlessResult{Code: c.saltCode}, 0)[0]
		if got.Code != c.wantCode || got.Signal != c.wantSignal {
			t.Errorf("%d: code %d and signal %d, want %d and %d", c.saltCode, got.Code, got.Signal, c.wantCode,
				c.wantSignal)
		}
	}
}
