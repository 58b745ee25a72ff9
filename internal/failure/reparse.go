package failure

import "slices"

// maxReparsedNames limits the work of ReparseMachineNameAsText when a line mentions the machine's name many times.
// ReparseMachineNameAsText tries every combination of the mentions, so it considers only this many.
const maxReparsedNames = 3

// ReparseMachineNameAsText tries to read the machine's name in the group's lines as ordinary text.
//
// Suppose that all machines print "cannot reach db1". On db1 itself, the line is parsed as "cannot reach <machine>",
// and ends up in a separate group. ReparseMachineNameAsText can give that group the same Key as the rest. Call it after
// all lines are grouped.
//
// Reparse calls accept with each alternative reading of the first line. Typically, accept looks for another group with
// the same Key. The group adopts the first accepted reading, and ReparseMachineNameAsText reports whether the group
// changed. A name is read as text only if it is the same in all of the group's lines.
func (g *Group) ReparseMachineNameAsText(accept func(*ParsedLine) bool) bool {
	if g.isVaried {
		return false
	}
	var names []valueSpan
	for i, v := range g.first.values {
		if v.isMachine && len(g.values[i].counts) == 1 && len(names) < maxReparsedNames {
			names = append(names, v)
		}
	}
	for asText := 1; asText < 1<<len(names); asText++ { // bit i stands for names[i]
		var m ParsedLine
		m.parse(g.first.Line, func(start int) int {
			for _, v := range g.first.values {
				if v.start != start || !v.isMachine {
					continue
				}
				if i := slices.Index(names, v); i < 0 || asText&(1<<i) == 0 {
					return v.end - v.start
				}
			}
			return 0
		})
		if values, ok := g.remapValueCounts(&m); ok && !slices.Equal(m.Key, g.first.Key) && accept(&m) {
			*g = Group{first: m, count: g.count, values: values}
			return true
		}
	}
	return false
}

// remapValueCounts converts the group's value counts to fit m, a new parse of the group's first line.
//
// A value that varies between lines must keep its exact position in m. If m splits or extends the value, the new counts
// are unknown, and remapValueCounts returns false.
func (g *Group) remapValueCounts(m *ParsedLine) ([]valueCounts, bool) {
	values := make([]valueCounts, len(m.values))
	for i, v := range m.values {
		values[i].add(m.Line[v.start:v.end], g.count)
	}
	for i, old := range g.values {
		if len(old.counts) == 1 {
			continue
		}
		j := slices.Index(m.values, g.first.values[i])
		if j < 0 {
			return nil, false
		}
		values[j] = valueCounts{slices.Clone(old.counts), old.overflow}
	}
	return values, true
}

// UnifyEquivalentCauses repairs the grouping of failures whose message happens to name their own machine. For example,
// "cannot reach db1" is parsed as "cannot reach <machine>" on db1 only. UnifyEquivalentCauses gives db1's failure the
// same Kind as on the other machines.
//
// It stores changed copies in the slice, and leaves the original Cause values intact.
func UnifyEquivalentCauses(causes []*Cause) {
	_, byKind := mergeByKind(causes)
	for i, c := range causes {
		if byKind[c.Kind].SeveralMachines { // each of them names itself
			continue
		}
		isKnown := func(m *ParsedLine) bool { return byKind[Kind{c.State, c.Code, string(m.Key)}] != nil }
		if aligned := *c; aligned.ReparseMachineNameAsText(isKnown) {
			aligned.Key = string(aligned.first.Key)
			causes[i] = &aligned
		}
	}
}
