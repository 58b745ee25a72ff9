package salttest

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/saltclient"
)

// The fake evaluates target expressions in the same two places as real Salt. A master matches them against its cached
// copy of the minions' grains and pillar. Each minion then matches them against its own data. The two disagree if the
// master has no copy (see Minion.UncachedOn).

// match returns the minions that e matches according to this master. m.fleet.mu must be held.
func (m *FakeMaster) match(e saltclient.TargetExpression) (saltclient.MatchResult, error) {
	var out saltclient.MatchResult
	fleet := m.fleet
	matches, err := fleet.compileMatcher(e, m.name)
	if err != nil {
		return out, err
	}

	known := fleet.acceptedIDs()
	for _, id := range known {
		if matches(id) {
			out.Minions = append(out.Minions, id)
		}
	}

	if e.Type == "list" {
		for _, id := range e.Text {
			if !slices.Contains(known, id) {
				out.Missing = append(out.Missing, id)
			}
		}
		slices.Sort(out.Missing)
	}
	return out, nil
}

// noMaster is the master name to pass to compileMatcher to evaluate an expression as the minions themselves would.
const noMaster = ""

// compileMatcher returns a function that reports whether a minion matches e, according to the named master's cache of
// grains and pillar. With noMaster, it uses the minions' own data.
func (f *Fleet) compileMatcher(e saltclient.TargetExpression, master string) (matchFunc, error) {
	if e.Type == "list" {
		return func(id string) bool { return slices.Contains(e.Text, id) }, nil
	}
	if e.Type == "compound" {
		parser := compoundParser{
			words:     strings.Fields(strings.Join(e.Text, " ")),
			parseTerm: func(word string) (matchFunc, error) { return f.compileMatcher(termToExpression(word), master) },
		}
		return parser.parse()
	}

	if len(e.Text) != 1 {
		return nil, fmt.Errorf("%w: %d texts", saltclient.ErrExpression, len(e.Text))
	}
	text := e.Text[0]
	switch e.Type {
	case "glob":
		pattern := strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(text))
		return regexpMatcher("^(?s:" + pattern + ")$")
	case "pcre":
		return regexpMatcher("^(?:" + text + ")")
	case "nodegroup":
		group, ok := f.groups[text]
		if !ok {
			return nil, fmt.Errorf("%w: unknown nodegroup %q", saltclient.ErrExpression, text)
		}
		return func(id string) bool { return slices.Contains(group, id) }, nil
	case "grain", "pillar":
		key, value, ok := strings.Cut(text, ":")
		if !ok {
			return func(string) bool { return false }, nil
		}
		return func(id string) bool {
			minion := f.minions[id]
			data := minion.Grains
			if e.Type == "pillar" {
				data = minion.Pillar
			}

			// As in Salt 3007, a minion matches if the master has no cached data for it.
			return data[key] == value || slices.Contains(minion.UncachedOn, master)
		}, nil
	}
	return nil, fmt.Errorf("%w: %s %q", saltclient.ErrExpression, e.Type, text)
}

func regexpMatcher(pattern string) (matchFunc, error) {
	re, err := regexp.Compile(strings.ReplaceAll(pattern, `\Z`, `\z`)) // Go's \z is Python's \Z
	if err != nil {
		return nil, fmt.Errorf("%w: %w", saltclient.ErrExpression, err)
	}
	return re.MatchString, nil
}

// matchesMinionLocalData reports whether e matches the minion's own data.
func (f *Fleet) matchesMinionLocalData(id string, e saltclient.TargetExpression) bool {
	matches, err := f.compileMatcher(e, noMaster)
	return err == nil && matches(id)
}

// guardedCommandPattern recognizes a command template that runs only on minions whose own data matches the target. It
// captures the terms to match, and the message and exit code of a minion that does not match.
var guardedCommandPattern = regexp.MustCompile(
	`^{% if salt\['match\.compound'\]\(\[(.*?)\]\) %}.*{% else %}.*echo "(.*)"; exit (\d+)'?{% endif %}$`)

// checkMinionSideMatch simulates the check that a Salt job can ask for before it runs: do the minion's own grains and
// pillar match the target? If they don't, it returns the result that the minion sends instead of running the job.
func (f *Fleet) checkMinionSideMatch(
	id string, p *saltclient.Publication,
) (unmatchedReturn saltclient.Return, matched bool) {
	// Saltpeter's own Salt module gets the terms to check in its "match" argument.
	terms, hasCheck := p.Kwargs["match"].([]string)
	if hasCheck {
		unmatchedReturn = saltclient.Return{Code: 1, Refused: "ERROR: its own data does not match the targets, what"}
	}

	// With cmd.run_all, the check is part of the command template.
	command, _ := p.Kwargs["cmd"].(string)
	if found := guardedCommandPattern.FindStringSubmatch(command); found != nil {
		hasCheck = true
		quotedTerms, message, exitCode := found[1], found[2], found[3]
		for literal := range strings.SplitSeq(quotedTerms, ", ") {
			term, _ := strconv.Unquote(literal)
			terms = append(terms, term)
		}
		unmatchedReturn.Stdout = message + "\n"
		unmatchedReturn.Code, _ = strconv.Atoi(exitCode)
	}

	if !hasCheck {
		return unmatchedReturn, true
	}
	target := saltclient.TargetExpression{Type: "compound", Text: terms}
	return unmatchedReturn, f.matchesMinionLocalData(id, target)
}
