// Package jobparams checks the values of a manual run against its job's parameters. It starts no goroutines.
//
// The API checks the values when the run is requested. The state machine checks them again if the job was edited before
// the run or its retry starts. All nodes must reach the same decision, so any change to the results of [Check] needs a
// new version of the rules in package fsm.
package jobparams

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/unicode15"
)

// InvalidParam describes a job parameter that is unknown, invalid or missing.
type InvalidParam struct {
	Message string
	Hint    string // how to correct the value
}

// Check validates parameter values against the parameters that the job declares. It returns the first problem, or nil.
func Check(job *model.Job, values map[string]string) *InvalidParam {
	known := slices.Sorted(maps.Keys(job.Parameters))

	// Every value must belong to a parameter, and match its pattern.
	for _, name := range slices.Sorted(maps.Keys(values)) {
		pattern, ok := job.Parameters[name]
		if !ok {
			hint := "known: " + cmp.Or(strings.Join(known, ", "), "none")
			return &InvalidParam{Message: name + " is not a parameter of the job", Hint: hint}
		}
		value := values[name]
		if !unicode15.Matches(`^(?:`+pattern+`)$`, value) || strings.ContainsRune(value, '\x00') {
			return &InvalidParam{
				Message: name + "=" + unicode15.Quote(value) + " is not allowed",
				Hint:    "the whole value must match " + pattern,
			}
		}
	}

	// Every parameter needs a value, unless the job's environment has a default for it.
	for _, name := range known {
		_, isSet := values[name]
		_, hasDefault := job.Env[name]
		if !isSet && !hasDefault {
			example := plain.SpctlCommand("start", job.Name) + " " + name + "=…"
			return &InvalidParam{Message: name + " is missing", Hint: "such as: " + example}
		}
	}
	return nil
}

// AreDefaults reports whether each value equals the default that the job's environment has for its parameter.
func AreDefaults(job *model.Job, values map[string]string) bool {
	for name, value := range values {
		if defaultValue, hasDefault := job.Env[name]; !hasDefault || value != defaultValue {
			return false
		}
	}
	return true
}
