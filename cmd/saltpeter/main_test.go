package main

import (
	"os"
	"strings"
	"testing"

	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

// Help must go to standard output, so that it can be piped to a pager or grep.
func TestHelpGoesToStandardOutput(t *testing.T) {
	stdout, args := os.Stdout, os.Args
	defer func() { os.Stdout, os.Args = stdout, args }()
	for _, line := range []string{"saltpeter --help", "saltpeter recover --help", "saltpeter demo --help"} {
		path := t.TempDir() + "/out"
		out, err := os.Create(path)
		if err != nil {
			t.Fatal(err)
		}
		os.Stdout, os.Args = out, strings.Fields(line)
		code := runMain()
		out.Close()
		if text, _ := os.ReadFile(path); code != 0 || !strings.Contains(string(text), "port") {
			t.Errorf("%s: exit %d, stdout %q, want 0 and the help text", line, code, text)
		}
	}
}
