package scheduler

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestNotStartedReasonProtectsTheNameInItsHint(t *testing.T) {
	for name, want := range map[string]string{
		"web-1": "run spctl doctor web-1", "-web": "run spctl doctor -- -web", "web 1": "run spctl doctor 'web 1'",
	} {
		target := &watchedTarget{machine: &watchedMachine{name: name, ping: lastPingState{answered: true}}}
		if got := notStartedReason(target, &model.Settings{}); !strings.HasSuffix(got, want) {
			t.Errorf("reason = %q, want it to end with %q", got, want)
		}
	}
}
