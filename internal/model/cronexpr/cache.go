package cronexpr

import (
	"math"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/cache"
)

const (
	// maxCachedSchedules limits the number of compiled schedules in the cache. Clearing a full cache is harmless: most
	// entries belong to old configurations, and callers keep their own references to the schedules in use.
	maxCachedSchedules = 50_000
	// maxCachedCalendars limits the number of parsed Calendars values in the cache. Each takes 6 KB.
	maxCachedCalendars = 1000
)

// These caches hold the schedules compiled by [CompileCached], and their lists of excluded days. Thousands of jobs
// share a few schedules, and a new cluster leader needs all of them at once.
var (
	scheduleCache  = cache.New[model.Schedule, *Schedule](maxCachedSchedules)
	calendarsCache = cache.New[string, *Calendars](maxCachedCalendars)
)

// CompileCached returns the compiled form of a job's schedule. If compilation fails, it returns a Schedule that is
// never due. That Schedule's Err method reports the failure.
func CompileCached(s *model.Schedule) *Schedule {
	key := *s
	key.AsWritten = "" // the expression as the user wrote it adds nothing to the other fields
	if cached, ok := scheduleCache.Get(key); ok {
		return cached
	}
	compiled := compileJobSchedule(&key)
	scheduleCache.Add(key, compiled)
	return compiled
}

func compileJobSchedule(s *model.Schedule) *Schedule {
	loc, err := LoadLocation(s.Timezone)
	if err != nil {
		return invalidSchedule(err)
	}
	// The configuration has already warned if the job doesn't say how its day fields combine.
	opts := Options{
		Location: loc, DayMatchOr: s.MatchEitherDay, DayMatchAnd: !s.MatchEitherDay, Every: s.Every, Except: s.Except,
	}
	var compiled *Schedule
	if entries := EntriesOf(s); entries != nil {
		compiled, err = ParseList(entries, opts)
	} else {
		compiled, err = Compile(FieldsOf(s), opts)
	}
	if err != nil {
		return invalidSchedule(err)
	}
	return compiled
}

// FieldsOf returns the fields of a job's schedule, or of its first entry if it is a list.
func FieldsOf(s *model.Schedule) Fields {
	return Fields{Sec: s.Sec, Min: s.Min, Hour: s.Hour, Dom: s.Dom, Mon: s.Mon, Dow: s.Dow, Year: s.Year}
}

// EntriesOf returns the expressions of a job's schedule if it has several, or else nil.
func EntriesOf(s *model.Schedule) []string {
	if s.ExtraEntries == "" {
		return nil
	}
	return strings.Split(FieldsOf(s).Expr()+"\n"+s.ExtraEntries, "\n")
}

// invalidSchedule returns a Schedule that is never due and whose Err method returns err.
func invalidSchedule(err error) *Schedule {
	const distantPast = math.MinInt64 / 2 // halved, so that arithmetic on it can't overflow
	return &Schedule{err: err, loc: time.UTC, lastWallSecond: distantPast}
}

// Err returns the reason why the schedule could not be compiled, or nil.
func (s *Schedule) Err() error { return s.err }

// parseCalendarsCached is like ParseCalendars, but caches the result because many jobs share the same text.
func parseCalendarsCached(text string) (*Calendars, error) {
	if cached, ok := calendarsCache.Get(text); ok {
		return cached, nil
	}
	calendars, err := ParseCalendars(text)
	if err != nil {
		return nil, err
	}
	calendarsCache.Add(text, calendars)
	return calendars, nil
}
