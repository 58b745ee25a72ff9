package spawn

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/testenv"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

func TestDescribeSurvivorsNamesRemainingWork(t *testing.T) {
	for mode, executor := range executorsByMode() {
		t.Run(mode, func(t *testing.T) {
			spec := newSpec(`setsid sh -c 'trap "" TERM; echo $$; exec sleep 600' & wait`)
			if testenv.HasRoot() {
				spec.User = "nobody"
			}
			p, err := executor.Prepare(t.Context(), spec)
			if err != nil {
				t.Fatal(err)
			}
			defer p.Reap()
			defer p.Close()
			defer p.SignalAll(syscall.SIGKILL)
			if err := p.Exec(procfs.TimeSinceBoot() + await.Limit); err != nil {
				t.Fatal(err)
			}
			var child int
			if _, err := fmt.Fscan(p, &child); err != nil {
				t.Fatal(err)
			}

			p.SignalAll(syscall.SIGTERM)
			p.Wait()
			wrapped := withWarnings(maskSecrets(p, map[string]string{"A": "swordfish"}), []string{"w"})
			got := wrapped.DescribeSurvivors()

			if want := fmt.Sprintf("PID [%d]", child); !strings.HasSuffix(got, want) {
				t.Errorf("got %q, want the suffix %q", got, want)
			}
		})
	}
}
