package config

import (
	"fmt"
	"strings"
	"testing"
)

// Maintenance is read correctly even if the files have errors. The files of each case are named a.yaml, b.yaml and so
// on.
func TestLoadMaintenance(t *testing.T) {
	const jobs = "backup: {schedule: never, command: c, targets: a, group: db}\n" +
		"report: {schedule: never, command: c, targets: a}\n"
	const local = "saltpeter_config: {launcher: local, local_minions: [web-1, web-2]}\n"
	for _, c := range []struct {
		files          string // the files' contents, separated by |
		want           string // global, machines, groups and jobs, then ? if IsMaintenanceComplete is false
		wantDiagnostic string
	}{
		{"saltpeter_maintenance: {global: true}|broken: [", "true [] [] []", "b.yaml:1"},
		{"saltpeter_maintenance: {global: true}\nbroken: [", "true [] [] []?", "a.yaml:2"},
		{"saltpeter_maintenance: {machines: [a]}|saltpeter_maintenance: {machines: [", "false [a] [] []?", "b.yaml:1"},
		{"saltpeter_maintenance: {machines: [a]}|x\xff", "false [a] [] []", "not UTF-8"},
		{"saltpeter_maintenance: {machines: [a]}|# maintenance\nx\xff", "false [a] [] []?", "not UTF-8"},
		{"saltpeter_maintenance: {machines: [a, {b: c}]}", "false [a] [] []?", "expected a string"},
		{"saltpeter_maintenance: {machines: [a], globl: true}", "false [a] [] []?", "did you mean global?"},
		{"saltpeter_maintenanc: {global: true}", "false [] [] []?", "did you mean saltpeter_maintenance?"},
		{"saltpetre_maintenance: {global: true}", "false [] [] []?", "did you mean saltpeter_maintenance?"},
		{"slatpeter_maintenance: {machines: [a]}", "false [] [] []?", "did you mean saltpeter_maintenance?"},
		{"_saltpeter_maintenance: {global: true}", "false [] [] []", "a template for anchors?"},
		{"salt_maintenance: {timeout: 60}", "false [] [] []", "a template for anchors?"},
		{"saltpeter_maintenanc: [a]", "false [] [] []?", "expected a mapping"},
		{"saltpeter_maintenance: [a]", "false [] [] []?", "expected a mapping"},
		{"saltpeter_maintenance:\nglobal: true", "false [] [] []?", "expected a mapping"},
		{"- saltpeter_maintenance: {global: true}", "false [] [] []?", "expected a mapping of jobs"},
		{"saltpeter_maintenance: {global: true}\nsaltpeter_maintenance:", "false [] [] []?", "written twice"},
		{"saltpeter_maintenance: {machines: [a], machines: [b]}", "false [b] [] []?", "written twice"},
		{"saltpeter_maintenance: {machines: [a]}|saltpeter_config: [a]", "false [a] [] []", "expected a mapping"},
		{"saltpeter_maintenance: {machines: [a], reason: power}", "false [a] [] []", "reason is not a key"},
		{"saltpeter_maintenance: {global: }", "false [] [] []", "is empty: it puts nothing under maintenance"},
		{"saltpeter_maintenance: {global: 'true'}", "true [] [] []", ""},
		{"saltpeter_maintenance: {global: “yes”}", "true [] [] []", ""},
		{"Saltpeter-Maintenance: {Global: on}", "true [] [] []", "is read as saltpeter_maintenance"},
		{"saltpeter_maintenance: {global: true}|saltpeter_maintenance: {global: false}", "true [] [] []",
			"a.yaml:1:33: warning: saltpeter_maintenance.global: nothing starts on any machine: global is true here, " +
				"whatever b.yaml:1 says"},
		{"saltpeter_maintenance: {machines: 'a, b'}", "false [a b] [] []", "write machines: [a, b]"},
		{"saltpeter_maintenance: {machines: ['a,b', 'web-*']}", "false [a b web-*] [] []", ""},
		{jobs + "|saltpeter_maintenance: {groups: [db, a], jobs: [backup, 're*']}", "false [] [a db] [backup re*]", ""},
		{jobs + "|saltpeter_maintenance: {groups: [bd], jobs: [bakcup]}", "false [] [bd] [bakcup]",
			"bakcup: no job has this name (did you mean backup?)"},
		{jobs + "|saltpeter_maintenance: {groups: [dbs]}", "false [] [dbs] []",
			"dbs: no job is in this group (did you mean db?)"},
		{local + "saltpeter_maintenance: {machines: [web-1, web_2]}", "false [web-1 web_2] [] []",
			"machines[1]: web_2: no machine has this name (did you mean web-2?)"},
		{local + "saltpeter_maintenance: {machines: ['db*']}", "false [db*] [] []", "db*: no machine has this name"},
	} {
		var files []File
		for i, text := range strings.Split(c.files, "|") {
			files = append(files, File{string(rune('a'+i)) + ".yaml", []byte(text)})
		}
		r := new(parseCache).load(files, nil)
		m := r.Maintenance
		got := fmt.Sprint(m.Global, " ", m.Machines, " ", m.Groups, " ", m.Jobs)
		if !r.IsMaintenanceComplete {
			got += "?"
		}
		var problems strings.Builder
		for _, p := range r.Diagnostics {
			problems.WriteString(p.String() + "\n")
		}
		if got != c.want || !strings.Contains(problems.String(), c.wantDiagnostic) {
			t.Errorf("%q\nmaintenance = %s, want %s and the problem %q:\n%s",
				c.files, got, c.want, c.wantDiagnostic, &problems)
		}
	}
}
