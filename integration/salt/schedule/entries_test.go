//go:build system

package schedule

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

// period is the beginning of the simulated weeks in one zone. It is far in the future, so that the results don't depend
// on the real date. A clock change, if any, comes on the fourth day.
type period struct{ zone, firstDay string }

var periods = []period{
	{"UTC", "2060-02-19"},
	{"Asia/Kolkata", "2060-12-23"},
	{"Europe/Zurich", "2060-03-25"},
	{"Europe/Zurich", "2060-10-28"},
	{"America/New_York", "2060-03-11"},
	{"America/New_York", "2060-11-04"},
}

// In these keys, DAYn stands for the nth day of the period. Keys after "|" belong to the whole schedule.
var (
	intervalKeys = []string{
		"seconds: 10", "seconds: 45", "seconds: 90", "seconds: 3600", "seconds: 2592000", "minutes: 010",
		"minutes: 15", "minutes: '30'", "minutes: 50", "minutes: 30, seconds: 1800", "hours: 1.5", "hours: 2",
		"hours: 4", "hours: 5", "hours: 12", "hours: 23", "hours: 36", "days: 1", "days: 3", "days: 7, hours: 1",
		"minutes: 20, when: '3:00am'", "hours: 6, cron: '0 1 * * *'", "hours: 8, once: 'DAY2T10:00:00'",
	}
	fixedTimeKeys = []string{
		"cron: '0 * * * *'", "cron: '*/20 * * * *'", "cron: '30 2 * * *'", "cron: '0,30 1,2 * * *'",
		"cron: '*/10 2 * * *'", "cron: '0 */2 * * *'", "cron: '5/20 8-18/2 * * mon-fri'", "cron: '*/45 23 * * SAT-sun'",
		"cron: '0 3 */2 * 1'", "cron: '0 12 1 * */2'", "cron: '0 3 1-31 * 1'", "cron: '0 3 1-31 * */3'",
		"cron: '0 3 */5 * 0-6'", "cron: '0 3 5 * 1-7'", "cron: '0 3 */1 * 1'", "cron: '15 10 1,15 * 5'",
		"cron: '0 18 L * *'", "cron: '0 18 2,L * 3'", "cron: '0 9 * * 5#1'", "cron: '0 9 * * L5'",
		"cron: '0 3 * * 0 30'", "cron: '0 12 * * * */20'", "cron: '0 4 2/10 1,3-4,oct-dec *'", "cron: '@daily'",
		"cron: '@weekly'", "cron: '00 07 * * 5-7'",
		"when: '5:00pm'", "when: 03:00", "when: '2:30am'", "when: '1:30 AM'", "when: 12am", "when: '23:59:30'",
		"when: ['8:00am', '5:00pm']", "when: ['2:15am', '10:45', '8pm']", "when: 'Monday 17:30'",
		"when: ['Monday 5:00pm', 'Tue 3:00pm', 'friday 5:00pm', 'Sun 2:30am']", "when: 'DAY3 10:00'",
		"when: ['DAY2 20:00', 'DAY9 8:00am', 'Sat 6am']",
		"once: 'DAY3T10:20:30'", "once: DAY4T02:30:00", "once: 'DAY9 8 PM', once_fmt: '%Y-%m-%d %I %p'",
		"once: 'DAY9 10:00', once_fmt: '%Y-%d-%m %H:%M'",
	}
	filterKeys = []string{
		"range: {start: '8:00am', end: '5:00pm'}", "range: {start: '9:30', end: '16:45'}",
		"range: {start: 2am, end: 4am}", "range: {start: 8am, end: 5pm, invert: yes}",
		"skip_during_range: {start: '9:00am', end: '5:00pm'}", "skip_during_range: {start: '0:00', end: '6:10'}",
		"| skip_during_range: {start: 9am, end: 5pm}",
		"skip_during_range: {start: 1pm, end: 2pm} | skip_during_range: {start: 9am, end: 5pm}",
		"skip_during_range: null | skip_during_range: {start: 9am, end: 5pm}",
		"skip_during_range: {start: 9am, end: 5pm, invert: true}",
		"range: {start: 8am, end: 5pm}, skip_during_range: {start: 11am, end: 1pm}",
		"after: DAY3", "after: 'DAY2 12:00'", "after: '12/31/2015 11:59pm'", "after: 6pm",
		"until: DAY5", "until: 'DAY3 11:59pm'", "until: 'DAY3 12:00'", "until: 11am",
		"after: DAY2, until: DAY3", "until: DAY6, range: {start: 8am, end: 5pm}",
	}
	splayKeys = []string{
		"splay: 60", "splay: 900", "splay: 7200", "splay: {start: 10, end: 90}", "splay: {start: 1800, end: 3600}",
		"splay: {start: 600, end: 600}", "| splay: 300", "splay: 0 | splay: 300", "splay: 120 | splay: 300",
	}
	otherKeys = []string{
		"enabled: yes", "enabled: 'False'", "dry_run: no", "run_on_start: true", "run_on_start: off", "maxrunning: 2",
		"| enabled: on",
	}
	// Salt never starts an entry with one of these keys.
	blockingKeys = []string{
		"enabled: no", "enabled: Off", "enabled: 0", "enabled: null", "| enabled: no", "enabled: true | enabled: false",
		"dry_run: True", "until: '2019-06-30 23:59'", "until: soon", "after: 17:00", "range: null",
		"range: {start: 10pm, end: 6am}", "skip_during_range: {start: 10pm, end: 6am}", "range: {start: 8am}",
		"range: {start: 9:00, end: 17:00}", "range: {start: 5pm, end: 8am}, after: 2015-01-01",
		"splay: {start: 90, end: 10}", "splay: '60'", "splay: {end: 10}",
	}
	// Salt runs none of these entries. Some also keep it from reaching the entries after them.
	faultyNeighbors = []string{
		"5", "{function: a.b, when: 17:00}", "{function: a.b, when: 17:00, enabled: no}", "{function: a.b, when: soon}",
		"{function: a.b, minutes: many}", "{function: a.b, minutes: null}", "{function: a.b, cron: '61 * * * *'}",
		"{function: a.b, hours: 1, splay: '60'}", "{function: a.b, cron: '@daily', splay: {start: 9, end: 1}}",
		"{function: a.b, minutes: 1, range: {start: 9:00, end: 17:00}}", "{function: a.b, minutes: 1, until: 17:00}",
		"{function: a.b, minutes: 1, range: {start: 5pm, end: 8am}}", "{function: a.b, when: 17:00, cron: '@daily'}",
	}
	// These entries are invalid for Salt, or the import doesn't support them.
	unusualEntries = []string{
		"when: 17:00", "when: tomorrow", "when: []", "when: 'Tues 5pm'", "when: '2019-01-01 10:00'", "when: '17'",
		"when: 5am, cron: '0 6 * * *'", "once: 'DAY2T10:00:00', when: 5am", "minutes: 5, when: 5am, cron: '0 6 * * *'",
		"once: '2019-01-01T10:00:00'", "once: 'DAY2 10:00:00'", "once: 'DAY2T10:00'", "hours: 0.5", "minutes: null",
		"minutes: '1.5'", "seconds: 1e3", "maxrunning: 1", "cron: '61 * * * *'", "cron: '0 3 30 2 1'",
		"cron: '0 3 * * 5L'", "cron: '0 3 LW * *'", "cron: '0 3 15W * *'", "cron: '0 22-2 * * *'", "cron: never",
		"cron: '0 3 * * 1/2'", "cron: '0 3 5-5 * *'", "cron: '0 3 1 * 5#2'", "cron: '0 3 * * monday'",
		"cron: '0 3 * * 7 30'", "cron: '0 3 * * sat-sun 30'", "cron: '@reboot'",
		"cron: '0 * * * *', skip_explicit: [{time: 'DAY2', time_fmt: '%Y-%m-%d'}]",
		"cron: '0 * * * *', range: {start: 8am, end: 5pm} | skip_function: test.true",
		"cron: '0 * * * *', range: {start: 'DAY2 8:00', end: 'DAY4 8:00'}",
		"cron: '30 */4 * * *', skip_during_range: {start: 8am, end: 5pm}, run_after_skip_range: true",
	}
)

// entry is one generated schedule entry.
type entry struct {
	name   string
	pillar string
	period period
}

// generateEntries returns each kind of time on its own and around both clock changes, each other key with several kinds
// of time, and random combinations.
func generateEntries(seed uint64) (entries []entry) {
	random := rand.New(rand.NewPCG(seed, 0))
	pick := func(lists ...[]string) string {
		list := lists[random.IntN(len(lists))]
		return list[random.IntN(len(list))]
	}
	add := func(p period, keys ...string) {
		entries = append(entries, newEntry(fmt.Sprintf("e%03d", len(entries)), p, keys))
	}
	for i, keys := range fixedTimeKeys {
		add(periods[i%2], keys)
		add(periods[2+i%2*2], keys)
		add(periods[3+i%2*2], keys)
	}
	for _, list := range [][]string{intervalKeys, unusualEntries} {
		for i, keys := range list {
			add(periods[i%2], keys)
		}
	}
	for _, list := range [][]string{filterKeys, splayKeys, otherKeys, blockingKeys} {
		for i, keys := range list {
			for _, times := range []string{"hours: 2", "cron: '0 * * * *'", "when: ['7:00am', '3:00pm']"} {
				add(periods[i%2], times, keys)
			}
		}
	}
	for _, neighbor := range faultyNeighbors {
		add(periods[0], "cron: '0 6 * * *' | neighbor: "+neighbor)
	}
	for range 200 {
		add(periods[random.IntN(len(periods))], pick(intervalKeys, fixedTimeKeys, fixedTimeKeys),
			pick(filterKeys, filterKeys, []string{""}), pick(splayKeys, otherKeys))
	}
	return entries
}

func newEntry(name string, p period, keys []string) entry {
	own := []string{"function: test.ping"}
	var whole []string
	for _, text := range keys {
		ownKeys, wholeKeys, _ := strings.Cut(text, "|")
		if ownKeys != "" {
			own = append(own, strings.TrimSpace(ownKeys))
		}
		if wholeKeys != "" {
			whole = append(whole, strings.TrimSpace(wholeKeys))
		}
	}
	whole = append(whole, name+": {"+strings.Join(own, ", ")+"}")
	pillar := "schedule:\n  " + strings.Join(whole, "\n  ") + "\n"
	firstDay, _ := time.Parse(time.DateOnly, p.firstDay)
	for n := 1; n <= 9; n++ {
		pillar = strings.ReplaceAll(pillar, fmt.Sprint("DAY", n), firstDay.AddDate(0, 0, n-1).Format(time.DateOnly))
	}
	return entry{name: name, pillar: pillar, period: p}
}
