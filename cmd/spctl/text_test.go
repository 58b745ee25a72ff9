package main

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
)

func TestTableLongNameDoesNotPadOtherRows(t *testing.T) {
	long := strings.Repeat("x", 100)
	for width, want := range map[int]string{0: long + "  ok", 50: long + "\n        ok"} {
		var out syncBuffer
		c := &cli{
			out: &out, stdoutTTY: width > 0, termWidth: width, getenv: func(string) string { return "" },
			color: "never",
		}
		jobs := &term.Table{Header: []string{"JOB", "STATE"}}
		for _, name := range []string{"backup", long, "vacuum"} {
			jobs.AddRow(name, "ok")
		}
		c.printTable(jobs)
		if got := out.String(); got != "JOB     STATE\nbackup  ok\n"+want+"\nvacuum  ok\n" {
			t.Errorf("width %d: want the short rows not padded to the long name; got\n%s", width, got)
		}
	}
}

func TestTableWrapsLastColumnOnNarrowTerminal(t *testing.T) {
	const cause = "the disk is full, so nothing was written"
	oneLine := "ID     HOST   CAUSE\nnginx  web-1  " + cause + "\nmotd   web-2  -\n"
	for width, want := range map[int]string{
		0:  oneLine,
		80: oneLine,
		30: "ID     HOST\nnginx  web-1\n    the disk is full, so\n    nothing was written\nmotd   web-2\n",
	} {
		var out syncBuffer
		c := &cli{out: &out, stdoutTTY: width > 0, termWidth: width, color: "never"}
		states := &term.Table{Header: []string{"ID", "HOST", "CAUSE"}, EndsWithRemarks: true}
		states.AddRow("nginx", "web-1", cause)
		states.AddRow("motd", "web-2", "")
		c.printTable(states)
		if got := out.String(); got != want {
			t.Errorf("width %d: got\n%s\nwant\n%s", width, got, want)
		}
	}
}

func TestHealthAdviceIsNotCutOffOnTerminal(t *testing.T) {
	var out syncBuffer
	c := &cli{out: &out, stdoutTTY: true, termWidth: 80, color: "never"}
	checks := make([]api.Check, 20)
	checks[0] = api.Check{Level: api.LevelFail, Text: strings.Repeat("long ", 40), Hint: "advice"}

	c.showHealthChecks(&api.Health{Checks: checks}, "NODE", ": ")

	if !strings.Contains(out.String(), "advice") {
		t.Errorf("the advice is missing:\n%s", out.String())
	}
}
