package cronexpr

import (
	"fmt"
	"strconv"
	"time"

	"github.com/adhocore/gronx"
)

// buildBitSets compiles the parsed fields into the schedule's bit sets, and validates the items with gronx.
func (s *Schedule) buildBitSets(items [7][]item, or bool) Errors {
	s.sec = valueBits(&fieldSpecs[0], items[0])[0]
	s.min = valueBits(&fieldSpecs[1], items[1])[0]
	s.hour = uint32(valueBits(&fieldSpecs[2], items[2])[0])
	s.mon = uint16(valueBits(&fieldSpecs[4], items[4])[0] << 1)
	s.years = valueBits(&fieldSpecs[6], items[6])
	or = s.matchesEitherDay(or)
	for i := range s.days {
		for firstWeekday := range s.days[i] {
			dom := dayBits(items[posDom], false, 28+i, firstWeekday, 0)
			dow := dayBits(items[posDow], true, 28+i, firstWeekday, 0)
			s.days[i][firstWeekday] = combineDays(dom, dow, or)
		}
	}
	return validateWithGronx(items)
}

// matchesEitherDay reports whether a day needs to match only one of the dom and dow fields. or is Options.Or.
func (s *Schedule) matchesEitherDay(or bool) bool {
	return or && !startsWithWildcard(s.fields.Dom) && !startsWithWildcard(s.fields.Dow)
}

// valueBits returns the values that match items as a bit set, in which bit 0 is the field's minimum. It is not used for
// the dom and dow fields.
func valueBits(spec *fieldSpec, items []item) (set [3]uint64) {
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

// dayBits returns the days of a month that match items as a bit set, in which bit d is day d. The month is described by
// its length and the weekday of its first day. Days in the bit set excluded do not count as working days.
func dayBits(items []item, isDow bool, monthLength, firstWeekday int, excluded uint32) (set uint32) {
	monthMask := uint32(1<<(monthLength+1) - 2)
	for _, it := range items {
		switch it.kind {
		case kindAny:
			set |= monthMask
		case kindSpan:
			for v := it.lo; v <= it.hi; v += it.step {
				if isDow {
					set |= everyWeekBits << firstDayOnWeekday(v, firstWeekday)
				} else {
					set |= 1 << v
				}
			}
		case kindLast:
			set |= 1 << monthLength
		case kindBeforeLast:
			set |= (1<<(monthLength-it.lo+1) - 1) &^ (1<<(monthLength-it.hi) - 1)
		case kindNearestWorkday:
			set |= 1 << nearestWorkday(it.lo, monthLength, firstWeekday, excluded)
		case kindLastWorkday:
			set |= 1 << lastWorkday(monthLength, firstWeekday, excluded)
		case kindLastDow:
			for v := it.lo; v <= it.hi; v++ {
				day := firstDayOnWeekday(v, firstWeekday)
				set |= 1 << (day + (monthLength-day)/7*7)
			}
		case kindNthDow:
			set |= 1 << (firstDayOnWeekday(it.lo, firstWeekday) + 7*(it.hi-1))
		}
	}
	return set & monthMask
}

// everyWeekBits is the bit set of day 0 and the days that are whole weeks after it.
const everyWeekBits = 1 | 1<<7 | 1<<14 | 1<<21 | 1<<28

// firstDayOnWeekday returns the first day of a month that falls on weekday. The month starts on firstWeekday.
func firstDayOnWeekday(weekday, firstWeekday int) int { return 1 + (weekday-firstWeekday+7)%7 }

// nearestWorkday returns the working day in the same month that is closest to day, preferring the earlier of two. It
// returns 0 if the month is shorter than day or has no working day.
func nearestWorkday(day, monthLength, firstWeekday int, excluded uint32) int {
	if day > monthLength {
		return 0
	}
	for distance := range monthLength {
		if isWorkday(day-distance, monthLength, firstWeekday, excluded) {
			return day - distance
		}
		if isWorkday(day+distance, monthLength, firstWeekday, excluded) {
			return day + distance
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

// isWorkday reports whether day is in the month, falls on Monday to Friday, and is not in the bit set excluded.
func isWorkday(day, monthLength, firstWeekday int, excluded uint32) bool {
	dow := (firstWeekday + day - 1 + 7) % 7
	return day >= 1 && day <= monthLength && dow > 0 && dow < 6 && excluded>>day&1 == 0
}

// validateWithGronx checks that gronx also accepts each item, because a schedule that two parsers read differently is
// not reliable. It skips Zn and LW, which gronx does not support. Items are checked one at a time, because gronx stops
// parsing a list at the first item that is due.
func validateWithGronx(items [7][]item) (errs Errors) {
	var checker gronx.SegmentChecker
	checker.SetRef(time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC))
	for pos, list := range items {
		for _, it := range list {
			if it.kind == kindBeforeLast || it.kind == kindLastWorkday {
				continue
			}
			if _, err := checker.CheckDue(it.gronxSyntax(), pos); err != nil {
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

// gronxSyntax formats the item for gronx. A span is always written with both ends, because `N/step` has no upper bound
// in gronx.
func (it item) gronxSyntax() string {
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
	return withStep(formatRange(it.lo, it.hi), it.step)
}
