package server

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

const (
	// defaultPageSize is the number of items in a page if the request sets no limit.
	defaultPageSize = 100
	// maxPageSize is the largest number of items in a page. A request for more gets this many.
	maxPageSize = 10_000
)

// maxIntParam is the upper bound of integer parameters that have no natural limit, such as offsets.
const maxIntParam = 1 << 62

// queryParams holds a request's query parameters, after parseQuery has checked that each is known and occurs once.
type queryParams map[string]string

// commonParams lists the query parameters that every route accepts.
var commonParams = []string{"consistency"}

// parseQuery parses a query string. It rejects parameters that are not in allowed or commonParams, so that a misspelled
// filter can't silently match everything. It also enforces the limits on filters.
func parseQuery(raw string, allowed []string) (queryParams, error) {
	values, err := url.ParseQuery(raw)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "query string: %w", err).
			WithHint("percent-encode what is not a letter or a digit")
	}

	params := queryParams{}
	for name, occurrences := range values {
		if !slices.Contains(allowed, name) && !slices.Contains(commonParams, name) {
			return nil, model.Errorf(model.CodeInvalid, "unknown parameter %q", name).
				WithHint("this resource accepts: %s", strings.Join(slices.Concat(allowed, commonParams), ", "))
		}
		if len(occurrences) > 1 {
			return nil, model.Errorf(model.CodeInvalid, "parameter %q is given %d times",
				name, len(occurrences))
		}
		params[name] = occurrences[0]
	}
	return params, checkFilterLimits(values, "q", "name")
}

// recordParamError stores err in c.paramErr, unless that already holds an error. This lets a handler parse all of its
// query parameters and check only once.
//
// readStateForRequest, respondFromView and respondWithLongPoll return the stored error. A handler that calls none of
// them must check c.paramErr itself.
func (c *apiCall) recordParamError(err error) { c.paramErr = cmp.Or(c.paramErr, err) }

func invalidParamError(name, value, want string) error {
	return model.Errorf(model.CodeInvalid, "parameter %s: %q is not %s", name, value, want)
}

// intParam parses an integer parameter in the range [lo, hi]. It returns fallback if the parameter is absent.
func (c *apiCall) intParam(name string, fallback, lo, hi int64) int64 {
	text, present := c.params[name]
	if !present {
		return fallback
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < lo || n > hi {
		c.recordParamError(invalidParamError(name, text, fmt.Sprintf("a whole number from %d to %d", lo, hi)))
		return fallback
	}
	return n
}

// limitParam returns the requested page size.
func (c *apiCall) limitParam() int {
	const maxAccepted = 1 << 31
	requested := c.intParam("limit", defaultPageSize, 1, maxAccepted)
	return int(min(requested, maxPageSize))
}

// boolParam parses a boolean query parameter. It returns false if the parameter is absent, and true if it has no value,
// as in "?verbose".
func (c *apiCall) boolParam(name string) bool {
	text, present := c.params[name]
	if !present {
		return false
	}
	switch text {
	case "", "true", "1", "yes":
		return true
	case "false", "0", "no":
		return false
	default:
		c.recordParamError(invalidParamError(name, text, "true or false"))
		return false
	}
}

// timeParam parses an RFC 3339 time parameter. It returns fallback if the parameter is absent.
func (c *apiCall) timeParam(name string, fallback time.Time) time.Time {
	text, present := c.params[name]
	if !present {
		return fallback
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		c.recordParamError(invalidParamError(name, text, "a time like 2026-01-02T15:04:05Z"))
	}
	return t
}

// enumParam parses a query parameter that must be one of the allowed values. If the parameter is absent, it returns the
// first allowed value.
func (c *apiCall) enumParam(name string, allowed ...string) string {
	text, present := c.params[name]
	if !present {
		return allowed[0]
	}
	if !slices.Contains(allowed, text) {
		c.recordParamError(invalidParamError(name, text, "one of "+strings.Join(allowed, ", ")))
	}
	return text
}

// runOrTargetState is the state of a run, or of one machine in a run.
type runOrTargetState interface {
	~uint8
	Final() bool
}

// stateFilterParam parses a comma-separated list of states, and returns a function that reports whether a state is in
// the list. The word "unfinished" matches every state that is not final. The result is nil if the parameter is absent.
func stateFilterParam[S runOrTargetState](
	c *apiCall, name string, parse func(string) (S, bool), stateNames []string,
) func(S) bool {
	text, present := c.params[name]
	if !present {
		return nil
	}

	wanted := new([256]bool) // indexed by state
	unfinished := false
	for stateName := range strings.SplitSeq(text, ",") {
		if stateName == "unfinished" {
			unfinished = true
			continue
		}
		s, ok := parse(stateName)
		if !ok {
			c.recordParamError(
				invalidParamError(name, stateName, "a state: "+strings.Join(stateNames, ", ")+", unfinished"))
		}
		wanted[s] = true
	}
	return func(s S) bool { return wanted[s] || (unfinished && !s.Final()) }
}
