package saltclient_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

func TestEachFollowUpReachesMinionOnceWhateverItsGrains(t *testing.T) {
	fleet := salttest.NewFleet("web")
	both := []saltclient.Master{fleet.NewMaster("one"), fleet.NewMaster("two")}
	lastID := model.LaunchID(100)
	masters := saltclient.NewMasters(saltclient.Options{
		Masters: func() []saltclient.Master { return both },
		NewSaltJobID: func([]string) model.LaunchID {
			lastID++
			return lastID
		},
		Publication: func(_ *model.Launch, job *model.Job, _ time.Duration) (*saltclient.Publication, error) {
			if job.TargetType != "list" {
				t.Errorf("the minion is asked to match %v", job.Targets)
			}
			return &saltclient.Publication{Function: "cmd.run_all"}, nil
		},
		Logger: slog.New(slog.DiscardHandler),
	})

	for _, id := range []model.LaunchID{101, 102} {
		launch := &model.Launch{ID: 1, Machines: []string{"web"}, IsFollowUp: true}
		err := masters.Publish(t.Context(), launch, compoundJob("G@kernelrelease:5.*"), time.Minute)

		if got := fleet.Executions(id)["web"]; got != 1 || err != nil {
			t.Errorf("job %d ran %d times with error %v, want once", id, got, err)
		}
	}
}
