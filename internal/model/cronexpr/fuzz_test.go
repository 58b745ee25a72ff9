package cronexpr

import (
	"errors"
	"testing"
	"unicode/utf8"
)

// FuzzParse checks that Parse does not panic and that its errors point inside the expression. An accepted expression
// must compile to the same schedule from its fields, and NextUnix must be fast even if the schedule is never due.
func FuzzParse(f *testing.F) {
	for _, v := range mustReadJSONLines[nextVector](f, "testdata/next.jsonl") {
		f.Add(v.Expr, false, int64(1_800_000_000))
	}
	for _, v := range mustReadJSONLines[validVector](f, "testdata/valid.jsonl") {
		f.Add(v.Expr, true, int64(-1))
	}
	for _, c := range invalidFieldCases {
		f.Add(fieldsWith(c.field, c.text).shortestExpr(), false, int64(0))
	}
	loc := mustLoadLocation(f, "America/New_York")
	f.Fuzz(func(t *testing.T, expr string, or bool, after int64) {
		fields, s, err := Parse(expr, Options{DayMatchOr: or, Location: loc})
		if err != nil {
			assertErrorsWellFormed(t, expr, err)
			return
		}
		recompiled, err := Compile(fields, Options{DayMatchOr: or, Location: loc})
		if err != nil {
			t.Fatalf("%q parses, but its fields %+v do not compile: %v", expr, fields, err)
		}
		next, ok := s.NextUnix(after) // the fuzzer itself reports an input that takes too long
		if ok && (next <= after || !s.Due(next)) {
			t.Fatalf("%q: next after %d = %d (due %v), want a later time that is due", expr, after, next, s.Due(next))
		}
		if next2, ok2 := recompiled.NextUnix(after); next2 != next || ok2 != ok {
			t.Fatalf("%q: next = %d, %v, but %d, %v when compiled from its fields", expr, next, ok, next2, ok2)
		}
		if s.Description() == "" {
			t.Fatalf("%q: the description is empty", expr)
		}
	})
}

func assertErrorsWellFormed(t *testing.T, expr string, err error) {
	var errs Errors
	if !errors.As(err, &errs) || len(errs) == 0 {
		t.Fatalf("%q: error type = %T, want a nonempty Errors", expr, err)
	}
	for _, e := range errs {
		if e.Offset < 0 || e.Len < 0 || e.Offset+e.Len > len(expr) || e.Msg == "" || e.Hint == "" || e.Field == "" {
			t.Fatalf("%q: error = %+v, want a valid position, a message, a hint and a field", expr, e)
		}
		if text := expr[e.Offset : e.Offset+e.Len]; truncateText(text) != e.Text {
			t.Fatalf("%q has %q at %d+%d, but the error's text is %q", expr, text, e.Offset, e.Len, e.Text)
		}
		if utf8.ValidString(expr) && !utf8.ValidString(e.Error()) {
			t.Fatalf("%q: the error is not UTF-8: %q", expr, e.Error())
		}
	}
}
