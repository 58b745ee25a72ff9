package script

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// bashSamples maps harmless commands to a part of the name of their Bash syntax, or to "" if they have none.
var bashSamples = map[string]string{
	`false &> /dev/null && echo next`:            "&>",
	`false &>> /dev/null || echo failed`:         "&>>",
	`echo a >& /dev/null`:                        ">& FILE",
	`if [[ -d / ]]; then echo yes; fi`:           "[[",
	`[ a == a ] && echo yes`:                     "==",
	`(( 1 )) && echo yes`:                        "((",
	`let a=1; echo $a`:                           "let",
	`for ((i=0; i<1; i++)); do echo $i; done`:    "((",
	`cat <<< text`:                               "<<<",
	`cat <(echo text)`:                           "<(",
	`echo a |& cat`:                              "|&",
	`source /dev/null && echo yes`:               "source",
	`declare a=1; echo $a`:                       "declare",
	`a=(b c); echo $a`:                           "array",
	`a=b; a+=c; echo $a`:                         "+=",
	`function f { echo yes; }; f`:                "function",
	`echo -e 'a'`:                                "echo -e",
	`echo /{a,b}`:                                "braces",
	`for i in {1..3}; do echo $i; done`:          "braces",
	`a=bcd; echo ${a:1}`:                         "${",
	`a=bcd; echo "${a/b/x}"`:                     "${",
	`a=bcd; echo ${a^^}`:                         "${",
	`echo "$RANDOM"`:                             "$RANDOM",
	`echo $((RANDOM + RANDOM + RANDOM))`:         "RANDOM",
	`echo "backup-$HOSTNAME"`:                    "$HOSTNAME",
	`echo $[1+2]`:                                "$[",
	`echo "$(< /etc/passwd)"`:                    "$(< FILE)",
	`trap 'echo failed' ERR; false`:              "ERR",
	`echo "$(false &> /dev/null && echo next)"`:  "&>",
	`echo "${HOSTNAME%%.*}"`:                     "$HOSTNAME",
	`echo $((10#08))`:                            "10#",
	`i=1; echo $((i++))`:                         "++",
	`echo a | { read -r -a b; echo $b; }`:        "read -r -a",
	`exec 200> /dev/null; echo open`:             "200>",
	`trap 'echo a' SIGTERM && echo set`:          "SIG",
	`printf -v a b; echo $a`:                     "printf -v",
	`case a in a) echo a ;& b) echo b ;; esac`:   ";&",
	`for HOSTNAME in a; do echo $HOSTNAME; done`: "",
	`case a in a) echo a; esac`:                  "",
	`echo a | { read -r b; echo $b; }`:           "",
	`false > /dev/null 2>&1 && echo next`:        "",
	`true & > /dev/null`:                         "",
	`bash -c 'false &> /dev/null && [[ -d / ]]'`: "",
	`echo "a &> b {c,d}" '$RANDOM' \{e,f}`:       "",
	`echo a >&2; echo b 2>&-`:                    "",
	`echo source -e == {} {{.Name}} let`:         "",
	`UID=5 true; echo "${SECONDS:+}${a:-b}"`:     "",
	`a=b.c; echo ${a%.c} ${#a} $((1 + 2))`:       "",
	`f() { local a=1; export b=2; }; f`:          "",
	`((echo a); (echo b))`:                       "",
	"cat <<'END'\n[[ {a,b} &> $RANDOM\nEND":      "",
	"#!/bin/bash\necho portable # &> [[":         "",
	"echo \"`echo a`\" $(echo b; echo c) $(: )":  "",
}

func TestRunnerNamesBashSyntax(t *testing.T) {
	for command, want := range bashSamples {
		if got := RunnerOf(command, nil).BashSyntax; (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", command, got, want)
		}
	}
	if got := RunnerOf(`echo "backup-$HOSTNAME"`, map[string]string{"HOSTNAME": "db"}); got != (Runner{}) {
		t.Errorf("a variable that the job sets: got %v, want /bin/sh", got)
	}
}

func TestBashSamplesDifferInRealShells(t *testing.T) {
	dash, bash := testenv.RequireProgram(t, "dash"), testenv.RequireProgram(t, "bash")
	run := func(shell, command string) string {
		cmd := exec.CommandContext(t.Context(), shell, "-c", command)
		cmd.Env = []string{"PATH=/usr/bin:/bin"}
		out, err := cmd.Output()
		if err != nil {
			return string(out) + err.Error()
		}
		return string(out)
	}
	for command, name := range bashSamples {
		if inDash, inBash := run(dash, command), run(bash, command); (inDash != inBash) != (name != "") {
			t.Errorf("%s: dash gives %q and Bash %q, but its Bash syntax is %q", command, inDash, inBash, name)
		}
	}
}
