package spawn

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/test/testenv"
)

func TestPrepareReportsDirectoryOutage(t *testing.T) {
	testenv.RequireRoot(t)
	const hangs = "exec sleep 100"
	for _, tt := range []struct{ name, user, program, script, want string }{
		{"groups hang", "nobody", "id", hangs, "only its groups from /etc/group"},
		{"users hang", "reports", "getent", hangs, "the directory service did not answer"},
		{"down", "reports", "getent", "exit 2", "or its directory service is down"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, tt.program), []byte("#!/bin/sh\n"+tt.script), 0o700); err != nil {
				t.Fatal(err)
			}
			t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
			spec := newSpec("true")
			spec.User = tt.user
			timeout := time.Minute
			if tt.script == hangs {
				timeout = 50 * time.Millisecond
			}
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()

			p, err := newTestExecutor().Prepare(ctx, spec)

			var got string
			if err != nil {
				got = err.Error()
			} else {
				p.Close()
				p.Reap()
			}
			if warned, ok := p.(*ProcessWithWarning); ok {
				got = warned.Warning
			}
			if !strings.Contains(got, tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
