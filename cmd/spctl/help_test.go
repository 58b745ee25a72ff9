package main

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/docs"
)

func TestHelpShowsPages(t *testing.T) {
	n := apitest.SampleNode()
	output := func(line string) string {
		t.Helper()
		code, out, errs := runSpctl(t.Context(), n, "", nil, strings.Fields(line)...)
		if code != 0 {
			t.Errorf("spctl %s: exit %d, want 0: %s", line, code, errs)
		}
		return out
	}
	for _, tc := range []struct {
		topic, page string
		isCommand   bool
	}{
		{"jobs", "jobs", true},
		{"logs", "logs", true},
		{"search", "search", true},
		{"cluster", "cluster", true},
		{"jobs.md", "jobs", false},
		{"quickstart", "quickstart", false},
		{"operations", "cluster", false},
		{"members", "cluster", false},
		{"backup", "recovery", false},
		{"dependencies", "testing", false},
	} {
		page, err := docs.Pages.ReadFile(tc.page + ".md")
		if err != nil {
			t.Fatal(err)
		}
		want := renderManualPage(string(page), false)
		if tc.isCommand {
			want += "\nFor the command's flags and examples: spctl " + tc.topic + " --help\n"
		}
		if got := output("help " + tc.topic); got != want {
			t.Errorf("spctl help %s does not show %s.md:\n%s", tc.topic, tc.page, got)
		}
	}
	for _, line := range []string{"jobs --help", "help jobs show", "help start"} {
		if got := output(line); !strings.Contains(got, "Usage:") {
			t.Errorf("spctl %s does not show the command's help:\n%s", line, got)
		}
	}
}
