package app

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

// standaloneApp is a partial App whose state machine applies commands without a cluster.
type standaloneApp struct {
	*apptest.Store
	t   *testing.T
	app *App
}

func newStandaloneApp(t *testing.T) *standaloneApp {
	a := &App{changes: commit.NewStateChangeNotifier()}
	store := apptest.NewStore(t, a.changes.Record)
	a.state = store.Store
	a.committer = &commit.Committer{
		Roster: commit.NodeDirectory{State: a.state}, Members: store, Proposer: store, Wall: time.Now,
	}
	return &standaloneApp{store, t, a}
}
