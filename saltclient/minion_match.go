package saltclient

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// A master matches grains and pillar against its cache of minion data, and that cache may be stale. A minion without
// cached data also counts as matched. That happens if the cache was deleted or disabled, or if the minion has only ever
// used another master. So each minion checks the expression against its own data before it starts anything.
//
// The check is part of the command rather than the target. In the target, it would make the master scan the data of all
// its minions again for every launch, which takes seconds with thousands of minions.

// A minion whose own data does not match the target prints unmatchedText and exits with unmatchedCode.
const (
	unmatchedCode   = 125
	unmatchedPrefix = "its own data does not match the targets"
	unmatchedText   = unmatchedPrefix +
		", what a Salt master remembers of it is old or missing: salt MINION saltutil.refresh_pillar"
)

// isTargetMismatch reports whether the minion declined the job because its own grains or pillar don't match the target.
// It recognizes this response from both the shell script (unmatchedScript) and Saltpeter's Salt execution module.
func (r *Return) isTargetMismatch() bool {
	fromScript := r.Code == unmatchedCode && strings.TrimSpace(r.Stdout) == unmatchedText
	return fromScript || strings.Contains(r.Refused, unmatchedPrefix)
}

// unmatchedScript runs instead of the real command on a minion whose own data does not match the target.
var unmatchedScript = fmt.Sprintf(`echo "%s"; exit %d`, unmatchedText, unmatchedCode)

// minionDataMatchTerms converts e to the terms of a Salt compound expression, such as "G@os:Debian". It converts
// only expressions that can depend on minion data, such as grains or pillar. It returns nil for expressions that match
// by minion ID, such as globs and lists.
func (e TargetExpression) minionDataMatchTerms() []string {
	switch e.Type {
	case "compound":
		return strings.Fields(e.Text[0])
	case "grain", "grain_pcre", "pillar", "pillar_pcre", "ipcidr", "nodegroup":
		return []string{compoundPrefixes[e.Type] + e.Text[0]}
	default:
		return nil
	}
}

// dependsOnMinionData reports whether e can match minions by data such as grains or pillar, and not only by their IDs.
func (e TargetExpression) dependsOnMinionData() bool { return e.minionDataMatchTerms() != nil }

// termsCheckableByMinion returns the Salt compound terms of e that a minion can check against its own grains and
// pillar. It returns nil if e uses a nodegroup, because minions don't know the master's nodegroups.
func (e TargetExpression) termsCheckableByMinion() []string {
	terms := e.minionDataMatchTerms()
	if hasNodegroup(terms) {
		return nil
	}
	return terms
}

func hasNodegroup(terms []string) bool {
	return slices.ContainsFunc(terms, func(term string) bool { return strings.HasPrefix(term, "N@") })
}

// jinjaIfMinionMatches returns a Jinja template that chooses between two texts. It renders ifMatch on a minion whose
// own data matches the terms, such as "G@os:Debian". On any other minion, it renders ifMismatch.
func jinjaIfMinionMatches(terms []string, ifMatch, ifMismatch string) string {
	return "{% if " + jinjaMatchCondition(terms) + " %}" + ifMatch + "{% else %}" + ifMismatch + "{% endif %}"
}

// jinjaVerbatim returns a Jinja template that renders exactly as text, even if text contains Jinja syntax.
func jinjaVerbatim(text string) string { return "{{ " + jinjaString(text) + " }}" }

// jinjaMatchCondition returns a Jinja condition that is true if the rendering minion matches the compound terms.
func jinjaMatchCondition(terms []string) string {
	literals := make([]string, len(terms))
	for i, term := range terms {
		literals[i] = jinjaString(term)
	}
	return "salt['match.compound']([" + strings.Join(literals, ", ") + "])"
}

// jinjaString quotes text as a Jinja string literal. Jinja understands Go's escape sequences.
func jinjaString(text string) string { return strconv.QuoteToASCII(text) }

// saltTargetForMinions returns the Salt target for sending a launch to the given minions. The master must already have
// matched the minions against e. The target is normally a plain list. If e uses a nodegroup, it is a compound
// expression that intersects the list with e.
func (e TargetExpression) saltTargetForMinions(minions []string) TargetExpression {
	// Each minion must recheck e against its own grains and pillar. The published command normally does that. It can't
	// check a nodegroup, because Salt resolves nodegroups only in targets.
	if !hasNodegroup(e.minionDataMatchTerms()) {
		return TargetExpression{Type: "list", Text: minions}
	}
	return e.intersectWithMinions(minions)
}

// intersectWithMinions returns a Salt target that means "matches e and is one of the given minions". It returns a plain
// list of the minions if e adds nothing to the list, or can't be combined with it.
func (e TargetExpression) intersectWithMinions(minions []string) TargetExpression {
	list := TargetExpression{Type: "list", Text: minions}
	terms := e.minionDataMatchTerms()
	if terms == nil {
		return list // e depends only on minion IDs
	}

	// Salt would split a term that contains whitespace, so such an expression is left out. One that uses a nodegroup is
	// always kept, because Salt evaluates nodegroups only in targets.
	hasSpace := func(term string) bool { return strings.ContainsFunc(term, unicode.IsSpace) }
	if !hasNodegroup(terms) && slices.ContainsFunc(terms, hasSpace) {
		return list
	}

	// The result has the form: ( G@os:Debian ) and ( L@web1,web2 )
	idTerms := compoundTermsForMinionIDs(minions)
	words := slices.Concat([]string{"("}, terms, []string{")", "and", "("}, idTerms, []string{")"})
	return TargetExpression{Type: "compound", Text: words}
}

// compoundTermsForMinionIDs returns compound terms that match exactly the given minion IDs. It uses a list term where
// possible, and a regular expression for IDs that contain whitespace or commas or that look like operators.
func compoundTermsForMinionIDs(ids []string) (terms []string) {
	var plain, patterns []string
	for _, id := range ids {
		if fitsInListTerm(id) {
			plain = append(plain, id)
		} else {
			patterns = append(patterns, minionIDPattern(id))
		}
	}
	if len(plain) > 0 {
		terms = append(terms, "L@"+strings.Join(plain, ","))
	}
	if len(plain) > 0 && len(patterns) > 0 {
		terms = append(terms, "or")
	}
	if len(patterns) > 0 {
		terms = append(terms, "E@(?:"+strings.Join(patterns, "|")+`)\Z`)
	}
	return terms
}

// minionIDPattern returns a Python regular expression that matches id and contains no whitespace.
func minionIDPattern(id string) string {
	var b strings.Builder
	for _, r := range regexp.QuoteMeta(id) {
		if unicode.IsSpace(r) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}
