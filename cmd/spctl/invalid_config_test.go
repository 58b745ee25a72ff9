package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestWhyQuotesWarningsAboutJob(t *testing.T) {
	const job = ": {schedule: '0 3 * * *', targets: m1, command: 'true', "
	const ignored = ": {hour: 3, min: 0, targets: m1, command: 'true'}\n"
	text := "a" + job + "retries: 3}\nb" + job + "retries: 3}\nb.eu" + job + "timezon: UTC}\n" +
		"old" + ignored + "older" + ignored
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "x.yaml"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	files := config.Load(dir)
	n := apitest.New()
	for _, name := range []string{"a", "b", "b.eu"} {
		n.AddJob(name, nil)
	}
	n.SetStatus(func(s *summary.NodeStatus) { s.UnmergedDiagnostics = files.Diagnostics })
	for _, test := range []struct {
		job, want string
		code      int
	}{
		{"a", "warning: a.retries", 0},
		{"b", "warning: b.retries", 0},
		{"b.eu", "warning: b.eu.timezon", 0},
		{"old", "warning: old: is not a job", exitNotFound},
		{"older", "warning: older: is not a job", exitNotFound},
	} {
		if out := assertCommandPrints(t, n, "why "+test.job, test.code, test.want); strings.Count(out, "x.yaml") != 1 {
			t.Errorf("why %s printed %s; want one warning", test.job, out)
		}
	}
}

func TestWhyAndStatusReportThatErrorsKeepMaintenanceOn(t *testing.T) {
	const message = "maintenance from the files lasts until their errors are fixed"
	n := apitest.SampleNode()
	n.SetStatus(func(s *summary.NodeStatus) {
		s.Diagnostics = []model.Diagnostic{
			{File: "/etc/saltpeter", Path: "saltpeter_maintenance", Level: config.LevelWarning, Message: message},
			{File: "x.yaml", Line: 1, Level: config.LevelError, Message: "is neither a job nor a section"},
		}
	})
	n.AddJob("j", nil)

	for command, code := range map[string]int{"why j": 0, "status": 1} {
		t.Run(command, func(t *testing.T) { assertCommandPrints(t, n, command, code, message) })
	}
}
