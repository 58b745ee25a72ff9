package saltstate

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

// state returns one member of Salt's mapping of states. fields is JSON without the braces.
func state(function, id string, runNumber int, fields string) string {
	module, name, _ := strings.Cut(function, ".")
	key, _ := json.Marshal(module + "_|-" + id + "_|-name" + fmt.Sprint(runNumber) + "_|-" + name)
	return fmt.Sprintf(`%s: {"__run_num__": %d, %s}`, key, runNumber, fields)
}

func answerOf(states ...string) string { return `{"local": {` + strings.Join(states, ", ") + "}}\n" }

// exited describes a salt-call that wrote stderr and then exited with code.
func exited(code int, stderr string) SaltCallExit {
	var filter StderrErrorExtractor
	fmt.Fprint(&filter, stderr)
	return SaltCallExit{ExitCode: code, Stderr: filter.Messages()}
}

const (
	unchanged = `"result": true, "changes": {}`
	changed   = `"result": true, "changes": {"diff": "+secret"}`
	noResult  = "error: no usable result from salt-call (exit code 0)"
)

func TestSummarize(t *testing.T) {
	for _, tc := range []struct {
		name, stdout string
		process      SaltCallExit
		isTest       bool
		want         string
		wantCode     int
	}{
		{name: "no change", stdout: answerOf(state("pkg.installed", "a", 0, unchanged))},
		{name: "no states", stdout: answerOf()},
		{
			name:   "changes in order of execution",
			stdout: answerOf(state("file.managed", "b", 2, changed), state("pkg.installed", "a", 1, changed)),
			want:   "changed pkg.installed a\nchanged file.managed b",
		},
		{
			name:   "one state with several names",
			stdout: answerOf(state("pkg.installed", "a", 1, changed), state("pkg.installed", "a", 2, changed)),
			want:   "changed pkg.installed a (name1)\nchanged pkg.installed a (name2)",
		},
		{
			name:   "one of several names changes",
			stdout: answerOf(state("x.y", "a", 1, unchanged), state("x.y", "a", 2, changed)),
			want:   "changed x.y a (name2)",
		},
		{
			name:   "several commands",
			stdout: answerOf(state("cmd.run", "a", 1, changed), state("cmd.run", "a", 2, changed)),
			want:   "changed cmd.run a (command 1)\nchanged cmd.run a (command 2)",
		},
		{
			name: "commands that fail alike",
			stdout: answerOf(state("cmd.run", "a", 7, `"result": false, "changes": {"retcode": 1}`),
				state("cmd.run", "a", 5, `"result": false, "changes": {"retcode": 1}`),
				state("cmd.run", "a", 6, unchanged)),
			want:     "failed cmd.run a (command 3): exit code 1\nfailed cmd.run a (command 1): exit code 1",
			wantCode: ExitStateFailed,
		},
		{
			name:   "failure after a change",
			stdout: answerOf(state("x.y", "a", 0, `"result": false, "changes": {"diff": "secret"}, "comment": "Bad"`)),
			want:   "changed x.y a\nfailed x.y a: Bad", wantCode: ExitStateFailed,
		},
		{
			name: "command that writes to both outputs",
			stdout: answerOf(state("cmd.run", "a", 0,
				`"result": false, "changes": {"retcode": 1, "stdout": "x\nERROR", "stderr": "warning"}`)),
			want: "failed cmd.run a: exit code 1: ERROR / warning", wantCode: ExitStateFailed,
		},
		{
			name:   "pending change without details",
			stdout: answerOf(state("cmd.run", "a", 0, `"result": null, "changes": {}`)),
			want:   "would change cmd.run a", wantCode: ExitDrift,
		},
		{
			name:   "change reported during a test",
			stdout: answerOf(state("x.y", "a", 0, changed)), isTest: true,
			want: "would change x.y a", wantCode: ExitDrift,
		},
		{
			name:    "handled failure",
			stdout:  answerOf(state("x.y", "a", 0, `"result": false, "comment": "Bad"`), state("x.y", "b", 1, changed)),
			process: SaltCallExit{HandlesFailures: true},
			want:    "changed x.y b\nfailed x.y a: Bad",
		},
		{
			name:    "failure beside a handled one",
			stdout:  answerOf(state("x.y", "a", 0, `"result": false, "comment": "Bad"`)),
			process: SaltCallExit{ExitCode: 2, HandlesFailures: true},
			want:    "failed x.y a: Bad", wantCode: ExitStateFailed,
		},
		{
			name: "parallel states that failhard left behind",
			stdout: answerOf(
				state("x.y", "a", 0, `"result": null, "start_time": "1", "comment": "Started in a separate process"`),
				state("x.y", "b", 1, `"result": null, "comment": "Waiting to be started in a separate process, max"`),
				state("x.y", "c", 2, `"result": false, "comment": "Bad"`)),
			process: exited(2, ""),
			want: "error: no result for x.y a, which was started in parallel\n" +
				"1 state not run because others failed\nfailed x.y c: Bad",
			wantCode: ExitStateFailed,
		},
		{
			name: "first failure comes last",
			stdout: answerOf(
				state("x.y", "second", 4, `"result": false, "comment": ["two", "lines"]`),
				state("x.y", "old", 2, `"result": false, "comment": "One or more requisite failed: a.first"`),
				state("x.y", "new", 3, `"result": false, "__skip_reason__": "require_failed"`),
				state("x.y", "first", 1, `"result": false, "comment": "Bad\u001b template\n---\nsecret"`)),
			process: exited(2, "[ERROR   ] A secret"),
			want: "2 states not run because others failed\nfailed x.y second: two lines\n" +
				"failed x.y first: Bad template",
			wantCode: ExitStateFailed,
		},
		{
			name: "failed command",
			stdout: answerOf(state("cmd.run", "a", 0,
				`"result": false, "comment": "secret", "changes": {"retcode": 4, "stderr": "x\nno disk\n"}`)),
			want: "failed cmd.run a: exit code 4: x / no disk", wantCode: ExitStateFailed,
		},
		{
			name: "command that prints source code",
			stdout: answerOf(state("cmd.run", "a", 0,
				`"result": false, "changes": {"retcode": 1, "stderr": "x\n  f(secret)\nKeyError"}`)),
			want: "failed cmd.run a: exit code 1: KeyError", wantCode: ExitStateFailed,
		},
		{
			name: "command that times out",
			stdout: answerOf(state("cmd.run", "a", 0,
				`"result": false, "changes": {"retcode": 1, "stdout": "x -psecret : Timed out after 1 seconds"}`)),
			want: "failed cmd.run a: exit code 1: Timed out after 1 seconds", wantCode: ExitStateFailed,
		},
		{
			name: "missing script",
			stdout: answerOf(state("cmd.script", "a", 0,
				`"result": false, "comment": "Unable to cache", "changes": {"retcode": 1, "cache_error": true}`)),
			want: "failed cmd.script a: Unable to cache", wantCode: ExitStateFailed,
		},
		{
			name: "several cron commands",
			stdout: answerOf(state("cron.present", "a", 1, changed),
				`"cron_|-a_|-x -psecret_|-present": {"__run_num__": 2, "result": false, "comment": "Cron x -psecret"}`),
			want:     "changed cron.present a (command 1)\nfailed cron.present a (command 2): Cron …",
			wantCode: ExitStateFailed,
		},
		{
			name: "several broken templates",
			stdout: answerOf(state("file.recurse", "a", 0, `"result": false, "comment": "#### name0/c ####\nBad\n---`+
				`\n\n#### secret ####\n---\n\n#### name0/b ####\nBad\n---\nsecret\n---\n\n#### name0/d ####\nBad`+
				`\n\n#### name0/a ####\nThe file name0/a is set to be changed"`)),
			want: "failed file.recurse a: #### name0/b #### Bad (and 2 more)", wantCode: ExitStateFailed,
		},
		{
			name: "source code that quotes a traceback",
			stdout: answerOf(state("x.y", "a", 0, `"result": false, "comment": "Traceback (most recent call last):\n`+
				`  File \"a.py\"\nKeyError\n\n---\nsecret\n  File \"b.py\"\n    f()\n[...]\n---"`)),
			want: "failed x.y a: KeyError", wantCode: ExitStateFailed,
		},
		{
			name: "YAML error that Salt fails to describe",
			stdout: answerOf(state("x.y", "a", 0, `"result": false, "comment": "Traceback (most recent call last):\n`+
				`  File \"a.py\"\nyaml.parser.ParserError: bad\n  line 2\n\nDuring\n  File \"b.py\"\n`+yamlCrash+`"`)),
			want: "failed x.y a: yaml.parser.ParserError: bad line 2", wantCode: ExitStateFailed,
		},
		{
			name: "credentials in a URL",
			stdout: answerOf(state("x.y", "a", 0,
				`"result": false, "comment": "Error reading 'https://u:secret@h/f?token=secret': 404"`)),
			want: "failed x.y a: Error reading 'https://…@h/f?…': 404", wantCode: ExitStateFailed,
		},
		{
			name:   "ID with the separator",
			stdout: answerOf(state("x.y", "a_|-b", 0, changed+`, "__id__": "a_|-b"`)),
			want:   "changed x.y a_|-b",
		},
		{
			name: "empty SLS", stdout: answerOf(), process: SaltCallExit{ExitCode: 2},
			want: "error: there are no states to apply", wantCode: ExitNoResult,
		},
		{
			name: "no top file", process: SaltCallExit{ExitCode: 2},
			stdout: `{"local": {"no_|-states_|-states_|-None": {"result": false, "comment": "No Top file"}}}`,
			want:   "error: No Top file", wantCode: ExitNoResult,
		},
		{
			name: "wrong argument", process: exited(1, "Passed invalid arguments\n\nUsage:\n  manual\n"),
			want:     "error: no usable result from salt-call (exit code 1): Passed invalid arguments",
			wantCode: ExitNoResult,
		},
		{
			name: "exception",
			stdout: answerOf(state("x.y", "a", 0, `"result": false, "comment": "An exception occurred: `+
				`Traceback (most recent call last):\n  File \"a.py\", line 1\n    f(secret)\nKeyError: 'x'\n"`)),
			want: "failed x.y a: An exception occurred: KeyError: 'x'", wantCode: ExitStateFailed,
		},
		{
			name:   "compile errors",
			stdout: `{"local": ["First\n\n---\nsecret\n---", "Second"]}`, process: exited(1, "traceback"),
			want: "error: Second\nerror: First", wantCode: ExitNoResult,
		},
		{
			name:   "pillar errors",
			stdout: `{"local": ["Pillar failed:", "No SLS 'a'"]}`, process: SaltCallExit{ExitCode: 5},
			want: "error: Pillar failed: No SLS 'a'", wantCode: ExitPillarError,
		},
		{
			name:   "handed to the minion",
			stdout: `{"local": {"result": true, "queued": true, "comment": "Job queued", "changes": {}}}`,
			want:   "error: Job queued", wantCode: ExitNoResult,
		},
		{
			name:   "text around the answer",
			stdout: "progress {1} " + answerOf(state("x.y", "nested", 0, changed)) + "{" + answerOf() + "bye {",
		},
		{
			name:   "orchestration",
			stdout: `{"local": {"data": {"m": {` + state("salt.state", "a", 0, changed) + `}}, "retcode": 0}}`,
			want:   "changed salt.state a",
		},
		{
			name:    "no output",
			process: exited(1, "retrying\n\nUnable to sign_in to master\n"),
			want: "salt-call: retrying\n" +
				"error: no usable result from salt-call (exit code 1): Unable to sign_in to master",
			wantCode: ExitNoResult,
		},
		{
			name: "terminated after a failed state", process: exited(0, "[ERROR   ] No such user\n"+diffRecord),
			want: "salt-call: No such user\n" + noResult, wantCode: ExitNoResult,
		},
		{
			name:   "broken top file",
			stdout: `{"local": {"no_|-states_|-states_|-None": {"result": false, "comment": "No Top file"}}}`,
			process: exited(2, "[ERROR   ] Unable to render top file: while parsing a flow sequence\n"+
				"  in \"<unicode string>\", line 2, column 8\n"),
			want:     "error: Unable to render top file: while parsing a flow sequence, line 2, column 8",
			wantCode: ExitNoResult,
		},
		{
			name: "numbers that only Python writes",
			stdout: answerOf(state("x.y", `NaN "Infinity\`, 0,
				`"result": true, "changes": {"a": [NaN, Infinity,-Infinity]}, "comment": 1`+strings.Repeat("0", 400))),
			want: `changed x.y NaN "Infinity\`,
		},
		{
			name: "orchestration step that changes one minion and fails on another",
			stdout: answerOf(state("salt.state", "a", 0, `"result": false, "comment": "Bad", "changes": {"ret": {`+
				`"web-2": ["no a_|-b"], "web-3": false, "web-1": {`+state("x.y", "b", 0, changed)+`}}}`)),
			want: "changed salt.state a\nfailed salt.state a: Bad", wantCode: ExitStateFailed,
		},
		{
			name: "orchestration step with a text that looks like a state's key",
			stdout: answerOf(state("salt.state", "a", 0, `"result": false, "comment": "Bad", "changes": {"ret": {`+
				`"web-1": {"note": "no a_|-b", `+state("x.y", "b", 0, changed)+`}}}`)),
			want: "changed salt.state a\nfailed salt.state a: Bad", wantCode: ExitStateFailed,
		},
		{
			name: "orchestration step that fails without changes",
			stdout: answerOf(state("salt.state", "a", 0, `"result": false, "comment": "Bad", "changes": {"ret": {`+
				`"web-1": {`+state("x.y", "b", 0, unchanged)+", "+
				state("x.y", "c", 1, `"result": null, "changes": {"a": 1}`)+", "+
				state("cmd.run", "d", 2, `"result": false, "changes": {"retcode": 1}`)+`}}}`)),
			want: "failed salt.state a: Bad", wantCode: ExitStateFailed,
		},
		{
			name: "failed prereq",
			stdout: answerOf(state("x.y", "first", 0, `"result": false`), state("x.y", "blocked", 1, `"result": null`),
				state("x.y", "tested", 2, `"result": null, "start_time": "12:00:00"`)),
			want:     "would change x.y tested\n1 state not run because others failed\nfailed x.y first",
			wantCode: ExitStateFailed,
		},
		{
			name:   "failed prereq during a test",
			stdout: answerOf(state("x.y", "a", 0, `"result": false`), state("x.y", "b", 1, `"result": null`)),
			isTest: true, want: "would change x.y b\nfailed x.y a", wantCode: ExitStateFailed,
		},
		{
			name:   "good answer with a bad exit code",
			stdout: answerOf(state("x.y", "a", 0, changed)), process: SaltCallExit{ExitCode: 11},
			want: "changed x.y a\nerror: no usable result from salt-call (exit code 11)", wantCode: ExitNoResult,
		},
	} {
		answer := ReadCallResult(iotest.OneByteReader(strings.NewReader(tc.stdout)), strings.Clone)
		lines, code := answer.Summarize(tc.process, tc.isTest)
		if got := strings.Join(lines, "\n"); got != tc.want || code != tc.wantCode {
			t.Errorf("%s: got exit code %d with\n%s\nwant %d with\n%s", tc.name, code, got, tc.wantCode, tc.want)
		}
	}
}

func TestUnusableAnswerIsNeverOK(t *testing.T) {
	whole := strings.TrimSpace(answerOf(state("x.y", "a", 0, unchanged)))
	answers := []string{
		`{"local": null}`, `{"local": true}`, `{"local": []}`, `{"local": ""}`, `{"local": [{}]}`, `{"other": {}}`,
		`{"local": {"a": 1}}`, `{"local": {"data": {}}}`, `{"local": {"data": 1}}`, `{"local": {"retcode": 0}}`,
		`{"local": {"a_|-b_|-c_|-d": {}}}`, `{"local": {"a_|-b_|-c_|-d": "x"}}`, `{"local": {}, "more": 1}`,
	}
	for length := range whole {
		answers = append(answers, whole[:length])
	}
	for _, text := range answers {
		lines, code := ReadCallResult(strings.NewReader(text), strings.Clone).Summarize(SaltCallExit{}, false)
		if code != ExitNoResult || !slices.Equal(lines, []string{noResult}) {
			t.Errorf("%q: got exit code %d with %q, want 1 with %q", text, code, lines, noResult)
		}
	}
}

func FuzzReadAnswer(f *testing.F) {
	f.Add(answerOf(state("x.y", "a: b", 0, changed), state("x.y", "c", 1, `"result": false, "comment": "d"`)))
	f.Add(`{"local": ["a:", "b"]}`)
	f.Fuzz(func(t *testing.T, text string) {
		lines, code := ReadCallResult(strings.NewReader(text), strings.Clone).Summarize(SaltCallExit{}, false)
		if code != ExitOK && len(lines) == 0 {
			t.Errorf("exit code %d has no explanation", code)
		}
		for _, line := range lines {
			parsed, ok := ParseSummaryLine(line)
			if strings.ContainsAny(line, "\r\n\x1b") || (ok && parsed.String() != line) {
				t.Errorf("line %q has control characters, or reads back as %+v", line, parsed)
			}
		}
	})
}

func TestParseLineInvertsString(t *testing.T) {
	for _, id := range []string{"a", "Install the app", "a: b", "a:", `"a"`, "", " a", "a\nb", "/etc/é"} {
		for _, cause := range []string{"", "x: y"} {
			want := SummaryLine{WouldChange, "file.managed", id, cause}
			if got, ok := ParseSummaryLine(want.String()); !ok || got != want {
				t.Errorf("ParseLine(%q) = %+v, %t, want %+v", want.String(), got, ok, want)
			}
		}
	}
	for _, text := range []string{"", "changed", "changed my mind", "2 states not run because others failed"} {
		if got, ok := ParseSummaryLine(text); ok {
			t.Errorf("ParseLine(%q) = %+v, want no line", text, got)
		}
	}
}

func TestAppliesStates(t *testing.T) {
	for call, want := range map[string]bool{
		"state.orchestrate a --local":                    true,
		"saltutil.runner state.orch arg=[a.b]":           true,
		"saltutil.runner arg=[a.b] state.orch":           true,
		"saltutil.runner name=state.orchestrate arg=[a]": true,
		"saltutil.runner jobs.active":                    false,
		"test.arg state.orch":                            false,
		"state.show_sls a":                               false,
	} {
		if got := CallArgs(strings.Fields(call)).AppliesStates(); got != want {
			t.Errorf("%s: got %t, want %t", call, got, want)
		}
	}
}

func TestWithoutFullReturn(t *testing.T) {
	got := CallArgs{"saltutil.runner", "state.orchestrate", "full_return=True", "arg=[a]"}.WithoutFullReturn()
	if want := (CallArgs{"saltutil.runner", "state.orchestrate", "arg=[a]"}); !slices.Equal(got, want) {
		t.Errorf("call = %q, want %q", got, want)
	}
}

func TestCondenseDropsColorsAndCommandsThatCannotStart(t *testing.T) {
	for message, want := range map[string]string{
		"\x1b[31mred\x1b[0m": "red",
		"cmd.run: Unable to run command '['dump', '-pX']' with the context '{'env': {'P': 'X'}}', reason: no file": "" +
			"cmd.run: Unable to run command: no file",
	} {
		if got := condenseMessage(message); got != want {
			t.Errorf("condense(%q) = %q, want %q", message, got, want)
		}
	}
}

func TestCallWaitsWithoutSaltsQueue(t *testing.T) {
	for _, tc := range []struct {
		call, want string
		wantWaits  bool
	}{
		{call: "state.apply", want: "state.apply queue=False", wantWaits: true},
		{call: "state.sls a queue=True b", want: "state.sls a b queue=False", wantWaits: true},
		{call: "state.apply queue=5", want: "state.apply queue=False", wantWaits: true},
		{call: "state.apply queue=no", want: "state.apply queue=False"},
		{call: "state.orchestrate a", want: "state.orchestrate a", wantWaits: true},
		{call: "saltutil.runner state.orch", want: "saltutil.runner state.orch"},
		{call: "test.arg queue=True", want: "test.arg queue=True"},
	} {
		t.Run(tc.call, func(t *testing.T) {
			call := CallArgs(strings.Fields(tc.call))

			got, waits := strings.Join(call.WithoutQueue(), " "), call.WaitsForOtherStateRuns()

			if got != tc.want || waits != tc.wantWaits {
				t.Errorf("got %q, waits: %t; want %q, waits: %t", got, waits, tc.want, tc.wantWaits)
			}
		})
	}
}

// BenchmarkReadAnswer reads a highstate of 2,000 states in 20 MB. Its baseline only checks the JSON's syntax.
func BenchmarkReadAnswer(b *testing.B) {
	var states []string
	for i := range 2000 {
		diff := strings.Repeat(`+a line of a file\n`, 526)
		states = append(states,
			state("file.managed", fmt.Sprint(i), i, `"result": true, "changes": {"diff": "`+diff+`"}`))
	}
	text := []byte(answerOf(states...))
	b.Run("baseline", func(b *testing.B) {
		for b.Loop() {
			json.Valid(text)
		}
	})
	b.Run("summary", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			lines, _ := ReadCallResult(bytes.NewReader(text), strings.Clone).Summarize(SaltCallExit{}, false)
			if len(lines) != 2000 {
				b.Fatalf("got %d lines, want 2000", len(lines))
			}
		}
	})
}
