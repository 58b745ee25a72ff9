package spawn

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

func TestPrepareReportsDirectoryOutage(t *testing.T) {
	testenv.RequireRoot(t)
	const hangs = "exec sleep 600"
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
			timeout := await.Limit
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

// An ID that is left out is 0, which means root. Only root can start a process with the credential to see its effect.
func TestCredentialHasAllIDsOfAccount(t *testing.T) {
	account := userAccount{UID: 1001, GID: 1002, Groups: []int{1003, 1004}}

	got := account.credential()

	if got.Uid != 1001 || got.Gid != 1002 || !slices.Equal(got.Groups, []uint32{1003, 1004}) || got.NoSetGroups {
		t.Errorf("credential = %+v, want the IDs of %+v", got, account)
	}
}
