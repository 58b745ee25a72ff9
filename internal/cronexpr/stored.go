package cronexpr

import (
	"reflect"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
)

// KeepStoredCalendars returns job with the calendars' text of its active definition, if that has the same days. Each
// version of Go may compress them to other bytes, which must not count as an edit. active must be sorted by name.
func KeepStoredCalendars(
	job *saltpeter.Job, active []saltpeter.JobDigest, definition func(saltpeter.Digest) (*saltpeter.Job, bool),
) *saltpeter.Job {
	i, isActive := slices.BinarySearchFunc(active, job.Name, func(j saltpeter.JobDigest, name string) int {
		return strings.Compare(j.Name, name)
	})
	if !isActive || !job.Schedule.PackedDays {
		return job
	}
	stored, ok := definition(active[i].Digest)
	if !ok || stored.Schedule.Except == job.Schedule.Except {
		return job
	}

	before, _ := ParseCalendars(stored.Schedule.Except) // nil after an error
	after, err := ParseCalendars(job.Schedule.Except)
	if err != nil || !reflect.DeepEqual(before, after) {
		return job
	}
	kept := *job
	kept.Schedule.Except = stored.Schedule.Except
	return &kept
}
