package member

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
)

// leaderOf is a cluster's leader as far as applicants are concerned.
type leaderOf struct {
	Leader
	members  []cluster.Member
	transfer error
	alive    map[string]bool
}

func (l leaderOf) Members() []cluster.Member                { return l.members }
func (l leaderOf) Status() cluster.Status                   { return cluster.Status{Term: 7} }
func (l leaderOf) Alive(context.Context) map[string]bool    { return l.alive }
func (l leaderOf) TransferTo(context.Context, string) error { return l.transfer }

// People and files name a node by its name: no second one gets it. The name is taken from the moment in which its node is let in.
func TestANameBelongsToOneMember(t *testing.T) {
	m := apptest.NewStore(t, nil)
	roster := commit.Roster{ID: "1", Name: "sp-1", State: m.Store}
	node := &leaderOf{members: []cluster.Member{{ID: "1", Addr: "a:1", Self: true}}}
	r := &Admitter{
		Membership: &Membership{}, Roster: roster, Node: node, Wall: time.Now, Log: slog.New(slog.DiscardHandler),
		Committer: &commit.Committer{Roster: roster, Members: m, Proposer: m, Wall: time.Now},
	}
	for _, ask := range []struct{ id, name, holder string }{
		{"2", "sp-1", "a:1"},
		{"2", "sp-2", ""},
		{"3", "sp-2", "b:1"},
		{"2", "sp-2", ""}, // it lost the answer, and asks again
		{"3", "sp-3", ""},
	} {
		reason, err := r.Vet(t.Context(), cluster.JoinRequest{ID: ask.id, Name: ask.name, Program: commit.EncodeProgram()})
		if err != nil || (reason == "") != (ask.holder == "") || !strings.Contains(reason, ask.holder) {
			t.Errorf("%s as %s: %q, %v; the name is that of %q", ask.id, ask.name, reason, err, ask.holder)
		}
		if ask.id == "2" && reason == "" && len(node.members) == 1 {
			node.members = append(node.members, cluster.Member{ID: "2", Addr: "b:1"})
		}
	}
	if got := []string{roster.NameOf("2"), roster.NameOf("3")}; got[0] != "sp-2" || got[1] != "sp-3" {
		t.Errorf("the records say %q", got)
	}
}

// Who asks for a leader by name is told why that node does not become it.
func TestHandOver(t *testing.T) {
	m := apptest.NewStore(t, nil)
	for _, id := range []string{"2", "3"} {
		m.Do(&fsm.SetNode{Node: fsm.NodeRecord{ID: id, Name: "sp-" + id}})
	}
	node := &leaderOf{members: []cluster.Member{{ID: "1", Voter: true, Self: true}, {ID: "2", Voter: true}, {ID: "3"}}}
	r := &Admitter{Roster: commit.Roster{ID: "1", Name: "sp-1", State: m.Store}, Node: node, Log: slog.New(slog.DiscardHandler)}
	for _, test := range []struct {
		to       string
		transfer error
		alive    bool
		want     string // in the error
	}{
		{"sp-1", errors.New("it leads"), true, ""},
		{"sp-2", nil, true, ""},
		{"2", nil, true, ""},
		{"", nil, true, ""},
		{"sp-3", nil, true, "sp-3 has no vote yet"},
		{"sp-4", nil, true, `there is no member "sp-4"`},
		{"sp-2", cluster.ErrNoSuccessor, true, "sp-2 can't take over leadership yet"},
		{"sp-2", cluster.ErrNoSuccessor, false, "sp-2 does not answer"},
		{"", cluster.ErrNoSuccessor, false, "no follower can take over leadership"},
	} {
		node.transfer, node.alive = test.transfer, map[string]bool{"2": test.alive}
		_, err := r.HandOver(t.Context(), Request{Node: test.to})
		if got := fmt.Sprint(err); err == nil && test.want != "" || err != nil && (test.want == "" || !strings.Contains(got, test.want)) {
			t.Errorf("to %q: %s, want %q", test.to, got, test.want)
		}
	}
}
