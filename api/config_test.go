package api_test

import (
	"testing"

	"github.com/syscollective/saltpeter/api"
)

func TestRevisionChangesText(t *testing.T) {
	for want, revision := range map[string]api.Revision{
		"30 jobs added":            {Jobs: 30, Added: 30},
		"1 job changed, 2 removed": {Jobs: 28, Changed: 1, Removed: 2},
		"no job changed":           {Jobs: 28},
	} {
		if got := revision.ChangesText(); got != want {
			t.Errorf("ChangesText() = %q, want %q", got, want)
		}
	}
}
