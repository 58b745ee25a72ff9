package script

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// sampleFiles is run in an empty directory before each command. The program dump prints more than a pipe holds, broken
// fails halfway, and stopped answers like the status of a service that is down.
const sampleFiles = `mkdir bin tmp; printf 'b\na\nb\n' > one; printf 'a\nc\n' > two; touch old
echo 'seq 30000' > bin/dump; echo 'echo half; exit 3' > bin/broken; echo 'echo inactive; exit 3' > bin/stopped
chmod +x bin/*; ln -s stopped bin/systemctl`

// soundCommands do what they say with a plain /bin/sh, whether that means success or failure.
var soundCommands = []string{
	`dump | gzip > new.gz && rm old && echo rotated`,
	`dump | head -n 1`,
	`dump | sort -rn | head -3 | tr '\n' ' '`,
	`dump | gzip | head -c 2 | od -An -tx1`,
	`dump | sed 2q`,
	`dump | sed -n '/^5$/{p;q}'`,
	`dump | awk 'NR == 3 { print; exit }'`,
	`dump | dd bs=1 count=2 2> /dev/null`,
	`dump | grep -q 7 && echo found`,
	`dump | grep -m 1 7`,
	`dump | grep nothing | wc -l`,
	`dump | grep -c nothing | cat`,
	`dump | egrep '^0' | sort | uniq -c`,
	`dump | xargs -n 10000 sh -c 'grep -l nothing one' | wc -l`,
	`dump | { read first; echo "$first"; }`,
	`dump | while read n; do [ "$n" -gt 2 ] && break; echo "$n"; done`,
	`dump | tail -n 2 | while read n; do echo "line $n"; done`,
	`dump | sh -c 'head -n 1'`,
	`dump | cmp -s - one || echo differs`,
	`dump | true`,
	`dump | cksum; dump | grep -q 1 && echo alert || true`,
	`dump | cksum; echo "$(dump | grep -q 1 && echo found)"`,
	`dump | cksum && ls -t missing*.gz | tail -n +8 | xargs -r rm`,
	`dump | tail -n 1 | while read n; do grep nothing one | wc -l; done`,
	`set -e; ! dump | cksum; echo went on`,
	"n=`dump | tr -d \\\\n | wc -c` && echo $n",
	`case a in a) dump | cksum;; esac; f() { dump | cksum; }; f; (dump|cksum)`,
	`< one cksum | > sum cat; cat sum`,
	`. ./missing; echo deleting &> /dev/stdout`,
	`first() { head -n 1; }; dump | first`,
	`matches() { grep nothing one; }; matches | wc -l`,
	`yes | cp -i one old 2> /dev/null; cat old`,
	`dump | cksum; yes | rm -i old 2> /dev/null`,
	`grep nothing one | wc -l`,
	`diff one two | wc -l`,
	`diff -u one two | tail -n +3 | tee changes`,
	`sudo() { "$@"; }; sudo diff one two | wc -l`,
	`cmp one two | wc -l`,
	`dump | cksum && grep nothing one | wc -l`,
	`dump | cksum && ls missing* 2> /dev/null | wc -l`,
	`systemctl status db | tee status`,
	`if stopped | grep inactive; then echo starting; fi`,
	`for f in one missing; do [ -f $f ] && cksum $f; done | sort`,
	`(cksum one; test -f missing) | cat`,
	`cat missing* 2> /dev/null | cksum`,
	`cat missing 2> /dev/null | cksum`,
	`cat one | cksum`,
	`find missing one -type f | xargs wc -l`,
	`ls missing* | wc -l`,
	`broken | cat || true`,
	`(broken || echo failed) | cat`,
	`dump 2>&1 | tee log | wc -l; wc -l < log`,
	`tar cf - one two | (cd tmp && tar xf -) && ls tmp`,
	`n=$(dump | wc -l) && echo "$n rows"`,
	`set -e; top=$(dump | head -n 1); dump | cksum; echo "$top"`,
	`echo "first: $(dump | head -n 1)"; dump | cksum`,
	"echo `broken | wc -l` lines",
	`echo 'a\tb'`,
	`dump | cksum; echo 'a\tb\n\0101'; echo -n no; echo " break"`,
	`dump | cksum; echo "$# [$1] $0"`,
	`dump | cksum; . ./missing; echo went on`,
	`set -e; n=$(broken > /dev/null; echo 1); dump | cksum`,
	`dump | cksum; exit 7`,
	`dump | cksum; cat`,
	`trap 'echo cleaned' EXIT; dump | cksum`,
	`broken; echo went on`,
	`broken || [ $? = 3 ]`,
	"cksum <<END | cat\n$(echo it\\'s) \"quoted\" \\$HOME\nEND",
	"cat <<'END' | tee query\nselect 'a' || '{b,c}' from t; -- &> $RANDOM\nEND",
	"cat <<-END\n\tindented\n\tEND\necho after",
	"dump \\\n  | sort -n \\\n  | tail -n 1 # the last",
	`printf '%s\n' {\"a\":1,\"b\":2}`,
	`find one -exec wc -l {} + && echo {{.Name}}`,
	`case $(dump | tail -n 1) in 1*) echo one ;; *) echo other ;; esac`,
	`((echo a); (echo b))`,
	`source ./missing 2> /dev/null; echo went on`,
	`echo 'echo "$2"' > a.sh; bash a.sh -c 'dump|cksum'`,
	`dump | cksum; env | grep -c UID`,
	"#!/bin/sh\necho portable; broken; echo went on",
}

// result is what a command did.
type result struct {
	output string
	code   int
}

// runIn runs a command line in a directory with the sample files. The shell is called as if it were /bin/sh.
func runIn(t *testing.T, shell []string, line string) result {
	t.Helper()
	dir := t.TempDir()
	run := func(line string) result {
		cmd := exec.CommandContext(t.Context(), shell[0], append(shell[1:], "-c", line)...)
		cmd.Args[0] = "/bin/sh"
		cmd.Dir = dir
		cmd.Env = []string{"PATH=" + filepath.Join(dir, "bin") + ":" + os.Getenv("PATH"), "LC_ALL=C"}
		out, err := cmd.Output()
		if _, hasExited := errors.AsType[*exec.ExitError](err); err != nil && !hasExited {
			t.Fatal(err)
		}
		return result{string(out), cmd.ProcessState.ExitCode()}
	}
	if got := run(sampleFiles); got.code != 0 {
		t.Fatalf("create the sample files: %+v", got)
	}
	return run(line)
}

func forEachShell(t *testing.T, test func(t *testing.T, shell []string)) {
	t.Helper()
	testenv.RequireProgram(t, "bash")
	for _, name := range []string{"dash", "bash"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, []string{testenv.RequireProgram(t, name)})
		})
	}
}

func TestSoundCommandsDoWhatPlainShellDoes(t *testing.T) {
	forEachShell(t, func(t *testing.T, shell []string) {
		for _, command := range soundCommands {
			want := runIn(t, shell, command)

			got := runIn(t, shell, CommandLine(command, nil))

			isShellError := got.code == 1 && want.code == 2 // Bash and dash number their own errors differently
			if got.output != want.output || (got.code != want.code && !isShellError) {
				t.Errorf("%s\ngot %+v, want %+v", command, got, want)
			}
		}
	})
}

func TestCommandsGetTheRunnerThatTheyNeed(t *testing.T) {
	tests := []struct {
		command string
		want    result
	}{
		{`broken | gzip > new && echo deleting`, result{"", 3}},
		{`broken 2>&1 | tee log`, result{"half\n", 3}},
		{`broken | gzip > new || echo failed`, result{"failed\n", 0}},
		{`broken | gzip > new && ls -t | tail -n +8 | xargs -r rm`, result{"", 3}},
		{`cat missing.sql | cksum > sum && echo deleting`, result{"", 1}},
		{`broken | gzip > new && rm old && echo deleted || true; ls old`, result{"old\n", 0}},
		{"set -e\nls -t | head -n 1 > /dev/null\nbroken | gzip > new\necho deleting", result{"", 3}},
		{"broken <<END | gzip > new && echo deleting\ninput\nEND", result{"", 3}},
		{"broken |\n  # packed\n  gzip \\\n  > new # at last", result{"", 3}},
		{`declare -A limit=([/var]=90); echo ${limit[/var]}; broken | cat`, result{"90\nhalf\n", 3}},
		{`echo 'echo sourced' > env.sh; source env.sh`, result{"sourced\n", 0}},
		{"#!/bin/bash -e # the backup\nbroken\necho deleting", result{"half\n", 3}},
		{`bash -c 'cd tmp && broken | gzip > new' && echo deleting`, result{"", 3}},
		{`find missing -print0 | tar --null -T - -cf new`, result{"", 1}},
		{`{ test -f old; broken | gzip > new && echo deleting; } 2>&1 | tee log`, result{"", 0}},
		{`false | gzip > new`, result{"", 1}},
		{`(cd tmp && broken) | (cd tmp && cat > new)`, result{"", 3}},
		{`broken | while read line; do if [ "$line" ]; then echo "$line"; fi; done`, result{"half\n", 3}},
		{`size=$(broken | wc -c) && echo deleting`, result{"", 3}},
		{`broken | gzip > "$(ls | head -n 1).gz" && echo deleting`, result{"", 3}},
		{"set -e\nfor db in $(cat one | grep a); do\n  broken | gzip > $db.gz\ndone\necho deleting", result{"", 3}},
		{"grep x one | wc -l || true\nbroken | cat", result{"0\nhalf\n", 3}},
		{`(sleep 0.1; broken) &> /dev/null && echo deleting`, result{"", 3}},
		{`[[ -f old ]] && echo x{1,2} | cat`, result{"x1 x2\n", 0}},
		{`[[ -f old ]] && broken | gzip > new && echo deleting`, result{"", 3}},
		{`source ./two 2> /dev/null; diff <(echo a) <(echo a) && echo "$# same"`, result{"0 same\n", 0}},
		{"set -euo pipefail\nbroken | cat\necho deleting", result{"half\n", 3}},
		{"#!/bin/bash -e\nbroken\necho deleting", result{"half\n", 3}},
		{"#!/bin/sh -e\nbroken\necho deleting", result{"half\n", 3}},
		{"\n#! /bin/bash -eu -o pipefail\nbroken | head\necho deleting", result{"half\n", 3}},
		{"#!/usr/bin/env bash\nbroken | gzip > new", result{"", 3}},
		{"#!/bin/bash --\nbroken | gzip > new", result{"", 3}},
		{"#!/usr/bin/env bash\ndump | head -n 1", result{"1\n", 0}},
		{"#!/bin/bash\nif [[ $BASH_SOURCE == \"$0\" ]]; then echo \"main $#\"; fi; cat", result{"main 0\n", 0}},
		{"#!/usr/bin/env -S A='b c' sh -e\necho \"$A\"; broken; echo deleting", result{"b c\nhalf\n", 3}},
		{"#!/usr/bin/awk -f\nBEGIN { print \"it's\", 6 * 7 | \"cat\"; exit 4 }", result{"it's 42\n", 4}},
		{"#!/bin/sh\nstat -c %a \"${0%/*}\"; umask", result{"700\n" + currentUmask(t), 0}},
		{"#!/no/such/python\necho deleting", result{"", 127}},
	}
	forEachShell(t, func(t *testing.T, shell []string) {
		for _, test := range tests {
			if got := runIn(t, shell, CommandLine(test.command, nil)); got != test.want {
				t.Errorf("%s\ngot %+v, want %+v", test.command, got, test.want)
			}
		}
	})
}

func currentUmask(t *testing.T) string {
	t.Helper()
	return runIn(t, []string{"/bin/sh"}, "umask").output
}

func TestScriptFileIsRemoved(t *testing.T) {
	forEachShell(t, func(t *testing.T, shell []string) {
		for ending, wantCode := range map[string]int{
			"true":   0,
			"exit 5": 5,
			`trap 'sleep 0.1; exit 9' TERM; kill $PPID $$`: 9, // the wrapper signals both
		} {
			got := runIn(t, shell, CommandLine("#!/bin/sh\nprintf %s \"$0\"\n"+ending, nil))

			_, err := os.Stat(got.output)
			if got.code != wantCode || !filepath.IsAbs(got.output) || !errors.Is(err, os.ErrNotExist) {
				t.Errorf("%s: got %+v and the error %v, want code %d and no file", ending, got, err, wantCode)
			}
		}
	})
}

func TestOrdinaryCommandIsPassedOnUnchanged(t *testing.T) {
	for _, command := range []string{"backup --all", "report | head", "echo 'a\\tb' | mail root", "echo 'unclosed"} {
		if got := CommandLine(command, nil); got != command {
			t.Errorf("got %q, want %q", got, command)
		}
	}
}

func TestTimedPipeStaysValidWhereTimeIsProgram(t *testing.T) {
	command := Parse("time -v dump | gzip", nil)

	_, err := parsePOSIX(command.textWithPipefail())
	mistake, found := command.FindMistake(nil, false)

	if err != nil || found || !command.Runner.Pipefail {
		t.Errorf("got the error %v, the mistake %+v and %v, want only pipefail", err, mistake, command.Runner)
	}
}

func FuzzCommand(f *testing.F) {
	for _, command := range soundCommands {
		f.Add(command)
	}
	for command := range bashSamples {
		f.Add(command)
	}
	f.Add("sh -c \"cd $A\n\\\"b\\\" &> c\" \\\n# d \\\n-e")
	f.Fuzz(func(t *testing.T, text string) {
		var joins []int
		for i := range len(text) {
			if text[i] == ' ' && i%3 == 0 {
				joins = append(joins, i)
			}
		}
		command := Parse(text, nil)
		command.HiddenFailure()
		mistake, found := command.FindMistake(joins, true)
		if found && (mistake.Offset > len(text) || mistake.Fix == "") {
			t.Errorf("got %+v for %d bytes", mistake, len(text))
		}

		line := command.line()
		isPlain := !strings.ContainsAny(text, "\x00\r") && strings.ToValidUTF8(text, "") == text
		if isPlain && line != text {
			if _, err := parseScript(line); err != nil {
				t.Errorf("%v in %s", err, line)
			}
			if _, err := parseScript(command.textWithPipefail()); err != nil && command.Runner.Pipefail {
				t.Errorf("%v in %s", err, command.textWithPipefail())
			}
		}
	})
}

// Bash has read-only variables with these names, but dash doesn't.
func TestPipefailLetsDashCommandAssignAnyVariable(t *testing.T) {
	testenv.RequireProgram(t, "bash")
	const command = `echo UID=7 > vars; . ./vars; GROUPS="a b"; EUID=8; echo $UID $EUID $GROUPS; broken | cat`

	got := runIn(t, []string{testenv.RequireProgram(t, "dash")}, CommandLine(command, nil))

	if want := (result{"7 8 a b\nhalf\n", 3}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
