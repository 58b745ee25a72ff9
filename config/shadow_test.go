package config

import (
	"strings"
	"testing"
)

// A misspelled group in taken_over gets a warning, because neither scheduler would start its jobs.
func TestShadow(t *testing.T) {
	const job = "j: {schedule: never, command: c, targets: a}\n"
	for text, c := range map[string]struct {
		shadow         bool
		wantDiagnostic string
	}{
		"saltpeter_config: {shadow: true}":                   {true, ""},
		"saltpeter_config: {shadow: true, taken_over: [db]}": {true, ""},
		"saltpeter_config: {shadow: true, taken_over: 'd*'}": {true, ""},
		"saltpeter_config: {shadow: true, taken_over: [db, bd]}": {true,
			"saltpeter_config.taken_over[1]: bd: no job is in this group (did you mean db?)"},
		"saltpeter_config: {taken_over: [db]}": {false, "has no effect without shadow"},
		"saltpeter_config: {shadow: perhaps}":  {false, "expected true or false"},
	} {
		r := new(parseCache).load([]File{{"db.yaml", []byte(job + text)}}, nil)
		var problems []string
		for _, p := range r.Diagnostics {
			problems = append(problems, p.String())
		}
		got := strings.Join(problems, "\n")
		if r.Settings.Shadow != c.shadow ||
			!strings.Contains(got, c.wantDiagnostic) || (c.wantDiagnostic == "" && got != "") {
			t.Errorf("%s: unexpected result: Shadow = %v, problems = %s", text, r.Settings.Shadow, got)
		}
	}
}
