package cronexpr

import (
	"fmt"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// checkAllZoneChanges makes the zone tests cover every offset change of every zone instead of a sample.
var checkAllZoneChanges = os.Getenv("SALTPETER_CRON_DEEP") != ""

// mustReadZoneNames returns the names of all time zones except the artificial "Factory" zone.
func mustReadZoneNames(t testing.TB) []string {
	t.Helper()
	data, err := os.ReadFile("testdata/zones.txt")
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(strings.Fields(string(data)), func(name string) bool { return name == "Factory" })
}

// offsetChanges returns the periods from 1970 to 2099 that start with a change of loc's UTC offset.
func offsetChanges(t testing.TB, loc *time.Location) (changes []utcOffsetPeriod) {
	t.Helper()
	end := epochDayOfMonthStart(2100, 1) * daySeconds
	for unix := int64(-maxOffsetDiff); unix < end; {
		period := utcOffsetPeriodAt(loc, unix)
		if period.start > unix || period.end <= unix || period.offset != utcOffsetSecondsAt(loc, unix) {
			t.Fatalf("%s: period at %d = %+v, want it to contain that time and have its offset", loc, unix, period)
		}
		if period.start == unix && period.offset != period.prevOffset {
			changes = append(changes, period)
		}
		unix = period.end
		if unix == math.MaxInt64 {
			break
		}
	}
	return changes
}

// TestZoneChangesAreFarApart checks an assumption behind utcOffsetPeriod: consecutive offset changes of a zone are more
// than twice maxClockShift apart.
func TestZoneChangesAreFarApart(t *testing.T) {
	for _, name := range mustReadZoneNames(t) {
		changes := offsetChanges(t, mustLoadLocation(t, name))
		for i := 1; i < len(changes); i++ {
			if changes[i].start-changes[i-1].start <= 2*maxClockShift {
				t.Errorf("%s: offset changes at %d and %d, want them more than 2*maxClockShift apart",
					name, changes[i-1].start, changes[i].start)
			}
		}
	}
}

// TestClockChangesInEveryZone compares the scheduled times around each zone's offset changes with referenceDue, second
// by second.
func TestClockChangesInEveryZone(t *testing.T) {
	checked := 0
	for _, name := range mustReadZoneNames(t) {
		loc := mustLoadLocation(t, name)
		h := fnv.New64a()
		h.Write([]byte(name))
		rng := rand.New(rand.NewPCG(h.Sum64(), 1))
		changes := offsetChanges(t, loc)
		rng.Shuffle(len(changes), func(i, j int) { changes[i], changes[j] = changes[j], changes[i] })
		if !checkAllZoneChanges {
			changes = changes[:min(len(changes), 2)]
		}
		for _, period := range changes {
			for range testenv.Seeds(1, 4) {
				assertDueAroundChange(t, loc, period, randomExprNearChange(rng, period))
				checked++
			}
		}
	}
	t.Logf("%d schedules compared around changes", checked)
}

// randomExprNearChange returns a random expression that is likely to be due near the start of period.
func randomExprNearChange(rng *rand.Rand, period utcOffsetPeriod) string {
	wall := period.start + min(period.prevOffset, period.offset)
	hour := int(wall/3600%24+24) % 24
	pick := func(texts ...string) string { return texts[rng.IntN(len(texts))] }
	sec := pick("0", "0", "0", "*/20", "0,30", "7")
	minute := pick("0", "30", "0,30", "*/15", "10-50/10", "0/20", "59", "*")
	hours := pick("*", "*/2", "0-23", fmt.Sprint(hour), fmt.Sprint(hour), fmt.Sprintf("%d,%d", hour, (hour+1)%24),
		"0/1", "23,0,1")
	dom := pick("*", "*", "*", "L", fmt.Sprint(dateFromEpochDay(max(wall, 0)/daySeconds).day))
	return strings.Join([]string{sec, minute, hours, dom, "*", "*", "*"}, " ")
}

// assertDueAroundChange compares NextUnix and Due with referenceDue for several hours before and after the start of
// period.
func assertDueAroundChange(t *testing.T, loc *time.Location, period utcOffsetPeriod, expr string) {
	t.Helper()
	s := mustCompile(t, expr, Options{Location: loc})
	before, after := int64(4*3600), int64(5*3600)
	first := period.start - before
	offsets := make([]int64, before+after)
	for i := range offsets {
		offsets[i] = period.prevOffset
		if first+int64(i) >= period.start {
			offsets[i] = period.offset
		}
	}
	for i := 0; i < len(offsets); i += 900 {
		if unix := first + int64(i); utcOffsetSecondsAt(loc, unix) != offsets[i] {
			t.Fatalf("%s: unexpected second offset change near %d", loc, period.start)
		}
	}
	next, ok := s.NextUnix(first - 1)
	for i, offset := range offsets {
		unix := first + int64(i)
		want := referenceDue(s, period, unix, offset)
		if got := s.Due(unix); got != want {
			t.Fatalf("%q in %s: due at %v is %v, want %v (change %+v)",
				expr, loc, time.Unix(unix, 0).In(loc), got, want, period)
		}
		if want != (ok && next == unix) {
			t.Fatalf("%q in %s: at %v due = %v, which disagrees with next = %v",
				expr, loc, time.Unix(unix, 0).In(loc), want, time.Unix(next, 0).In(loc))
		}
		if want {
			next, ok = s.NextUnix(unix)
		}
	}
}

// referenceDue is a literal implementation of the rules documented on utcOffsetPeriod, for the change at the start of
// period.
func referenceDue(s *Schedule, period utcOffsetPeriod, unix, offset int64) bool {
	texts := s.fields.texts()
	interval := texts[0][0] == '*' || texts[1][0] == '*' || texts[2][0] == '*'
	shift := period.offset - period.prevOffset
	if interval || max(shift, -shift) > 3*3600 {
		return s.matchesLocalTime(unix + offset)
	}
	if unix == period.start {
		for wall := unix + period.prevOffset; wall < unix+period.offset; wall++ {
			if s.matchesLocalTime(wall) {
				return true
			}
		}
	}
	if wall := unix + offset; unix >= period.start && wall < period.start+period.prevOffset {
		return false
	}
	return s.matchesLocalTime(unix + offset)
}

// TestNextBeyondZoneTable covers the last day of leap years beyond the zone's transition table, for which the time
// package returns a period end in the past.
func TestNextBeyondZoneTable(t *testing.T) {
	s := mustCompile(t, "0 0 12 * * * *", Options{Location: mustLoadLocation(t, "Europe/Bucharest")})
	at := mustParseTime(t, "2038-06-01T00:00:00Z")
	days := 0
	for ; at.Year() < maxYear; days++ {
		next, ok := s.Next(at)
		if !ok || next.Hour() != 12 || next.Sub(at) > 26*time.Hour {
			t.Fatalf("next after %v = %v, %v, want hour 12 within 26 hours", at, next, ok)
		}
		at = next
	}
	if want := int(epochDayOfMonthStart(2099, 1)-epochDayOfMonthStart(2038, 6)) + 1; days != want {
		t.Errorf("%d days, want %d", days, want)
	}
}

// Samoa went from December 29 to December 31, 2011. No schedule runs on the 30th, not even a fixed-time schedule.
func TestNextOmitsDateSkippedByZone(t *testing.T) {
	loc := mustLoadLocation(t, "Pacific/Apia")
	s := mustCompile(t, "0 0 12 29-31 12 * 2011", Options{Location: loc})
	var got []string
	for at := mustParseTime(t, "2011-12-01T00:00:00Z"); ; {
		next, ok := s.Next(at)
		if !ok {
			break
		}
		got, at = append(got, next.Format("01-02 15:04")), next
	}
	if want := []string{"12-29 12:00", "12-31 12:00"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
