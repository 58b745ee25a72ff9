package main

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestScreensShowRebootingMachines(t *testing.T) {
	n := apitest.New()
	n.AddJob("patch", func(s *model.JobStatus) { s.Job.Reboot = &model.Reboot{Command: "go down"} })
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
	n.AddJob("patch", func(*model.JobStatus) {})
	run := n.AddRebootingRun("patch")

	_, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, "kill", run.ID)

	if !strings.Contains(out, "the reboot of web-3 goes on") {
		t.Errorf("kill printed %s%s; want a line about web-3", out, errs)
	}
}

func TestMaintenanceNamesRolloutsThatItStops(t *testing.T) {
	for line, wantNamed := range map[string]bool{
		"maintenance on --job patch --for 1h":     true,
		"maintenance on --machine web-3 --for 1h": false,
		"jobs pause patch":                        false,
	} {
		n := apitest.New()
		n.AddJob("patch", func(s *model.JobStatus) { s.Job.Reboot = &model.Reboot{Command: "go down"} })
		run := n.AddRebootingRun("patch")

		code, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, strings.Fields(line)...)

		if code != 0 || strings.Contains(errs, run.ID+" will begin no further batch") != wantNamed {
			t.Errorf("%s exited with %d, and printed %s%s", line, code, out, errs)
		}
	}
}

func TestStartAsksIfRebootCanFollow(t *testing.T) {
	n := apitest.New()
	n.AddJob("first", func(*model.JobStatus) {})
	n.AddJob("second", func(s *model.JobStatus) { s.Job.After = "first" })
	n.AddJob("patch", func(s *model.JobStatus) {
		s.Job.After = "second"
		s.Job.Reboot = &model.Reboot{Command: "go down"}
	})
	addr := serve(t, n)

	type terminals struct{ in, out bool }
	for tty, wantCode := range map[terminals]int{{true, true}: exitConflict, {true, false}: 0, {false, true}: 0} {
		var out syncBuffer
		env := processEnv{
			in: strings.NewReader("n\n"), out: &out, errOut: &out, now: n.Now, stdinTTY: tty.in, stdoutTTY: tty.out,
			dial:   dialTestServer,
			getenv: func(name string) string { return map[string]string{"SPCTL_ADDR": addr}[name] },
		}

		code := run(t.Context(), env, []string{"start", "first", "-m", "web-1"})

		hasWarned := strings.Contains(out.String(), "reboot the machines of patch. It can be followed by second")
		if code != wantCode || hasWarned != tty.in {
			t.Errorf("terminals: %+v; exit code %d, output %q", tty, code, out.String())
		}
	}
}
