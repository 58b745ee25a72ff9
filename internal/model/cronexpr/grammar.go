package cronexpr

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// This file parses the fields of a cron expression. A field is a comma-separated list of items:
//
//	5,10-20,30-50/5,*/15
//
// The parser collects all errors instead of stopping at the first. A parse method that returns false has already added
// its error to the parser. An offset argument is the position of the text within its field, for use in errors.

const (
	// maxFieldLen is the maximum length of a cron field's text, in bytes.
	maxFieldLen = 256
	// maxDaysBeforeLast is the largest number that may follow Z in a cron item. For example, `Z3` means three days
	// before the last day of the month.
	maxDaysBeforeLast = 7
)

// fieldParser parses one field and collects its errors.
type fieldParser struct {
	*fieldSpec // the field's name, position (pos) and allowed values (min, max, names)
	errs       Errors
}

func parseFields(f Fields) (items [7][]fieldItem, errs Errors) {
	for i, text := range f.texts() {
		p := fieldParser{fieldSpec: &fieldSpecs[i]}
		items[i] = p.parse(text)
		errs = append(errs, p.errs...)
	}
	return items, errs
}

func trimSpace(text string) string { return strings.Trim(text, " \t\r\n") }

func (p *fieldParser) addError(offset int, text, msg, hint string) {
	p.errs = append(p.errs, FieldError{
		Field: p.name, Offset: offset, Len: len(text), Text: truncateText(text), Msg: msg, Hint: hint,
	})
}

// parse parses the text of a whole field, and returns its valid items.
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
	for itemText := range strings.SplitSeq(body, ",") {
		if it, ok := p.parseItem(itemText, offset); ok {
			it.offset = offset
			it.text = itemText
			items = append(items, it)
		}
		offset += len(itemText) + len(",")
	}
	return items
}

func (p *fieldParser) parseItem(text string, offset int) (fieldItem, bool) {
	lower := strings.ToLower(text)
	switch {
	case text == "":
		p.addError(offset, text, "an item of the list is missing", "remove the extra comma")
		return fieldItem{}, false
	case !isPrintableASCII(text):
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
		it.step = step
		ok = ok && stepOK
		if !isRange { // `a/n` continues to the field's last value
			it.hi = p.wildcardMax
		}
	}
	if !ok {
		return fieldItem{}, false
	}

	if isRange && !p.checkRangeAscending(it, text, offset) {
		return fieldItem{}, false
	}
	if hasStep && it.lo+it.step > p.max {
		p.addError(offset, text,
			fmt.Sprintf("only the first value matches: the next step exceeds the field's maximum %d", p.max),
			fmt.Sprintf("write %q to match only that value", strconv.Itoa(it.lo)))
		return fieldItem{}, false
	}
	return it, true
}

// parseValueOrRange parses `a`, `a-b` or `*`. The wildcard counts as a range.
func (p *fieldParser) parseValueOrRange(text string, offset int) (it fieldItem, isRange, ok bool) {
	if text == "*" {
		return fieldItem{kind: kindSpan, lo: p.min, hi: p.wildcardMax, step: 1}, true, true
	}
	isRange = strings.Contains(text, "-")
	if isRange {
		it, ok = p.parseRange(text, offset)
		return it, isRange, ok
	}
	value, ok := p.parseValue(text, offset)
	return fieldItem{kind: kindSpan, lo: value, hi: value, step: 1}, isRange, ok
}

// parseRange parses `a-b`. It doesn't check that the range is ascending.
func (p *fieldParser) parseRange(text string, offset int) (fieldItem, bool) {
	from, to, _ := strings.Cut(text, "-")
	if strings.Contains(to, "-") {
		p.addError(offset, text, "a range can have only one hyphen",
			fmt.Sprintf("write a range such as %q, several of them with commas", p.exampleRange()))
		return fieldItem{}, false
	}
	if from == "" || to == "" {
		p.addError(offset, text, "a range needs a start and an end, and values can't be negative",
			fmt.Sprintf("write a number from %d to %d", p.min, p.max))
		return fieldItem{}, false
	}

	lo, loOK := p.parseValue(from, offset)
	hi, hiOK := p.parseValue(to, offset+len(from)+len("-"))
	if !loOK || !hiOK {
		return fieldItem{}, false
	}
	it := fieldItem{kind: kindSpan, lo: lo, hi: hi, step: 1}
	ok := p.normalizeSunday(&it, text, offset)
	return it, ok
}

// normalizeSunday rewrites a day-of-week range that ends on Sunday, so that 5-0 becomes 5-7. Both 0 and 7 mean Sunday.
// It returns false and adds an error for the ambiguous range 0-0.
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
		valueOrRange, _, _ := strings.Cut(itemText, "/")
		first, _, _ := strings.Cut(valueOrRange, "-")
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

// parseValue parses a number, or a name that the field allows, such as "jan" or "fri".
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

func isPrintableASCII(text string) bool {
	for i := range len(text) {
		if text[i] < ' ' || text[i] > '~' {
			return false
		}
	}
	return true
}
