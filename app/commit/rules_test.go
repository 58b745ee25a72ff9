package commit

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
)

// twoMembers implements Members for a cluster of this node and one other node.
type twoMembers struct{}

func (twoMembers) Members() []cluster.Member {
	return []cluster.Member{{ID: "1", Voter: true, Self: true}, {ID: "2", Voter: true}}
}

func (p twoMembers) HoldMembers(_ context.Context, f func([]cluster.Member) error) error {
	return f(p.Members())
}

// newMixedCluster returns the leader of a cluster with the minimum rules, whose other member supports commands up to
// peerCode.
func newMixedCluster(t *testing.T, peerCode fsm.Code) (*apptest.Store, *Committer) {
	store := apptest.NewStoreWithRules(t, fsm.CodeRules9)
	setPeerCode(store, peerCode)
	roster := NodeDirectory{ID: "1", Name: "sp-1", State: store.Store}
	return store, &Committer{Roster: roster, Members: twoMembers{}, Proposer: store, Wall: time.Now}
}

func setPeerCode(store *apptest.Store, code fsm.Code) {
	store.MustApply(&fsm.SetNode{Node: fsm.NodeRecord{
		ID: "2", Name: "sp-2", Version: "1.0", MaxCommandCode: int(code),
	}})
}

func TestNewFieldRequiresSupportOnAllMembers(t *testing.T) {
	type job struct {
		Name  string
		Color string `since:"54,color"`
	}
	store, c := newMixedCluster(t, fsm.MinimumCode)

	plainErr := c.upgradeFSMRulesIfNeeded(t.Context(), fsm.Envelope{}, job{Name: "j"})
	coloredErr := c.upgradeFSMRulesIfNeeded(t.Context(), fsm.Envelope{}, job{Color: "red"})

	const want = "node sp-2 (1.0) doesn't know color yet"
	if plainErr != nil || !errors.Is(coloredErr, ErrTooOld) || !strings.HasPrefix(coloredErr.Error(), want) {
		t.Errorf("errors = %v and %v, want none and ErrTooOld with %q", plainErr, coloredErr, want)
	}

	setPeerCode(store, fsm.CodeRules10)
	err := c.upgradeFSMRulesIfNeeded(t.Context(), fsm.Envelope{}, job{Color: "red"})

	if err != nil || !store.View().RulesActive(fsm.CodeRules10) {
		t.Errorf("after the upgrade: error = %v, want none and Rules10 active", err)
	}
}

func TestNewestRulesRequireSupportOnAllMembers(t *testing.T) {
	tests := []struct {
		name           string
		peerCode, want fsm.Code
	}{
		{"dead member of the first release", fsm.BaseCode, fsm.CodeRules9},
		{"previous release", fsm.MinimumCode, fsm.CodeRules9},
		{"this version", fsm.NewestCode, fsm.NewestRules().Code()},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			store, c := newMixedCluster(t, test.peerCode)

			err := c.Leadership(1).UpgradeToNewestRules(t.Context())

			if got := store.View().HighestUsedCode(); err != nil || got != test.want {
				t.Errorf("highest code = %d, error %v; want %d", got, err, test.want)
			}
		})
	}
}

// A node of the previous release asks for a feature's rules before each command that uses the feature.
func TestRequestForActiveRulesAddsNoEntry(t *testing.T) {
	store, c := newMixedCluster(t, fsm.MinimumCode)
	index := store.AppliedIndex()

	for _, rules := range fsm.AllRules() {
		_, err := c.HandleRequest(t.Context(), ProposeRequest{command: rules})

		if isTooNew := rules.Code() > fsm.MinimumCode; (err != nil) != isTooNew || store.AppliedIndex() != index {
			t.Errorf("%T: error = %v, %d new entries", rules, err, store.AppliedIndex()-index)
		}
	}
}
