package ui

import (
	"testing"

	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestJobPageShowsWarningsAboutJob(t *testing.T) {
	f := newNightlyFleet()
	f.SetStatus(func(s *summary.NodeStatus) {
		s.UnmergedDiagnostics = []model.Diagnostic{
			{File: "a.yaml", Line: 3, Level: "warning", Path: "dump.retries", Message: "<b>", Source: "hunter2"},
			{File: "b.yaml", Line: 3, Level: "warning", Path: "dumper.retries", Message: "is not a key"},
		}
	})
	page := assertPageContains(t, newHandler(t, f), "/ui/jobs/dump", "a.yaml:3:1: warning: dump.retries: &lt;b&gt;")
	assertOmits(t, page, "dumper")
	assertOmits(t, page, "hunter2")
}
