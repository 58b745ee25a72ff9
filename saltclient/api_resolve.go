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

// Resolve matches e against the master's caches with the cache runner, without contacting any minion.
//
// It calls cache.mine first, because that returns little data per minion. However, cache.mine returns all minions if
// none match. So Resolve picks one of the returned minions and calls cache.grains for "e and that minion". If that
// finds nothing, either e matches nothing or Salt can't evaluate e. A call for "e or that minion" distinguishes the two
// cases, because it finds the minion only if e is valid.
func (a *API) Resolve(ctx context.Context, e Expression) (MatchResult, error) {
	if err := e.validateForAPI(); err != nil {
		return MatchResult{}, err
	}
	found, err := a.cachedMinions(ctx, "cache.mine", e)
	switch {
	case err != nil:
		return MatchResult{}, err
	case e.Type == "list":
		return splitListMatch(e.Text, found), nil
	case len(found) == 0, e.Type == "glob" && e.Text[0] == "*":
		return MatchResult{Minions: found}, nil
	}
	sample := slices.IndexFunc(found, func(id string) bool { return isPlainWord(id) && !strings.Contains(id, ",") })
	term, ok := asCompoundTerm(e)
	if sample < 0 || !ok {
		found, err = a.cachedMinions(ctx, "cache.grains", e)
		return MatchResult{Minions: found}, err
	}
	return a.confirmMatch(ctx, e, term, found, found[sample])
}

// confirmMatch returns found if e really matches sample, which is one of found. Otherwise it returns an empty match, or
// ErrExpression if Salt can't evaluate e. term is e in compound syntax.
func (a *API) confirmMatch(
	ctx context.Context, e Expression, term string, found []string, sample string,
) (MatchResult, error) {
	intersection := Expression{Type: "compound", Text: []string{"( " + term + " ) and L@" + sample}}
	ids, err := a.cachedMinions(ctx, "cache.grains", intersection)
	if err != nil {
		return MatchResult{}, err
	}
	if slices.Contains(ids, sample) {
		return MatchResult{Minions: found}, nil
	}
	union := Expression{Type: "compound", Text: []string{"( " + term + " ) or L@" + sample}}
	ids, err = a.cachedMinions(ctx, "cache.grains", union)
	if err != nil {
		return MatchResult{}, err
	}
	if !slices.Contains(ids, sample) {
		return MatchResult{}, fmt.Errorf(
			"%w: %s %q is malformed, or needs a nodegroup or module that the master doesn't have",
			ErrExpression, e.Type, e.Text[0])
	}
	return MatchResult{}, nil
}

// splitListMatch splits the IDs of a list target into found and missing minions. If found contains an ID that is not in
// list, nothing matched and cache.mine returned all minions.
func splitListMatch(list, found []string) MatchResult {
	ids := sortUnique(slices.Clone(list))
	if slices.ContainsFunc(found, func(id string) bool { _, ok := slices.BinarySearch(ids, id); return !ok }) {
		return MatchResult{Missing: ids}
	}
	missing := slices.DeleteFunc(ids, func(id string) bool { _, ok := slices.BinarySearch(found, id); return ok })
	return MatchResult{Minions: found, Missing: missing}
}

// validateForAPI rejects invalid expressions that Salt would silently treat as matching no minion.
func (e Expression) validateForAPI() error {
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
func asCompoundTerm(e Expression) (string, bool) {
	text := e.Text[0]
	if e.Type == "compound" {
		return text, len(e.Text) == 1
	}
	prefix, known := compoundPrefixes[e.Type]
	if e.Type == "glob" && strings.Contains(text, "@") {
		return "", false
	}
	return prefix + text, known && isPlainWord(text)
}

// isPlainWord reports whether a compound expression parses text as a single word that is not an operator.
func isPlainWord(text string) bool {
	switch text {
	case "", "and", "or", "not", "(", ")":
		return false
	}
	return !strings.ContainsFunc(text, unicode.IsSpace)
}

// cachedMinions calls the cache runner function fun for the target e, and returns the sorted minion IDs in the result.
func (a *API) cachedMinions(ctx context.Context, fun string, e Expression) ([]string, error) {
	var entries map[string]json.RawMessage
	req := &lowstate{
		fields:            withTarget(e, withRunner(fun, map[string]any{})),
		result:            &entries,
		unknownOutcomeErr: ErrUnreachable,
		timeout:           e.apiTimeout(),
	}
	if err := a.call(ctx, req); err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(entries)), nil
}
