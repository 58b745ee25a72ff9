package cronexpr

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// fieldSpec describes the values that one field allows.
type fieldSpec struct {
	name           string
	pos            int // position among the seven fields, which is also gronx's segment number
	min, max       int
	wildcardMax    int      // last value of `*` and `a/n`; 6 for dow, whose max of 7 is Sunday again
	names          []string // in lower case; names[0] has the value firstNameValue
	firstNameValue int
}

var (
	monthNames = []string{"jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"}
	dayNames   = []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}

	fieldSpecs = [7]fieldSpec{
		{name: "sec", pos: 0, max: 59, wildcardMax: 59},
		{name: "min", pos: 1, max: 59, wildcardMax: 59},
		{name: "hour", pos: 2, max: 23, wildcardMax: 23},
		{name: "dom", pos: 3, min: 1, max: 31, wildcardMax: 31},
		{name: "mon", pos: 4, min: 1, max: 12, wildcardMax: 12, names: monthNames, firstNameValue: 1},
		{name: "dow", pos: 5, max: 7, wildcardMax: 6, names: dayNames},
		{name: "year", pos: 6, min: minYear, max: maxYear, wildcardMax: maxYear},
	}
)

const (
	posDom = 3
	posDow = 5

	// maxFieldLen is the maximum length of a field's text.
	maxFieldLen = 256
	// maxDaysBeforeLast is the largest n in the form Zn, which means n days before the last day of the month.
	maxDaysBeforeLast = 7
)

type fieldItemKind int

const (
	kindAny            fieldItemKind = iota // `*` or `?`
	kindSpan                                // lo, lo+step … hi
	kindLast                                // dom: L
	kindBeforeLast                          // dom: Zlo-hi
	kindNearestWorkday                      // dom: loW
	kindLastWorkday                         // dom: LW
	kindLastDow                             // dow: Llo-hi
	kindNthDow                              // dow: lo#hi
)

// fieldItem is one element of a cron field's comma-separated list.
type fieldItem struct {
	kind         fieldItemKind
	lo, hi, step int
	offset       int // byte offset of text within the field
	text         string
}

// fieldParser parses one field and collects its errors.
type fieldParser struct {
	*fieldSpec
	errs Errors
}

func (f Fields) texts() [7]string {
	return [7]string{f.Sec, f.Min, f.Hour, f.Dom, f.Mon, f.Dow, f.Year}
}

func parseFields(f Fields) (items [7][]fieldItem, errs Errors) {
	for i, text := range f.texts() {
		p := fieldParser{fieldSpec: &fieldSpecs[i]}
		items[i] = p.parse(text)
		errs = append(errs, p.errs...)
	}
	return items, errs
}

// hasWildcardTimeField reports whether the second, minute or hour field starts with `*`. Such a schedule simply follows
// the wall clock when daylight saving time begins or ends (see utcOffsetPeriod).
func hasWildcardTimeField(f Fields) bool {
	return slices.ContainsFunc([]string{f.Sec, f.Min, f.Hour}, func(text string) bool {
		return strings.HasPrefix(trimSpace(text), "*")
	})
}

// restrictsBothDayFields reports whether the day-of-month and day-of-week fields are both restricted. Vixie cron then
// runs on days that match either field, whereas Saltpeter requires both by default.
func restrictsBothDayFields(f Fields) bool {
	return !startsWithWildcard(f.Dom) && !startsWithWildcard(f.Dow)
}

func startsWithWildcard(text string) bool {
	text = trimSpace(text)
	return strings.HasPrefix(text, "*") || strings.HasPrefix(text, "?")
}

func trimSpace(text string) string { return strings.Trim(text, " \t\r\n") }

func (p *fieldParser) addError(offset int, text, msg, hint string) {
	p.errs = append(p.errs, FieldError{
		Field: p.name, Offset: offset, Len: len(text), Text: truncateText(text), Msg: msg, Hint: hint,
	})
}

func (p *fieldParser) parse(text string) []fieldItem {
	body := trimSpace(text)
	offset := strings.Index(text, body)
	switch {
	case body == "":
		p.addError(0, text, "the field is empty", `write "*" for every value`)
		return nil
	case len(body) > maxFieldLen:
		p.addError(offset, body, fmt.Sprintf("the field is longer than %d bytes", maxFieldLen),
			"write ranges and steps instead of long lists")
		return nil
	case strings.HasPrefix(body, "@"):
		p.addError(offset, body, "a macro can't be used inside a field",
			fmt.Sprintf("write schedule: %q instead of the fields", strings.ToLower(truncateText(body))))
		return nil
	case strings.ContainsAny(body, " \t\r\n"):
		p.addError(offset, body, "there is a space inside the field",
			fmt.Sprintf("write %q", strings.Join(strings.Fields(truncateText(body)), "")))
		return nil
	}
	var items []fieldItem
	for text := range strings.SplitSeq(body, ",") {
		if it, ok := p.parseItem(text, offset); ok {
			it.offset, it.text = offset, text
			items = append(items, it)
		}
		offset += len(text) + 1
	}
	return items
}

func (p *fieldParser) parseItem(text string, offset int) (fieldItem, bool) {
	lower := strings.ToLower(text)
	switch {
	case text == "":
		p.addError(offset, text, "an item of the list is missing", "remove the extra comma")
		return fieldItem{}, false
	case !isASCII(text):
		p.addError(offset, text, "only ASCII characters are allowed", "write digits as 0-9 and a hyphen as -")
		return fieldItem{}, false
	case text == "*", text == "?" && p.isDayField():
		return fieldItem{kind: kindAny}, true
	case text == "?":
		p.addError(offset, text, `"?" is for dom and dow only`, `write "*"`)
		return fieldItem{}, false
	case p.pos == posDom && isSpecialDayOfMonth(lower):
		return p.parseSpecialDayOfMonth(lower, text, offset)
	case p.pos == posDow && isSpecialDayOfWeek(lower):
		return p.parseSpecialDayOfWeek(lower, text, offset)
	}
	return p.parseRangeWithStep(text, offset)
}

func (p *fieldParser) isDayField() bool { return p.pos == posDom || p.pos == posDow }

// parseRangeWithStep parses a value or range with an optional step: `a`, `a-b`, `a/n`, `a-b/n` or `*/n`.
func (p *fieldParser) parseRangeWithStep(text string, offset int) (fieldItem, bool) {
	body, stepText, hasStep := strings.Cut(text, "/")
	it, isRange, ok := p.parseValueOrRange(body, offset)
	if hasStep {
		step, stepOK := p.parseStep(stepText, text, offset)
		it.step, ok = step, ok && stepOK
		if !isRange {
			it.hi = p.wildcardMax
		}
	}
	switch {
	case !ok || (isRange && !p.checkRangeAscending(it, text, offset)):
		return fieldItem{}, false
	case hasStep && it.lo+it.step > p.max:
		p.addError(offset, text,
			fmt.Sprintf("only the first value matches: the next step exceeds the field's maximum %d", p.max),
			fmt.Sprintf("write %q to match only that value", strconv.Itoa(it.lo)))
		return fieldItem{}, false
	}
	return it, true
}

func (p *fieldParser) parseValueOrRange(body string, offset int) (it fieldItem, isRange, ok bool) {
	if body == "*" {
		return fieldItem{kind: kindSpan, lo: p.min, hi: p.wildcardMax, step: 1}, true, true
	}
	from, to, isRange := strings.Cut(body, "-")
	if !isRange {
		lo, ok := p.parseValue(from, offset)
		return fieldItem{kind: kindSpan, lo: lo, hi: lo, step: 1}, false, ok
	}
	if strings.Contains(to, "-") {
		p.addError(offset, body, "a range can have only one hyphen",
			fmt.Sprintf("write a range such as %q, several of them with commas", p.exampleRange()))
		return fieldItem{}, true, false
	}
	if from == "" || to == "" {
		p.addError(offset, body, "a range needs a start and an end, and values can't be negative",
			fmt.Sprintf("write a number from %d to %d", p.min, p.max))
		return fieldItem{}, true, false
	}
	lo, ok := p.parseValue(from, offset)
	hi, hiOK := p.parseValue(to, offset+len(from)+1)
	if !ok || !hiOK {
		return fieldItem{}, true, false
	}
	it = fieldItem{kind: kindSpan, lo: lo, hi: hi, step: 1}
	return it, true, p.normalizeSunday(&it, body, offset)
}

// normalizeSunday changes a 0 (Sunday) at the end of a day-of-week range to 7. It rejects the ambiguous range 0-0.
func (p *fieldParser) normalizeSunday(it *fieldItem, text string, offset int) bool {
	if p.pos != posDow || it.hi != 0 {
		return true
	}
	if it.lo == 0 {
		p.addError(offset, text,
			"the range from Sunday to Sunday is every day to some programs and Sunday alone to others",
			`write "*" for every day or "0" for Sunday`)
		return false
	}
	it.hi = 7
	return true
}

// checkRangeAscending reports whether the item's range is ascending, and adds an error if not.
func (p *fieldParser) checkRangeAscending(it fieldItem, text string, offset int) bool {
	if it.lo <= it.hi {
		return true
	}
	suggestion := p.suggestForBackwardRange(it)
	if it.kind == kindLastDow {
		suggestion = "L" + strings.ReplaceAll(suggestion, ",", ",L")
	}
	p.addError(offset, text, fmt.Sprintf("the range runs backwards, from %d to %d", it.lo, it.hi),
		fmt.Sprintf("write %q", suggestion))
	return false
}

// suggestForBackwardRange returns a valid replacement for a backward range, such as "22-23,0-2" for the hours 22-2. It
// assumes that the range was meant to wrap around. For years, it swaps the two ends instead.
func (p *fieldParser) suggestForBackwardRange(it fieldItem) string {
	switch {
	case p.wildcardMax == maxYear:
		return addStepSuffix(formatRange(it.hi, it.lo), it.step)
	case p.pos == posDow && it.lo == 7:
		return addStepSuffix(formatRange(0, it.hi), it.step)
	case it.step > 1:
		var values []string
		size := p.wildcardMax - p.min + 1
		for v := it.lo; v <= it.hi+size; v += it.step {
			values = append(values, strconv.Itoa((v-p.min)%size+p.min))
		}
		return strings.Join(values, ",")
	}
	return formatRange(it.lo, p.wildcardMax) + "," + formatRange(p.min, it.hi)
}

func formatRange(lo, hi int) string {
	if lo == hi {
		return strconv.Itoa(lo)
	}
	return fmt.Sprintf("%d-%d", lo, hi)
}

func addStepSuffix(text string, step int) string {
	if step > 1 {
		return fmt.Sprintf("%s/%d", text, step)
	}
	return text
}

// parseStep parses the step of a cron item. For `*/5`, stepText is "5" and itemText is "*/5".
func (p *fieldParser) parseStep(stepText, itemText string, offset int) (int, bool) {
	stepOffset := offset + len(itemText) - len(stepText)
	n, ok := parseDigits(stepText)
	switch {
	case !ok:
		p.addError(stepOffset, stepText, "the step is not a whole number", `write one step in digits, such as "*/2"`)
	case n == 0:
		p.addError(stepOffset, stepText, "the step can't be 0", `write "*" for every value, or a step from 1`)
	case n > p.max:
		first, _, _ := strings.Cut(itemText, "/")
		first, _, _ = strings.Cut(first, "-")
		if first == "*" {
			first = strconv.Itoa(p.min)
		}
		p.addError(offset, itemText, fmt.Sprintf("the step is larger than the field's maximum %d", p.max),
			fmt.Sprintf("write %q, the only value that it could match", first))
	default:
		return n, true
	}
	return 0, false
}

// parseValue parses a number or one of the field's names.
func (p *fieldParser) parseValue(text string, offset int) (int, bool) {
	if n, ok := parseDigits(text); ok {
		return n, p.checkValueInBounds(n, text, offset)
	}
	lower := strings.ToLower(text)
	if i := slices.Index(p.names, lower); i >= 0 {
		return p.firstNameValue + i, true
	}
	msg, hint := p.explainBadValue(lower)
	p.addError(offset, text, msg, hint)
	return 0, false
}

func (p *fieldParser) checkValueInBounds(n int, text string, offset int) bool {
	if n >= p.min && n <= p.max {
		return true
	}
	p.addError(offset, text, fmt.Sprintf("the value must be in the range %d-%d", p.min, p.max), p.outOfRangeHint(n))
	return false
}

// parseDigits parses a decimal number. It ignores leading zeros and rejects signs and all other characters. Numbers
// above 1e9, which no field allows, are returned as 1e9.
func parseDigits(text string) (int, bool) {
	if text == "" || strings.Trim(text, "0123456789") != "" {
		return 0, false
	}
	n, err := strconv.Atoi(text)
	if err != nil || n > 1e9 {
		return 1e9, true
	}
	return n, true
}

func isASCII(text string) bool {
	for i := range len(text) {
		if text[i] < ' ' || text[i] > '~' {
			return false
		}
	}
	return true
}
