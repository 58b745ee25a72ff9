package cronexpr

import (
	"fmt"
	"strconv"
	"time"

	"github.com/adhocore/gronx"
)

// crossCheckWithGronxParser returns an error for each item that a second parser, the gronx cron library, rejects. If
// the two parsers disagree about an item, its meaning is unclear.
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

// formatForGronxParser formats the item in the syntax of the gronx cron library.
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

	// Always write both ends of the range, because `N/step` has no upper bound in gronx.
	return addStepSuffix(formatRange(it.lo, it.hi), it.step)
}
