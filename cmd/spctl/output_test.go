package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
)

type full struct{}

func (full) Write([]byte) (int, error) { return 0, errors.New("no space left") }

// Scripts see when what they asked for could not be written, help included.
func TestLostOutputIsAFailure(t *testing.T) {
	n := apitest.SampleNode()
	addr := serve(t, n)
	before, err := n.Read(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	revision := before.Revision().Number
	for _, line := range []string{"--help", "--version", "help", "help jobs", "help backup", "jobs --help", "completion bash", "jobs", "status -o json", "version", "keygen",
		"runs", "config check testdata/config/broken", "config push testdata/config/good -y"} {
		var e buffer
		env := environment{out: full{}, errs: &e, now: n.Now, socket: "/nonexistent", env: func(string) string { return "" }}
		if code := run(t.Context(), env, append([]string{"--addr", addr}, strings.Fields(line)...)); code != exitFailed || !strings.Contains(e.String(), "no space left") {
			t.Errorf("spctl %s: exit %d, %s", line, code, e.String())
		}
	}
	if after, err := n.Read(t.Context(), true); err != nil || after.Revision().Number != revision {
		t.Errorf("files were pushed though their changes could not be shown (%v)", err)
	}
}
