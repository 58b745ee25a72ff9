package main

import (
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// Separate words must reach the shell as the same words, and a single string must reach it unchanged.
func TestExecQuotesCommand(t *testing.T) {
	for want, words := range map[string][]string{
		"df -h | tail -1":     {"df -h | tail -1"},
		"echo 'a  b' '$HOME'": {"echo", "a  b", "$HOME"},
		"systemctl restart x": {"systemctl", "restart", "x"},
	} {
		if got := shellCommand(words); got != want {
			t.Errorf("shellCommand(%q) = %s, want %s", words, got, want)
		}
	}
	n := apitest.New()
	code, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, "exec", "web-*", "--note", "ticket 4711",
		"--background", "--", "systemctl", "restart", "nginx")
	if code != 0 || !strings.Contains(out, "started exec_") {
		t.Errorf("exit %d, want 0 and a started exec run: %s%s", code, out, errs)
	}
	code, _, errs = runSpctl(t.Context(), n, serve(t, n), nil, "exec", "web-*")
	if code != exitUsage || !strings.Contains(errs, "COMMAND is missing") {
		t.Errorf("without a command: exit %d, want a usage error saying it is missing: %s", code, errs)
	}
}

func TestStartWithParameters(t *testing.T) {
	n := apitest.New()
	n.AddJob("deploy", func(s *model.JobStatus) {
		s.Job.Parameters = map[string]string{"VERSION": `\d+\.\d+`, "COLOR": "blue|green"}
		s.Job.Env = map[string]string{"COLOR": "blue"}
	})
	addr := serve(t, n)
	for args, want := range map[string]string{
		"":                        "VERSION is missing",
		"VERSION=x":               "must match",
		"VERSION=1.2 SPEED=9":     "known: COLOR, VERSION",
		"VERSION":                 "write NAME=VALUE",
		"VERSION=1.2 COLOR=green": "started deploy_",
	} {
		_, out, errs := runSpctl(t.Context(), n, addr, nil,
			append([]string{"start", "deploy"}, strings.Fields(args)...)...)
		if strings.Count(out+errs, want) != 1 {
			t.Errorf("%q: output = %s%s, want it to contain %q once", args, out, errs, want)
		}
	}
	_, out, _ := runSpctl(t.Context(), n, addr, nil, "runs", "show", "deploy_1795417500")
	if !strings.Contains(out, "Parameters COLOR=green VERSION=1.2") {
		t.Errorf("output does not list the run's parameters:\n%s", out)
	}
}

func TestWaitingRunsAndResourcesAreShown(t *testing.T) {
	n := apitest.New()
	n.AddJob("report", nil)
	holder := n.AddRun("report", n.Now().Add(-time.Minute), "a")
	waiting := n.AddRun("report", n.Now(), "b", "c")
	n.BlockOnResource(waiting, holder, "oracle")
	addr := serve(t, n)
	_, out, errs := runSpctl(t.Context(), n, addr, nil, "resources")
	if !strings.Contains(out, "1 of 1  "+waiting.ID+"  2         waiting") {
		t.Errorf("output does not list the run waiting for the resource:\n%s%s", out, errs)
	}
	_, out, errs = runSpctl(t.Context(), n, addr, nil, "runs", "show", waiting.ID)
	if !strings.Contains(out, "oracle (2nd in line)") {
		t.Errorf("output does not show the run's queue position for oracle:\n%s%s", out, errs)
	}
}
