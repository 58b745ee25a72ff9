package cronexpr

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Calendars is a set of calendars. A calendar is a named list of days, such as holidays. The set can also hold days
// that are in no named list. For example, this is the text form of a list named "holidays", plus one extra date:
//
//	holidays(25 dec,2027-03-26),2026-12-24
type Calendars struct {
	lists   []namedDateList
	allDays daySet // union of all lists
}

// namedDateList is one list of days in a Calendars value, such as "holidays(25 dec,26 dec)". A standalone date is
// stored as a list with an empty name.
type namedDateList struct {
	name   string
	items  []dateSpan
	packed []*daySet // days that the text gave in compressed form (see FormatDateSpans)
}

// ParseCalendars parses named lists of days and single dates, such as `holidays(25 dec,2027-03-26),2026-12-24`.
func ParseCalendars(text string) (*Calendars, error) {
	if strings.Count(text, packedPrefix) > maxPackedSets {
		return nil, fmt.Errorf("has more than %d large calendar files", maxPackedSets)
	}

	c := &Calendars{}
	for text != "" {
		name, items, rest, err := cutDateList(text)
		if err != nil {
			return nil, err
		}
		if err := c.addList(name, items); err != nil {
			return nil, err
		}
		text = rest
	}

	c.mergeListsIntoAllDays()
	return c, nil
}

// cutDateList splits the first list off text. For `holidays(25 dec,1 jan),2026-12-24`, name is "holidays", items is
// "25 dec,1 jan" and rest is "2026-12-24". A date outside parentheses is returned as a list without a name.
func cutDateList(text string) (name, items, rest string, err error) {
	delimiter := strings.IndexAny(text, ",(")
	if delimiter < 0 || text[delimiter] == ',' {
		items, rest, _ = strings.Cut(text, ",")
		return "", items, rest, nil
	}

	items, rest, isClosed := strings.Cut(text[delimiter+1:], ")")
	hasTrailingText := rest != "" && rest[0] != ','
	if !isClosed || hasTrailingText {
		return "", "", "", fmt.Errorf("%q has an unclosed bracket", truncateText(text))
	}
	return text[:delimiter], items, strings.TrimPrefix(rest, ","), nil
}

// addList parses a comma-separated list of dates and date ranges, and adds it under the given name.
func (c *Calendars) addList(name, items string) error {
	list := namedDateList{name: name}
	for text := range strings.SplitSeq(items, ",") {
		if text == "" {
			continue // an empty calendar
		}

		packed, isPacked := strings.CutPrefix(text, packedPrefix)
		if isPacked && name != "" { // only a named list can have compressed days
			set, err := decompressDaySet(packed)
			if err != nil {
				return err
			}
			list.packed = append(list.packed, set)
			continue
		}

		span, err := parseDateSpan(text)
		if err != nil {
			return err
		}
		list.items = append(list.items, span)
	}
	c.lists = append(c.lists, list)
	return nil
}

// mergeListsIntoAllDays adds the days of every list to c.allDays.
func (c *Calendars) mergeListsIntoAllDays() {
	for _, list := range c.lists {
		for _, span := range list.items {
			c.addToAllDays(span)
		}
		for _, set := range list.packed {
			for month, days := range set {
				c.allDays[month] |= days // a daySet has one bit mask of days for each month
			}
		}
	}
}

func (c *Calendars) addToAllDays(span dateSpan) {
	if !span.yearly {
		c.allDays.addSpan(span.from, span.to)
		return
	}
	// Start one year early, because a span such as "24 dec..2 jan" reaches into the next year.
	for year := minYear - 1; year <= maxYear; year++ {
		c.allDays.addSpan(span.spanInYear(year))
	}
}

// NameOfListContaining returns the name of the first list that contains the given day, such as "holidays". For a date
// listed on its own, it returns the date's text, such as "25 dec". It returns "" if nothing matches.
func (c *Calendars) NameOfListContaining(year, month, day int) string {
	epochDay := epochDayOfMonthStart(year, month) + int64(day) - 1
	for _, list := range c.lists {
		if slices.ContainsFunc(list.packed, func(set *daySet) bool { return set.contains(epochDay) }) {
			return list.name
		}
		for _, span := range list.items {
			if span.contains(epochDay, year) {
				return cmp.Or(list.name, span.String())
			}
		}
	}
	return ""
}

// Names returns the name of each calendar, and the text of each date that is not part of a calendar. For example, for
// `holidays(25 dec),2026-12-24` it returns "holidays" and "2026-12-24".
func (c *Calendars) Names() (names []string) {
	for _, list := range c.lists {
		if list.name != "" {
			names = append(names, list.name)
			continue
		}
		for _, span := range list.items {
			names = append(names, span.String())
		}
	}
	return names
}
