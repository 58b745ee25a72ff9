package main

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestMessagesWrapBetweenWords(t *testing.T) {
	tests := []struct{ name, message, want string }{
		{"prose", "  the disk of this node is full\n", "  the disk of this\n    node is full\n"},
		{"prompt", "Kill this run on 2 machines? ", "Kill this run on 2\n  machines? "},
		{"wide characters", "夜間バック アップ東京", "夜間バック\n  アップ東京"},
		{"command", "see: spctl why 'a, b; c' -m x,y; or not", "see:\n  spctl why 'a, b; c' -m x,y;\n  or not"},
		{"dot as argument", "run: spctl config push . --yes", "run:\n  spctl config push . --yes"},
		{"command in a sentence", "run spctl cluster remove n1 now", "run\n  spctl cluster remove n1\n  now"},
		{"quoted file", "    3 | command: echo one two three", "    3 | command: echo one two three"},
		{"carets", "  |                   ^^ no", "  |                   ^^\n    no"},
		{"color", "\x1b[31mthe disk of this node\x1b[0m", "\x1b[31mthe disk of this\n\x1b[31m  node\x1b[0m"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			if got := wrapMessage(test.message, 20); got != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
			if got := wrapMessage(test.message, 0); got != test.message {
				t.Errorf("a pipe gets %q", got)
			}
		})
	}
}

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
	c := &cli{processEnv: processEnv{out: &out, stdoutTTY: true}, color: "never"}

	c.printWarnings("n1 is down; see: spctl doctor", "n2 is down; see: spctl doctor")

	assertMatches(t, out.String(), "^! n1 is down\n! n2 is down; see: spctl doctor")
}
