package ui

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestRolloutNamesWhatHeldItUp(t *testing.T) {
	for name, tt := range map[string]struct {
		turns    [3][2]int64 // the second at which each turn begins and ends
		wantWait string
	}{
		"one after another":   {turns: [3][2]int64{{0, 2}, {2, 6}, {7, 9}}},
		"a machine waits":     {turns: [3][2]int64{{30, 32}, {0, 4}, {1, 2}}, wantWait: "26 s before"},
		"a brief wait, twice": {turns: [3][2]int64{{0, 1}, {4, 8}, {11, 12}}},
	} {
		t.Run(name, func(t *testing.T) {
			f := &fakeFleet{Node: apitest.New()}
			f.AddJob("update", func(s *model.JobStatus) { s.Job.Batch.Size = 2 })
			began := f.ago(time.Hour)
			run := f.addRun("update", began, "ooo")
			for i, turn := range tt.turns {
				f.UpdateTarget(run.Num, i, func(target *model.Target) {
					target.LaunchedMillis = began.UnixMilli() + 1000*turn[0]
					target.StartedMillis = target.LaunchedMillis
					target.EndedMillis = began.UnixMilli() + 1000*turn[1]
				})
			}

			page := assertPageContains(t, newHandler(t, f), runURL(run.ID))

			assertInOrder(t, page, `id="slowest"`, ">web-002</a>, with 4 s")
			if tt.wantWait == "" {
				assertOmits(t, page, "nothing ran")
			} else {
				assertInOrder(t, page, "nothing ran for "+tt.wantWait, ">web-001</a>", "</h2>")
			}
		})
	}
}
