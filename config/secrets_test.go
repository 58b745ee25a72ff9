package config

import (
	"strings"
	"testing"
)

func TestSecretsAndLimitsProblems(t *testing.T) {
	for keys, want := range map[string]string{
		"secrets: {A: hunter22}":                       "does not say where",
		"secrets: hunter22":                            "expected a mapping",
		"secrets: {A: {file: hunter22}}":               "not an absolute",
		"secrets: {A: {file: /a, pillar: hunter22}}":   "one source",
		"secrets: {A: {value: hunter22}}":              "one source",
		"secrets: {SP_A: {file: /a}}":                  "SP_ are reserved",
		"secrets: {A: {file: /a}}\nenv: {A: 1}":        "is in env too",
		"secrets: {A: {file: /a}}\nuse_wrapper: false": "needs sp_wrapper",
		"limits: {memlock: 64}":                        "write memlock: 64KiB",
		"limits: {cpu: 10}":                            "write cpu: 10m",
		"limits: {nofiles: 64}":                        "did you mean nofile?",
		"limits: {cpus: many}":                         "a number of processors",
		"limits: {memory: 2}":                          "2KiB",
		"limits: {memory: 2KiB}":                       "too little memory",
		"limits: 3":                                    "a mapping",
	} {
		r := loadYAML(jobYAML(keys))
		if r.OK() || !strings.Contains(r.String(), want) {
			t.Errorf("%s: problems = %s, want an error with %q", keys, r, want)
		}
		if strings.Contains(r.String(), "hunter22") {
			t.Errorf("%s: the message contains the secret: %s", keys, r)
		}
	}
}
