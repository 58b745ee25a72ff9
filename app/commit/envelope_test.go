package commit

import (
	"context"
	"reflect"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/fields"
)

// envelopeRecorder commits commands in term 1, and keeps the last envelope. Unlike apptest.Store, it passes the whole
// envelope to the state machine.
type envelopeRecorder struct {
	store *apptest.Store
	last  fsm.Envelope
}

func (r *envelopeRecorder) Propose(_ context.Context, _ cluster.Priority, b []byte) (cluster.ProposalResult, error) {
	envelope, cmd, err := fsm.Decode(b)
	if err != nil {
		return cluster.ProposalResult{}, err
	}
	r.last = envelope
	return cluster.ProposalResult{Value: r.store.ApplyWithEnvelope(envelope, cmd)}, nil
}

// G7: a decision takes effect only in the term in which it was made.
func TestLeadershipOfAnotherTermLaunchesNothing(t *testing.T) {
	store := apptest.NewStore(t, nil)
	store.Activate(apptest.NewJob("j"))
	store.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}})
	committer := newTestCommitter(store, &envelopeRecorder{store: store})
	machines := []model.ResolvedMachine{{Machine: "m", Up: true}}

	launch, err := committer.Leadership(2).SetTargetsAndLaunch(t.Context(), 1, machines)
	if launch != nil || model.CodeOf(err) != model.CodeNoLeader {
		t.Fatalf("in another term: launch = %+v, %v, want CodeNoLeader", launch, err)
	}

	launch, err = committer.Leadership(1).SetTargetsAndLaunch(t.Context(), 1, machines)
	if launch == nil || err != nil {
		t.Errorf("in its own term: launch = %+v, %v, want a launch", launch, err)
	}
}

func TestEnvelopesAreComplete(t *testing.T) {
	const millis = 1_800_000_000_000
	store := apptest.NewStore(t, nil)
	recorder := &envelopeRecorder{store: store}
	committer := newTestCommitter(store, recorder)
	committer.Roster.Name = "n"
	committer.Wall = func() time.Time { return time.UnixMilli(millis) }
	actor := model.Actor{
		Name: "ann", Origin: "pc", RequestID: "r", Groups: []string{"g"}, TokenHash: model.Digest{1},
		IdempotencyPrefix: "p", CommandID: 7,
	}
	fields.AssertSet(t, actor)
	ofActor := fsm.Envelope{
		Millis: millis, Actor: "ann", Origin: "pc", RequestID: "r", Groups: []string{"g"},
		TokenHash: model.Digest{1}, KeyPrefix: "p", CommandID: 7,
	}
	fields.AssertSet(t, ofActor, "Term")
	tests := []struct {
		name    string
		propose func(ctx context.Context)
		want    fsm.Envelope
	}{
		{
			"leader",
			func(ctx context.Context) { _ = committer.Leadership(1).EndRun(ctx, 1, model.RunFailed, "") },
			fsm.Envelope{Millis: millis, Term: 1, Actor: "schedule", Origin: "node n"},
		},
		{
			"wrapper",
			func(ctx context.Context) { _ = committer.Leadership(1).Report(ctx, []model.Report{{}}) },
			fsm.Envelope{Millis: millis, Origin: "node n"},
		},
		{
			"user",
			func(ctx context.Context) {
				_, _ = committer.HandleRequest(ctx, ProposeRequest{actor: actor, command: &fsm.Kill{Run: 1}})
			},
			ofActor,
		},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			test.propose(t.Context()) // there is no run, so the state machine refuses the command

			if !reflect.DeepEqual(recorder.last, test.want) {
				t.Errorf("envelope = %+v, want %+v", recorder.last, test.want)
			}
		})
	}
}
