package config

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestResourcesAndUses(t *testing.T) {
	const settings = "saltpeter_config: {resources: {oracle: 4, heavy: 1 per machine, '*': 100}}\n"
	r := loadYAML(settings + jobYAML("uses: [oracle, heavy]"))
	if !r.OK() || r.Settings.Resources["heavy"] != (model.Resource{Slots: 1, PerMachine: true}) ||
		r.Settings.Resources["*"].Slots != 100 {
		t.Errorf("resources = %+v, want heavy at 1 per machine and * at 100: %s", r.Settings.Resources, r)
	}
	if got := mustFindJob(t, r, "j").Uses; !slices.Equal(got, []string{"heavy", "oracle"}) {
		t.Errorf("Uses = %v, want [heavy oracle]", got)
	}
	for text, want := range map[string]string{
		settings + jobYAML("uses: oracel"):                                 "did you mean oracle?",
		jobYAML("uses: disk"):                                              "resources: {disk: 1}",
		settings + jobYAML("uses: '*'"):                                    "there is no resource *",
		"saltpeter_config: {resources: {a: none}}\n":                       "how many commands",
		"saltpeter_config: {resources: {a b: 1}}\n":                        "is not a valid",
		"saltpeter_config: {resources: [a]}\n":                             "expected a mapping",
		jobYAML("overlap: wait\nallow_overlap: 'i know what i am doing!'"): "can't be combined with overlap",
		jobYAML("pool: oracle"):                                            "uses",
		jobYAML("on_failure: x"):                                           "write in x: after_failure: j",
		jobYAML("args: x"):                                                 "make it a part of command",
	} {
		if r := loadYAML(text); !strings.Contains(r.String(), want) {
			t.Errorf("%s: problems = %s, want %q", text, r, want)
		}
	}
}

func TestParameterProblems(t *testing.T) {
	for keys, want := range map[string]string{
		"parameters: {PATH: '.*'}":                 "changes which programs run",
		"parameters: {LD_PRELOAD: '.*'}":           "changes which programs run",
		"parameters: {SP_X: '.*'}":                 "changes which programs run",
		"parameters: {a-b: '.*'}":                  "is not a valid variable name",
		"parameters: {A: '('}":                     "is not a valid pattern",
		"parameters: {A: 'a)|(b'}":                 "is not a valid pattern",
		"parameters: {A: }":                        "a pattern for the whole value",
		"parameters: {A: '[0-9]+'}\nenv: {A: 12x}": "does not match the default",
		"parameters: {A: 'x+'}":                    "A has no value unless someone gives one",
		"parameters: {A: {description: x}}":        "has no pattern",
		"parameters: {A: {pattern: '('}}":          "is not a valid pattern",
		"parameters: {A: {pattern: [a]}}":          "a pattern for the whole value",
		"parameters: {A: {pattern: a, text: x}}":   "text is not a key of a parameter",
		"parameters: {PATH: {pattern: a}}":         "changes which programs run",
		"parameters: A":                            "a pattern for each variable",
	} {
		if r := loadYAML(jobYAML(keys)); r.OK() || !strings.Contains(r.String(), want) {
			t.Errorf("%s: problems = %s, want an error with %q", keys, r, want)
		}
	}
	for command, warned := range map[string]bool{
		`deploy "$V"`: false, `deploy $V`: true, `deploy --v=$V`: true, `X=$V; echo '$V' "${V}"`: false,
		`deploy "$(echo $V)"`: true, `echo ${#V}`: false,
	} {
		text := strings.Replace(jobYAML("parameters: {V: '.*'}\nenv: {V: x}"), "command: c",
			"command: '"+strings.ReplaceAll(command, "'", "''")+"'", 1)
		if r := loadYAML(text); strings.Contains(r.String(), "is not quoted") != warned {
			t.Errorf("%s: problems = %s, want a warning only for an unquoted parameter", command, r)
		}
	}
}

func TestParameterDescription(t *testing.T) {
	load := func(description string) *Result {
		return loadYAML(jobYAML("env: {A: a, B: b}\nparameters: {A: a, B: {pattern: b+, description: " +
			description + "}}"))
	}
	job := mustFindJob(t, load(`"the\n  release\a"`), "j")
	if want := map[string]string{"B": "the release"}; !maps.Equal(job.ParameterDescriptions, want) {
		t.Errorf("descriptions = %q, want %q", job.ParameterDescriptions, want)
	}
	if job.Parameters["B"] != "b+" {
		t.Errorf("patterns = %q, want b+ for B", job.Parameters)
	}
	if job := mustFindJob(t, load("''"), "j"); job.ParameterDescriptions != nil {
		t.Errorf("descriptions = %q, want nil, which older nodes accept", job.ParameterDescriptions)
	}
	for _, invalid := range []string{strings.Repeat("x", 201), "[a]"} {
		if load(invalid).OK() {
			t.Errorf("the description %s was accepted", invalid)
		}
	}
}

func TestAfterSeveralJobs(t *testing.T) {
	job := func(name, keys string) string { return name + ": {command: c, targets: a, " + keys + "}\n" }
	r := loadYAML(job("a", "schedule: never") + job("b", "schedule: never") + job("c", "after: [a, b]") +
		job("d", "after_failure: a"))
	if !r.OK() || !slices.Equal(mustFindJob(t, r, "c").Predecessors(), []string{"a", "b"}) ||
		mustFindJob(t, r, "d").AfterFailure != "a" {
		t.Error(r)
	}
	for _, tt := range []struct{ text, want string }{
		{job("a", "after: [b, x]") + job("b", "schedule: never"), "there is no job x"},
		{job("a", "after: b") + job("b", "after_failure: a"), "a → b → a"},
		{job("a", "schedule: never, after_failure: a"), "a → a"},
		{job("a", "after: [b, c]") + job("b", "after: c") + job("c", "after: [d, a]") + job("d", "schedule: never"),
			"forever"},
	} {
		if r := loadYAML(tt.text); r.OK() || !strings.Contains(r.String(), tt.want) {
			t.Errorf("%s: problems = %s, want an error with %q", tt.text, r, tt.want)
		}
	}
}
