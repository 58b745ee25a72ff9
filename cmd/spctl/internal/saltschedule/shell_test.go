package saltschedule

import (
	"fmt"
	"strings"
	"testing"
)

func TestBashCommandsStayFunctions(t *testing.T) {
	for command, needsBash := range map[string]bool{
		"[[ -f a ]] && b": true, "a &> log": true, "cd /; source env; a": true, "diff <(a) b": true, "rm a.{1,2}": true,
		`[ "$a" == b ]`: true, "tar cf $HOSTNAME.tar .": true, "kill -SIGHUP 1": true, "rm [^a]*": true,
		"a >& log": true, "(flock -n 200; a) 200>lock": true, "a >&10": true, "sleep $[5*2]": true, "a |& b": true,
		"sleep $((RANDOM % 60))": true, "echo $((2**3))": true, "echo $((i++))": true, "echo $((10#$a))": true,
		"kill $(< pid)": true, "exec -a b c": true, "set -eo pipefail; a": true, "[ -v a ]": true, "wait -n": true,
		". env; a": true, "echo -e a": true, "a > /dev/tcp/b/1": true, "echo ${a:0:2}": true, "a[0]=b": true,
		"exec {a}>b": true, "a <<< b": true, "echo ${a/b/c}": true, "time a": true, "if a; then pushd b; fi": true,
		"(flock -n 9; a) 9>lock": false, "set -eu; cd /a && exec b -c >&2": false, "kill -HUP $(cat pid)": false,
		"echo $(($(date +%s) / 60 - 1)) -e": false, "[ $a -gt 1 ] || exit 1": false, "A=b; echo ${A:-c}": false,
		"[ -f a ] && b > log 2>&1": false, "backup --source /a": false, "find . -exec rm {} +": false,
	} {
		jobs, _ := convertPillar(t, fmt.Sprintf("schedule: {j: {function: cmd.run, args: [%q], hours: 1}}", command))
		if strings.Contains(jobs, "function: cmd.run") != needsBash {
			t.Errorf("%s converts to\n%swant a function: %v", command, jobs, needsBash)
		}
	}
}

func TestShellNotes(t *testing.T) {
	for _, tc := range []struct {
		targets, command string
		windows          bool
	}{
		{"G@os:Windows", "dir", true},
		{"web-*", `C:\x.bat`, true},
		{"web-* and not G@os:Windows", "ls", false},
	} {
		text := fmt.Appendf(nil, "schedule: {j: {function: cmd.run, args: [%q], hours: 1}}", tc.command)
		_, noteList, err := Convert([]Source{{Targets: tc.targets, Text: text}}, Options{})
		notes := fmt.Sprint(noteList)
		if err != nil || strings.Contains(notes, "Windows") != tc.windows || !strings.Contains(notes, "/bin/sh") {
			t.Errorf("%+v: got %s, %v; want a note on /bin/sh, and one on Windows: %v", tc, notes, err, tc.windows)
		}
	}
}

func TestOtherUnixSystemsGetANote(t *testing.T) {
	for targets, want := range map[string]bool{
		"G@os:FreeBSD": true, "G@os:MacOS": true, "web-* and G@kernel:Darwin": true, "P@os:(Debian|AIX)": true,
		"G@os:*BSD": true, "G@os:AlmaLinux": false, "not G@os:FreeBSD": false, "bsd-*": false,
	} {
		_, notes := convertSources(t, Source{Name: "p.sls", Targets: targets, Text: []byte(hourlyPillar)})
		if strings.Contains(notes, "use_wrapper: false") != want || strings.Contains(notes, "Windows") {
			t.Errorf("%s: notes = %q, want one on use_wrapper: %v", targets, notes, want)
		}
	}
}
