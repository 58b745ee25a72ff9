package commit

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// forgetfulLeader is another node that commits every request, but whose first response is lost.
type forgetfulLeader struct {
	peer.Cluster
	committer    *Committer
	whileLost    func() // runs before the request is repeated
	hasResponded bool
}

func (l *forgetfulLeader) Call(
	ctx context.Context, _ cluster.Priority, kind byte, _ any, encode func() ([]byte, error),
) (any, error) {
	encoded, err := encode()
	if err != nil {
		return nil, err
	}
	var req ProposeRequest
	if err := cbor.Unmarshal(encoded, &req); err != nil {
		return nil, err
	}
	handlers := peer.NewHandlers(map[peer.LeaderKind]peer.LeaderHandler{
		peer.CommitCommand: peer.NewLeaderHandler(l.committer.HandleRequest),
	}, nil)
	resp, err := handlers.ServeLeader(ctx, kind, req)
	if !l.hasResponded {
		l.hasResponded = true
		l.whileLost()
		return nil, cluster.ErrUnknown
	}
	return resp, err
}

func TestRepeatedRequestTakesEffectOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := apptest.NewStore(t, nil)
		window := model.Window{Scope: model.ScopeMachine, Name: "db-1"}
		setWindow := func() { store.MustApply(&fsm.SetWindow{Window: window}) }
		setWindow()
		leader := &forgetfulLeader{committer: newTestCommitter(store, store), whileLost: setWindow}
		client := peer.NewClient(leader, func() error { return nil })

		_, retried, err := ProposeViaLeaderWithRetryFlag[fsm.LiftWindowResult](t.Context(), client,
			model.Actor{Name: "ann"}, &fsm.LiftWindow{Scope: window.Scope, Name: window.Name})

		if err != nil || !retried {
			t.Fatalf("retried = %t, err = %v, want success after a retry", retried, err)
		}
		if store.View().MachineMaintenance("db-1", time.Now().UnixMilli()) == "" {
			t.Error("the repeated request has lifted the window that was set in between")
		}
	})
}
