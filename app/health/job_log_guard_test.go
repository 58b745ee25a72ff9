package health

import (
	"log/slog"
	"strings"
	"testing"
)

func TestJobLogsPauseWhileDataCanStillGrow(t *testing.T) {
	var freeMiB uint64
	dataDir := t.TempDir()
	beside := dataDir + "/not/made/yet"
	g := NewDiskGuard(dataDir, func() (_, _ uint64) { return freeMiB << 20, 20 << 30 }, slog.New(slog.DiscardHandler))

	for _, step := range []struct {
		dir      string
		freeMiB  uint64
		isPaused bool
	}{
		{beside, 1600, false}, {beside, 1500, true}, {beside, 1600, true}, {beside, 1800, false},
		{beside, 1, true}, {"", 1, false}, {"/proc/on/another/disk", 1, false},
	} {
		freeMiB = step.freeMiB

		isAllowed := g.AllowJobLogs(step.dir, 0)

		var findings Findings
		findings.checkHostReport("n1", &HostReport{PausedJobLogDir: g.PausedJobLogDir()})
		alerts := AlertsOf(findings)
		isReported := len(alerts) == 1 && strings.Contains(alerts[0].Text, beside)
		if isAllowed == step.isPaused || isReported != step.isPaused {
			t.Errorf("%+v: allowed = %t with alerts %v", step, isAllowed, alerts)
		}
	}
}
