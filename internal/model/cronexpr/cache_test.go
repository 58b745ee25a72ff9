package cronexpr

import (
	"fmt"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// Of must pass the whole job schedule to the compiler, including the time zone and day_match.
func TestOfUsesAllScheduleFields(t *testing.T) {
	s := model.Schedule{
		Sec: "0", Min: "0", Hour: "12", Dom: "13", Mon: "*", Dow: "5", Year: "*", Timezone: "Europe/Bucharest",
	}
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	next := func() string {
		compiled := CompileCached(&s)
		if compiled.Err() != nil {
			t.Fatal(compiled.Err())
		}
		n, _ := compiled.Next(start)
		return n.UTC().Format(time.RFC3339)
	}
	if got := next(); got != "2026-02-13T10:00:00Z" {
		t.Errorf("next Friday the 13th = %s, want 2026-02-13T10:00:00Z", got)
	}
	s.MatchEitherDay = true
	if got := next(); got != "2026-01-02T10:00:00Z" {
		t.Errorf("next Friday or 13th = %s, want 2026-01-02T10:00:00Z", got)
	}
	for _, bad := range []model.Schedule{
		{Sec: "0", Min: "61", Hour: "*", Dom: "*", Mon: "*", Dow: "*", Year: "*"}, {Timezone: "Mars/Olympus"},
	} {
		compiled := CompileCached(&bad)
		if compiled.Err() == nil {
			t.Errorf("invalid schedule %+v compiled without an error", bad)
		}
		if next, due := compiled.Next(time.Unix(0, 0)); due || compiled.Due(0) || compiled.Description() != "" {
			t.Errorf("invalid schedule %+v: next %v, description %s; want never due and no description",
				bad, next, compiled.Description())
		}
		if e := compiled.Explain(start, 1); e.Valid || len(e.Errors) == 0 {
			t.Errorf("invalid schedule %+v: Explain = %+v, want it invalid with errors", bad, e)
		}
	}
}

// Equal schedules share one compiled result, and the cache stays bounded however many schedules are compiled.
func TestOfCachesSchedules(t *testing.T) {
	s := model.Schedule{Min: "0", Hour: "1", Dom: "*", Mon: "*", Dow: "*"}
	written := s
	written.AsWritten = "0 1 * * *"
	if CompileCached(&s) != CompileCached(&written) {
		t.Error("the same schedule was compiled twice")
	}
	for i := range maxCachedSchedules + 10 {
		CompileCached(&model.Schedule{Timezone: fmt.Sprint(i)})
	}
	if n := scheduleCache.Len(); n > maxCachedSchedules {
		t.Errorf("the cache has %d entries, want at most maxCachedSchedules", n)
	}
}

func TestJobScheduleDoesNotAskForDayMatch(t *testing.T) {
	s := model.Schedule{Sec: "0", Min: "0", Hour: "0", Dom: "13", Mon: "*", Dow: "5", Year: "*"}

	if warnings := CompileCached(&s).Warnings(); len(warnings) > 0 {
		t.Errorf("warnings = %q, want none", warnings)
	}
}
