package main

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/apitest"
)

func TestScreensShowRebootingMachines(t *testing.T) {
	n := apitest.New()
	n.AddJob("patch", func(s *saltpeter.JobStatus) { s.Job.Reboot = &saltpeter.Reboot{Command: "go down"} })
	run := n.AddRebootingRun("patch")
	addr := serve(t, n)

	for line, want := range map[string]string{
		"jobs show patch":                 "go down",
		"runs patch":                      "2 of 3 done, 1 rebooting",
		"runs show " + run.ID:             "web-3 for 2m",
		"runs machines " + run.ID:         "has not booted yet",
		"runs machines -o json " + run.ID: `"step":"boot"`,
		"machines":                        "rebooting for 2m",
		"why patch":                       "failed on 1 machine: web-2 — did not come back",
	} {
		_, out, errs := runSpctl(t.Context(), n, addr, nil, strings.Fields(line)...)

		if !strings.Contains(out, want) {
			t.Errorf("%s printed %s%s; want %q", line, out, errs, want)
		}
	}
}

func TestKillSaysThatRebootGoesOn(t *testing.T) {
	n := apitest.New()
	n.AddJob("patch", func(*saltpeter.JobStatus) {})
	run := n.AddRebootingRun("patch")

	_, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, "kill", run.ID)

	if !strings.Contains(out, "the reboot of web-3 goes on") {
		t.Errorf("kill printed %s%s; want a line about web-3", out, errs)
	}
}
