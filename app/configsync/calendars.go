package configsync

import (
	"reflect"
	"slices"

	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// keepStoredCalendars returns a copy of r in which a job keeps its stored calendar text if the days are unchanged. Each
// version of Go may compress the days to other bytes, which must not count as an edit.
func keepStoredCalendars(
	r *config.Result, active *model.Revision, definition func(model.Digest) (*model.Job, bool),
) *config.Result {
	activeDigests := make(map[string]model.Digest, len(active.Jobs))
	for _, job := range active.Jobs {
		activeDigests[job.Name] = job.Digest
	}

	kept := *r
	kept.Jobs = slices.Clone(r.Jobs)
	isSame := map[[2]string]bool{} // thousands of jobs may share a calendar
	for i, job := range r.Jobs {
		if !job.Schedule.HasCompressedDays {
			continue
		}
		stored, isActive := definition(activeDigests[job.Name])
		if !isActive || stored.Schedule.Except == job.Schedule.Except {
			continue
		}
		texts := [2]string{stored.Schedule.Except, job.Schedule.Except}
		if _, isKnown := isSame[texts]; !isKnown {
			isSame[texts] = haveSameDays(texts[0], texts[1])
		}
		if isSame[texts] {
			kept.Jobs[i] = new(*job)
			kept.Jobs[i].Schedule.Except = stored.Schedule.Except
		}
	}
	return &kept
}

func haveSameDays(a, b string) bool {
	first, _ := cronexpr.ParseCalendars(a) // nil after an error
	second, err := cronexpr.ParseCalendars(b)
	return err == nil && reflect.DeepEqual(first, second)
}

func haveSameCalendarText(a, b *model.Job) bool { return a.Schedule.Except == b.Schedule.Except }
