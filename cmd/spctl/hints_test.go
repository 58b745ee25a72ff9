package main

import (
	"regexp"
	"strings"
	"testing"

	"mvdan.cc/sh/v3/shell"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

var suggestedCommand = regexp.MustCompile(`(?m): spctl (.*)$`)

// The commands that spctl suggests work when they are pasted into a shell, whatever the job's name.
func TestHintsWorkForAwkwardJobNames(t *testing.T) {
	for _, job := range []string{"-old-backup", "--help", "-it's $(odd)", "machines"} {
		n := apitest.New()
		n.AddJob(job, nil)
		n.UpdateTarget(n.AddRun(job, n.Now(), "db07").Num, 0, func(t *model.Target) { t.State = model.Failed })
		addr := serve(t, n)
		var output string
		for _, args := range [][]string{
			{"report"}, {"why", "--", job}, {"runs", "show", "--", job + "_1"}, {"jobs", "pause", "--", job},
		} {
			_, out, errs := runSpctl(t.Context(), n, addr, nil, args...)
			output += out + errs
		}
		hints := suggestedCommand.FindAllStringSubmatch(output, -1)
		if len(hints) < 5 {
			t.Fatalf("job %q: got %d hints, want at least 5:\n%s", job, len(hints), output)
		}
		for _, hint := range hints {
			args, err := shell.Fields(strings.Replace(hint[1], " --follow", "", 1), nil)
			if err != nil {
				t.Fatal(err)
			}
			code, out, errs := runSpctl(t.Context(), n, addr, nil, args...)
			if code != 0 || strings.Contains(out, "Usage:") {
				t.Errorf("spctl %s: exit %d: %s%s", hint[1], code, out, errs)
			}
		}
	}
}
