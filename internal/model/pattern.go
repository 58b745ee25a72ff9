package model

import (
	"strings"
	"unicode/utf8"
)

// IsPattern reports whether name contains any of the wildcards that [MatchPattern] supports.
func IsPattern(name string) bool { return strings.ContainsAny(name, "*?[") }

// MatchPattern reports whether pattern matches all of name, using Salt's glob syntax:
//
//   - "*" matches any text.
//   - "?" matches any single character.
//   - "[a-c]" matches one of the listed characters, and "[!a-c]" matches any other character.
//   - A "[" that is never closed matches itself.
//
// Nodes use it to decide what a maintenance window covers, so the result for a given input must never change.
func MatchPattern(pattern, name string) bool {
	patternPos, namePos := 0, 0

	// Each "*" first matches nothing, and takes one more character whenever the rest of the pattern fails. lastStar is
	// the index of the most recent "*" in pattern, or -1. starEnd is the index in name where its match ends.
	lastStar, starEnd := -1, 0
	for namePos < len(name) {
		if patternPos < len(pattern) && pattern[patternPos] == '*' {
			lastStar, starEnd = patternPos, namePos
			patternPos++
			continue
		}
		if patternLen, nameLen := matchFirstChar(pattern[patternPos:], name[namePos:]); nameLen > 0 {
			patternPos += patternLen
			namePos += nameLen
			continue
		}

		// The characters differ. Let the last "*" take one more character, and continue after it.
		if lastStar < 0 {
			return false
		}
		_, size := utf8.DecodeRuneInString(name[starEnd:])
		starEnd += size
		patternPos, namePos = lastStar+1, starEnd
	}

	// All of name is matched. The rest of the pattern must be able to match empty text.
	return strings.Trim(pattern[patternPos:], "*") == ""
}

// matchFirstChar matches the first character of name against the start of pattern, which must not be "*". It returns
// how many bytes of each string the match used, or two zeros if there is no match.
func matchFirstChar(pattern, name string) (patternLen, nameLen int) {
	if pattern == "" {
		return 0, 0
	}
	r, size := utf8.DecodeRuneInString(name)
	switch pattern[0] {
	case '?':
		return 1, size
	case '[':
		matched, classLen := matchCharClass(pattern, r)
		if classLen == 0 {
			break // the "[" is never closed, so it is a literal
		}
		if !matched {
			return 0, 0
		}
		return classLen, size
	}

	// Literals are compared byte by byte. Later calls compare the rest of a multibyte character.
	if pattern[0] == name[0] {
		return 1, 1
	}
	return 0, 0
}

// matchCharClass reports whether r matches the character class, such as "[a-c]", at the start of pattern. It also
// returns the length of the class in bytes, or 0 if the class is never closed.
func matchCharClass(pattern string, r rune) (matched bool, length int) {
	start := 1 // after the "["
	negated := strings.HasPrefix(pattern[start:], "!")
	if negated {
		start++
	}

	// Find the closing "]". A "]" in the first position is a member of the class and does not close it.
	searchFrom := start + 1
	if searchFrom >= len(pattern) {
		return false, 0
	}
	distance := strings.IndexByte(pattern[searchFrom:], ']')
	if distance < 0 {
		return false, 0
	}
	end := searchFrom + distance

	matched = charClassContains(pattern[start:end], r)
	if negated {
		matched = !matched
	}
	return matched, end + 1
}

// charClassContains reports whether a character class contains the rune r. The members argument is the text between the
// class's brackets. For example, "a-cx" contains a, b, c and x.
func charClassContains(members string, r rune) bool {
	chars := []rune(members)
	for i := 0; i < len(chars); i++ {
		low, high := chars[i], chars[i]
		isRange := i+2 < len(chars) && chars[i+1] == '-'
		if isRange {
			high = chars[i+2]
			i += 2 // skip the "-" and the end of the range
		}
		if low <= r && r <= high {
			return true
		}
	}
	return false
}
