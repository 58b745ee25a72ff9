package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// The same mistake or legacy key can appear in thousands of jobs. A running node reports it only once.
func TestRepeatedWarningsAreMerged(t *testing.T) {
	var b strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&b,
			"j%d: {min: 0, hour: 0, dom: '*', mon: '*', dow: '*', command: c, targets: a, group: g, comand: d, "+
				"retry: x%d}\n", i, i%2)
	}
	r := loadYAML(b.String())
	var got []string
	errorCount := 0
	for _, p := range CondenseDiagnostics(r.Diagnostics) {
		if p.Level == LevelError {
			errorCount++
			continue
		}
		got = append(got, p.String())
	}
	want := []string{
		"x.yaml:1:84: warning: j0.group: the group is g (the Python program always took the file's name, x); " +
			"the same in 999 more places",
		"x.yaml:1:87: warning: j0.comand: comand is not a key of a job; " +
			"the same in 999 more places (did you mean command?)",
	}
	if !slices.Equal(got, want) || errorCount != 1000 {
		t.Errorf("%d errors and %q, want 1000 and %q", errorCount, got, want)
	}
	if warnings := countDiagnosticsAtLevel(r.Diagnostics, LevelWarning); warnings != 2000 {
		t.Errorf("original problems have %d warnings, want 2000", warnings)
	}
	if empty := CondenseDiagnostics([]model.Diagnostic{}); empty == nil || len(empty) > 0 {
		t.Errorf("CondenseProblems(empty) = %v, want an empty non-nil slice", empty)
	}
}
