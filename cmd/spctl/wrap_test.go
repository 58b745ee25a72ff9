package main

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestMessagesAndHelpFitTerminal(t *testing.T) {
	n := apitest.SampleNode()
	addr := serve(t, n)
	lines := []string{"status", "jobs show rotate_certs", "maintenance on --all", "runs --state wrong"}
	for queue := new(cli).rootCommand().Commands(); len(queue) > 0; queue = queue[1:] {
		lines = append(lines, strings.TrimPrefix(queue[0].CommandPath(), "spctl ")+" --help")
		queue = append(queue[:len(queue):len(queue)], queue[0].Commands()...)
	}

	for _, line := range lines {
		_, out, errs := runOnTerminalAt(t, n, addr, "", strings.Fields(line)...)

		assertFitsWidth(t, out+errs, 80)
	}
}

func TestScriptKeepsItsLinesOnTerminal(t *testing.T) {
	long := "echo" + strings.Repeat(" word", 30)
	n := apitest.New()
	n.AddJob("dump", func(s *model.JobStatus) { s.Job.Command = "cd /srv\n" + long + "\n" })

	_, out, _ := runOnTerminal(t, n, "", "runs", "show", n.AddRun("dump", n.Now(), "db07").ID)

	assertMatches(t, out, "Command    cd /srv\n           "+long+"\nAs user    the wrapper's user\n")
}

func TestRepeatedAdviceIsShownOnceOnTerminal(t *testing.T) {
	var out strings.Builder
	c := &cli{out: &out, stdoutTTY: true, color: "never"}

	c.printWarnings("n1 is down; see: spctl doctor", "n2 is down; see: spctl doctor")

	assertMatches(t, out.String(), "^! n1 is down\n! n2 is down; see: spctl doctor")
}
