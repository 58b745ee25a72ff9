package cronexpr

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/units"
)

// Calendars is a set of named lists of days, such as holiday calendars. It is parsed from text such as `holidays(25
// dec,2027-03-26),2026-12-24`. Days outside parentheses belong to no named list.
type Calendars struct {
	lists   []namedDateList
	allDays daySet // union of all lists
}

type namedDateList struct {
	name   string
	items  []dateSpan
	packed []*daySet // see FormatDateSpans
}

// dateSpan is a range of days that occurs either once or every year.
type dateSpan struct {
	from, to int64 // days since 1970-01-01
	yearly   bool  // if set, first and last are used instead of from and to
	first    annualDay
	last     annualDay
	wraps    bool // last is in the year after first
}

// annualDay is a day that recurs every year, such as `25 dec`, `4th thu nov` or `last mon may`.
type annualDay struct {
	month, day int
	// nth is 0 if day is a day of the month. Otherwise day is a weekday, and nth selects its first to fourth occurrence
	// in the month, or the last if nth is 5.
	nth int
}

// DateHint is the hint that shows users how to write dates.
const DateHint = `examples: 2026-12-24, 2026-12-28..2026-12-31, 25 dec or 4th thu nov`

// NormalizeDate parses one item of a list of days and returns it in the canonical form that Calendars uses.
func NormalizeDate(text string) (string, error) {
	it, err := parseDateSpan(text)
	if err != nil {
		return "", err
	}
	return it.String(), nil
}

// ParseCalendars parses text in the syntax described for Calendars.
func ParseCalendars(text string) (*Calendars, error) {
	if strings.Count(text, packedPrefix) > maxPackedSets {
		return nil, fmt.Errorf("has more than %d large calendar files", maxPackedSets)
	}
	d := &Calendars{}
	for rest := text; rest != ""; {
		end := strings.IndexAny(rest, ",(")
		if end >= 0 && rest[end] == '(' {
			inner, after, closed := strings.Cut(rest[end+1:], ")")
			if !closed || (after != "" && after[0] != ',') {
				return nil, fmt.Errorf("%q has an unclosed bracket", truncateText(rest))
			}
			if err := d.addList(rest[:end], inner); err != nil {
				return nil, err
			}
			rest = strings.TrimPrefix(after, ",")
			continue
		}
		first, after, _ := strings.Cut(rest, ",")
		if err := d.addList("", first); err != nil {
			return nil, err
		}
		rest = after
	}
	for _, list := range d.lists {
		for _, it := range list.items {
			d.addSpanToDaySet(it)
		}
		for _, set := range list.packed {
			for month, days := range set {
				d.allDays[month] |= days
			}
		}
	}
	return d, nil
}

func (d *Calendars) addList(name, items string) error {
	list := namedDateList{name: name}
	for text := range strings.SplitSeq(items, ",") {
		if text == "" {
			continue // an empty calendar
		}
		if packed, ok := strings.CutPrefix(text, packedPrefix); ok && name != "" {
			set, err := decompressDaySet(packed)
			if err != nil {
				return err
			}
			list.packed = append(list.packed, set)
			continue
		}
		it, err := parseDateSpan(text)
		if err != nil {
			return err
		}
		list.items = append(list.items, it)
	}
	d.lists = append(d.lists, list)
	return nil
}

func (d *Calendars) addSpanToDaySet(it dateSpan) {
	if !it.yearly {
		d.allDays.addSpan(it.from, it.to)
		return
	}
	for year := minYear - 1; year <= maxYear; year++ {
		d.allDays.addSpan(it.spanInYear(year))
	}
}

// NameOfListContaining returns the name of the first list that contains the given day, such as "holidays". For a date
// listed on its own, it returns the date's text, such as "25 dec". It returns "" if nothing matches.
func (d *Calendars) NameOfListContaining(year, month, day int) string {
	epochDay := epochDayOfMonthStart(year, month) + int64(day) - 1
	for _, list := range d.lists {
		if slices.ContainsFunc(list.packed, func(set *daySet) bool { return set.contains(epochDay) }) {
			return list.name
		}
		for _, it := range list.items {
			if it.contains(epochDay, year) {
				return cmp.Or(list.name, it.String())
			}
		}
	}
	return ""
}

// Names returns a label for each list and each standalone date. For `holidays(25 dec),2026-12-24`, the labels are
// "holidays" and "2026-12-24".
func (d *Calendars) Names() (names []string) {
	for _, list := range d.lists {
		if list.name != "" {
			names = append(names, list.name)
			continue
		}
		for _, it := range list.items {
			names = append(names, it.String())
		}
	}
	return names
}

// contains reports whether the span includes epochDay, which is counted from 1970-01-01. yearOfDay must be that day's
// year. A yearly span may cross New Year: "24 dec..2 jan" includes January 1.
func (it dateSpan) contains(epochDay int64, yearOfDay int) bool {
	if !it.yearly {
		return it.from <= epochDay && epochDay <= it.to
	}
	for _, y := range [...]int{yearOfDay - 1, yearOfDay} {
		if from, to := it.spanInYear(y); from <= epochDay && epochDay <= to {
			return true
		}
	}
	return false
}

func (it dateSpan) String() string {
	from := formatDate(it.from)
	to := formatDate(it.to)
	if it.yearly {
		from, to = it.first.String(), it.last.String()
	}
	if from == to {
		return from
	}
	return from + ".." + to
}

func (y annualDay) String() string {
	if y.month == 0 {
		return ""
	}
	month := monthNames[y.month-1]
	if y.nth == 0 {
		return fmt.Sprintf("%d %s", y.day, month)
	}
	return fmt.Sprintf("%s %s %s", weekdayOrdinals[y.nth-1], dayNames[y.day], month)
}

// weekdayOrdinals names the occurrences of a weekday in a month. There is no "5th", because a fifth occurrence is
// always the last one.
var weekdayOrdinals = []string{"1st", "2nd", "3rd", "4th", "last"}

func formatDate(day int64) string { return time.Unix(day*daySeconds, 0).UTC().Format(time.DateOnly) }

func parseDateSpan(text string) (it dateSpan, err error) {
	from, to, isSpan := strings.Cut(text, "..")
	if !isSpan {
		to = from
	}
	fromDay, fromErr := parseDay(from)
	toDay, toErr := parseDay(to)
	if fromErr == nil && toErr == nil {
		it.from, it.to = fromDay, toDay
		return it, errIfRangeReversed(it.from <= it.to, text)
	}
	first, firstOK := parseAnnualDay(from)
	last, lastOK := parseAnnualDay(to)
	switch {
	case firstOK && lastOK:
		return newYearlySpan(first, last), nil
	case fromErr == nil && lastOK, toErr == nil && firstOK:
		return it, fmt.Errorf("%q has a year at one end only", truncateText(text))
	case fromErr == nil:
		return it, toErr
	default:
		return it, fromErr
	}
}

func errIfRangeReversed(isAscending bool, text string) error {
	if isAscending {
		return nil
	}
	return fmt.Errorf("%q ends before it begins", truncateText(text))
}

func parseDay(text string) (int64, error) {
	text = strings.TrimSpace(text)
	t, err := time.Parse(time.DateOnly, text)
	switch {
	case err != nil && looksLikeDate(text):
		return 0, fmt.Errorf("the date %s does not exist", text)
	case err != nil:
		return 0, fmt.Errorf("%q is not a valid date", truncateText(text))
	case t.Year() < minYear || t.Year() > maxYear:
		return 0, fmt.Errorf("%s is not between %d and %d", text, minYear, maxYear)
	}
	return t.Unix() / daySeconds, nil
}

// looksLikeDate reports whether text has the form YYYY-MM-DD, even if that date does not exist.
func looksLikeDate(text string) bool {
	return len(text) == len(time.DateOnly) && text[4] == '-' && text[7] == '-' &&
		strings.Trim(text, "0123456789-") == ""
}

// parseAnnualDay parses forms such as `25 dec`, `dec 25`, `4th thu nov` and `last mon may`. Names may also be written
// in full.
func parseAnnualDay(text string) (y annualDay, ok bool) {
	tokens := strings.Fields(strings.ToLower(text))
	monthPos := slices.IndexFunc(tokens, func(w string) bool { return indexOfMonthOrWeekday(monthNames, w) >= 0 })
	if monthPos < 0 {
		return y, false
	}
	y.month = indexOfMonthOrWeekday(monthNames, tokens[monthPos]) + 1
	tokens = slices.Delete(tokens, monthPos, monthPos+1)
	switch len(tokens) {
	case 1:
		n, isNumber := parseDigits(tokens[0])
		y.day = n
		return y, isNumber && n >= 1 && n <= monthLen(2024, y.month)
	case 2:
		y.nth, y.day = slices.Index(weekdayOrdinals, tokens[0])+1, indexOfMonthOrWeekday(dayNames, tokens[1])
		return y, y.nth > 0 && y.day >= 0
	}
	return y, false
}

// indexOfMonthOrWeekday returns the index of token in a list of month or weekday names, or -1 if there is no match.
// token may be the full name or its first three letters.
func indexOfMonthOrWeekday(names []string, token string) int {
	if len(token) < 3 {
		return -1
	}
	if i := slices.Index(names, token[:3]); i >= 0 && (len(token) == 3 || token == fullMonthOrWeekdayName(names, i)) {
		return i
	}
	return -1
}

// recurrence selects every nth day, week or month, counting from a start date.
type recurrence struct {
	n    int
	unit string // "days", "weeks" or "months"
	from int64  // start date, in days since 1970-01-01
}

const everyHint = `example: 2 weeks from 2026-01-10`

// parseRecurrence parses text such as `2 weeks from 2026-01-10`.
func parseRecurrence(text string) (*recurrence, error) {
	tokens := strings.Fields(strings.ToLower(text))
	if len(tokens) < 2 {
		return nil, fmt.Errorf("%q is not a valid interval", truncateText(text))
	}
	n, ok := parseDigits(tokens[0])
	unit := strings.TrimSuffix(tokens[1], "s") + "s"
	switch {
	case !ok || n < 1 || !slices.Contains([]string{"days", "weeks", "months"}, unit):
		return nil, fmt.Errorf("%q is not a valid interval", truncateText(text))
	case n > maxRecurrenceInterval:
		return nil, fmt.Errorf("an interval of %s is too long (limit %d)",
			units.FormatCount(n, strings.TrimSuffix(unit, "s")), maxRecurrenceInterval)
	case len(tokens) != 4 || tokens[2] != "from":
		return nil, fmt.Errorf("%q has no start date", truncateText(text))
	}
	from, err := parseDay(tokens[3])
	return &recurrence{n: n, unit: unit, from: from}, err
}

// maxRecurrenceInterval is the maximum number of days, weeks or months in a recurrence.
const maxRecurrenceInterval = 1000

func (r *recurrence) String() string {
	return "every " + units.FormatCount(r.n, strings.TrimSuffix(r.unit, "s")) + " from " + formatDate(r.from)
}

// selectedDaysInMonth returns the days of d's month that the recurrence selects, as a bit set.
func (r *recurrence) selectedDaysInMonth(d date) (set uint32) {
	start := dateFromEpochDay(r.from)
	months := (d.year-start.year)*12 + d.month - start.month
	if months < 0 || (r.unit == "months" && months%r.n != 0) {
		return 0
	}
	for day := 1; day <= 31; day++ {
		epochDay := d.monthStart + int64(day) - 1
		if epochDay < r.from {
			continue
		}
		switch {
		case r.unit == "months",
			r.unit == "days" && (epochDay-r.from)%int64(r.n) == 0,
			r.unit == "weeks" && (weeksSinceEpoch(epochDay)-weeksSinceEpoch(r.from))%int64(r.n) == 0:
			set |= 1 << day
		}
	}
	return set
}

// weeksSinceEpoch returns the number of the week that contains epochDay. Both days and weeks are counted from
// 1970-01-01, and weeks start on Monday.
func weeksSinceEpoch(epochDay int64) int64 { return (epochDay + 3) / 7 }

// dayFilter restricts a schedule's days according to Options.Every and Options.Except.
type dayFilter struct {
	every  *recurrence
	except *Calendars
	// dayItems holds the items of the day-of-month and day-of-week fields if the schedule refers to working days (W or
	// LW). Otherwise it is nil. The items must be evaluated again for each month, because excluded days are not working
	// days.
	dayItems    *[2][]fieldItem
	matchEither bool
}

// filterDaysInMonth returns the days of d's month that remain after filtering. matchingDays holds the days that match
// the cron fields. Both are bit sets, with bit n for day n.
func (f *dayFilter) filterDaysInMonth(d date, matchingDays uint32) uint32 {
	if f.except != nil {
		excluded := f.except.allDays[(d.year-minYear)*12+d.month-1]
		if f.dayItems != nil && excluded != 0 {
			length := monthLen(d.year, d.month)
			firstWeekday := weekday(d.monthStart)
			dom := matchingDayBits(f.dayItems[0], false, length, firstWeekday, excluded)
			dow := matchingDayBits(f.dayItems[1], true, length, firstWeekday, excluded)
			matchingDays = combineDayFieldBits(dom, dow, f.matchEither)
		}
		matchingDays &^= excluded
	}
	if f.every != nil && matchingDays != 0 {
		matchingDays &= f.every.selectedDaysInMonth(d)
	}
	return matchingDays
}

// compileDayFilter sets s.filter from opts.Every and opts.Except.
func (s *Schedule) compileDayFilter(items [7][]fieldItem, opts Options) (errs Errors) {
	if opts.Every == "" && opts.Except == "" {
		return nil
	}
	s.filter = &dayFilter{matchEither: s.combinesDayFieldsWithOr(opts.Or)}
	var err error
	if opts.Every != "" {
		if s.filter.every, err = parseRecurrence(opts.Every); err != nil {
			errs = append(errs, FieldError{Field: "every", Len: len(opts.Every), Msg: err.Error(), Hint: everyHint})
		}
	}
	if opts.Except != "" {
		if s.filter.except, err = parseCalendarsCached(opts.Except); err != nil {
			errs = append(errs, FieldError{Field: "except", Len: len(opts.Except), Msg: err.Error(), Hint: DateHint})
		}
	}
	usesWorkdays := func(it fieldItem) bool { return it.kind == kindNearestWorkday || it.kind == kindLastWorkday }
	if slices.ContainsFunc(items[posDom], usesWorkdays) {
		s.filter.dayItems = &[2][]fieldItem{items[posDom], items[posDow]}
	}
	return errs
}

func combineDayFieldBits(dom, dow uint32, or bool) uint32 {
	if or {
		return dom | dow
	}
	return dom & dow
}

// ExcludedDateNames returns the names of the calendars and dates on which the schedule is not due.
func (s *Schedule) ExcludedDateNames() []string {
	if s.filter == nil || s.filter.except == nil {
		return nil
	}
	return s.filter.except.Names()
}

// SkipReason explains why the schedule skips the day that contains t, although the day matches the cron fields.
// Examples are "holidays" and "every 2 weeks from 2026-01-10". It returns "" if the day doesn't match the fields or is
// not skipped.
func (s *Schedule) SkipReason(t time.Time) string {
	if s.filter == nil {
		return ""
	}
	year, month, day := t.In(s.loc).Date()
	d := date{year: year, month: int(month), day: day, monthStart: epochDayOfMonthStart(year, int(month))}
	if year < minYear || year > maxYear || s.daysMatchingCronFields(d)>>day&1 == 0 || s.dayMatches(d) {
		return ""
	}
	// The recurrence takes precedence, because the day would be skipped even without the calendar.
	if s.filter.every != nil && s.filter.every.selectedDaysInMonth(d)>>day&1 == 0 {
		return s.filter.every.String()
	}
	if s.filter.except != nil {
		return s.filter.except.NameOfListContaining(year, int(month), day)
	}
	return ""
}

// skippedDaysBetween returns the days between start and end that Options.Every or Options.Except skips. It returns at
// most maxExplanationItems days.
func (s *Schedule) skippedDaysBetween(start, end time.Time) (skipped []SkippedDay) {
	if s.filter == nil {
		return nil
	}
	last := end.In(s.loc)
	for day := start.In(s.loc); len(skipped) < maxExplanationItems && !day.After(last); day = day.AddDate(0, 0, 1) {
		if reason := s.SkipReason(day); reason != "" {
			skipped = append(skipped, SkippedDay{day.Format(time.DateOnly), reason})
		}
	}
	return skipped
}

func (f *dayFilter) describe() string {
	var b strings.Builder
	if f.every != nil {
		b.WriteString(", " + f.every.String())
	}
	if f.except != nil {
		if names := f.except.Names(); len(names) > maxNamedExceptions {
			b.WriteString(", except " + strconv.Itoa(len(names)) + " days")
		} else if len(names) > 0 {
			b.WriteString(", except " + strings.Join(names, ", "))
		}
	}
	return b.String()
}

// maxNamedExceptions is the maximum number of exceptions that a schedule's description lists by name.
const maxNamedExceptions = 3
