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

// Dates are named lists of days, such as a calendar of holidays, in one text: `holidays(25 dec,2027-03-26),2026-12-24`. What stands outside of
// brackets has no name.
type Dates struct {
	lists  []dateList
	months daySet // the days of all lists
}

type dateList struct {
	name   string
	items  []dateItem
	packed []*daySet // see FormatSpans
}

// dateItem is a span of days, in one year or in each.
type dateItem struct {
	from, to int64 // days since 1970-01-01
	yearly   bool  // then from and to are yearDays
	first    yearDay
	last     yearDay
	wraps    bool // last is in the year after first
}

// yearDay is a day of each year: `25 dec`, `4th thu nov` or `last mon may`.
type yearDay struct {
	month, day int
	nth        int // of the weekday day; 0 = day is a day of the month, 5 = the last
}

// DateForms says how days are written.
const DateForms = `write such as 2026-12-24, 2026-12-28..2026-12-31, 25 dec or 4th thu nov`

// ParseDate reads one item of a list of days and gives it as Dates has it.
func ParseDate(text string) (string, error) {
	it, err := parseDate(text)
	if err != nil {
		return "", err
	}
	return it.String(), nil
}

// ParseDates reads the text of Dates.
func ParseDates(text string) (*Dates, error) {
	if strings.Count(text, packedPrefix) > maxPacked {
		return nil, fmt.Errorf("has more than %d large calendar files", maxPacked)
	}
	d := &Dates{}
	for rest := text; rest != ""; {
		end := strings.IndexAny(rest, ",(")
		if end >= 0 && rest[end] == '(' {
			inner, after, closed := strings.Cut(rest[end+1:], ")")
			if !closed || after != "" && after[0] != ',' {
				return nil, fmt.Errorf("%q has an open bracket", shown(rest))
			}
			if err := d.add(rest[:end], inner); err != nil {
				return nil, err
			}
			rest = strings.TrimPrefix(after, ",")
			continue
		}
		one, after, _ := strings.Cut(rest, ",")
		if err := d.add("", one); err != nil {
			return nil, err
		}
		rest = after
	}
	for _, l := range d.lists {
		for _, it := range l.items {
			d.mark(it)
		}
		for _, set := range l.packed {
			for month, days := range set {
				d.months[month] |= days
			}
		}
	}
	return d, nil
}

func (d *Dates) add(name, items string) error {
	l := dateList{name: name}
	for text := range strings.SplitSeq(items, ",") {
		if text == "" {
			continue // an empty calendar
		}
		if packed, ok := strings.CutPrefix(text, packedPrefix); ok && name != "" {
			set, err := unpackDays(packed)
			if err != nil {
				return err
			}
			l.packed = append(l.packed, set)
			continue
		}
		it, err := parseDate(text)
		if err != nil {
			return err
		}
		l.items = append(l.items, it)
	}
	d.lists = append(d.lists, l)
	return nil
}

func (d *Dates) mark(it dateItem) {
	if !it.yearly {
		d.months.addSpan(it.from, it.to)
		return
	}
	for year := minYear - 1; year <= maxYear; year++ {
		d.months.addSpan(it.in(year))
	}
}

// On names what has a day: a list, or the day itself where it is in none. It is empty where nothing has it.
func (d *Dates) On(year, month, day int) string {
	at := daysBefore(year, month) + int64(day) - 1
	for _, l := range d.lists {
		if slices.ContainsFunc(l.packed, func(set *daySet) bool { return set.has(at) }) {
			return l.name
		}
		for _, it := range l.items {
			if it.has(at, year) {
				return cmp.Or(l.name, it.String())
			}
		}
	}
	return ""
}

// Names gives the names of the lists, and the days that are in none, as people write them.
func (d *Dates) Names() (names []string) {
	for _, l := range d.lists {
		if l.name != "" {
			names = append(names, l.name)
			continue
		}
		for _, it := range l.items {
			names = append(names, it.String())
		}
	}
	return names
}

// has reports whether the item has a day, which lies in a year. A span may have begun in the year before.
func (it dateItem) has(day int64, year int) bool {
	if !it.yearly {
		return it.from <= day && day <= it.to
	}
	for _, y := range [...]int{year - 1, year} {
		if from, to := it.in(y); from <= day && day <= to {
			return true
		}
	}
	return false
}

func (it dateItem) String() string {
	from, to := showDate(it.from), showDate(it.to)
	if it.yearly {
		from, to = it.first.String(), it.last.String()
	}
	if from == to {
		return from
	}
	return from + ".." + to
}

func (y yearDay) String() string {
	if y.month == 0 {
		return ""
	}
	month := monthNames[y.month-1]
	if y.nth == 0 {
		return fmt.Sprintf("%d %s", y.day, month)
	}
	return fmt.Sprintf("%s %s %s", ordinals[y.nth-1], dayNames[y.day], month)
}

// ordinals count weekdays in a month. A fifth is the last, where there is one; people who mean it write last.
var ordinals = []string{"1st", "2nd", "3rd", "4th", "last"}

func showDate(day int64) string { return time.Unix(day*daySeconds, 0).UTC().Format(time.DateOnly) }

func parseDate(text string) (it dateItem, err error) {
	from, to, isSpan := strings.Cut(text, "..")
	if !isSpan {
		to = from
	}
	fromDay, fromErr := parseDay(from)
	toDay, toErr := parseDay(to)
	if fromErr == nil && toErr == nil {
		it.from, it.to = fromDay, toDay
		return it, ordered(it.from <= it.to, text)
	}
	first, firstOK := parseYearDay(from)
	last, lastOK := parseYearDay(to)
	switch {
	case firstOK && lastOK:
		return newYearlySpan(first, last), nil
	case fromErr == nil && lastOK || toErr == nil && firstOK:
		return it, fmt.Errorf("%q has a year at one end only", shown(text))
	case fromErr == nil:
		return it, toErr
	default:
		return it, fromErr
	}
}

func ordered(ok bool, text string) error {
	if ok {
		return nil
	}
	return fmt.Errorf("%q ends before it begins", shown(text))
}

func parseDay(text string) (int64, error) {
	text = strings.TrimSpace(text)
	t, err := time.Parse(time.DateOnly, text)
	switch {
	case err != nil && isDateForm(text):
		return 0, fmt.Errorf("there is no day %s", text)
	case err != nil:
		return 0, fmt.Errorf("%q is no date", shown(text))
	case t.Year() < minYear || t.Year() > maxYear:
		return 0, fmt.Errorf("%s is not between %d and %d", text, minYear, maxYear)
	}
	return t.Unix() / daySeconds, nil
}

// isDateForm reports whether a text has the form of a date, right or wrong.
func isDateForm(text string) bool {
	return len(text) == len(time.DateOnly) && text[4] == '-' && text[7] == '-' && strings.Trim(text, "0123456789-") == ""
}

// parseYearDay reads `25 dec`, `dec 25`, `4th thu nov` and `last mon may`, also with whole names.
func parseYearDay(text string) (y yearDay, ok bool) {
	words := strings.Fields(strings.ToLower(text))
	month := slices.IndexFunc(words, func(w string) bool { return nameOf(monthNames, w) >= 0 })
	if month < 0 {
		return y, false
	}
	y.month = nameOf(monthNames, words[month]) + 1
	words = slices.Delete(words, month, month+1)
	switch len(words) {
	case 1:
		n, isNumber := digits(words[0])
		y.day = n
		return y, isNumber && n >= 1 && n <= monthLen(2024, y.month)
	case 2:
		y.nth, y.day = slices.Index(ordinals, words[0])+1, nameOf(dayNames, words[1])
		return y, y.nth > 0 && y.day >= 0
	}
	return y, false
}

// nameOf finds a month or weekday by the first three letters of its name or by all of it; -1 if it is none.
func nameOf(names []string, word string) int {
	if len(word) < 3 {
		return -1
	}
	if i := slices.Index(names, word[:3]); i >= 0 && (len(word) == 3 || word == fullName(names, i)) {
		return i
	}
	return -1
}

// rhythm keeps the days of each nth day, week or month from a date on.
type rhythm struct {
	n    int
	unit string // days, weeks, months
	from int64  // days since 1970-01-01
}

const everyForms = `write such as 2 weeks from 2026-01-10`

// parseEvery reads `2 weeks from 2026-01-10`.
func parseEvery(text string) (*rhythm, error) {
	words := strings.Fields(strings.ToLower(text))
	if len(words) < 2 {
		return nil, fmt.Errorf("%q is no number of days, weeks or months", shown(text))
	}
	n, ok := digits(words[0])
	unit := strings.TrimSuffix(words[1], "s") + "s"
	switch {
	case !ok || n < 1 || !slices.Contains([]string{"days", "weeks", "months"}, unit):
		return nil, fmt.Errorf("%q is no number of days, weeks or months", shown(text))
	case n > maxEvery:
		return nil, fmt.Errorf("%s are more than %d", units.Count(n, strings.TrimSuffix(unit, "s")), maxEvery)
	case len(words) != 4 || words[2] != "from":
		return nil, fmt.Errorf("%q doesn't say from which date to count", shown(text))
	}
	from, err := parseDay(words[3])
	return &rhythm{n: n, unit: unit, from: from}, err
}

// maxEvery bounds the number of days, weeks or months.
const maxEvery = 1000

func (r *rhythm) String() string {
	return "every " + units.Count(r.n, strings.TrimSuffix(r.unit, "s")) + " from " + showDate(r.from)
}

// mask gives the days of a month that the rhythm keeps, as bits.
func (r *rhythm) mask(d date) (set uint32) {
	start := civil(r.from)
	months := (d.year-start.year)*12 + d.month - start.month
	if months < 0 || r.unit == "months" && months%r.n != 0 {
		return 0
	}
	for day := 1; day <= 31; day++ {
		at := d.first + int64(day) - 1
		switch {
		case at < r.from:
		case r.unit == "months",
			r.unit == "days" && (at-r.from)%int64(r.n) == 0,
			r.unit == "weeks" && (week(at)-week(r.from))%int64(r.n) == 0:
			set |= 1 << day
		}
	}
	return set
}

// week numbers the weeks, which begin on Monday, of days since 1970-01-01.
func week(day int64) int64 { return (day + 3) / 7 }

// only says which of a schedule's days it keeps.
type only struct {
	every  *rhythm
	except *Dates
	// items are the days of month and week where one is a working day: which it is depends on the month's exceptions.
	items *[2][]item
	or    bool
}

// of gives the days of a month that are left of those that the fields have.
func (o *only) of(d date, set uint32) uint32 {
	if o.except != nil {
		off := o.except.months[(d.year-minYear)*12+d.month-1]
		if o.items != nil && off != 0 {
			length, first := monthLen(d.year, d.month), weekday(d.first)
			set = together(days(o.items[0], false, length, first, off), days(o.items[1], true, length, first, off), o.or)
		}
		set &^= off
	}
	if o.every != nil && set != 0 {
		set &= o.every.mask(d)
	}
	return set
}

// keepOnly reads which of the days are kept.
func (s *Schedule) keepOnly(items [7][]item, o Options) (errs Errors) {
	if o.Every == "" && o.Except == "" {
		return nil
	}
	s.only = &only{or: s.eitherDay(o.Or)}
	var err error
	if o.Every != "" {
		if s.only.every, err = parseEvery(o.Every); err != nil {
			errs = append(errs, FieldError{Field: "every", Len: len(o.Every), Msg: err.Error(), Hint: everyForms})
		}
	}
	if o.Except != "" {
		if s.only.except, err = sharedDates(o.Except); err != nil {
			errs = append(errs, FieldError{Field: "except", Len: len(o.Except), Msg: err.Error(), Hint: DateForms})
		}
	}
	if slices.ContainsFunc(items[posDom], func(it item) bool { return it.kind == kindNearest || it.kind == kindLastWorking }) {
		s.only.items = &[2][]item{items[posDom], items[posDow]}
	}
	return errs
}

func together(dom, dow uint32, or bool) uint32 {
	if or {
		return dom | dow
	}
	return dom & dow
}

// Except names the calendars and dates on which the schedule is not due.
func (s *Schedule) Except() []string {
	if s.only == nil || s.only.except == nil {
		return nil
	}
	return s.only.except.Names()
}

// Off says why the schedule leaves a day out that its fields have: "holidays", "every 2 weeks from 2026-01-10". It is empty where that is not so.
func (s *Schedule) Off(at time.Time) string {
	if s.only == nil {
		return ""
	}
	year, month, day := at.In(s.loc).Date()
	d := date{year: year, month: int(month), day: day, first: daysBefore(year, int(month))}
	if year < minYear || year > maxYear || s.fieldDays(d)>>day&1 == 0 || s.dayMatches(d) {
		return ""
	}
	if s.only.every != nil && s.only.every.mask(d)>>day&1 == 0 { // it would not be due without the calendar either
		return s.only.every.String()
	}
	if s.only.except != nil {
		return s.only.except.On(year, int(month), day)
	}
	return ""
}

// offBetween lists the days that are left out from one instant's day to another's, at most maxExplained.
func (s *Schedule) offBetween(from, to time.Time) (list []DayOff) {
	if s.only == nil {
		return nil
	}
	last := to.In(s.loc)
	for day := from.In(s.loc); len(list) < maxExplained && !day.After(last); day = day.AddDate(0, 0, 1) {
		if why := s.Off(day); why != "" {
			list = append(list, DayOff{day.Format(time.DateOnly), why})
		}
	}
	return list
}

func (o *only) words() string {
	var b strings.Builder
	if o.every != nil {
		b.WriteString(", " + o.every.String())
	}
	if o.except != nil {
		if names := o.except.Names(); len(names) > maxNamed {
			b.WriteString(", except " + strconv.Itoa(len(names)) + " days")
		} else if len(names) > 0 {
			b.WriteString(", except " + strings.Join(names, ", "))
		}
	}
	return b.String()
}

// maxNamed is how many exceptions a schedule's words name.
const maxNamed = 3
