package commit

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"testing/synctest"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestSplitKeepsOrderAndSizeLimit(t *testing.T) {
	var list []int
	for i := range 1000 {
		list = append(list, i)
	}
	size := func(int) int { return maxPartBytes / 10 }
	next := 0
	for _, part := range Split(list, size) {
		if len(part) > 10 {
			t.Fatalf("part has %d items, want at most 10", len(part))
		}
		for _, v := range part {
			if v != next {
				t.Fatalf("got %d, want %d", v, next)
			}
			next++
		}
	}
	if next != len(list) {
		t.Fatalf("the parts hold %d items, want %d", next, len(list))
	}
	if parts := Split([]int{1}, func(int) int { return 2 * maxPartBytes }); len(parts) != 1 {
		t.Fatalf("Split of an oversized item = %v, want 1 part", parts)
	}
}

// scriptedProposer is a Proposer that returns the listed errors in order.
type scriptedProposer []error

func (p *scriptedProposer) Propose(context.Context, cluster.Priority, []byte) (cluster.ProposalResult, error) {
	err := (*p)[0]
	*p = (*p)[1:]
	return cluster.ProposalResult{}, err
}

// If the first attempt may have been committed, the error must still report an unknown outcome, however the retry
// fails.
func TestProposeKeepsUnknownOutcomeAfterRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := apptest.NewStore(t, nil)
		for _, last := range []error{cluster.ErrNotLeader, cluster.ErrClosed} {
			for _, first := range []error{nil, cluster.ErrUnknown} {
				p := scriptedProposer{last}
				if first != nil {
					p = scriptedProposer{first, first, last}
				}
				_, err := newTestCommitter(store, &p).Propose(t.Context(), cluster.High, fsm.Envelope{},
					&fsm.LiftWindow{})
				if !errors.Is(err, last) || errors.Is(err, cluster.ErrUnknown) != (first != nil) || len(p) != 0 {
					t.Errorf("%v, then %v: error = %v, want the last, keeping any unknown outcome", first, last, err)
				}
			}
		}
	})
}

// The encoding between nodes must not change. It is an array of the actor, the command's code and the command.
func TestRequestWireFormat(t *testing.T) {
	actor, cmd := model.Actor{Name: "ann"}, &fsm.LiftWindow{Scope: model.ScopeJob, Name: "j"}
	b, err := cbor.Marshal(ProposeRequest{actor: actor, command: cmd})
	if err != nil {
		t.Fatal(err)
	}
	var fields []cbor.RawMessage
	if err := cbor.Unmarshal(b, &fields); err != nil || len(fields) != 3 {
		t.Fatalf("encoded request has %d fields, error %v, want 3", len(fields), err)
	}
	var got ProposeRequest
	if err := cbor.Unmarshal(b, &got); err != nil ||
		!reflect.DeepEqual(got, ProposeRequest{actor: actor, command: cmd}) {
		t.Errorf("decoded request = %+v, %v, want the original", got, err)
	}
	newer, err := cbor.Marshal(wireRequest{By: actor, Code: 250, Body: fields[2]})
	if err != nil {
		t.Fatal(err)
	}
	if err := cbor.Unmarshal(newer, &got); err != nil {
		t.Fatal(err)
	}
	store := apptest.NewStore(t, nil)
	if _, err := newTestCommitter(store, store).HandleRequest(t.Context(), got); !errors.Is(err, ErrTooOld) {
		t.Errorf("command from a newer version: error = %v, want ErrTooOld", err)
	}
}
