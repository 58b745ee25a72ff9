package cronexpr

import (
	"fmt"
	"strings"
)

// This file parses the special items of the day-of-month (dom) and day-of-week (dow) fields:
//
//	dom  L        the last day of the month
//	dom  Z3       three days before the last day; Z0-3 is the last four days
//	dom  15W      the working day nearest to the 15th; LW is the last working day
//	dow  L5, 5L   the last Friday (weekday 5); L1-5 is the last of each weekday from Monday to Friday
//	dow  5#2      the second Friday
//
// Each method gets the item's text, the same text in lower case, and its offset within the field. A method that returns
// false has added an error to the parser.

// isSpecialDayOfMonth reports whether an item of a cron day-of-month field uses the letter L, Z or W, as in L, Z3 or
// 15W. The item must be in lower case. The result is false for weekday names, such as "wed".
func isSpecialDayOfMonth(lower string) bool {
	return strings.HasPrefix(lower, "l") || strings.HasPrefix(lower, "z") || strings.HasSuffix(lower, "w")
}

// isSpecialDayOfWeek reports whether an item of a cron day-of-week field uses L or #, as in 5L (the last Friday) or 5#2
// (the second Friday). The item must be in lower case.
func isSpecialDayOfWeek(lower string) bool {
	// A misplaced month name that ends in L should be reported as a bad value, not as a bad use of L.
	isMonthName := lower == "jul" || lower == "april"
	hasTrailingL := strings.HasSuffix(lower, "l") && !isMonthName
	return strings.HasPrefix(lower, "l") || hasTrailingL || strings.Contains(lower, "#")
}

const domHint = `"L" is the last day, "Z3" three days before it, "Z0-3" the last four, ` +
	`"15W" the working day nearest to the 15th, "LW" the last working day`

func (p *fieldParser) parseSpecialDayOfMonth(lower, text string, offset int) (fieldItem, bool) {
	switch {
	case lower == "l":
		return fieldItem{kind: kindLast}, true
	case lower == "lw":
		return fieldItem{kind: kindLastWorkday}, true
	case lower[0] == 'z':
		return p.parseDaysBeforeMonthEnd(lower, text, offset)
	case strings.HasPrefix(lower, "l-") && !strings.HasSuffix(lower, "w"):
		p.addError(offset, text, "days before the last are written with Z", fmt.Sprintf("write %q", "Z"+lower[2:]))
		return fieldItem{}, false
	case lower[0] == 'l':
		p.addError(offset, text, "only W may follow the L",
			`write "LW" for the last working day, "Z1" for the day before the last`)
		return fieldItem{}, false
	}

	// Only forms such as 15W are left.
	day, ok := parseDigits(lower[:len(lower)-1])
	if !ok || lower == "w" {
		p.addError(offset, text, "nW needs one day of the month before the W", domHint)
		return fieldItem{}, false
	}
	return fieldItem{kind: kindNearestWorkday, lo: day}, p.checkValueInBounds(day, text[:len(text)-1], offset)
}

// parseDaysBeforeMonthEnd parses forms such as Z3 and Z0-3, which count days before the last day of the month.
func (p *fieldParser) parseDaysBeforeMonthEnd(lower, text string, offset int) (fieldItem, bool) {
	from, to, isRange := strings.Cut(lower[1:], "-")
	if !isRange {
		to = from
	}
	lo, loOK := parseDigits(from)
	hi, hiOK := parseDigits(to)
	switch {
	case !loOK || !hiOK:
		p.addError(offset, text, "Z needs a number of days before the last", domHint)
	case lo > maxDaysBeforeLast || hi > maxDaysBeforeLast:
		p.addError(offset, text, fmt.Sprintf("Z counts up to %d days before the last", maxDaysBeforeLast), domHint)
	case lo > hi:
		p.addError(offset, text, "the range runs backwards", fmt.Sprintf("write %q", "Z"+formatRange(hi, lo)))
	default:
		return fieldItem{kind: kindBeforeLast, lo: lo, hi: hi}, true
	}
	return fieldItem{}, false
}

const dowHint = `"L5" or "5L" is the last Friday, "L1-5" the last of each day from Monday to Friday, ` +
	`"5#2" the second Friday`

func (p *fieldParser) parseSpecialDayOfWeek(lower, text string, offset int) (fieldItem, bool) {
	if strings.Contains(lower, "#") {
		return p.parseNthWeekday(lower, text, offset)
	}

	// Remove the L, which is at the start or at the end. The body is then a weekday or a range of weekdays.
	hasLeadingL := lower[0] == 'l'
	body, bodyOffset := text[:len(text)-1], offset
	if hasLeadingL {
		body, bodyOffset = text[1:], offset+1
	}
	switch {
	case body == "" || strings.ContainsAny(body, "/*"):
		p.addError(offset, text, "L needs a weekday, or a range of them, in dow", dowHint)
		return fieldItem{}, false
	case hasLeadingL && strings.ContainsAny(lower[1:], "abcdefghijklmnopqrstuvwxyz"):
		p.addError(offset, text, "weekdays after L must be numbers", dowHint)
		return fieldItem{}, false
	}

	it, isRange, ok := p.parseValueOrRange(body, bodyOffset)
	it.kind = kindLastDow
	if !ok || !p.checkRangeAscending(it, body, bodyOffset) {
		return fieldItem{}, false
	}
	if isRange && !hasLeadingL {
		p.addError(offset, text, "in a range of last weekdays, L must come first",
			fmt.Sprintf("write %q", "L"+formatRange(it.lo, it.hi)))
		return fieldItem{}, false
	}
	return it, true
}

// parseNthWeekday parses a form such as 5#2, which is the second Friday (weekday 5) of the month.
func (p *fieldParser) parseNthWeekday(lower, text string, offset int) (fieldItem, bool) {
	dowText, nthText, _ := strings.Cut(lower, "#")
	nth, ok := parseDigits(nthText)
	if dowText == "" || !ok || nth < 1 || nth > 5 {
		p.addError(offset, text, "n#k needs a weekday and a count from 1 to 5", dowHint)
		return fieldItem{}, false
	}
	dow, ok := p.parseValue(text[:len(dowText)], offset)
	return fieldItem{kind: kindNthDow, lo: dow, hi: nth}, ok // for this kind, lo and hi are not a range
}
