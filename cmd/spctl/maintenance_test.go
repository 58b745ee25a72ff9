package main

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/apitest"
)

func TestMaintenanceAnnouncesDroppedRun(t *testing.T) {
	n := apitest.New()
	n.AddJob("report", nil)
	holder, waiting := n.AddRun("backup", n.Now(), "db-1"), n.AddRun("report", n.Now(), "db-1")
	n.UpdateRun(waiting.Num, func(r *saltpeter.Run) { r.StartedMillis = 0 })
	n.BlockOnResource(waiting, holder, "oracle")
	code, _, errs := runSpctl(t.Context(), n, serve(t, n), nil, "maintenance", "on", "--job", "report", "--for", "1h")
	if code != 0 || !strings.Contains(errs, "1 waiting run will be dropped") || strings.Contains(errs, "continues") {
		t.Errorf("exit %d, want 0 and only a notice that 1 waiting run will be dropped: %s", code, errs)
	}
}

func TestMaintenanceCountsRunsThatItDoesNotName(t *testing.T) {
	n := apitest.New()
	for _, job := range []string{"a", "b", "c", "d", "e"} {
		n.AddJob(job, nil)
		n.AddRun(job, n.Now(), "web-1")
	}
	assertCommandPrints(t, n, "maintenance on -m web-1 --for 1h", 0, " and 2 more\n")
}
