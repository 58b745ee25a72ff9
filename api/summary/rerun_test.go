package summary_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestRerunKeepsNumberOfTargets(t *testing.T) {
	for numberOfTargets, want := range [][]string{{"a", "b", "c"}, {"c"}, {"c", "a"}} {
		n := apitest.New()
		n.AddJob("backup", func(j *model.JobStatus) { // only an older release leaves such a job with so many failures
			id := fmt.Sprint("backup_", n.Now().Add(-time.Hour).Unix())
			j.Problems = []model.JobProblem{{Kind: model.AlertFailed, Run: id}}
			j.Job.NumberOfTargets = numberOfTargets
			j.FailsOn = []string{"a", "b", "c"}
		})
		run := n.AddRun("backup", n.Now().Add(-time.Hour), "c")
		n.UpdateTarget(run.Num, 0, func(t *model.Target) { t.State = model.Failed })
		view, err := n.Read(t.Context(), false)
		if err != nil {
			t.Fatal(err)
		}
		got, err := summary.FailingMachinesForRerun(view, "backup")
		if err != nil || !slices.Equal(got.Machines, want) {
			t.Errorf("number_of_targets %d: got %q, %v, want %q", numberOfTargets, got.Machines, err, want)
		}
	}
}
