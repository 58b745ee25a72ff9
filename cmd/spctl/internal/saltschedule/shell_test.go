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
