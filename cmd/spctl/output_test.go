package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
)

type fullDiskWriter struct{}

func (fullDiskWriter) Write([]byte) (int, error) { return 0, errors.New("no space left") }

// Every command, including help, must fail if its output can't be written, so that scripts notice.
func TestWriteErrorFailsCommand(t *testing.T) {
	n := apitest.SampleNode()
	addr := serve(t, n)
	before, err := n.Read(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	revision := before.Revision().Number
	for _, line := range []string{
		"--help", "--version", "help", "help jobs", "help backup", "jobs --help", "completion bash", "jobs",
		"status -o json", "version", "keygen",
		"runs", "config check testdata/config/broken", "config push testdata/config/good -y",
	} {
		var errs syncBuffer
		env := processEnv{
			out:        fullDiskWriter{},
			errOut:     &errs,
			now:        n.Now,
			socketPath: "/nonexistent",
			dial:       dialTestServer,
			getenv:     func(string) string { return "" },
		}
		code := run(t.Context(), env, append([]string{"--addr", addr}, strings.Fields(line)...))
		if code != exitFailed || !strings.Contains(errs.String(), "no space left") {
			t.Errorf("spctl %s: exit %d, want a failure with \"no space left\": %s", line, code, errs.String())
		}
	}
	if after, err := n.Read(t.Context(), true); err != nil || after.Revision().Number != revision {
		t.Errorf("files were pushed though their changes could not be shown (%v)", err)
	}
}
