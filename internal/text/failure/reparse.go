package failure

import "slices"

// Lines of output are grouped by their Key, which has placeholders for values such as numbers and the machine's own
// name. That goes wrong if a machine's name is part of a message that all machines print. "cannot reach db1" gets the
// Key "cannot reach <machine>" on db1 only, so db1 ends up in a group of its own.
//
// This file repairs that after grouping. It parses the line again with the name as ordinary text, and keeps the result
// if another group already has that Key.

// maxReparsedNames limits the work of [Group.ReparseMachineNameAsText], which considers only this many mentions of a
// machine's name in a line. The limit is low because the method tries every combination of the mentions.
const maxReparsedNames = 3

// ReparseMachineNameAsText parses the group's first line again, treating the machine's own name as ordinary text. This
// lets "cannot reach db1" have the same Key on db1 as on other machines. Call it after all lines have been grouped. It
// reports whether the group changed.
//
// The line may have several possible parses, and the group keeps the first one for which the callback returns true. A
// typical callback checks whether another group has the same Key.
func (g *Group) ReparseMachineNameAsText(accept func(*ParsedLine) bool) bool {
	if g.isVaried { // the lines differ in their fixed text, so the counts of their values are incomplete
		return false
	}

	// A mention of the name can become text only if it is the same in all of the group's lines. g.values[i] counts
	// the different texts that the lines have in place of g.first.values[i].
	var mentions []valueSpan
	for i, v := range g.first.values {
		isSameInAllLines := len(g.values[i].counts) == 1
		if v.isMachine && isSameInAllLines && len(mentions) < maxReparsedNames {
			mentions = append(mentions, v)
		}
	}

	for _, asText := range nonEmptySubsets(mentions) {
		reparsed := g.reparseFirstLine(asText)
		values, ok := g.remapValueCounts(&reparsed)
		if !ok || slices.Equal(reparsed.Key, g.first.Key) {
			continue
		}
		if accept(&reparsed) {
			*g = Group{first: reparsed, count: g.count, values: values}
			return true
		}
	}
	return false
}

// nonEmptySubsets returns every combination of the spans. For a, b and c, the order is a, b, ab, c, ac, bc, abc.
func nonEmptySubsets(spans []valueSpan) (subsets [][]valueSpan) {
	for _, span := range spans {
		earlier := subsets
		subsets = append(subsets, []valueSpan{span})
		for _, subset := range earlier {
			subsets = append(subsets, append(slices.Clone(subset), span))
		}
	}
	return subsets
}

// reparseFirstLine parses the group's first line again. The parser normally treats the machine's name as a value that
// can differ between lines. At the positions listed in asText, it treats the name as fixed text instead.
func (g *Group) reparseFirstLine(asText []valueSpan) (reparsed ParsedLine) {
	// The parser calls this to ask whether the machine's name begins at an offset. 0 means that it doesn't.
	nameLengthAt := func(start int) int {
		for _, v := range g.first.values {
			if v.start == start && v.isMachine && !slices.Contains(asText, v) {
				return v.end - v.start
			}
		}
		return 0
	}
	reparsed.parse(g.first.Line, nameLengthAt)
	return reparsed
}

// remapValueCounts recomputes the group's value counts after the group's first line has been parsed again. The argument
// is the result of that new parse. The method returns false if the counts can't be carried over. It does not modify the
// group.
func (g *Group) remapValueCounts(reparsed *ParsedLine) ([]valueCounts, bool) {
	// Start by assuming that all lines have the same values as the first.
	values := make([]valueCounts, len(reparsed.values))
	for i, v := range reparsed.values {
		values[i].add(reparsed.Line[v.start:v.end], g.count)
	}

	// Copy the counts of the values that vary between lines. Such a value must keep its exact position. If the new
	// parse splits or extends it, the counts are unknown.
	for oldIndex, old := range g.values {
		if len(old.counts) == 1 {
			continue
		}
		newIndex := slices.Index(reparsed.values, g.first.values[oldIndex])
		if newIndex < 0 {
			return nil, false
		}
		values[newIndex] = valueCounts{counts: slices.Clone(old.counts), overflow: old.overflow}
	}
	return values, true
}

// UnifyEquivalentCauses gives the same Kind to failures that had the same message before machine names were masked. For
// example, if all machines print "cannot reach db1", db1's own message is masked as "cannot reach <machine>". The
// function gives db1's failure the same Kind as the others.
//
// It replaces elements of the slice with changed copies, and does not modify the original Cause values.
func UnifyEquivalentCauses(causes []*Cause) {
	_, byKind := mergeByKind(causes)
	for i, c := range causes {
		// If several machines have this Kind, a name in the message is each machine's own, and not a coincidence.
		if byKind[c.Kind].SeveralMachines {
			continue
		}

		hasKnownKind := func(m *ParsedLine) bool {
			return byKind[Kind{State: c.State, Code: c.Code, Key: string(m.Key)}] != nil
		}
		copied := *c
		if copied.ReparseMachineNameAsText(hasKnownKind) {
			copied.Kind.Key = string(copied.Group.first.Key)
			causes[i] = &copied
		}
	}
}
