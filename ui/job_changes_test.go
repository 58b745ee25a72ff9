package ui

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestRunPageWarnsAboutOldDefinition(t *testing.T) {
	f := newRolloutFleet()
	run := f.AddRun("update", f.ago(time.Minute), "web-001")
	assertOmits(t, assertPageContains(t, newHandler(t, f), "/ui/runs/"+run.ID), "old definition")
	f.AddJob("update", func(j *model.JobStatus) { j.Digest = model.DigestOf([]byte("edited")) })
	assertPageContains(t, newHandler(t, f), "/ui/runs/"+run.ID,
		"the job was edited, but this run continues with the old definition", "<code>spctl kill "+run.ID+"</code>")
}

func TestPagesPromiseNoRetryOfRemovedJob(t *testing.T) {
	f := newRolloutFleet()
	run := f.addRun("gone", f.ago(time.Minute), "x", func(r *model.Run) {
		r.Attempt = &model.Attempt{First: r.ID, RetryMillis: f.ago(-time.Hour).UnixMilli()}
	})
	for _, path := range []string{"/ui/runs/" + run.ID, "/ui/jobs/gone"} {
		page := assertPageContains(t, newHandler(t, f), path, "Not retried: the job was removed")
		assertOmits(t, page, "Cancel the retry", "Next attempt")
	}
}
