package cronexpr

import (
	"math"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

const (
	// maxCachedSchedules limits the size of scheduleCache. Eviction is harmless: most entries belong to old
	// configurations, and callers keep their own references to the schedules in use.
	maxCachedSchedules = 50_000
	// maxCachedDates limits the size of datesCache. Each entry takes 6 KB.
	maxCachedDates = 1000
)

// These caches hold the schedules compiled by [CompileCached], and their lists of excluded days. Thousands of jobs
// share a few schedules, and a new cluster leader needs all of them at once.
var (
	scheduleCache = boundedCache[saltpeter.Schedule, Schedule]{maxEntries: maxCachedSchedules}
	datesCache    = boundedCache[string, Calendars]{maxEntries: maxCachedDates}
)

// boundedCache is a map that is safe for concurrent use and is cleared whenever it is full.
type boundedCache[K comparable, V any] struct {
	maxEntries int
	mu         sync.Mutex // guards entries
	entries    map[K]*V
}

// get returns the cached value for key, or nil.
func (c *boundedCache[K, V]) get(key K) *V {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[key]
}

// put caches value and returns it. If another goroutine has cached a value for key in the meantime, put returns that
// value instead.
func (c *boundedCache[K, V]) put(key K, value *V) *V {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cached := c.entries[key]; cached != nil {
		return cached
	}
	if c.entries == nil || len(c.entries) >= c.maxEntries {
		c.entries = make(map[K]*V)
	}
	c.entries[key] = value
	return value
}

// CompileCached returns the compiled form of a job's schedule. If the schedule cannot be compiled, the result is never
// due and its Err method returns the reason.
func CompileCached(s *saltpeter.Schedule) *Schedule {
	key := *s
	key.Written = "" // redundant with the other fields
	if cached := scheduleCache.get(key); cached != nil {
		return cached
	}
	return scheduleCache.put(key, compileJobSchedule(&key))
}

func compileJobSchedule(s *saltpeter.Schedule) *Schedule {
	loc, err := LoadLocation(s.Timezone)
	if err != nil {
		return invalidSchedule(err)
	}
	fields := Fields{Sec: s.Sec, Min: s.Min, Hour: s.Hour, Dom: s.Dom, Mon: s.Mon, Dow: s.Dow, Year: s.Year}
	compiled, err := Compile(fields, Options{Location: loc, Or: s.MatchAny, Every: s.Every, Except: s.Except})
	if err != nil {
		return invalidSchedule(err)
	}
	return compiled
}

// invalidSchedule returns a Schedule that is never due and whose Err method returns err.
func invalidSchedule(err error) *Schedule {
	return &Schedule{err: err, loc: time.UTC, lastWallSecond: math.MinInt64 / 2}
}

// Err returns the reason why the schedule could not be compiled, or nil.
func (s *Schedule) Err() error { return s.err }

// parseDatesCached is like ParseCalendars, but caches the result because many jobs share the same text.
func parseDatesCached(text string) (*Calendars, error) {
	if d := datesCache.get(text); d != nil {
		return d, nil
	}
	d, err := ParseCalendars(text)
	if err != nil {
		return nil, err
	}
	return datesCache.put(text, d), nil
}
