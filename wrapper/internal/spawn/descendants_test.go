package spawn

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

func TestDescribeSurvivorsNamesDaemon(t *testing.T) {
	for mode, executor := range executorsByMode() {
		t.Run(mode, func(t *testing.T) {
			spec := newSpec(`env -i setsid -f sh -c 'trap "" TERM; echo $$; exec sleep 100'`)
			if os.Getuid() == 0 {
				spec.User = "nobody"
			}
			p, err := executor.Prepare(t.Context(), spec)
			if err != nil {
				t.Fatal(err)
			}
			defer p.Reap()
			defer p.Close()
			defer p.SignalAll(syscall.SIGKILL)
			if err := p.Exec(procfs.TimeSinceBoot() + time.Minute); err != nil {
				t.Fatal(err)
			}
			var daemon int
			if _, err := fmt.Fscan(p, &daemon); err != nil {
				t.Fatal(err)
			}
			p.Wait()

			p.SignalAll(syscall.SIGTERM)
			got := DescribeSurvivors(withWarnings(maskSecrets(p, map[string]string{"A": "swordfish"}), []string{"w"}))

			if want := fmt.Sprintf("PID [%d]", daemon); !strings.HasSuffix(got, want) {
				t.Errorf("got %q, want the suffix %q", got, want)
			}
		})
	}
}

func TestCommandInheritsLimitMark(t *testing.T) {
	for mode, executor := range executorsByMode() {
		var id processID
		var limit uint64

		out := mustRun(t, executor, newSpec("cut -d' ' -f1,22 /proc/$$/stat; prlimit --locks --noheadings -o SOFT"))

		if _, err := fmt.Sscan(out, &id.PID, &id.Start, &limit); err != nil || limit != id.limitMark() {
			t.Errorf("%s: output = %q, %v, want the limit %d", mode, out, err, id.limitMark())
		}
	}
}
