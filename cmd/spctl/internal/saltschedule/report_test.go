package saltschedule

import (
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
)

func TestFrequentDifferenceGetsOneNote(t *testing.T) {
	const entry = "{function: a.b, minutes: 50}"
	_, notes := convertPillar(t, "schedule: {a: "+entry+", b: "+entry+", c: "+entry+", d: "+entry+"}")
	if want := "p.sls: a, b, c, d: ran every 50m; the closest regular schedule runs every 1h\n"; notes != want {
		t.Errorf("notes = %q, want %q", notes, want)
	}
}

func TestLeftOutEntryNamesItsMinions(t *testing.T) {
	var responses []string
	for minion := range strings.FieldsSeq("a b c d e f g") {
		responses = append(responses, `"`+minion+`": {"j": {"function": "a.b", "name": "j", "enabled": true}}`)
	}
	_, notes := convertPillar(t, "{"+strings.Join(responses, ", ")+"}")
	if !strings.Contains(notes, "(on a, b, c, d, e and 2 more)\n") {
		t.Errorf("notes = %q, want the first five minions", notes)
	}
}

func TestUncheckedFunctionsAreListed(t *testing.T) {
	const text = `schedule:
  a: {function: cmd.rn, hours: 1}
  b: {function: state.apply, hours: 1}
  c: {function: cmd.run, args: [date], hours: 1}
  d: {function: backup.run, args: [all], hours: 1}`
	_, notes, err := Convert([]Source{{Name: "p.sls", Text: []byte(text)}}, Options{})
	isList := func(n crontab.Note) bool { return strings.HasSuffix(n.Text, "sys.list_functions: backup.run, cmd.rn") }
	if err != nil || !slices.ContainsFunc(notes, isList) {
		t.Errorf("got %v, %v; want a note with backup.run and cmd.rn", notes, err)
	}
}

func TestCommandPolicyOfAFile(t *testing.T) {
	const schedule = "schedule: {j: {function: cmd.run, args: [rm /srv/a], hours: 1}}\n"
	for policy, isJob := range map[string]bool{
		"cmd_blacklist_glob: ['rm *']":   false,
		"cmd_blacklist_glob: ['cat *']":  true,
		"cmd_blacklist_glob: 'cat *'":    false,
		"cmd_whitelist_glob: ['cat *']":  false,
		"cmd_whitelist_glob: ['rm /s*']": true,
	} {
		if jobs, notes := convertPillar(t, schedule+policy); (jobs != "") != isJob {
			t.Errorf("%s: got\n%s%swant a job: %v", policy, jobs, notes, isJob)
		}
	}
}

func TestTargetListsOfAShellAreRefused(t *testing.T) {
	for targets, isValid := range map[string]bool{
		"web-1 web-2": false, "web-{1,2}": false, "web-1,web-2": true, "web-1 or web-2": true, `E@web-\d{2}`: true,
		"web-1, web-2": false, "not db-*": true,
	} {
		_, _, err := Convert([]Source{{Name: "p.sls", Targets: targets, Text: []byte(hourlyPillar)}}, Options{})
		if (err == nil) != isValid {
			t.Errorf("%s: err = %v, want valid: %v", targets, err, isValid)
		}
	}
}
