package cronexpr

import (
	"slices"
	"strings"
)

// ParseList compiles several expressions, at least one, into a schedule that is due whenever any of them is.
func ParseList(exprs []string, opts Options) (*Schedule, error) {
	list := new(Schedule)
	var descriptions []string
	for _, expr := range exprs {
		_, entry, err := Parse(expr, opts)
		if err != nil {
			return nil, err
		}
		list.entries = append(list.entries, entry)
		list.warnings = append(list.warnings, entry.warnings...)
		list.loc = entry.loc
		list.filter = entry.filter
		descriptions = append(descriptions, entry.describeFields())
	}
	list.description = strings.Join(descriptions, "; ") + list.describeOptions()
	return list, nil
}

// Expr returns the expression with all seven fields.
func (f Fields) Expr() string {
	return strings.Join([]string{f.Sec, f.Min, f.Hour, f.Dom, f.Mon, f.Dow, f.Year}, " ")
}

func (s *Schedule) nextOfEntries(after int64) (earliest int64, found bool) {
	for _, entry := range s.entries {
		if next, ok := entry.NextUnix(after); ok && (!found || next < earliest) {
			earliest = next
			found = true
		}
	}
	return earliest, found
}

func (s *Schedule) isAnyEntryDue(unix int64) bool {
	return slices.ContainsFunc(s.entries, func(entry *Schedule) bool { return entry.Due(unix) })
}
