package cronexpr

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/adhocore/gronx"
	"pgregory.net/rapid"
)

// itemPair is one item written in this package's syntax and in gronx's. If gronx cannot express the item, matchesDay is
// set instead.
type itemPair struct {
	ours, gronx string
	matchesDay  func(at time.Time) bool
}

// genItemPairs returns a generator for the list of items in one field.
func genItemPairs(spec *fieldSpec) *rapid.Generator[[]itemPair] {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) itemPair { return genItemPair(t, spec) }), 1, 3)
}

func genItemPair(t *rapid.T, spec *fieldSpec) itemPair {
	forms := []string{"any", "value", "range", "step", "from", "rangestep"}
	switch spec.pos {
	case posDom:
		forms = append(forms, "L", "Z", "Zrange", "W")
	case posDow:
		forms = append(forms, "L", "Lrange", "nL", "nth", "tosunday", "name")
	case 4:
		forms = append(forms, "name")
	}
	a := rapid.IntRange(spec.min, spec.max).Draw(t, "a")
	b := rapid.IntRange(a, spec.max).Draw(t, "b")
	same := func(text string) itemPair { return itemPair{ours: text, gronx: text} }
	switch form := rapid.SampledFrom(forms).Draw(t, "form"); form {
	case "value":
		return same(fmt.Sprint(a))
	case "range", "rangestep", "step", "from":
		return genSpan(t, spec, form, a, b)
	case "name":
		i := rapid.IntRange(0, len(spec.names)-1).Draw(t, "name")
		return itemPair{
			ours: strings.ToUpper(spec.names[i][:1]) + spec.names[i][1:], gronx: fmt.Sprint(spec.firstNameValue + i),
		}
	case "L":
		if spec.pos == posDom {
			return same("L")
		}
		return itemPair{ours: fmt.Sprintf("l%d", a), gronx: fmt.Sprintf("%dL", a)}
	case "Z", "Zrange":
		return genBeforeLast(t)
	case "W":
		return same(fmt.Sprintf("%dW", a))
	case "Lrange":
		var days []string
		for d := max(a, 1); d <= max(b, 1); d++ {
			days = append(days, fmt.Sprintf("%dL", d))
		}
		return itemPair{ours: fmt.Sprintf("L%d-%d", max(a, 1), max(b, 1)), gronx: strings.Join(days, ",")}
	case "nL":
		return same(fmt.Sprintf("%dL", a))
	case "nth":
		return same(fmt.Sprintf("%d#%d", a, rapid.IntRange(1, 5).Draw(t, "k")))
	case "tosunday":
		return itemPair{ours: fmt.Sprintf("%d-0", max(a, 1)), gronx: fmt.Sprintf("%d-7", max(a, 1))}
	}
	return same("*")
}

func genSpan(t *rapid.T, spec *fieldSpec, form string, a, b int) itemPair {
	if form == "range" {
		if spec.pos == posDow {
			b = max(b, 1)
		}
		return itemPair{ours: fmt.Sprintf("%02d-%02d", a, b), gronx: fmt.Sprintf("%d-%d", a, b)}
	}
	if form == "step" {
		n := rapid.IntRange(1, spec.max-spec.min).Draw(t, "n")
		if spec.pos == 6 {
			return itemPair{ours: fmt.Sprintf("*/%d", n), gronx: fmt.Sprintf("1970-2099/%d", n)}
		}
		return itemPair{ours: fmt.Sprintf("*/%d", n), gronx: fmt.Sprintf("*/%d", n)}
	}
	if a >= spec.max {
		a = spec.max - 1
		b = spec.max
	}
	n := rapid.IntRange(1, spec.max-a).Draw(t, "n")
	if form == "from" {
		return itemPair{ours: fmt.Sprintf("%d/%d", a, n), gronx: fmt.Sprintf("%d-%d/%d", a, spec.wildcardMax, n)}
	}
	if spec.pos == posDow {
		b = max(b, 1)
	}
	return itemPair{ours: fmt.Sprintf("%d-%d/%d", a, b, n), gronx: fmt.Sprintf("%d-%d/%d", a, b, n)}
}

func genBeforeLast(t *rapid.T) itemPair {
	a := rapid.IntRange(0, maxDaysBeforeLast).Draw(t, "from")
	b := rapid.IntRange(a, maxDaysBeforeLast).Draw(t, "to")
	text := fmt.Sprintf("Z%d-%d", a, b)
	if a == b {
		text = fmt.Sprintf("z%d", a)
	}
	return itemPair{ours: text, matchesDay: func(at time.Time) bool {
		left := monthLen(at.Year(), int(at.Month())) - at.Day()
		return left >= a && left <= b
	}}
}

// generatedSchedule is a random schedule together with the gronx equivalent of each item.
type generatedSchedule struct {
	fields Fields
	pairs  [7][]itemPair
}

func genSchedule(t *rapid.T) generatedSchedule {
	var d generatedSchedule
	var texts [7]string
	for i := range fieldSpecs {
		d.pairs[i] = genItemPairs(&fieldSpecs[i]).Draw(t, fieldSpecs[i].name)
		if i == 6 && rapid.Bool().Draw(t, "everyYear") {
			d.pairs[i] = []itemPair{{ours: "*", gronx: "*"}}
		}
		var ours []string
		for _, pair := range d.pairs[i] {
			ours = append(ours, pair.ours)
		}
		texts[i] = strings.Join(ours, ",")
	}
	d.fields = Fields{texts[0], texts[1], texts[2], texts[3], texts[4], texts[5], texts[6]}
	return d
}

// matches reports whether gronx considers the field at pos to match the UTC time at.
func (d generatedSchedule) matches(t *rapid.T, pos int, at time.Time) bool {
	checker := gronx.SegmentChecker{}
	checker.SetRef(at)
	for _, pair := range d.pairs[pos] {
		if pair.matchesDay != nil {
			if pair.matchesDay(at) {
				return true
			}
			continue
		}
		for item := range strings.SplitSeq(pair.gronx, ",") {
			due, err := checker.CheckDue(item, pos)
			if err != nil {
				t.Fatalf("gronx rejects %q: %v", pair.gronx, err)
			}
			if due {
				return true
			}
		}
	}
	return false
}

// due reports whether gronx considers each field to match at. The day fields are combined by this package's rule.
func (d generatedSchedule) due(t *rapid.T, at time.Time, or bool) bool {
	for _, pos := range []int{0, 1, 2, 4, 6} {
		if !d.matches(t, pos, at) {
			return false
		}
	}
	dom, dow := d.matches(t, posDom, at), d.matches(t, posDow, at)
	if or && d.fields.Dom[0] != '*' && d.fields.Dow[0] != '*' {
		return dom || dow
	}
	return dom && dow
}

func genUnixTime(t *rapid.T, name string) int64 {
	return rapid.Int64Range(-2*daySeconds, epochDayOfMonthStart(2100, 1)*daySeconds+2*daySeconds).Draw(t, name)
}

// TestCompileMatchesGronx compares random schedules with gronx in UTC. It checks every second, minute and hour value,
// 150 consecutive days, and the results of NextUnix.
func TestCompileMatchesGronx(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d, or := genSchedule(t), rapid.Bool().Draw(t, "or")
		s, err := Compile(d.fields, Options{DayMatchOr: or})
		if err != nil {
			t.Fatalf("%+v: %v", d.fields, err)
		}
		for v := range 60 {
			at := time.Date(2024, 1, 1, v%24, v, v, 0, time.UTC)
			if got, want := s.sec>>v&1 != 0, d.matches(t, 0, at); got != want {
				t.Fatalf("sec %d: match = %v, want %v as in gronx", v, got, want)
			}
			if got, want := s.min>>v&1 != 0, d.matches(t, 1, at); got != want {
				t.Fatalf("min %d: match = %v, want %v as in gronx", v, got, want)
			}
			if got, want := s.hour>>(v%24)&1 != 0, d.matches(t, 2, at); got != want {
				t.Fatalf("hour %d: match = %v, want %v as in gronx", v%24, got, want)
			}
		}
		after := genUnixTime(t, "after")
		timeOfDay := int64(s.nextTimeOfDay(0))
		for day := max(0, after/daySeconds); day < after/daySeconds+150; day++ {
			at := time.Unix(day*daySeconds+timeOfDay, 0).UTC()
			if at.Year() > maxYear {
				break
			}
			if got, want := s.Due(at.Unix()), d.due(t, at, or); got != want {
				t.Fatalf("%+v or=%v: Due(%v) = %v, want %v as in gronx", d.fields, or, at, got, want)
			}
		}
		for range 5 {
			next, ok := s.NextUnix(after)
			if !ok {
				break
			}
			if at := time.Unix(next, 0).UTC(); !d.due(t, at, or) {
				t.Fatalf("%+v or=%v: next = %v, which is not due according to gronx", d.fields, or, at)
			}
			after = next
		}
	})
}

// TestNextUnixReturnsFirstDueTime checks in random time zones that the result of NextUnix is later than its argument,
// is due, and is the first such time.
func TestNextUnixReturnsFirstDueTime(t *testing.T) {
	zones := mustReadZoneNames(t)
	rapid.Check(t, func(t *rapid.T) {
		d, or := genSchedule(t), rapid.Bool().Draw(t, "or")
		zone := rapid.SampledFrom(zones).Draw(t, "zone")
		loc, err := LoadLocation(zone)
		if err != nil {
			t.Fatal(err)
		}
		s, err := Compile(d.fields, Options{Location: loc, DayMatchOr: or})
		if err != nil {
			t.Fatalf("%+v: %v", d.fields, err)
		}
		after := genUnixTime(t, "after")
		next, ok := s.NextUnix(after)
		if ok && (next <= after || !s.Due(next)) {
			t.Fatalf("%+v %s: next after %d = %d (due %v), want a later time that is due",
				d.fields, zone, after, next, s.Due(next))
		}
		end := next
		if !ok {
			end = epochDayOfMonthStart(2101, 1) * daySeconds
		}
		for unix := after + 1; unix < min(end, after+4000); unix++ {
			if s.Due(unix) {
				t.Fatalf("%+v %s: next after %d = %d, but the earlier time %d is due",
					d.fields, zone, after, next, unix)
			}
		}
		if end-1 <= after {
			return
		}
		for range 20 {
			unix := rapid.Int64Range(after, end-1).Draw(t, "between")
			if again, okAgain := s.NextUnix(unix); (again != next && ok) || okAgain != ok {
				t.Fatalf("%+v %s: next after %d = %d, %v, but after %d = %d, %v; want the same",
					d.fields, zone, after, next, ok, unix, again, okAgain)
			}
		}
	})
}

// TestNextMatchesGronx compares Next with gronx's own search in UTC. gronx ORs the day fields, like Vixie cron.
func TestNextMatchesGronx(t *testing.T) {
	exprs := []string{
		"* * * * * *", "*/10 * * * * *", "0 */7 * * * *", "0 0 2 * * *", "0 30 4 * * 1", "0 0 9-17 * * 1-5",
		"0 0 0 13 * 5", "0 0 0 1,15 * 3", "0 15 10 L * *", "0 15 10 * * 5L", "0 0 12 15W * *", "0 0 0 * * 3#2",
		"0 5 4 29 2 *", "30 0 0 */2 * 1", "0 0 0 1 */3 *", "59 59 23 31 12 *", "0 0 0 31 * 0",
		"5-50/15 1/20 */5 * 2-11/3 0-6/2",
	}
	start := time.Date(2026, 11, 23, 5, 0, 0, 0, time.UTC)
	for _, expr := range exprs {
		_, s, err := Parse(expr, Options{DayMatchOr: true})
		if err != nil {
			t.Fatalf("%q: %v", expr, err)
		}
		for at, i := start, 0; i < 200; i++ {
			want, err := gronx.NextTickAfter(expr, at, false)
			if err != nil || !want.After(at) {
				t.Fatalf("gronx finds no next time for %q after %v: %v, %v", expr, at, want, err)
			}
			if want.Year() > maxYear {
				break
			}
			got, ok := s.Next(at)
			if !ok || !got.Equal(want) {
				t.Fatalf("%q: next after %v = %v, %v, want %v as in gronx", expr, at, got, ok, want)
			}
			at = got
		}
	}
}
