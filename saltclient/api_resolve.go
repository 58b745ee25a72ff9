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

// This file finds the minions that match a target expression, using two of Salt's functions that read the master's
// cache. cache.grains is accurate, but its response is large. cache.mine has a small response, but returns all minions
// when none match. So Resolve takes the candidates from cache.mine, and tests one of them with cache.grains.
//
// The test uses a compound expression, which combines terms such as "G@os:Debian" (a grain) and "L@web1" (a list of
// minion IDs) with "and", "or" and "not".

// minionsWithoutPillar matches the minions whose cached pillar is lost or empty. To salt-api, both look the same.
var minionsWithoutPillar = TargetExpression{Type: "compound", Text: []string{"not I@*:*"}}

// Resolve returns the minions that an expression matches according to the master's caches. It contacts no minion.
func (a *API) Resolve(ctx context.Context, e TargetExpression) (MatchResult, error) {
	matched, err := a.match(ctx, e)
	if err != nil || !e.needsCachedPillar() {
		return matched, err
	}
	withoutPillar, err := a.match(ctx, minionsWithoutPillar)
	matched.NoPillar = withoutPillar.Minions
	return matched, err
}

func (a *API) match(ctx context.Context, e TargetExpression) (MatchResult, error) {
	if err := e.validateForAPI(); err != nil {
		return MatchResult{}, err
	}

	candidates, err := a.minionsInMasterCache(ctx, "cache.mine", e)
	if err != nil {
		return MatchResult{}, err
	}
	if e.Type == "list" {
		return matchResultForListTarget(e.Text, candidates), nil
	}
	// A valid e.Text is never empty. Only a list or a compound expression can have more than one element.
	matchesEveryMinion := e.Type == "glob" && e.Text[0] == "*"
	if len(candidates) == 0 || matchesEveryMinion {
		return MatchResult{Minions: candidates}, nil
	}

	// Testing one candidate requires a compound expression that contains both e and the candidate's ID.
	sampleIndex := slices.IndexFunc(candidates, fitsInListTerm)
	term, isTerm := asCompoundTerm(e)
	if sampleIndex >= 0 && isTerm {
		return a.verifyMatchWithSampleMinion(ctx, e, term, candidates, candidates[sampleIndex])
	}

	// No such expression can be written, so fetch the grains of all matching minions.
	minions, err := a.minionsInMasterCache(ctx, "cache.grains", e)
	return MatchResult{Minions: minions}, err
}

// verifyMatchWithSampleMinion checks whether the candidate minions match the expression e, by testing only the
// candidate sampleID. The caller must know that either all candidates match or none do, so the result holds all or none
// of them. The error is ErrInvalidExpression if Salt can't evaluate e.
//
// compoundTerm must be e rewritten in Salt's compound syntax.
func (a *API) verifyMatchWithSampleMinion(
	ctx context.Context, e TargetExpression, compoundTerm string, candidates []string, sampleID string,
) (MatchResult, error) {
	// Query "e and the sample". The result contains the sample only if the sample matches e.
	intersection := TargetExpression{Type: "compound", Text: []string{"( " + compoundTerm + " ) and L@" + sampleID}}
	ids, err := a.minionsInMasterCache(ctx, "cache.grains", intersection)
	if err != nil {
		return MatchResult{}, err
	}
	if slices.Contains(ids, sampleID) {
		return MatchResult{Minions: candidates}, nil
	}

	// Either nothing matches e, or e is invalid. For a valid e, the result of "e or the sample" contains the sample.
	union := TargetExpression{Type: "compound", Text: []string{"( " + compoundTerm + " ) or L@" + sampleID}}
	ids, err = a.minionsInMasterCache(ctx, "cache.grains", union)
	if err != nil {
		return MatchResult{}, err
	}
	if !slices.Contains(ids, sampleID) {
		return MatchResult{}, fmt.Errorf(
			"%w: %s %q is malformed, or needs a nodegroup or module that the master doesn't have",
			ErrInvalidExpression, e.Type, e.Text[0])
	}
	return MatchResult{}, nil
}

// matchResultForListTarget splits listedIDs into the minions that the Salt master knows and those that it doesn't.
// returnedIDs is Salt's answer for that list, such as from cache.mine, and must be sorted.
func matchResultForListTarget(listedIDs, returnedIDs []string) MatchResult {
	ids := sortUnique(slices.Clone(listedIDs))

	// cache.mine returns all minions when none match. So an ID that was not asked for means that nothing matched.
	for _, id := range returnedIDs {
		if _, isListed := slices.BinarySearch(ids, id); !isListed {
			return MatchResult{Missing: ids}
		}
	}

	missing := slices.DeleteFunc(ids, func(id string) bool {
		_, isReturned := slices.BinarySearch(returnedIDs, id)
		return isReturned
	})
	return MatchResult{Minions: returnedIDs, Missing: missing}
}

// validateForAPI rejects invalid expressions that Salt would silently treat as matching no minion.
func (e TargetExpression) validateForAPI() error {
	if err := e.validate(); err != nil {
		return err
	}

	_, isTermType := compoundPrefixes[e.Type]
	isKnownType := isTermType || e.Type == "list" || e.Type == "compound"
	if !isKnownType {
		return fmt.Errorf("%w: target_type %q is not known", ErrInvalidExpression, e.Type)
	}
	if e.Type == "ipcidr" && !isAddressOrNetwork(e.Text[0]) {
		return fmt.Errorf("%w: ipcidr %q is not an address or network", ErrInvalidExpression, e.Text[0])
	}
	return nil
}

// isAddressOrNetwork reports whether text has a form such as "10.0.0.1", "10.0.0.0/8" or "10.0.0.0/255.0.0.0".
func isAddressOrNetwork(text string) bool {
	address, mask, hasMask := strings.Cut(text, "/")
	if _, err := netip.ParseAddr(address); err != nil {
		return false
	}
	if !hasMask {
		return true
	}
	if _, err := strconv.Atoi(mask); err == nil {
		return true
	}
	_, err := netip.ParseAddr(mask)
	return err == nil
}

// compoundPrefixes maps a target type to the prefix that marks it in Salt's compound expressions, as in "G@os:Debian".
var compoundPrefixes = map[string]string{
	"glob": "", "pcre": "E@", "grain": "G@", "grain_pcre": "P@", "pillar": "I@", "pillar_pcre": "J@",
	"nodegroup": "N@", "range": "R@", "ipcidr": "S@",
}

// asCompoundTerm converts e to text that can be part of a Salt compound expression, such as "G@os:Debian". ok is false
// if that is impossible.
func asCompoundTerm(e TargetExpression) (term string, ok bool) {
	text := e.Text[0]
	if e.Type == "compound" {
		return text, len(e.Text) == 1
	}
	prefix, known := compoundPrefixes[e.Type]
	if e.Type == "glob" && strings.Contains(text, "@") {
		return "", false // Salt could mistake the start of the glob for a prefix
	}
	return prefix + text, known && isCompoundSafeWord(text)
}

// isCompoundSafeWord reports whether text can be a term in a Salt compound expression. It must be a single word, and
// not an operator.
func isCompoundSafeWord(text string) bool {
	switch text {
	case "", "and", "or", "not", "(", ")":
		return false
	}
	return !strings.ContainsFunc(text, unicode.IsSpace)
}

// fitsInListTerm reports whether a minion ID can be written in a list term of a compound expression, as in "L@id1,id2".
func fitsInListTerm(id string) bool {
	return isCompoundSafeWord(id) && !strings.Contains(id, ",")
}

// minionsInMasterCache calls the Salt function cache.mine or cache.grains for a target expression, and returns the
// sorted minion IDs in the result.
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
