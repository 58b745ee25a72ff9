package saltclient

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// A master matches grains and pillar against its cached copy of each minion's data, which may be stale. It may also
// have no copy: the cache may be disabled or deleted, or the minion may only ever have used another master.
// So each minion checks the expression against its own data before it starts anything.
//
// The check is part of the command rather than the target. In the target, it would make the master scan the data of all
// its minions again for every launch, which takes seconds with thousands of minions.
//
// The check uses Salt's compound syntax, a list of terms such as "G@os:Debian" (a grain), "N@web" (a nodegroup, which
// is a named target in the master's configuration), "L@a,b" (a list of IDs), "and" and "or".

// A minion whose own data does not match the target declines the job: it prints unmatchedText, and exits with
// unmatchedCode.
const (
	unmatchedCode = 125
	// unmatchedText is also recognized within an error from Salt. Launches of release d37ddb10 add more text.
	unmatchedText = "its own data does not match the targets"
	// brokenPillarText replaces unmatchedText if the minion can't tell. Its machine then stays in the job.
	brokenPillarText = "its pillar has errors, so the targets cannot be checked: " +
		"repair it, then salt MINION saltutil.refresh_pillar"
)

// isTargetMismatch reports whether the minion declined the job because its own data does not match the target.
func (r *Return) isTargetMismatch() bool {
	fromScript := r.Code == unmatchedCode && strings.HasPrefix(r.Stdout, unmatchedText)
	// Saltpeter's own Salt module declines with an error instead. Refused holds the error's message.
	fromModule := strings.Contains(r.SaltError, unmatchedText)
	return fromScript || fromModule
}

// declineScript returns the shell script that a minion runs instead of the job's command.
func declineScript(text string) string { return fmt.Sprintf(`echo "%s"; exit %d`, text, unmatchedCode) }

// minionDataMatchTerms converts the expression to a list of terms in Salt's compound syntax, such as "G@os:Debian". It
// returns nil for globs, lists and other expressions that match only on the minion ID.
func (e TargetExpression) minionDataMatchTerms() []string {
	switch e.Type {
	case "compound":
		if len(e.Text) > 1 {
			return slices.Clone(e.Text)
		}
		return strings.Fields(e.Text[0])
	case "grain", "grain_pcre", "pillar", "pillar_pcre", "ipcidr", "nodegroup":
		prefix := compoundPrefixes[e.Type] // such as "G@"
		return []string{prefix + e.Text[0]}
	default:
		return nil
	}
}

// dependsOnMinionData reports whether e can match minions by data such as grains or pillar, and not only by their IDs.
func (e TargetExpression) dependsOnMinionData() bool { return e.minionDataMatchTerms() != nil }

// termsCheckableByMinion converts the expression to terms such as "G@os:Debian", which a minion can check against its
// own data. It returns nil if there is nothing to check. It also returns nil if the expression uses a nodegroup,
// because only the master knows the nodegroups.
func (e TargetExpression) termsCheckableByMinion() []string {
	terms := e.minionDataMatchTerms()
	if hasNodegroup(terms) {
		return nil
	}
	return distrustBrokenPillar(terms)
}

func hasNodegroup(terms []string) bool {
	return slices.ContainsFunc(terms, func(term string) bool { return strings.HasPrefix(term, "N@") })
}

// jinjaIfMinionMatches returns a Jinja template that tests a minion against the given terms, such as "G@os:Debian".
// decline returns the text for a minion that doesn't match, given the reason.
func jinjaIfMinionMatches(terms []string, ifMatch string, decline func(reason string) string) string {
	template := "{% if " + jinjaMatchCondition(terms) + " %}" + ifMatch
	if hasPillarTerm(terms) {
		template += "{% elif " + jinjaMatchCondition([]string{pillarErrorsTerm}) + " %}" + decline(brokenPillarText)
	}
	return template + "{% else %}" + decline(unmatchedText) + "{% endif %}"
}

// jinjaVerbatim returns a Jinja template whose output is exactly the given text. Any Jinja syntax in the text is not
// evaluated.
func jinjaVerbatim(text string) string { return "{{ " + jinjaString(text) + " }}" }

// jinjaMatchCondition returns a Jinja condition that tests a minion against the given terms, such as "G@os:Debian". The
// minion evaluates the condition with its own data.
func jinjaMatchCondition(terms []string) string {
	literals := make([]string, len(terms))
	for i, term := range terms {
		literals[i] = jinjaString(term)
	}
	return "salt['match.compound']([" + strings.Join(literals, ", ") + "])"
}

// jinjaString quotes text as a Jinja string literal. Jinja understands Go's escape sequences.
func jinjaString(text string) string { return strconv.QuoteToASCII(text) }

// saltTargetForMinions returns a Salt target that selects the given minions. The target is normally a plain list of
// their names. Pass only minions that match the expression e, according to the master.
func (e TargetExpression) saltTargetForMinions(minions []string) TargetExpression {
	if hasNodegroup(e.minionDataMatchTerms()) {
		// The command can't check e, because Salt evaluates nodegroups only in targets.
		return e.intersectWithMinions(minions)
	}
	return TargetExpression{Type: "list", Text: minions} // the command checks e
}

// intersectWithMinions returns a Salt target that means "matches e and is one of the given minions". It returns a plain
// list of the minions if e adds nothing to the list, or can't be combined with it.
func (e TargetExpression) intersectWithMinions(minions []string) TargetExpression {
	list := TargetExpression{Type: "list", Text: minions}
	terms := e.minionDataMatchTerms()
	if terms == nil {
		return list // e depends only on minion IDs
	}

	hasSpace := func(term string) bool { return strings.ContainsFunc(term, unicode.IsSpace) }
	saltWouldSplitTerm := slices.ContainsFunc(terms, hasSpace)
	mustBeInTarget := hasNodegroup(terms) // the command can't check a nodegroup
	if saltWouldSplitTerm && !mustBeInTarget {
		return list
	}

	// The result has the form: ( G@os:Debian ) and ( L@web1,web2 )
	idTerms := compoundTermsForMinionIDs(minions)
	if mustBeInTarget {
		terms = distrustBrokenPillar(terms)
	}
	words := slices.Concat([]string{"("}, terms, []string{")", "and", "("}, idTerms, []string{")"})
	return TargetExpression{Type: "compound", Text: words}
}

// compoundTermsForMinionIDs returns the terms of a Salt compound expression that matches exactly the given minion IDs.
func compoundTermsForMinionIDs(ids []string) (terms []string) {
	// IDs go into a list term ("L@") where possible. The others, such as IDs with spaces or commas, go into a regular
	// expression ("E@").
	var listed, patterns []string
	for _, id := range ids {
		if fitsInListTerm(id) {
			listed = append(listed, id)
		} else {
			patterns = append(patterns, minionIDPattern(id))
		}
	}

	if len(listed) > 0 {
		terms = append(terms, "L@"+strings.Join(listed, ","))
	}
	if len(listed) > 0 && len(patterns) > 0 {
		terms = append(terms, "or")
	}
	if len(patterns) > 0 {
		terms = append(terms, "E@(?:"+strings.Join(patterns, "|")+`)\Z`) // Salt anchors only the start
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
