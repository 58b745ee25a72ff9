package saltschedule

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// targetSet is a set of minions. It contains those that are listed by ID, and those that match any of its target
// expressions.
type targetSet struct {
	minions     []string // IDs from the output of schedule.list
	expressions []string // globs or compound expressions
	defaulted   bool     // true if the set has all minions because a file had no targets
}

// compoundPattern matches text that starts with a matcher prefix, such as "G@", or that contains white space.
var compoundPattern = regexp.MustCompile(`^[A-Z].?@|\s`)

// isCompound reports whether a Salt target is a compound expression such as "G@os:Debian and web-*", and not just a
// glob.
func isCompound(expression string) bool { return compoundPattern.MatchString(expression) }

// checkTargets returns an error if text lists minions the way a shell would, as in "web-1 web-2" or "web-{1,2}". Salt
// supports neither form.
func checkTargets(text string) error {
	words := strings.Fields(text)
	isOperator := func(word string) bool { return slices.Contains([]string{"and", "or", "not", "(", ")"}, word) }
	lacksOperator := len(words) > 1 && !slices.ContainsFunc(words, isOperator)
	hasShellBraces := strings.Contains(text, "{") && !strings.Contains(text, "@") // a term with @ may be a regexp
	if lacksOperator || hasShellBraces {
		return fmt.Errorf("the targets %q match no minion: write web-1,web-2, or join terms with or; "+
			"for a space in a term, write ?", text)
	}
	return nil
}

// parseTargets parses a compound expression, or globs separated by commas. Empty text means all minions.
func parseTargets(text string) targetSet {
	text = strings.TrimSpace(text)
	switch {
	case text == "":
		return targetSet{expressions: []string{"*"}, defaulted: true}
	case isCompound(text) || strings.Contains(text, "["): // a comma may be part of a glob such as web[1,2]
		return targetSet{expressions: []string{text}}
	}
	return targetSet{expressions: strings.Split(text, ",")}
}

func (t *targetSet) add(other targetSet) {
	t.minions = append(t.minions, other.minions...)
	t.expressions = append(t.expressions, other.expressions...)
	t.defaulted = t.defaulted || other.defaulted
}

func (t *targetSet) matchesAll() bool { return slices.Contains(t.expressions, "*") }

// mayOverlap reports whether the two sets could have a minion in common. It compares only their target expressions, and
// ignores minions listed by ID.
func (t *targetSet) mayOverlap(other targetSet) bool {
	for _, a := range t.expressions {
		for _, b := range other.expressions {
			if mayMatchSameMinion(a, b) {
				return true
			}
		}
	}
	return false
}

// mayMatchSameMinion reports whether one minion could match both target expressions. It returns true when in doubt,
// such as for any compound expression.
func mayMatchSameMinion(a, b string) bool {
	if isCompound(a) || isCompound(b) {
		return true
	}

	// If one of the two is a plain name, make it b, and match it against a.
	if isPattern(b) {
		a, b = b, a
	}
	differsFromPython := strings.ContainsAny(a+b, `[\/`) // path.Match treats these characters differently
	if !isPattern(b) && !differsFromPython {
		matches, _ := path.Match(a, b)
		return matches
	}

	// Otherwise, compare only the text before the first wildcard.
	prefixA, prefixB := wildcardTail.ReplaceAllString(a, ""), wildcardTail.ReplaceAllString(b, "")
	return strings.HasPrefix(prefixA, prefixB) || strings.HasPrefix(prefixB, prefixA)
}

// wildcardTail matches a glob from its first wildcard to its end.
var wildcardTail = regexp.MustCompile(`[*?[].*`)

// toJobTargets converts the set to the "targets" and "target_type" settings of a job. It returns an empty targetType if
// the job can use the default type: glob for one target, or list for several.
func (t *targetSet) toJobTargets() (targets []string, targetType string) {
	all := sortedUnique(slices.Concat(t.minions, t.expressions))
	switch {
	case t.matchesAll():
		return []string{"*"}, ""
	case len(all) == 1 && len(t.minions) > 0 && isPattern(all[0]):
		return all, "list" // a minion's ID that would be mistaken for a pattern
	case len(all) == 1 && isCompound(all[0]):
		return all, "compound"
	case len(all) == 1 || !slices.ContainsFunc(t.expressions, isPattern):
		return all, ""
	}

	// A list can't contain patterns, so join everything into one compound expression. There, L@ starts a list of IDs.
	terms := sortedUnique(t.expressions)
	for i, term := range terms {
		if strings.Contains(term, " ") {
			terms[i] = "( " + term + " )"
		}
	}
	if len(t.minions) > 0 {
		terms = append(terms, "L@"+strings.Join(sortedUnique(t.minions), ","))
	}
	return []string{strings.Join(terms, " or ")}, "compound"
}

func isPattern(target string) bool { return isCompound(target) || strings.ContainsAny(target, "*?[") }

func sortedUnique[T int | string](list []T) []T {
	return slices.Compact(slices.Sorted(slices.Values(list)))
}
