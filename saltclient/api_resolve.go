package saltclient

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// Resolve returns the minions that an expression matches according to the master's caches. It contacts no minion.
//
// It gets the minions from Salt's cache.mine function, because that response is small. However, cache.mine returns all
// minions when none match. So Resolve uses cache.grains to check that one of the returned minions really matches. This
// check also distinguishes an invalid expression from one that matches nothing.
func (a *API) Resolve(ctx context.Context, e TargetExpression) (MatchResult, error) {
	if err := e.validateForAPI(); err != nil {
		return MatchResult{}, err
	}
	found, err := a.minionsInMasterCache(ctx, "cache.mine", e)
	switch {
	case err != nil:
		return MatchResult{}, err
	case e.Type == "list":
		return matchResultForListTarget(e.Text, found), nil
	case len(found) == 0, e.Type == "glob" && e.Text[0] == "*":
		return MatchResult{Minions: found}, nil
	}
	sample := slices.IndexFunc(found, func(id string) bool {
		return isCompoundSafeWord(id) && !strings.Contains(id, ",")
	})
	term, ok := asCompoundTerm(e)
	if sample < 0 || !ok {
		found, err = a.minionsInMasterCache(ctx, "cache.grains", e)
		return MatchResult{Minions: found}, err
	}
	return a.verifyMatchWithSampleMinion(ctx, e, term, found, found[sample])
}

// verifyMatchWithSampleMinion checks whether the candidates really match the expression e. The candidates come from
// Salt's cache.mine function, which wrongly returns all minions when none match. Testing one candidate, sampleID, is
// therefore enough.
//
// It returns all candidates if the sample matches, and none otherwise. It returns ErrExpression if Salt can't evaluate
// e. compoundTerm must be e in Salt's compound syntax.
func (a *API) verifyMatchWithSampleMinion(
	ctx context.Context, e TargetExpression, compoundTerm string, candidates []string, sampleID string,
) (MatchResult, error) {
	intersection := TargetExpression{Type: "compound", Text: []string{"( " + compoundTerm + " ) and L@" + sampleID}}
	ids, err := a.minionsInMasterCache(ctx, "cache.grains", intersection)
	if err != nil {
		return MatchResult{}, err
	}
	if slices.Contains(ids, sampleID) {
		return MatchResult{Minions: candidates}, nil
	}
	union := TargetExpression{Type: "compound", Text: []string{"( " + compoundTerm + " ) or L@" + sampleID}}
	ids, err = a.minionsInMasterCache(ctx, "cache.grains", union)
	if err != nil {
		return MatchResult{}, err
	}
	if !slices.Contains(ids, sampleID) {
		return MatchResult{}, fmt.Errorf(
			"%w: %s %q is malformed, or needs a nodegroup or module that the master doesn't have",
			ErrExpression, e.Type, e.Text[0])
	}
	return MatchResult{}, nil
}

// matchResultForListTarget splits listedIDs into known and missing minions. returnedIDs is the master's answer to a
// cache.mine query for that list.
func matchResultForListTarget(listedIDs, returnedIDs []string) MatchResult {
	// cache.mine returns all minions when none match. So an ID that was not asked for means that nothing matched.
	ids := sortUnique(slices.Clone(listedIDs))
	if slices.ContainsFunc(returnedIDs, func(id string) bool { _, ok := slices.BinarySearch(ids, id); return !ok }) {
		return MatchResult{Missing: ids}
	}
	missing := slices.DeleteFunc(ids, func(id string) bool { _, ok := slices.BinarySearch(returnedIDs, id); return ok })
	return MatchResult{Minions: returnedIDs, Missing: missing}
}

// validateForAPI rejects invalid expressions that Salt would silently treat as matching no minion.
func (e TargetExpression) validateForAPI() error {
	if err := e.validate(); err != nil {
		return err
	}
	if _, known := compoundPrefixes[e.Type]; !known && e.Type != "list" && e.Type != "compound" {
		return fmt.Errorf("%w: target_type %q is not known", ErrExpression, e.Type)
	}
	if e.Type != "ipcidr" {
		return nil
	}
	address, mask, hasMask := strings.Cut(e.Text[0], "/")
	_, err := netip.ParseAddr(address)
	if err == nil && hasMask {
		if _, atoiErr := strconv.Atoi(mask); atoiErr != nil {
			_, err = netip.ParseAddr(mask)
		}
	}
	if err != nil {
		return fmt.Errorf("%w: ipcidr %q is not an address or network", ErrExpression, e.Text[0])
	}
	return nil
}

// compoundPrefixes maps each target type to its prefix in a compound expression.
var compoundPrefixes = map[string]string{
	"glob": "", "pcre": "E@", "grain": "G@", "grain_pcre": "P@", "pillar": "I@", "pillar_pcre": "J@",
	"nodegroup": "N@", "range": "R@", "ipcidr": "S@",
}

// asCompoundTerm converts e to a term of a compound expression, and reports whether that is possible.
func asCompoundTerm(e TargetExpression) (string, bool) {
	text := e.Text[0]
	if e.Type == "compound" {
		return text, len(e.Text) == 1
	}
	prefix, known := compoundPrefixes[e.Type]
	if e.Type == "glob" && strings.Contains(text, "@") {
		return "", false
	}
	return prefix + text, known && isCompoundSafeWord(text)
}

// isCompoundSafeWord reports whether Salt would read text in a compound expression as a single word that is not an
// operator.
func isCompoundSafeWord(text string) bool {
	switch text {
	case "", "and", "or", "not", "(", ")":
		return false
	}
	return !strings.ContainsFunc(text, unicode.IsSpace)
}

// minionsInMasterCache calls one of Salt's cache runner functions for a target expression, and returns the sorted
// minion IDs in the result.
func (a *API) minionsInMasterCache(ctx context.Context, function string, e TargetExpression) ([]string, error) {
	var entries map[string]json.RawMessage
	req := &apiRequest{
		fields:            addTargetFields(e, addSaltRunnerFields(function, map[string]any{})),
		result:            &entries,
		unknownOutcomeErr: ErrUnreachable,
		timeout:           e.apiTimeout(),
	}
	if err := a.call(ctx, req); err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(entries)), nil
}
