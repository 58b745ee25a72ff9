package alerts

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/fsm"
)

func TestTooFewVotersAreReportedOnlyAfterThree(t *testing.T) {
	type step struct {
		voters   int
		duration time.Duration
		want     []string
	}
	message := []string{"voters[ops]"}
	tests := []struct {
		name  string
		steps []step
	}{
		{"always alone", []step{{1, 3 * time.Hour, nil}}},
		{"grows slowly", []step{{1, 2 * time.Hour, nil}, {2, 2 * time.Hour, nil}, {3, time.Hour, nil}}},
		{"from five to three", []step{{5, time.Minute, nil}, {3, 2 * time.Hour, nil}}},
		{"two replacements", []step{
			{3, time.Minute, nil}, {2, 50 * time.Minute, nil}, {3, time.Minute, nil}, {2, 50 * time.Minute, nil},
		}},
		{"replacement fails", []step{
			{3, time.Minute, nil}, {2, time.Hour, nil}, {2, 2 * time.Minute, message}, {1, 3 * time.Hour, nil},
			{2, time.Hour, nil}, {3, 2 * time.Minute, message},
		}},
		{"survivor gets one peer", []step{
			{3, time.Minute, nil}, {1, 40 * time.Minute, nil}, {2, 22 * time.Minute, message},
		}},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newLeaderRig(t)
				r.lead()

				for _, s := range test.steps {
					r.store.MustApply(&fsm.SetVoters{Count: s.voters})
					r.expect(s.duration, s.want...)
				}
			})
		})
	}
}
