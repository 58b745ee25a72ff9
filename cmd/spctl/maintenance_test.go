package main

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestMaintenanceAnnouncesDroppedRun(t *testing.T) {
	n := apitest.New()
	n.AddJob("report", nil)
	holder, waiting := n.AddRun("backup", n.Now(), "db-1"), n.AddRun("report", n.Now(), "db-1")
	n.UpdateRun(waiting.Num, func(r *model.Run) { r.StartedMillis = 0 })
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

func TestMaintenanceWarnsIfItShortensAnother(t *testing.T) {
	n := apitest.New()
	for _, step := range []struct {
		flags       string
		wantWarning bool
	}{
		{"-m web-1 --forever --reason migration", false},
		{"-m web-2 --for 1m", false},
		{"-m web-1 --for 1h --reason migration", true},
		{"-m web-1 --for 2h --reason migration", false},
		{"-m web-1 --for 1m", true},
	} {
		out := assertCommandPrints(t, n, "maintenance on "+step.flags, 0, "Maintenance ON")
		if strings.Contains(out, "shortens") != step.wantWarning {
			t.Errorf("%s: want warning = %v, got:\n%s", step.flags, step.wantWarning, out)
		}
		if step.wantWarning {
			assertMatches(t, out, `shortens the maintenance for machine web-1, which .* had set .*: migration`)
		}
	}
}
