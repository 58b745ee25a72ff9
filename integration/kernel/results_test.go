package main

import (
	"io"
	"strings"
	"testing"
)

func TestResultsNeedPassOfEveryTest(t *testing.T) {
	const (
		start   = "rig: start pkg\n=== RUN   TestA\n--- PASS: TestA (0.00s)\n"
		runB    = start + "=== RUN   TestB\n"
		passB   = runB + "--- PASS: TestB (0.00s)\n"
		success = "PASS\nrig: exit 0\n"
	)
	for _, test := range []struct{ name, output, wantErr string }{
		{"all pass", passB + success, ""},
		{"no output", "", "pkg: no result of TestA, TestB"},
		{"test not run", start + success, "pkg: no result of TestB"},
		{"failure", runB + "why\n--- FAIL: TestB (0.00s)\nrig: exit 1\n", "pkg TestB: FAIL\nwhy"},
		{"skip", runB + "why\n--- SKIP: TestB (0.00s)\n" + success, "pkg TestB: SKIP\nwhy"},
		{"skipped subtest", passB + "    --- SKIP: TestB/x (0.00s)\n    --- PASS: TestB/y (0.00s)\n" + success, "SKIP"},
		{"crash in a test", runB + "panic: why\nrig: exit 2\n", "pkg TestB: no result\npanic: why"},
		{"crash after the tests", passB + "why\nrig: exit 2\n", "pkg: exit code 2\nwhy"},
		{"hang after the tests", passB, "pkg: never exited"},
		{"pass in another suite", strings.Replace(passB, "pkg", "other", 1) + success, "pkg: no result of TestA"},
		{"reboot", runB + "rig: start pkg\n=== RUN   TestB\n--- PASS: TestB (0.00s)\n" + success, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			results := newResults([]suite{{dir: "pkg", tests: []string{"TestA", "TestB"}}}, io.Discard)

			for line := range strings.SplitSeq(test.output, "\n") {
				results.addLine(line)
			}
			err := results.check()

			if (err == nil) != (test.wantErr == "") || err != nil && !strings.Contains(err.Error(), test.wantErr) {
				t.Errorf("check() = %v, want %q", err, test.wantErr)
			}
		})
	}
}
