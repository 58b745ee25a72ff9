package server

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
)

// Bounds of a page.
const (
	defaultLimit = 100
	maxLimit     = 10_000 // a larger limit is taken as this one
)

// params are a request's query parameters, checked to be known and given once.
type params map[string]string

// common are the parameters that every read takes.
var common = []string{"consistency"}

// parseQuery refuses parameters that the endpoint does not have: a filter with a typing error would otherwise be no
// filter at all.
func parseQuery(raw string, allowed []string) (params, error) {
	values, err := url.ParseQuery(raw)
	if err != nil {
		return nil, saltpeter.Errorf(saltpeter.CodeInvalid, "query string: %w", err).WithHint("percent-encode what is not a letter or a digit")
	}
	p := params{}
	for name, given := range values {
		if !slices.Contains(allowed, name) && !slices.Contains(common, name) {
			return nil, saltpeter.Errorf(saltpeter.CodeInvalid, "unknown parameter %q", name).
				WithHint("this resource accepts: %s", strings.Join(append(slices.Clone(allowed), common...), ", "))
		}
		if len(given) > 1 {
			return nil, saltpeter.Errorf(saltpeter.CodeInvalid, "parameter %q is given %d times", name, len(given))
		}
		p[name] = given[0]
	}
	return p, nil
}

// refuse records that a parameter is invalid; the first such error is the answer. view returns it, and so do once and watch.
// A handler that calls none of them afterwards checks c.invalid itself.
func (c *call) refuse(err error) { c.invalid = cmp.Or(c.invalid, err) }

func badParam(name, value, want string) error {
	return saltpeter.Errorf(saltpeter.CodeInvalid, "parameter %s: %q is not %s", name, value, want)
}

// number gives a whole number in [lo, hi], def where it is not given.
func (c *call) number(name string, def, lo, hi int64) int64 {
	text, given := c.params[name]
	if !given {
		return def
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < lo || n > hi {
		c.refuse(badParam(name, text, "a whole number from "+strconv.FormatInt(lo, 10)+" to "+strconv.FormatInt(hi, 10)))
		return def
	}
	return n
}

// limit gives the size of a page.
func (c *call) limit() int {
	return int(min(c.number("limit", defaultLimit, 1, 1<<31), maxLimit))
}

// flag gives a boolean; the bare name means true.
func (c *call) flag(name string) bool {
	text, given := c.params[name]
	yes := given && slices.Contains([]string{"", "true", "1", "yes"}, text)
	if given && !yes && !slices.Contains([]string{"false", "0", "no"}, text) {
		c.refuse(badParam(name, text, "true or false"))
	}
	return yes
}

// instant gives a time, def where it is not given.
func (c *call) instant(name string, def time.Time) time.Time {
	text, given := c.params[name]
	if !given {
		return def
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		c.refuse(badParam(name, text, "a time like 2026-01-02T15:04:05Z"))
	}
	return t
}

// word gives one of the allowed words, the first of them where none is given.
func (c *call) word(name string, allowed ...string) string {
	text, given := c.params[name]
	if !given {
		return allowed[0]
	}
	if !slices.Contains(allowed, text) {
		c.refuse(badParam(name, text, "one of "+strings.Join(allowed, ", ")))
	}
	return text
}

// states gives a filter of states from a comma list of words. The word "unfinished" stands for all states that are no
// outcome. The filter is nil if the parameter is not given.
func states[S interface {
	~uint8
	Final() bool
}](c *call, name string, parse func(string) (S, bool), all []string) func(S) bool {
	text, given := c.params[name]
	if !given {
		return nil
	}
	wanted, unfinished := new([256]bool), false
	for word := range strings.SplitSeq(text, ",") {
		if word == "unfinished" {
			unfinished = true
			continue
		}
		s, ok := parse(word)
		if !ok {
			c.refuse(badParam(name, word, "a state: "+strings.Join(all, ", ")+", unfinished"))
		}
		wanted[s] = true
	}
	return func(s S) bool { return wanted[s] || unfinished && !s.Final() }
}
