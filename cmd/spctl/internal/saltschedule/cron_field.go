package saltschedule

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// cronField describes one field of a cron expression.
type cronField struct {
	low, high int      // the smallest and the largest value
	names     []string // the names of the values, such as "jan", starting with the name of low
}

// The fields of a cron expression. dom is the day of the month, and dow is the day of the week.
var (
	secondField = cronField{high: 59}
	minuteField = cronField{high: 59}
	hourField   = cronField{high: 23}
	domField    = cronField{low: 1, high: 31}
	monthField  = cronField{low: 1, high: 12, names: strings.Fields("jan feb mar apr may jun jul aug sep oct nov dec")}
	dowField    = cronField{high: 6, names: strings.Fields("sun mon tue wed thu fri sat")}
)

// sundayAtEndOfWeek is the other number that a cron expression can use for Sunday, besides 0.
const sundayAtEndOfWeek = 7

// cronItem matches one item of a cron field, such as "*/5" or "10-30/5". It captures the first value, the last value
// and the step.
var cronItem = regexp.MustCompile(`^(?:\*|(\w+)(?:-(\w+))?)(?:/([1-9]\d{0,3}))?$`)

func (f cronField) size() int { return f.high - f.low + 1 }

// isDayOfWeek reports whether f is dowField, the only field with seven names.
func (f cronField) isDayOfWeek() bool { return len(f.names) == 7 }

// expand returns the sorted values that a cron field such as "1-3,10" selects, or nil if text is invalid. Forms
// whose meaning depends on Salt's version count as invalid.
func (f cronField) expand(text string) (values []int) {
	for item := range strings.SplitSeq(text, ",") {
		from, to, step, ok := f.parseItem(item)
		isWildcardInList := item == "*" && text != "*"
		if !ok || isWildcardInList {
			return nil
		}
		for v := from; v <= to; v += step {
			if f.isDayOfWeek() && v == sundayAtEndOfWeek {
				values = append(values, int(time.Sunday))
			} else {
				values = append(values, v)
			}
		}
	}
	return sortedUnique(values)
}

// parseItem parses one item of a comma-separated cron field into an inclusive range and a step. For example, "10-30/5"
// gives 10, 30 and 5.
func (f cronField) parseItem(item string) (from, to, step int, ok bool) {
	match := cronItem.FindStringSubmatch(item)
	if match == nil {
		return 0, 0, 0, false
	}
	fromText, toText, stepText := match[1], match[2], match[3]
	step = 1
	if stepText != "" {
		step, _ = strconv.Atoi(stepText) // cronItem has checked it
	}
	if fromText == "" { // * or */5
		return f.low, f.high, step, true
	}

	from, fromOK := f.parseValue(fromText)
	switch {
	case toText != "": // 10-30 or 10-30/5
		to, toOK := f.parseValue(toText)
		if f.isDayOfWeek() && toText == "sun" && from > 0 {
			to = sundayAtEndOfWeek
		}
		return from, to, step, fromOK && toOK && from < to
	case stepText != "": // 10/5, which continues to the field's highest value
		return from, f.high, step, fromOK && from < f.high && !f.isDayOfWeek()
	}
	return from, from, step, fromOK
}

// parseValue parses one value of the field, which is a number or a name such as "jan".
func (f cronField) parseValue(text string) (value int, ok bool) {
	if i := slices.Index(f.names, text); i >= 0 {
		return f.low + i, true
	}

	high := f.high
	if f.isDayOfWeek() {
		high = sundayAtEndOfWeek
	}
	value, err := strconv.Atoi(text)
	return value, err == nil && f.low <= value && value <= high
}

// formatDays formats sorted values as a day-of-month or day-of-week field. It returns "*" only if the values include
// every day and mayBeWildcard is true.
func (f cronField) formatDays(values []int, mayBeWildcard bool) string {
	if mayBeWildcard && len(values) == f.size() {
		return "*"
	}
	return f.formatValues(values)
}

// formatWithWildcards formats sorted values as a cron field. It uses "*" or "*/n" if the values allow that.
func (f cronField) formatWithWildcards(values []int) string {
	step := commonStep(values)
	coversField := step > 0 && values[0] == f.low && len(values)*step == f.size()
	switch {
	case coversField && step == 1:
		return "*"
	case coversField:
		return "*/" + strconv.Itoa(step)
	}
	return f.formatValues(values)
}

// formatValues formats sorted values as a cron field that contains no "*".
func (f cronField) formatValues(values []int) string {
	const maxListed = 4 // more values than this are easier to read as a range with a step
	step := commonStep(values)
	if step > 1 && len(values) > maxListed {
		return fmt.Sprintf("%d-%d/%d", values[0], slices.Max(values), step)
	}
	return formatRanges(values)
}

// commonStep returns the distance between consecutive values. It returns 0 if the distance varies, or if there are
// fewer than two values.
func commonStep(values []int) (step int) {
	for i := 1; i < len(values); i++ {
		if i > 1 && values[i]-values[i-1] != step {
			return 0
		}
		step = values[i] - values[i-1]
	}
	return step
}

// formatRanges formats a sorted list of numbers as a cron field, using ranges for consecutive values.
func formatRanges(list []int) string {
	var parts []string
	for first := 0; first < len(list); {
		last := first // list[first] to list[last] are consecutive
		for last+1 < len(list) && list[last+1] == list[last]+1 {
			last++
		}
		part := strconv.Itoa(list[first])
		if last > first {
			part += "-" + strconv.Itoa(list[last])
		}
		parts = append(parts, part)
		first = last + 1
	}
	return strings.Join(parts, ",")
}
