package testenv

import (
	"fmt"
	"runtime"
	"testing"
)

// outcomeRecorder is a testing.TB that records a failure or skip instead of reporting it.
type outcomeRecorder struct {
	testing.TB
	outcome string
}

func (r *outcomeRecorder) Fatalf(format string, args ...any) {
	r.outcome = "fail: " + fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func (r *outcomeRecorder) Skipf(format string, args ...any) {
	r.outcome = "skip: " + fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestRequireProgramSkipsOrFailsByTier(t *testing.T) {
	defer func(previous bool) { strict = previous }(strict)
	for _, test := range []struct {
		program string
		strict  bool
		want    string
	}{
		{"sh", false, ""},
		{"sh", true, ""},
		{"no-such-program", false, "skip: this test needs the program no-such-program"},
		{"no-such-program", true, "fail: this test needs the program no-such-program"},
	} {
		strict = test.strict
		r := &outcomeRecorder{TB: t}
		done := make(chan struct{})
		go func() {
			defer close(done)
			RequireProgram(r, test.program)
		}()
		<-done
		if r.outcome != test.want {
			t.Errorf("%s with strict=%v: got %q, want %q", test.program, test.strict, r.outcome, test.want)
		}
	}
}
