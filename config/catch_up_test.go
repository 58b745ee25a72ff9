package config

import (
	"strings"
	"testing"
)

func TestCatchUpProblems(t *testing.T) {
	for keys, want := range map[string]string{
		"catch_up: 35d":                         "",
		"catch_up: true":                        "warning: must say for how long after the scheduled time;",
		"catch_up: 59s":                         "warning: ",
		"catch_up: 36d":                         "warning: ",
		"catch_up: 1h\nnumber_of_targets: 1":    "warning: can't be combined with number_of_targets",
		"catch_up: 1h\nstart_within: 1m":        "warning: can't be combined with start_within",
		"catch_up: 1h\nuse_wrapper: false":      "warning: needs the wrapper",
		"catch_up: 1h\nshell: cmd":              "warning: needs the wrapper",
		"catch_up: 1h\nretry: 1\nbatch_size: 2": "",
	} {
		r := loadYAML(jobYAML(keys))

		if catchUp := mustFindJob(t, r, "j").CatchUp; (catchUp > 0) != (want == "") {
			t.Errorf("%q: CatchUp = %s, want it on only if there is no warning", keys, catchUp)
		}
		got := problemsAtPath(r, "j.catch_up")
		if !strings.HasPrefix(got, want) || (want == "") != (got == "") {
			t.Errorf("%q: problems = %q, want %q", keys, got, want)
		}
	}
}

func TestJobThatIsSwitchedOffMayKeepCatchUp(t *testing.T) {
	r := loadYAML("j:\n" + indent("schedule: never\ntargets: '*'\ncommand: 'true'\ncatch_up: 1h"))
	if got := problemsAtPath(r, "j.catch_up"); got != "" {
		t.Errorf("problems = %q, want none", got)
	}
	if got := mustFindJob(t, r, "j").CatchUp; got != 0 {
		t.Errorf("CatchUp = %s, want it switched off", got)
	}
}

func TestStopAfterFailuresHasEffectWithCatchUp(t *testing.T) {
	if r := loadYAML(jobYAML("catch_up: 1h\nstop_after_failures: 1")); len(r.Diagnostics) > 0 {
		t.Errorf("problems = %s, want none", r)
	}
}
