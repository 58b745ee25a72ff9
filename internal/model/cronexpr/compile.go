package cronexpr

// This file compiles a schedule's parsed fields into bit sets. Each field is a list of items: `1-5,L` has the items
// `1-5` and `L`. For most fields, the bit set simply has a bit for each matching value.
// The pos constants, such as posSec, are the positions of the fields.
//
// The day-of-month (dom) and day-of-week (dow) fields are different, because items such as "the last Friday" depend on
// the month. They are compiled together, once for each possible layout of a month: four lengths times seven weekdays.

// monthLayout holds the facts about a month that decide which of its days a schedule matches.
type monthLayout struct {
	length       int    // 28 to 31 days
	firstWeekday int    // the weekday on which the month starts; 0 is Sunday
	excludedDays uint32 // bit d is set if day d doesn't count as a working day, such as a holiday
}

// minMonthLength is the number of days in the shortest month.
const minMonthLength = 28

// compileFieldsToBitSets fills the schedule's bit sets from its seven parsed fields. As a cross-check, it also passes
// each item to the gronx cron library, and returns an error for every item that gronx rejects.
func (s *Schedule) compileFieldsToBitSets(items [7][]fieldItem, orRequested bool) Errors {
	// Only the years need more than the first 64 bits.
	first64Bits := func(pos int) uint64 { return matchingValueBits(&fieldSpecs[pos], items[pos])[0] }
	s.sec = first64Bits(posSec)
	s.min = first64Bits(posMin)
	s.hour = uint32(first64Bits(posHour))
	s.mon = uint16(first64Bits(posMon) << 1) // shifted so that January is bit 1
	s.years = matchingValueBits(&fieldSpecs[posYear], items[posYear])

	matchEither := s.combinesDayFieldsWithOr(orRequested)
	for extraDays := range s.days {
		for firstWeekday := range s.days[extraDays] {
			month := monthLayout{length: minMonthLength + extraDays, firstWeekday: firstWeekday}
			s.days[extraDays][firstWeekday] = month.matchDayFields(items[posDom], items[posDow], matchEither)
		}
	}

	return crossCheckWithGronxParser(items)
}

// combinesDayFieldsWithOr reports whether the schedule means "day of month OR day of week", as opposed to AND.
// orRequested is the value of Options.DayMatchOr.
func (s *Schedule) combinesDayFieldsWithOr(orRequested bool) bool {
	return orRequested && restrictsBothDayFields(s.fields)
}

// matchingValueBits returns a bit set of the values that a cron field matches. Bit 0 stands for the field's smallest
// value. The set has three uint64s because the year field needs that many bits.
//
// The function does not support the day-of-month and day-of-week fields.
func matchingValueBits(spec *fieldSpec, items []fieldItem) (set [3]uint64) {
	for _, it := range items {
		if it.kind == kindAny {
			it.lo = spec.min
			it.hi = spec.max
			it.step = 1
		}
		for v := it.lo; v <= it.hi; v += it.step {
			bit := v - spec.min
			set[bit/64] |= 1 << (bit % 64)
		}
	}
	return set
}

// matchDayFields returns the days of the month that match both the day-of-month and the day-of-week field, with bit d
// set for day d. If matchEither is true, a day needs to match only one of the fields.
func (m monthLayout) matchDayFields(domItems, dowItems []fieldItem, matchEither bool) uint32 {
	dom := m.matchDayField(posDom, domItems)
	dow := m.matchDayField(posDow, dowItems)
	if matchEither {
		return dom | dow
	}
	return dom & dow
}

// matchDayField returns the days of this month that match one cron field. Bit d of the result is set if day d matches.
// pos must be posDom for the day-of-month field, or posDow for the day-of-week field.
func (m monthLayout) matchDayField(pos int, items []fieldItem) (set uint32) {
	allDays := uint32(1<<m.length-1) << 1 // m.length bits, starting at bit 1

	for _, it := range items {
		switch it.kind {
		case kindAny: // `*`
			set |= allDays
		case kindSpan: // `5`, `1-5` or `*/2`
			for v := it.lo; v <= it.hi; v += it.step {
				if pos == posDow {
					set |= m.allDatesOfWeekday(v)
				} else {
					set |= 1 << v
				}
			}
		case kindLast: // `L`
			set |= 1 << m.length
		case kindBeforeLast: // `Z3` is three days before the last day
			for daysBefore := it.lo; daysBefore <= it.hi; daysBefore++ {
				set |= 1 << (m.length - daysBefore)
			}
		case kindNearestWorkday: // `15W` is the working day nearest to the 15th
			set |= 1 << m.nearestWorkday(it.lo)
		case kindLastWorkday: // `LW`
			set |= 1 << m.lastWorkday()
		case kindLastDow: // `L5` is the last Friday
			for dow := it.lo; dow <= it.hi; dow++ {
				set |= 1 << m.lastDateOfWeekday(dow)
			}
		case kindNthDow: // `5#2` is the second Friday
			dow, nth := it.lo, it.hi
			set |= 1 << m.nthDateOfWeekday(dow, nth)
		}
	}

	// Drop the days after the end of the month, and day 0, which stands for "no such day".
	return set & allDays
}

// allDatesOfWeekday returns the days of the month that fall on the weekday dow, with bit d set for day d.
func (m monthLayout) allDatesOfWeekday(dow int) (set uint32) {
	for day := m.nthDateOfWeekday(dow, 1); day <= m.length; day += 7 {
		set |= 1 << day
	}
	return set
}

// nthDateOfWeekday returns the day of the month on which the weekday dow occurs for the nth time, counting from 1. The
// result may be after the end of the month.
func (m monthLayout) nthDateOfWeekday(dow, nth int) int {
	first := 1 + (dow-m.firstWeekday+7)%7
	return first + 7*(nth-1)
}

// lastDateOfWeekday returns the day of the month on which the weekday dow occurs for the last time.
func (m monthLayout) lastDateOfWeekday(dow int) int {
	if fifth := m.nthDateOfWeekday(dow, 5); fifth <= m.length {
		return fifth
	}
	return m.nthDateOfWeekday(dow, 4)
}

// nearestWorkday returns the month's working day that is closest to targetDay. If two are equally close, it returns the
// earlier one. It returns 0 if the month doesn't contain targetDay or has no working day.
func (m monthLayout) nearestWorkday(targetDay int) int {
	if targetDay > m.length {
		return 0
	}
	for distance := range m.length {
		if m.isWorkday(targetDay - distance) {
			return targetDay - distance
		}
		if m.isWorkday(targetDay + distance) {
			return targetDay + distance
		}
	}
	return 0
}

// lastWorkday returns the last working day of the month, or 0 if there is none.
func (m monthLayout) lastWorkday() int {
	day := m.length
	for day > 0 && !m.isWorkday(day) {
		day--
	}
	return day
}

// isWorkday reports whether the given day exists in the month, falls on Monday to Friday, and is not excluded.
func (m monthLayout) isWorkday(day int) bool {
	if day < 1 || day > m.length {
		return false
	}
	const sunday, saturday = 0, 6
	dow := (m.firstWeekday + day - 1) % 7
	return dow != saturday && dow != sunday && !hasBit(m.excludedDays, day)
}

// hasBit reports whether bit n of set is 1. Bit 0 is the lowest.
func hasBit[T uint16 | uint32 | uint64](set T, n int) bool { return set>>n&1 != 0 }
