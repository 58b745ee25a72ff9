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
	matches, err := fleet.compileMatcher(e, cachedOn(m.name))
	if err != nil {
		return out, err
	}

	if e.Type == "nodegroup" {
		out.Expanded = fleet.groups[e.Text[0]]
	}
	known := fleet.acceptedIDs()
	for _, id := range known {
		if matches(id) {
			out.Minions = append(out.Minions, id)
		}
		usesPillar := e.Type == "pillar" || strings.Contains(strings.Join(e.Text, " "), "I@")
		if usesPillar && fleet.minions[id].KeyStatus.NoPillar {
			out.NoPillar = append(out.NoPillar, id)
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

// dataSource returns one copy of a minion's data, or false if that copy doesn't exist.
type dataSource func(*Minion) (Data, bool)

// cachedOn returns the source for a master's cache.
func cachedOn(master string) dataSource {
	return func(m *Minion) (Data, bool) {
		cached, differs := m.CachedOn[master]
		if !differs {
			cached = Data{m.Grains, m.Pillar}
		}
		return cached, !slices.Contains(m.UncachedOn, master)
	}
}

// loadedFor returns the source for the data with which a minion runs the jobs of a master.
func loadedFor(master string) dataSource {
	return func(m *Minion) (Data, bool) { return m.CopyFor(master), true }
}

// compileMatcher returns a function that reports whether a minion's data in the given source matches the expression.
func (f *Fleet) compileMatcher(e saltclient.TargetExpression, source dataSource) (matchFunc, error) {
	if e.Type == "list" {
		return func(id string) bool { return slices.Contains(e.Text, id) }, nil
	}
	if e.Type == "compound" {
		parser := compoundParser{
			words:     strings.Fields(strings.Join(e.Text, " ")),
			parseTerm: func(word string) (matchFunc, error) { return f.compileMatcher(termToExpression(word), source) },
		}
		return parser.parse()
	}

	if len(e.Text) != 1 {
		return nil, fmt.Errorf("%w: %d texts", saltclient.ErrInvalidExpression, len(e.Text))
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
			return nil, fmt.Errorf("%w: unknown nodegroup %q", saltclient.ErrInvalidExpression, text)
		}
		return f.compileMatcher(saltclient.TargetExpression{Type: "compound", Text: group}, source)
	case "grain", "pillar":
		key, value, ok := strings.Cut(text, ":")
		if !ok {
			return func(string) bool { return false }, nil
		}
		return func(id string) bool {
			found, exists := source(f.minions[id])
			if !exists {
				return !f.OmitsUncached
			}
			data := found.Grains
			if e.Type == "pillar" {
				data = found.Pillar
			}
			return data[key] == value || (value == "*" && data[key] != "") || text == "id:*"
		}, nil
	}
	return nil, fmt.Errorf("%w: %s %q", saltclient.ErrInvalidExpression, e.Type, text)
}

func regexpMatcher(pattern string) (matchFunc, error) {
	re, err := regexp.Compile(strings.ReplaceAll(pattern, `\Z`, `\z`)) // Go's \z is Python's \Z
	if err != nil {
		return nil, fmt.Errorf("%w: %w", saltclient.ErrInvalidExpression, err)
	}
	return re.MatchString, nil
}

// matchesMinionLocalData reports whether e matches the minion's own data, in a job from the given master.
func (f *Fleet) matchesMinionLocalData(id, master string, e saltclient.TargetExpression) bool {
	matches, err := f.compileMatcher(e, loadedFor(master))
	return err == nil && matches(id)
}

// guardedCommandPattern matches a Jinja template that runs a command only if the minion matches the target. It has
// three capture groups: the target's terms, the message to print on a mismatch, and the exit code for a mismatch.
var guardedCommandPattern = regexp.MustCompile(
	`^{% if salt\['match\.compound'\]\(\[(.*?)\]\) %}.*{% else %}.*echo "(.*)"; exit (\d+)'?{% endif %}$`)

// brokenPillarPattern finds the message for a pillar with errors in such a template.
var brokenPillarPattern = regexp.MustCompile(`{% elif .*?"I@_errors:\*".*?echo "(.*?)"`)

// checkMinionSideMatch simulates a minion that checks its own grains and pillar against a job's target expression. On a
// mismatch, it returns false and the reply that the minion sends instead of running the job. If the job doesn't ask for
// this check, the minion always matches.
func (f *Fleet) checkMinionSideMatch(
	id, master string, p *saltclient.Publication,
) (unmatchedReturn saltclient.Return, matched bool) {
	// Saltpeter's own Salt module gets the terms to check in its "match" argument.
	terms, hasCheck := stringList(p.Kwargs["match"])
	if hasCheck {
		unmatchedReturn = saltclient.Return{Code: 1, SaltError: "ERROR: its own data does not match the targets"}
	}

	// With cmd.run_all, the check is part of the command template.
	command, _ := p.Kwargs["cmd"].(string)
	if found := guardedCommandPattern.FindStringSubmatch(command); found != nil {
		hasCheck = true
		quotedTerms, message, exitCode := found[1], found[2], found[3]
		terms = compoundOfLiterals(quotedTerms).Text
		hasPillarErrors := f.minions[id].pillarFor(master)["_errors"] != ""
		if broken := brokenPillarPattern.FindStringSubmatch(command); broken != nil && hasPillarErrors {
			message = broken[1]
		}
		unmatchedReturn.Stdout = message + "\n"
		unmatchedReturn.Code, _ = strconv.Atoi(exitCode)
	}

	if !hasCheck {
		return unmatchedReturn, true
	}
	target := saltclient.TargetExpression{Type: "compound", Text: terms}
	return unmatchedReturn, f.matchesMinionLocalData(id, master, target)
}

// stringList returns an argument that is a list of strings. It has the type []any if another node has forwarded it.
func stringList(argument any) (list []string, ok bool) {
	if list, ok = argument.([]string); ok {
		return list, true
	}
	values, ok := argument.([]any)
	for _, value := range values {
		text, _ := value.(string)
		list = append(list, text)
	}
	return list, ok
}
