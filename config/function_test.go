package config

import (
	"strings"
	"testing"
)

func functionJobYAML(keys string) string {
	return "j:\n  schedule: never\n  targets: '*'\n  " + strings.ReplaceAll(keys, "\n", "\n  ") + "\n"
}

func TestFunctionReplacesCommand(t *testing.T) {
	const function = `state.apply app pillar='{"a": "b | c"}' --local`
	r := loadYAML(functionJobYAML("function: >\n  " + function))
	if len(r.Diagnostics) > 0 || r.Jobs[0].Function != function || r.Jobs[0].Command != "salt-call "+function {
		t.Errorf("got the jobs %+v and the problems %s, want one job with the function", r.Jobs, r)
	}
}

func TestFunctionErrors(t *testing.T) {
	for keys, want := range map[string]string{
		"function: state.apply\ncommand: ls":        "can't be combined with function",
		"function: state.apply\nuser: app":          "can't be combined with function",
		"function: state.apply\nshell: pwsh":        "can't be combined with function",
		"function: state.apply\nuse_wrapper: false": "needs sp_wrapper",
		"function:":                                        "write function: state.apply",
		"function: ' '":                                    "write function: state.apply",
		"function: [state.apply]":                          "a list",
		"function: highstate":                              "must begin with a Salt function",
		"function: salt-call state.apply":                  "write function: state.apply",
		"function: --local state.apply":                    "put its options last",
		"function: state.apply | tee log":                  "can't have a pipe",
		"function: state.apply > log":                      "can't have a pipe",
		"function: state.apply &":                          "can't have a pipe",
		"function: |\n  state.apply a\n  state.apply b":    "can't have a line break",
		"function: >\n  state.apply a # why\n  test=True":  "can't have a comment",
		"function: state.apply 'a":                         "can't be split into arguments",
		"function: state.apply --out=yaml":                 "can't choose the output",
		"function: state.apply\ntest: true":                "write function: state.apply test=true",
		"function: state.sls\nargs: [a]\nkwargs: {b: [c]}": `write function: state.sls a 'b=["c"]'`,
	} {
		if r := loadYAML(functionJobYAML(keys)); r.OK() || !strings.Contains(r.String(), want) {
			t.Errorf("%s: problems = %s, want an error with %q", keys, r, want)
		}
	}
}

func TestFunctionWarnings(t *testing.T) {
	for keys, want := range map[string]string{
		"function: state.apply --module-executors=sudo":                    "ignores the minion's blackout",
		"function: state.apply queue=True":                                 "queue=True is ignored",
		"command: sudo /usr/bin/salt-call -l quiet state.apply queue=true": "without applying anything",
		"function: test.echo \"$A\"\nsecrets: {A: {file: /a}}":             "job cache",
		"function: state.apply $A\nparameters: {A: '.+'}":                  "is not quoted",
		"function: state.apply 'v=${A}'\nparameters: {A: '.+'}":            "not expanded in single quotes",
		"function: saltutil.runner state.orchestrate_single":               "may count as ok",
		"function: saltutil.runner salt.execute arg=[a,state.apply]":       "may count as ok",
		"function: state.apply \"$STAET\"\nparameters: {STATE: '.+'}":      "$STAET is not a variable of this job",
		"function: state.apply p=\"['$A']\"\nparameters: {A: '\\S+'}":      "the pattern of A allows '",
		"function: state.apply mock=1":                                     "without checking any state",
		"function: state.apply “a”":                                        "only looks like a quote",
		"function: nightly backup\ncommand: ls":                            "function is not a key",
	} {
		if r := loadYAML(functionJobYAML(keys)); !r.OK() || !strings.Contains(r.String(), want) {
			t.Errorf("%s: problems = %s, want a warning with %q", keys, r, want)
		}
	}
}

func TestMistypedStateFunction(t *testing.T) {
	for function, want := range map[string]string{
		"state.aply ok": "state.apply", "states.apply": "state.apply", "State.Apply": "state.apply",
		"sate.higstate": "state.highstate", "state.apply": "", "state.show_top": "", "state.sls_exists a": "",
		"state.running": "", "status.time": "", "test.ping": "", "saltutil.sync_all": "",
	} {
		r := loadYAML(functionJobYAML("function: " + function))
		if !r.OK() || (len(r.Diagnostics) > 0) != (want != "") || !strings.Contains(r.String(), want) {
			t.Errorf("%s: problems = %s, want the suggestion %q", function, r, want)
		}
	}
}

func TestFunctionWithKnownVariablesHasNoWarning(t *testing.T) {
	r := loadYAML(functionJobYAML("function: state.apply \"$A\" \"$B\" \"$SP_JOB_NAME\" p=\"['$A']\" ${C:-x}\n" +
		"parameters: {A: '[a-z]+'}\nenv: {B: b}"))

	if len(r.Diagnostics) > 0 {
		t.Errorf("problems = %s, want none", r)
	}
}
