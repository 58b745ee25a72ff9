package main

import (
	"maps"
	"slices"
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
		{"log-files", "logs", false},
		{"search-servers", "search", false},
		{"run-states", "states", false},
		{"logs.md", "logs", false},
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
		want := renderManualPage(string(page), defaultTextWidth, false)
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

func TestHelpPrefersCommandToUnrelatedPage(t *testing.T) {
	n := apitest.New()
	topicsByCommand := map[string]string{"logs": "log-files", "search": "search-servers", "states": "run-states"}
	for command, topic := range topicsByCommand {
		_, usage, _ := runSpctl(t.Context(), n, "", nil, command, "--help")
		usage, _, _ = strings.Cut(usage, "\nFlags:") // only --help lists itself among the flags
		code, out, _ := runSpctl(t.Context(), n, "", nil, "help", command)
		if code != 0 || !strings.HasPrefix(out, usage) || !strings.HasSuffix(out, ": spctl help "+topic+"\n") {
			t.Errorf("spctl help %s: exit %d, want the command's help and the topic %s:\n%s", command, code, topic, out)
		}
		assertFitsWidth(t, out, 80)
		if topics := helpTopics(); slices.Contains(topics, command) || !slices.Contains(topics, topic) {
			t.Errorf("the topics are %v, want %s instead of %s", topics, topic, command)
		}
		if got, want := formatManualLink("see", command+".md#part"), "see (spctl help "+topic+")"; got != want {
			t.Errorf("a link to %s.md is shown as %q, want %q", command, got, want)
		}
	}
}

func TestHelpOfEveryCommandFits80Columns(t *testing.T) {
	n := apitest.New()
	for _, path := range append(slices.Collect(maps.Keys(runnableCommands())), "spctl completion bash") {
		_, out, _ := runSpctl(t.Context(), n, "", nil, append(strings.Fields(path)[1:], "--help")...)
		assertMatches(t, out, `^Usage:`, `--token-file string +file with an API token`)
		assertFitsWidth(t, out, 80)
	}
}

func TestUnknownCommandSuggestsEquivalent(t *testing.T) {
	for line, want := range map[string]string{
		"run backup --follow": "spctl start, spctl exec, spctl runs",
		"stop backup_1":       "spctl kill",
		"pause backup":        "spctl jobs pause",
		"jobs start backup":   "spctl start",
		"reload":              "spctl config reload",
	} {
		code, _, errs := runSpctl(t.Context(), apitest.New(), "", nil, strings.Fields(line)...)
		if code != exitUsage || !strings.Contains(errs, "did you mean: "+want+"\n") {
			t.Errorf("spctl %s: exit %d, want a usage error that suggests %s: %s", line, code, want, errs)
		}
	}
}
