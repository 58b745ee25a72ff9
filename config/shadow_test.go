package config

import (
	"strings"
	"testing"
)

// A group that is misspelt would be started by nobody.
func TestShadow(t *testing.T) {
	const job = "j: {schedule: never, command: c, targets: a}\n"
	for text, c := range map[string]struct {
		shadow bool
		said   string
	}{
		"saltpeter_config: {shadow: true}":                       {true, ""},
		"saltpeter_config: {shadow: true, taken_over: [db]}":     {true, ""},
		"saltpeter_config: {shadow: true, taken_over: 'd*'}":     {true, ""},
		"saltpeter_config: {shadow: true, taken_over: [db, bd]}": {true, "saltpeter_config.taken_over[1]: bd: no job is in this group (did you mean db?)"},
		"saltpeter_config: {taken_over: [db]}":                   {false, "has no effect without shadow"},
		"saltpeter_config: {shadow: perhaps}":                    {false, "expected true or false"},
	} {
		r := new(memory).load([]File{{"db.yaml", []byte(job + text)}}, nil)
		var said []string
		for _, p := range r.Problems {
			said = append(said, p.String())
		}
		if got := strings.Join(said, "\n"); r.Settings.Shadow != c.shadow || !strings.Contains(got, c.said) || c.said == "" && got != "" {
			t.Errorf("%s: %v, %s", text, r.Settings.Shadow, got)
		}
	}
}
