package configsync

import (
	"errors"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/scheduler"
)

// Activate stores the definitions outside the scheduler's claim loop, so that the loop has to commit only the revision.
func TestActivateStoresDefinitionsFirst(t *testing.T) {
	store := apptest.NewStore(t, nil)
	committer := &commit.Committer{
		Roster: commit.NodeDirectory{State: store.Store}, Members: store, Proposer: store, Wall: time.Now,
	}
	job := apptest.NewJob("j")
	leader := ClusterLeadership{
		Leadership: committer.Leadership(1),
		Roster:     commit.NodeDirectory{State: store.Store},
		Scheduler:  scheduler.New(scheduler.Options{}),
	}
	err := leader.Activate(t.Context(), &config.Result{Jobs: []*model.Job{job}}, 0, "")
	if !errors.Is(err, scheduler.ErrNotLeading) {
		t.Fatalf("Activate without a scheduler loop = %v, want ErrNotLeading", err)
	}
	enc, _ := job.Encode()
	if _, ok := store.View().Definition(model.DigestOf(enc)); !ok {
		t.Error("the definition was not stored before calling the scheduler")
	}
}
