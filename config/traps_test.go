package config

import (
	"strings"
	"testing"
)

// assertOneWarning checks that a job has one warning that contains want, or none if want is empty. A strict check must
// pass in both cases.
func assertOneWarning(t *testing.T, keys, want string) {
	t.Helper()
	r := loadYAML("j:\n  targets: '*'\n" + indent(keys))
	r.TreatIgnoredAsErrors()
	if !r.OK() || r.Counts.Warnings != min(len(want), 1) || !strings.Contains(r.String(), want) {
		t.Errorf("%s\ngot %swant %q", keys, r, want)
	}
}

func TestWarningOfJoinedLines(t *testing.T) {
	for lines, want := range map[string]string{
		"cd /tmp\necho backing up":            "arguments of cd",
		"set -e\nbackup":                      "arguments of set",
		"set -euo nounset\n/bin/backup":       "arguments of set",
		"export A=b\nbackup":                  "arguments of export",
		". /etc/profile\nbackup":              "arguments of .",
		"echo \"Starting\"\n/opt/backup":      "arguments of echo",
		"mkdir -p /srv/a\npg_dump shop":       "arguments of mkdir",
		"apt-get update\napt-get upgrade":     "arguments of apt-get",
		"/bin/dump > /srv/a\ngzip /srv/a":     "arguments of dump",
		"DIR=/srv/tmp\nrm -rf $DIR/*":         "variable isn't set yet",
		"rsync -a \\\n/srv /mnt":              "backslash",
		"for a in b; do\nbackup $a\ndone":     "can't parse",
		"true && cd /tmp\nbackup --all":       "arguments of cd",
		"set -e\n$HOME/bin/backup":            "arguments of set",
		"cd /srv || exit\nbackup":             "arguments of exit",
		"tidy || true\nbackup":                "arguments of true",
		"mail -s a < /srv/a\nroot":            "",
		"rsync -a\n--delete\n/srv /mnt":       "",
		"cd /tmp &&\nbackup":                  "",
		"cd /tmp\n&& backup\n|| true":         "",
		"cd\n/tmp;\nbackup":                   "",
		"set -o\nerrexit; backup":             "",
		"export A=b\nC=d PATH; backup":        "",
		"PGUSER=a\nsh -c 'echo $PGUSER'":      "",
		"sudo -u db\npg_dump shop\n> /srv/a":  "",
		"rm -f /srv/a\n/srv/b c.log":          "",
		"psql -c \"select 1\nfrom a\"":        "",
		"sh -c 'cd /tmp\n&& echo a'":          "",
		"find /tmp -exec\nrm {} \\;\n-print":  "",
		"if true; then\nbackup;\nfi":          "",
		"echo \"one\"\n\"two\" >> /srv/a.log": "",
	} {
		for _, header := range []string{"", " >", " >-", " &a >"} {
			assertOneWarning(t, "schedule: never\ncommand:"+header+"\n"+indent(lines), want)
		}
		if want != "" {
			assertOneWarning(t, "schedule: never\ncommand: |\n"+indent(lines), "")
		}
	}
}

func TestWarningsOfTraps(t *testing.T) {
	const job = "schedule: never\ncommand: c\n"
	const reboot = job + "batch_size: 1\nreboot:\n  command: r\n"
	for keys, want := range map[string]string{
		"schedule: never\ncommand: >\n  # Tidy up\n  tidy":          "x.yaml:6:5: warning: j.command: YAML joins",
		"schedule: never\r\ncommand: >\r\n  #!/bin/sh\r\n  tidy\r":  "part of a comment",
		"schedule: never\ncommand: >\n  cd /tmp\n\n  tidy\n  # Bye": "",
		"schedule: never\ncommand: cd /tmp\n  tidy":                 "arguments of cd",
		"schedule: never\ncommand: 'cd /tmp\n  tidy'":               "arguments of cd",
		"schedule: never\ncommand: cd /tmp tidy":                    "",
		"schedule: never\ncommand: a &> b && c":                     "",
		"schedule: never\ncommand: a &> b\nshell: pwsh":             "",
		"schedule: never\ncommand: a $UID\nenv: {UID: a}":           "",
		reboot + "  if: sh -c 'a &> b'":                             "j.reboot.if: &>",
		reboot + "  check:\n    set -e\n    a":                      "j.reboot.check: YAML joins",
		job + "timeout: None":                                       "there is no limit",
		job + "user: None":                                          "Jinja",
		job + "timeout: none":                                       "",
		job + "env: {number_of_targets: one}":                       "under env",
		job + "env: {USER: a}":                                      "",
		"schedule: never\ncommand: a $user\nenv: {user: a}":         "",
		"command: c\nschedule: '0 0 8 ? * 2-6'":                     "Quartz",
		"command: c\nschedule: '0 0 8 ? * mon-fri'":                 "",
		"command: c\nschedule: '* * */4 * * *'":                     "all through each of these hours",
		"command: c\nschedule: '0-59 */4 * * *'":                    "",
		"command: c\nschedule: ['@annually', '@5minutes']":          "",
	} {
		assertOneWarning(t, keys, want)
	}
}

func TestSurrogatePairsAreDecodedOnlyInDoubleQuotes(t *testing.T) {
	r := loadYAML(`j: {schedule: never, targets: a, description: "a \ud83d\uDE00", command: 'echo \ud83d\ude00'}`)
	if !r.OK() || r.Jobs[0].Description != "a \U0001F600" || r.Jobs[0].Command != `echo \ud83d\ude00` {
		t.Errorf("got %s%+v", r, r.Jobs)
	}
}
