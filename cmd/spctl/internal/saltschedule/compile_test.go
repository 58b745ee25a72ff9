package saltschedule

import (
	"strings"
	"testing"
)

// brokenStates holds additions that keep Salt from compiling a file, each with a part of the note.
var brokenStates = map[string]string{
	"k: {pkg.installed: {name: a}}":                      "k: the arguments of pkg.installed are not a list",
	"k: {schedule.absent: }":                             "schedule.absent has a colon but no arguments",
	"k: {test.nop: [token abc]}":                         `"token" is taken for a function`,
	"k: {test.nop: ['token:abc']}":                       `"token" is taken for a function`,
	"k: {test: [token abc]}":                             `"token" is taken for a function`,
	"k: {test: [name: a]}":                               "test has no function",
	"k: {test.nop: [], require: [test: a]}":              "require is not inside a state" + since3008Suffix,
	"k: {test.nop: [], test.succeed_with_changes: []}":   "has several test states",
	"k: {test.nop: [{}]}":                                "has an empty argument",
	"k: {test.nop: [names: a]}":                          "names is not a list",
	"k: {test.nop: [require: {schedule: id}]}":           "require is not a list\n",
	"k: {test.nop: [onfail: id]}":                        "onfail is not a list" + since3008Suffix,
	"k: {test.nop: [{watch: [id], name: a}]}":            "name needs its own dash",
	"k: {test.nop: [require: [5]]}":                      "is not module: ID",
	"k: {test.nop: [require: [schedule: [id]]]}":         "instead of an ID",
	"k: {test.nop: [require: [schedule.present: id]]}":   "instead of only the module",
	"k: {test.nop: [require: [{schedule: id, id: id}]]}": "names several states" + since3008Suffix,

	"k: {test.nop: [require: [test: l]]}\nl: {test.nop: [watch: [test: k]]}": "l: its watch of k is recursive",

	"k: {5: []}":       "5 is not the name of a state",
	"k: nop":           "k: is not a mapping of states",
	"k:":               "k: is not a mapping of states",
	"404: test.nop":    "the ID 404 needs quotes",
	"include: a":       "include: is not a list",
	"exclude: a":       "exclude: is not a list",
	"extend: [a]":      "extend: is not a mapping",
	"extend: {a: [b]}": "extend: a is not a mapping",
}

var validStates = []string{
	"k: test.nop", "k: {test.nop: []}", "k: {test: [nop, name: a b]}", "k: {test.nop: [5, [a], null]}", "k: {}",
	"k: {test.nop: [], cmd.wait: [require: [test: k, id]]}", "k: {test.nop: [{name: a, order: 1}]}",
	"k: {test.nop: [names: [a, b], require_in: {schedule: id}]}", "include: []\nexclude: []\nextend: {}",
}

func TestStateFilesThatSaltCannotCompile(t *testing.T) {
	for text, want := range brokenStates {
		jobs, notes := convertPillar(t, hourlyState+text)
		if jobs != "" || !strings.Contains(notes, "j: Salt can't compile this file: ") ||
			!strings.Contains(notes, want) || strings.Contains(notes, "abc") {
			t.Errorf("%s: got\n%s%swant no job and the note %q", text, jobs, notes, want)
		}
	}
}

func TestStateFilesThatSaltCompiles(t *testing.T) {
	for _, text := range validStates {
		if jobs, notes := convertPillar(t, hourlyState+text); jobs == "" {
			t.Errorf("%s: got no job\n%s", text, notes)
		}
	}
}
