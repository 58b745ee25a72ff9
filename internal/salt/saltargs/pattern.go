package saltargs

import (
	"regexp/syntax"
	"slices"
	"strings"
	"unicode"
)

// maxListedChars is the size of the largest character class that counts as a list of choices. Small classes must count,
// because the parser turns "-l|-t" into "-[lt]".
const maxListedChars = 8

// maskAll returns a harmless value with the same layout of words.
func maskAll(value string) string { return nonSpacePattern.ReplaceAllString(value, "1") }

// maskWildcards is like maskAll, but keeps the characters that the pattern spells out. For the pattern
// "saltenv=[a-z]+", it turns "saltenv=dev" into "saltenv=111".
func maskWildcards(value, pattern string) string {
	chars := []rune(value)
	masked := []rune(maskAll(value))
	for m := findMostLiteralMatch(chars, pattern); m != nil && m.count > 0; m = m.previous {
		masked[m.position] = chars[m.position]
	}
	if !strings.ContainsFunc(string(masked), unicode.IsLetter) {
		return maskAll(value) // separators alone, such as "--", spell no name
	}
	return string(masked)
}

// literalMatch is a linked list of the positions in a value that matched a pattern's literal text, last first.
type literalMatch struct {
	count, position int
	previous        *literalMatch
}

// findMostLiteralMatch returns the match of the whole value that uses the most literal text, or nil if there is none.
// It ignores assertions such as \b, because the value has already been checked against the pattern.
func findMostLiteralMatch(value []rune, pattern string) *literalMatch {
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return nil
	}
	program, err := syntax.Compile(parsed.Simplify())
	if err != nil {
		return nil
	}

	// Simulate the automaton, and keep the best match that reaches each instruction.
	current := make([]*literalMatch, len(program.Inst))
	next := slices.Clone(current)
	addMatch(program, current, uint32(program.Start), &literalMatch{})
	for position, char := range value {
		for pc, m := range current {
			inst := &program.Inst[pc]
			if m == nil || !inst.MatchRune(char) {
				continue
			}
			if isLiteral(program, uint32(pc)) {
				m = &literalMatch{count: m.count + 1, position: position, previous: m}
			}
			addMatch(program, next, inst.Out, m)
		}
		copy(current, next)
		clear(next)
	}
	return current[slices.IndexFunc(program.Inst, func(inst syntax.Inst) bool { return inst.Op == syntax.InstMatch })]
}

// addMatch records that m reaches the instruction pc, and those that follow it without reading a character.
func addMatch(program *syntax.Prog, best []*literalMatch, pc uint32, m *literalMatch) {
	if best[pc] != nil && best[pc].count >= m.count {
		return
	}
	best[pc] = m
	switch inst := &program.Inst[pc]; inst.Op {
	case syntax.InstAlt:
		addMatch(program, best, inst.Out, m)
		addMatch(program, best, inst.Arg, m)
	case syntax.InstCapture, syntax.InstEmptyWidth, syntax.InstNop:
		addMatch(program, best, inst.Out, m)
	default:
	}
}

// isLiteral reports whether the instruction pc matches one character, or a small class that has no * or + of its own.
func isLiteral(program *syntax.Prog, pc uint32) bool {
	inst := &program.Inst[pc]
	if len(inst.Rune) == 1 {
		return true
	}
	var size rune
	for bounds := range slices.Chunk(inst.Rune, 2) {
		size += bounds[1] - bounds[0] + 1
	}
	next := &program.Inst[inst.Out]
	isRepeated := next.Op == syntax.InstAlt && (next.Out == pc || next.Arg == pc)
	return size <= maxListedChars && !isRepeated
}
