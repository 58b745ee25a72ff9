package failure

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// This file summarizes similar lines from many machines in one line. Each line is split into fixed text and values,
// such as numbers and IDs (see ParsedLine). Its Key is the fixed text with a placeholder for each value. If all lines
// have the same Key, the summary shows the text once, and lists the values that differ.

const (
	// maxListedValues limits the number of alternatives in a summary of similar lines. For example, "HTTP [503 | 401]"
	// lists two values. The limit applies to each pair of brackets.
	maxListedValues = 4
	// maxValueBytes is the maximum length of a value in a Group's summary, such as 503 in "HTTP [503 | 401]". If any
	// value is longer, the summary shows "[…]" instead of the list.
	maxValueBytes = 24
)

// Group collects similar lines of output and summarizes them in one text, such as "HTTP [503 ×5 | 401]". The zero value
// is an empty group.
type Group struct {
	first    ParsedLine    // the first line that was added; first.values holds the positions of its values
	count    int           // the number of lines
	values   []valueCounts // values[i] counts the values that the lines have in place of first.values[i]
	isVaried bool          // some lines differ in their fixed text, so values is incomplete
}

// valueCounts counts how often each value occurs at one position in a group's lines. For "HTTP 503" and "HTTP 401", the
// values are 503 and 401.
type valueCounts struct {
	counts   []valueCount
	overflow bool // there are more than maxListedValues, so counts is incomplete
}

type valueCount struct {
	text  string
	count int
}

// Add adds a line to the group. It keeps no reference to m.
func (g *Group) Add(m *ParsedLine) {
	g.countLines(m, 1)
	if g.isVaried {
		return
	}
	for i, v := range m.values {
		g.values[i].add(m.Line[v.start:v.end], 1)
	}
}

// Merge adds the lines of other to the group.
func (g *Group) Merge(other *Group) {
	g.isVaried = g.isVaried || other.isVaried
	if other.count == 0 {
		return
	}
	g.countLines(&other.first, other.count)
	if g.isVaried {
		return
	}
	for i, v := range other.values {
		g.values[i].overflow = g.values[i].overflow || v.overflow
		for _, c := range v.counts {
			g.values[i].add(c.text, c.count)
		}
	}
}

// countLines adds the given count to the number of lines in the group. m is an example of the added lines. The caller
// must count the values in those lines separately.
func (g *Group) countLines(m *ParsedLine, count int) {
	if g.count == 0 {
		g.first = ParsedLine{Line: m.Line, Key: slices.Clone(m.Key), values: slices.Clone(m.values)}
		g.values = make([]valueCounts, len(m.values))
	}
	g.count += count
	g.isVaried = g.isVaried || !slices.Equal(m.Key, g.first.Key) || len(m.values) != len(g.values)
}

// Count returns the number of lines.
func (g *Group) Count() int { return g.count }

// AllLinesEqual reports whether all lines are the same, apart from the names of their machines.
func (g *Group) AllLinesEqual() bool {
	for i, v := range g.values {
		if len(v.counts) > 1 && !g.first.values[i].isMachine {
			return false
		}
	}
	return !g.isVaried
}

// Text summarizes the group's lines in one line. Where the lines have different values, such as numbers or IDs, it
// lists the alternatives: "HTTP [503 ×5 | 401]". It returns "" if the wording of the lines differs too.
func (g *Group) Text() string {
	if g.isVaried {
		return ""
	}
	var b strings.Builder
	end := 0
	for i, v := range g.first.values {
		b.WriteString(g.first.Line[end:v.start])
		b.WriteString(g.values[i].describe(v.isMachine))
		end = v.end
	}
	return Shorten(b.String() + g.first.Line[end:])
}

// describe summarizes the values and their counts, such as "[503 ×5 | 401]". It returns "[…]" if the list would not be
// useful, for example because there are too many values.
//
// If isMachine is true, the values are the machines' own names, and a placeholder replaces the list.
func (v *valueCounts) describe(isMachine bool) string {
	isUnhelpful := func(c valueCount) bool { return len(c.text) > maxValueBytes || isTime(c.text) }
	switch {
	case len(v.counts) == 1:
		return v.counts[0].text
	case isMachine:
		return machinePlaceholder
	case v.overflow || slices.ContainsFunc(v.counts, isUnhelpful):
		return "[…]"
	}

	var texts []string
	byCount := func(a, b valueCount) int { return cmp.Compare(b.count, a.count) }
	for _, c := range slices.SortedStableFunc(slices.Values(v.counts), byCount) {
		if c.count > 1 {
			c.text = fmt.Sprintf("%s ×%d", c.text, c.count)
		}
		texts = append(texts, c.text)
	}
	return "[" + strings.Join(texts, " | ") + "]"
}

func (v *valueCounts) add(text string, count int) {
	i := slices.IndexFunc(v.counts, func(c valueCount) bool { return c.text == text })
	switch {
	case i >= 0:
		v.counts[i].count += count
	case len(v.counts) < maxListedValues:
		v.counts = append(v.counts, valueCount{text, count})
	default:
		v.overflow = true
	}
}
