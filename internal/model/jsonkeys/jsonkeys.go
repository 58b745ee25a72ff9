// Package jsonkeys compares JSON objects key by key. The state machine stores the results, so they must not change.
package jsonkeys

import (
	"encoding/json"
	"reflect"
	"slices"
)

// Differing returns the sorted keys whose values differ between two JSON objects. It returns none if an object is
// absent.
func Differing(a, b []byte) []string {
	// Compare decoded values, because one encoder escapes & and > and the other does not.
	keys := []string{}
	var before, after map[string]any
	if json.Unmarshal(a, &before) != nil || json.Unmarshal(b, &after) != nil {
		return keys
	}
	for key, value := range after {
		if old, existed := before[key]; !existed || !reflect.DeepEqual(old, value) {
			keys = append(keys, key)
		}
	}
	for key := range before {
		if _, exists := after[key]; !exists {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// DifferingInJob returns the keys that differ between two definitions of a job, each given as written and as encoded.
// It prefers the keys that the user edited. If there are none, the job changed indirectly, for example through a
// default.
//
// The state machine uses it while it applies commands, so a change of its results needs new rules (see package fsm).
func DifferingInJob(oldWritten, newWritten, oldEncoded, newEncoded []byte) []string {
	if keys := Differing(oldWritten, newWritten); len(keys) > 0 {
		return keys
	}
	return Differing(oldEncoded, newEncoded)
}
