package cronexpr

import (
	"fmt"
	"strconv"
	"time"

	"github.com/adhocore/gronx"
)

// compileFieldsToBitSets compiles the parsed fields into the schedule's bit sets. It also cross-checks them with the
// gronx cron library.
func (s *Schedule) compileFieldsToBitSets(items [7][]fieldItem, eitherDay bool) Errors {
	s.sec = matchingValueBits(&fieldSpecs[0], items[0])[0]
	s.min = matchingValueBits(&fieldSpecs[1], items[1])[0]
	s.hour = uint32(matchingValueBits(&fieldSpecs[2], items[2])[0])
	s.mon = uint16(matchingValueBits(&fieldSpecs[4], items[4])[0] << 1)
	s.years = matchingValueBits(&fieldSpecs[6], items[6])
	eitherDay = s.combinesDayFieldsWithOr(eitherDay)
	for i := range s.days {
		for firstWeekday := range s.days[i] {
			dom := matchingDayBits(items[posDom], false, 28+i, firstWeekday, 0)
			dow := matchingDayBits(items[posDow], true, 28+i, firstWeekday, 0)
			s.days[i][firstWeekday] = combineDayFieldBits(dom, dow, eitherDay)
		}
	}
	return crossCheckWithGronxParser(items)
}

// combinesDayFieldsWithOr reports whether the schedule means "day of month OR day of week", as opposed to AND.
// orRequested is the value of Options.Or.
func (s *Schedule) combinesDayFieldsWithOr(orRequested bool) bool {
	return orRequested && !startsWithWildcard(s.fields.Dom) && !startsWithWildcard(s.fields.Dow)
}

// matchingValueBits returns a bit set of the values that a field's items match. Bit 0 stands for the field's minimum.
// The day-of-month and day-of-week fields use matchingDayBits instead.
func matchingValueBits(spec *fieldSpec, items []fieldItem) (set [3]uint64) {
	for _, it := range items {
		if it.kind == kindAny {
			it.lo = spec.min
			it.hi = spec.max
			it.step = 1
		}
		for v := it.lo; v <= it.hi; v += it.step {
			bit := v - spec.min
			set[bit>>6] |= 1 << (bit & 63)
		}
	}
	return set
}

// matchingDayBits returns the days of a month that a day-of-month or day-of-week field matches, with bit d set for day
// d. firstWeekday is the weekday on which the month starts. excludedDays has a bit for each day that doesn't count as a
// working day.
func matchingDayBits(items []fieldItem, isDow bool, monthLength, firstWeekday int, excludedDays uint32) (set uint32) {
	monthMask := uint32(1<<(monthLength+1) - 2)
	for _, it := range items {
		switch it.kind {
		case kindAny:
			set |= monthMask
		case kindSpan:
			for v := it.lo; v <= it.hi; v += it.step {
				if isDow {
					set |= everyWeekBits << firstDateOfWeekdayInMonth(v, firstWeekday)
				} else {
					set |= 1 << v
				}
			}
		case kindLast:
			set |= 1 << monthLength
		case kindBeforeLast:
			set |= (1<<(monthLength-it.lo+1) - 1) &^ (1<<(monthLength-it.hi) - 1)
		case kindNearestWorkday:
			set |= 1 << nearestWorkday(it.lo, monthLength, firstWeekday, excludedDays)
		case kindLastWorkday:
			set |= 1 << lastWorkday(monthLength, firstWeekday, excludedDays)
		case kindLastDow:
			for v := it.lo; v <= it.hi; v++ {
				day := firstDateOfWeekdayInMonth(v, firstWeekday)
				set |= 1 << (day + (monthLength-day)/7*7)
			}
		case kindNthDow:
			set |= 1 << (firstDateOfWeekdayInMonth(it.lo, firstWeekday) + 7*(it.hi-1))
		}
	}
	return set & monthMask
}

// everyWeekBits is the bit set of days 0, 7, 14, 21 and 28.
const everyWeekBits = 1 | 1<<7 | 1<<14 | 1<<21 | 1<<28

// firstDateOfWeekdayInMonth returns the day of the month (1 to 7) on which the given weekday first occurs.
func firstDateOfWeekdayInMonth(weekday, monthStartWeekday int) int {
	return 1 + (weekday-monthStartWeekday+7)%7
}

// nearestWorkday returns the working day that is closest to targetDay within the same month, preferring the earlier of
// two. It returns 0 if the month doesn't contain targetDay or has no working day.
func nearestWorkday(targetDay, monthLength, firstWeekday int, excluded uint32) int {
	if targetDay > monthLength {
		return 0
	}
	for distance := range monthLength {
		if isWorkday(targetDay-distance, monthLength, firstWeekday, excluded) {
			return targetDay - distance
		}
		if isWorkday(targetDay+distance, monthLength, firstWeekday, excluded) {
			return targetDay + distance
		}
	}
	return 0
}

// lastWorkday returns the last working day of a month, or 0 if there is none.
func lastWorkday(monthLength, firstWeekday int, excluded uint32) int {
	day := monthLength
	for day > 0 && !isWorkday(day, monthLength, firstWeekday, excluded) {
		day--
	}
	return day
}

// isWorkday reports whether the given day exists in the month, falls on Monday to Friday, and is not in the bit set
// excludedDays.
func isWorkday(day, monthLength, firstWeekday int, excludedDays uint32) bool {
	dow := (firstWeekday + day - 1 + 7) % 7
	return day >= 1 && day <= monthLength && dow > 0 && dow < 6 && excludedDays>>day&1 == 0
}

// crossCheckWithGronxParser cross-checks each item with a second parser, the gronx cron library. A schedule is
// unreliable if the two parsers disagree.
func crossCheckWithGronxParser(items [7][]fieldItem) (errs Errors) {
	var checker gronx.SegmentChecker
	checker.SetRef(time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC))
	for pos, list := range items {
		// Check one item at a time, because gronx stops parsing a list at the first item that is due.
		for _, it := range list {
			// gronx lacks the forms Zn (days before the month's end) and LW (last working day).
			if it.kind == kindBeforeLast || it.kind == kindLastWorkday {
				continue
			}
			if _, err := checker.CheckDue(it.formatForGronxParser(), pos); err != nil {
				errs = append(errs, FieldError{
					Field:  fieldSpecs[pos].name,
					Offset: it.offset,
					Len:    len(it.text),
					Text:   it.text,
					Msg:    "the meaning is unclear: " + err.Error(),
					Hint:   "write the values as a list",
				})
			}
		}
	}
	return errs
}

// formatForGronxParser formats the item for the gronx cron library. It writes both ends of every range, because
// `N/step` has no upper bound in gronx.
func (it fieldItem) formatForGronxParser() string {
	switch {
	case it.kind == kindAny:
		return "*"
	case it.kind == kindLast:
		return "L"
	case it.kind == kindNearestWorkday:
		return strconv.Itoa(it.lo) + "W"
	case it.kind == kindNthDow:
		return fmt.Sprintf("%d#%d", it.lo, it.hi)
	case it.kind == kindLastDow:
		// gronx has no range form, so check only the first weekday.
		return strconv.Itoa(it.lo) + "L"
	case it.lo == it.hi:
		return strconv.Itoa(it.lo)
	}
	return addStepSuffix(formatRange(it.lo, it.hi), it.step)
}
