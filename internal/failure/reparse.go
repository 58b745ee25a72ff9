package failure

import "slices"

// maxReparsedNames limits the occurrences of a machine's name in one line that Reparse considers. It tries every
// combination of them.
const maxReparsedNames = 3

// Reparse parses the group's lines again, with the name of their machine as ordinary text. If db1 prints "cannot reach
// db1", it then has the same Key as the other machines that print this line. Only other lines can show whether that is
// the right way to read it, so call Reparse after grouping.
//
// Reparse passes each way to parse the first line to accept, which typically looks for another group with that Key. It
// stops at the first that is accepted, and reports whether there was one. Otherwise the group is unchanged. A name that
// differs between the group's lines always remains the machine's name.
func (g *Group) Reparse(accept func(*Message) bool) bool {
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
		var m Message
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
		if values, ok := g.valueCountsFor(&m); ok && !slices.Equal(m.Key, g.first.Key) && accept(&m) {
			*g = Group{first: m, count: g.count, values: values}
			return true
		}
	}
	return false
}

// valueCountsFor returns the group's value counts for m, which is another way to parse its first line. It returns false
// if m joins or splits a value that differs between the lines, because the counts of the new value are unknown.
func (g *Group) valueCountsFor(m *Message) ([]valueCounts, bool) {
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

// AlignCauses gives the same Kind to causes that differ only because one of them names its own machine (see
// [Group.Reparse]). It replaces elements of causes, and does not modify the causes themselves.
func AlignCauses(causes []*Cause) {
	_, byKind := mergeByKind(causes)
	for i, c := range causes {
		if byKind[c.Kind].SeveralMachines { // each of them names itself
			continue
		}
		isKnown := func(m *Message) bool { return byKind[Kind{c.State, c.Code, string(m.Key)}] != nil }
		if aligned := *c; aligned.Reparse(isKnown) {
			aligned.Key = string(aligned.first.Key)
			causes[i] = &aligned
		}
	}
}
