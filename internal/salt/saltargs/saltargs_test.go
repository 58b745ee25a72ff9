package saltargs

import (
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestCheckValues(t *testing.T) {
	const dryRun = `state.apply "$X" test=True`
	for _, tc := range []struct {
		name, function, value string
		isRefused             bool
	}{
		{name: "state name", function: dryRun, value: "web.nginx-conf"},
		{name: "empty", function: dryRun, value: ""},
		{name: "single dash", function: dryRun, value: "-"},
		{name: "text with an equals sign", function: dryRun, value: "a b=c"},
		{name: "mapping", function: dryRun, value: `{"a": "b=c"}`},
		{name: "long option", function: dryRun, value: "--return", isRefused: true},
		{name: "option with a value", function: dryRun, value: "--file-root=/tmp", isRefused: true},
		{name: "short option", function: dryRun, value: "-m", isRefused: true},
		{name: "end of options", function: dryRun, value: "--", isRefused: true},
		{name: "named argument", function: dryRun, value: "saltenv=dev", isRefused: true},
		{name: "the job's own name", function: dryRun, value: "test=False", isRefused: true},
		{name: "name without a value", function: dryRun, value: "test=", isRefused: true},
		{name: "name in YAML quotes", function: dryRun, value: `"saltenv\x3ddev"`, isRefused: true},
		{name: "name after a space", function: dryRun, value: " saltenv=dev", isRefused: true},
		{name: "name after a YAML tag", function: dryRun, value: "!!str saltenv=dev", isRefused: true},
		{name: "mapping of names", function: dryRun, value: "{__kwarg__: true, saltenv: dev}", isRefused: true},
		{name: "mapping with a number", function: dryRun, value: "{1: 2, __kwarg__: on}", isRefused: true},
		{name: "second word", function: `state.apply $X`, value: "web saltenv=dev", isRefused: true},
		{name: "after a prefix", function: `state.apply "app.$X"`, value: "a=b", isRefused: true},
		{name: "dash after a prefix", function: `state.apply "app.$X"`, value: "--return"},
		{name: "as a name", function: `state.apply "$X=1"`, value: "mock", isRefused: true},
		{name: "as an option's name", function: `state.apply "--$X"`, value: "local", isRefused: true},
		{name: "of a named argument", function: `state.apply saltenv="$X"`, value: "--a=b"},
		{name: "undoes a named argument", function: `state.apply test="$X"`, value: "=", isRefused: true},
		{name: "of an option", function: `state.apply --log-level="$X"`, value: "debug"},
		{name: "switches the job's word on", function: `state.apply ${X:+test=True}`, value: "yes"},
		{name: "after an unset variable", function: `state.apply "$UNSET$X"`, value: "--local", isRefused: true},
		{name: "beside a required variable", function: `state.apply "$X${HOME:?}"`, value: "-m", isRefused: true},
		{name: "through a command", function: `state.apply "$(echo "$X")"`, value: "--local", isRefused: true},
		{name: "beside the job's variable", function: `state.apply $OPTIONS "$X"`, value: "web"},
		{name: "the default", function: `state.apply $X`, value: "test=True"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			job := &model.Job{Function: tc.function, Env: map[string]string{"OPTIONS": "-l info a=b"}}
			if tc.name == "the default" {
				job.Env["X"] = tc.value
			}

			err := CheckValues(job, map[string]string{"A": "fine", "X": tc.value})

			isRefused := err != nil
			if isRefused != tc.isRefused || isRefused && !strings.HasPrefix(err.Error(), "X=") {
				t.Errorf("got %v, want refused: %v, with the parameter's name", err, tc.isRefused)
			}
		})
	}
}

func TestCheckValuesAcceptsNamesThatPatternSpellsOut(t *testing.T) {
	for _, tc := range []struct {
		args, pattern, value string
		isRefused            bool
	}{
		{`"$X"`, `test=True|test=False`, "test=False", false},
		{`"$X"`, `^(test=(True|False))?$`, "test=True", false},
		{`"$X"`, `saltenv=[a-z]+`, "saltenv=dev", false},
		{`"$X"`, `(salt|pillar)env=.*`, "pillarenv=é --local", false},
		{`"$X"`, `(?i)test=true`, "test=True", false},
		{`"$X"`, `(env1|env2)=\w{1,9}`, "env2=a", false},
		{`"$X"`, `--log-level=\w+`, "--log-level=debug", false},
		{`"$X"`, `-l|-t`, "-t", false},
		{`"$X"`, `.*|--local`, "--local", false},
		{`"$X"`, `a.*=c`, "a/b=c", false},
		{`$X`, `\w+( (test|saltenv)=\w+)*`, "web test=True saltenv=dev", false},
		{`"$X=True"`, `test|mock`, "mock", false},
		{`"--$X"`, `local`, "local", false},

		{`"$X"`, `test=True|.*`, "--local", true},
		{`"$X"`, `test=True|.*`, "test=False", true},
		{`"$X"`, `\w+=True`, "test=True", true},
		{`"$X"`, `salt\w+=dev`, "saltenv=dev", true},
		{`"$X"`, `test.True`, "test=True", true},
		{`"$X"`, `--[a-z]+`, "--local", true},
		{`"$X"`, `-[a-z]`, "-m", true},
		{`"$X"`, `[-acol]+`, "--local", true},
		{`"$X"`, `\w*(-\w*)*`, "--", true},
		{`$X`, `saltenv=.+`, "saltenv=dev --local", true},
		{`"$A$X"`, `=True`, "=True", true},
	} {
		t.Run(tc.pattern+" with "+tc.value, func(t *testing.T) {
			patterns := map[string]string{"A": `\w+`, "X": tc.pattern}
			job := &model.Job{Function: "state.apply " + tc.args, Parameters: patterns}

			err := CheckValues(job, map[string]string{"A": "mock", "X": tc.value})

			if isRefused := err != nil; isRefused != tc.isRefused {
				t.Errorf("got %v, want refused: %v", err, tc.isRefused)
			}
		})
	}
}

func TestRequiredVariables(t *testing.T) {
	const function = `state.apply "$A" ${B}x '$QUOTED' \$ESCAPED ${OPTIONAL:+$C} "$(for i in 1; do echo $i; done)"`

	got := RequiredVariables(function)

	if want := []string{"A", "B", "C"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFindYAMLEscape(t *testing.T) {
	for _, tc := range []struct {
		word, pattern string
		want          rune
	}{
		{word: `pillar={version: '$X'}`, pattern: `[0-9.]+`},
		{word: `pillar={version: '$X'}`, pattern: `[^']+`},
		{word: `pillar={version: '$X'}`, pattern: `\S+`, want: '\''},
		{word: `pillar={version: '$X'}`, pattern: `a|(b')?`, want: '\''},
		{word: `pillar={"a": "it's", "version": "$X"}`, pattern: `[\w']+`},
		{word: `pillar={"version": "$X"}`, pattern: `.*`, want: '"'},
		{word: `pillar={"version": "$X"}`, pattern: `[^"]+`, want: '\\'},
		{word: `pillar={version: $X}`, pattern: `[\w,:]+`, want: ','},
		{word: `[a, '$X']`, pattern: `.+`, want: '\''},
		{word: `name=echo '$X'`, pattern: `.+`},
		{word: `pillar={version: '$OTHER'}`, pattern: `.+`},
	} {
		t.Run(tc.word+" "+tc.pattern, func(t *testing.T) {
			name, got := FindYAMLEscape(tc.word, map[string]string{"X": tc.pattern})

			if got != tc.want || (name == "X") != (tc.want != 0) {
				t.Errorf("got %q for %q, want %q", got, name, tc.want)
			}
		})
	}
}
