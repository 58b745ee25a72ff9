package cronexpr

import (
	"strings"
	"testing"
	"time"
)

type nextVector struct {
	Expr, TZ, After, Cls string
	Next                 []string
	Contested, Exhausted bool
	Alt                  map[string][]string
}

// TestNextVectors compares the results of Next with recorded test vectors. Cron implementations disagree on the vectors
// marked as contested. nextExceptions lists those from which this package deviates.
func TestNextVectors(t *testing.T) {
	used := map[string]bool{}
	for _, v := range mustReadJSONLines[nextVector](t, "testdata/next.jsonl") {
		key := v.Expr + " | " + v.TZ + " | " + v.After
		e, hasException := nextExceptions[key]
		got, mismatch := compareNextTimes(t, v, v.Next)
		switch {
		case mismatch != "" && !hasException:
			t.Errorf("%s (%s, contested %v): %s\n got  %v\n want %v", key, v.Cls, v.Contested, mismatch, got, v.Next)
		case mismatch == "" && hasException:
			t.Errorf("%s: the exception is no longer needed", key)
		case hasException && !v.Contested:
			t.Errorf("%s: has an exception, but the vector is not contested", key)
		case hasException && strings.Join(got, " ") != e.got:
			t.Errorf("%s: got %q, the exception says %q (%s)", key, got, e.got, e.reason)
		}
		used[key] = true
	}
	for key := range nextExceptions {
		if !used[key] {
			t.Errorf("%s: the exception matches no vector", key)
		}
	}
}

// compareNextTimes returns the scheduled times after v.After. If they differ from want, mismatch describes how.
func compareNextTimes(t *testing.T, v nextVector, want []string) (got []string, mismatch string) {
	t.Helper()
	f, ok := splitSevenFields(v.Expr)
	if !ok {
		t.Fatalf("%q does not have seven fields", v.Expr)
	}
	s, err := Compile(f, Options{Location: mustLoadLocation(t, v.TZ)})
	if err != nil {
		return nil, err.Error()
	}
	at := mustParseTime(t, v.After)
	for _, w := range want {
		next, ok := s.Next(at)
		if !ok {
			return got, "ends too early"
		}
		got = append(got, next.Format(time.RFC3339))
		if !next.Equal(mustParseTime(t, w)) {
			return got, "differs"
		}
		at = next
	}
	if next, ok := s.Next(at); ok && v.Exhausted {
		return append(got, next.Format(time.RFC3339)), "doesn't end"
	}
	return got, ""
}

// vectorException describes a contested vector from which this package deviates. got lists the times returned up to and
// including the first difference.
type vectorException struct{ got, reason string }

const (
	reasonStep  = "only a text that begins with * makes an interval job; this program takes a/n for one too"
	reasonRange = "only a text that begins with * makes an interval job; this program takes a-b for one too"
	reasonFixed = "a fixed job doesn't repeat wall times that have already occurred"
	reasonWrap  = "a range that runs over the field's end is refused with the list to write instead"
	reasonForm  = "this form is not in the grammar"
	reasonYears = "years end at 2099"
)

var nextExceptions = map[string]vectorException{
	"0 0 0 * 2 1#5 * | UTC | 1999-12-31T23:59:59Z": {
		"2016-02-29T00:00:00Z 2044-02-29T00:00:00Z 2072-02-29T00:00:00Z", reasonYears,
	},
	"0 0 22-2 * * * * | UTC | 2026-07-04T17:59:59Z":                       {"", reasonWrap},
	"0 0 0 28-3 * * * | UTC | 2026-01-30T23:59:59Z":                       {"", reasonWrap},
	"0 30 0/1 * * * * | America/New_York | 2016-11-06T01:30:00-04:00":     {"2016-11-06T02:30:00-05:00", reasonStep},
	"0 30 1-9 * * * * | America/New_York | 2016-11-06T01:58:59-04:00":     {"2016-11-06T02:30:00-05:00", reasonRange},
	"0 30 1-9 * * * * | America/New_York | 2016-11-06T01:30:00-04:00":     {"2016-11-06T02:30:00-05:00", reasonRange},
	"0 0/30 1 * * * * | America/New_York | 2016-11-06T01:58:59-04:00":     {"2016-11-07T01:00:00-05:00", reasonStep},
	"0 0/30 1 * * * * | America/New_York | 2016-11-06T01:19:59-05:00":     {"2016-11-07T01:00:00-05:00", reasonStep},
	"0 0/30 1 * * * * | America/New_York | 2016-11-06T01:00:00-05:00":     {"2016-11-07T01:00:00-05:00", reasonStep},
	"0 0-30 1 * * * * | America/New_York | 2016-11-06T01:58:59-04:00":     {"2016-11-07T01:00:00-05:00", reasonRange},
	"0/30 0 1 * * * * | America/New_York | 2016-11-06T01:00:00-05:00":     {"2016-11-07T01:00:00-05:00", reasonStep},
	"0 30 0/1 * * * * | Australia/Lord_Howe | 2017-04-02T01:58:59+11:00":  {"2017-04-02T02:30:00+10:30", reasonStep},
	"0 30 1-9 * * * * | Australia/Lord_Howe | 2017-04-02T01:58:59+11:00":  {"2017-04-02T02:30:00+10:30", reasonRange},
	"0 0/30 1 * * * * | Australia/Lord_Howe | 2017-04-02T01:58:59+11:00":  {"2017-04-03T01:00:00+10:30", reasonStep},
	"0/30 30 1 * * * * | Australia/Lord_Howe | 2017-04-02T01:30:30+11:00": {"2017-04-03T01:30:00+10:30", reasonStep},
	"* * * L-4W * * * | America/New_York | 2016-12-31T23:59:59-05:00":     {"", reasonForm},
	"0 30 1 4 Nov ? * | America/New_York | 2012-11-04T01:45:00-04:00":     {"2013-11-04T01:30:00-05:00", reasonFixed},
}

type validVector struct {
	Expr   string
	Accept bool
}

// TestValidVectors checks that Parse accepts the same expressions as the Python Saltpeter, apart from validExceptions.
func TestValidVectors(t *testing.T) {
	used := map[string]bool{}
	for _, v := range mustReadJSONLines[validVector](t, "testdata/valid.jsonl") {
		_, _, err := Parse(v.Expr, Options{})
		_, hasException := validExceptions[v.Expr]
		switch {
		case (err == nil) != v.Accept && !hasException:
			t.Errorf("%q: want accepted = %v, got error %v", v.Expr, v.Accept, err)
		case (err == nil) == v.Accept && hasException:
			t.Errorf("%q: the exception is no longer needed", v.Expr)
		}
		used[v.Expr] = true
	}
	for expr := range validExceptions {
		if !used[expr] {
			t.Errorf("%q: the exception matches no vector", expr)
		}
	}
}

var validExceptions = map[string]string{
	"0 0 0 15W * * *":   "nW is in our grammar",
	"0 0 0 * * 5L *":    "nL is in our grammar",
	"0 0 0 * * FRI#2 *": "n#k is in our grammar",
	"0 0 0 * * 0-0 *":   "every day to the Python program, Sunday elsewhere: refused with an explanation",
}
