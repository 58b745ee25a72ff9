package member

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
)

// fakeLeader implements the parts of Leader that joins and leadership transfers use.
type fakeLeader struct {
	Leader
	members     []cluster.Member
	transferErr error
	alive       map[string]bool
}

func (l fakeLeader) Members() []cluster.Member                { return l.members }
func (l fakeLeader) Status() cluster.Status                   { return cluster.Status{Term: 7} }
func (l fakeLeader) Alive(context.Context) map[string]bool    { return l.alive }
func (l fakeLeader) TransferTo(context.Context, string) error { return l.transferErr }

// Users and files refer to a node by name, so names must be unique. A name is taken as soon as its node is admitted.
func TestAdmitterRejectsDuplicateName(t *testing.T) {
	store := apptest.NewStore(t, nil)
	roster := commit.NodeDirectory{ID: "1", Name: "sp-1", State: store.Store}
	node := &fakeLeader{members: []cluster.Member{{ID: "1", Addr: "a:1", Self: true}}}
	admitter := &Admitter{
		Membership: &Membership{}, Roster: roster, Node: node, Wall: time.Now, Log: slog.New(slog.DiscardHandler),
		Committer: &commit.Committer{Roster: roster, Members: store, Proposer: store, Wall: time.Now},
	}
	for _, req := range []struct{ id, name, takenBy string }{
		{"2", "sp-1", "a:1"},
		{"2", "sp-2", ""},
		{"3", "sp-2", "b:1"},
		{"2", "sp-2", ""}, // a retry after a lost response
		{"3", "sp-3", ""},
	} {
		reason, err := admitter.ValidateJoin(t.Context(), cluster.JoinRequest{
			ID: req.id, Name: req.name, VersionInfo: commit.EncodeVersionInfo(),
		})
		if err != nil || (reason == "") != (req.takenBy == "") || !strings.Contains(reason, req.takenBy) {
			t.Errorf("join of %s as %s: reason %q, error %v, want the name's owner to be %q",
				req.id, req.name, reason, err, req.takenBy)
		}
		if req.id == "2" && reason == "" && len(node.members) == 1 {
			node.members = append(node.members, cluster.Member{ID: "2", Addr: "b:1"})
		}
	}
	if got := []string{roster.NameOf("2"), roster.NameOf("3")}; got[0] != "sp-2" || got[1] != "sp-3" {
		t.Errorf("recorded names = %q, want sp-2 and sp-3", got)
	}
}

// Such a node would halt at the first entry that it doesn't know.
func TestAdmitterRejectsOlderProgram(t *testing.T) {
	store := apptest.NewStore(t, nil)
	roster := commit.NodeDirectory{ID: "1", Name: "sp-1", State: store.Store}
	admitter := &Admitter{
		Membership: &Membership{}, Roster: roster, Node: &fakeLeader{}, Wall: time.Now,
		Committer: &commit.Committer{Roster: roster, Members: store, Proposer: store, Wall: time.Now},
	}
	older := commit.LocalVersionInfo()
	older.Version = "0.9"
	older.Capabilities.MaxCommandCode = int(fsm.NewestRules().Code()) - 1
	program, err := cbor.Marshal(older)
	if err != nil {
		t.Fatal(err)
	}

	reason, err := admitter.ValidateJoin(t.Context(), cluster.JoinRequest{ID: "2", Name: "sp-2", VersionInfo: program})

	const want = "its program (version 0.9) is older than what this cluster uses"
	if err != nil || !strings.Contains(reason, want) {
		t.Errorf("reason = %q, error %v; want %q", reason, err, want)
	}
}

// If the requested node can't become the leader, the error explains why.
func TestAdmitterTransfersLeadership(t *testing.T) {
	store := apptest.NewStore(t, nil)
	for _, id := range []string{"2", "3"} {
		store.MustApply(&fsm.SetNode{Node: fsm.NodeRecord{ID: id, Name: "sp-" + id}})
	}
	node := &fakeLeader{
		members: []cluster.Member{{ID: "1", Voter: true, Self: true}, {ID: "2", Voter: true}, {ID: "3"}},
	}
	admitter := &Admitter{
		Roster: commit.NodeDirectory{ID: "1", Name: "sp-1", State: store.Store},
		Node:   node,
		Log:    slog.New(slog.DiscardHandler),
	}
	for _, test := range []struct {
		to          string
		transferErr error
		alive       bool
		want        string // part of the error; empty for success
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
		node.transferErr, node.alive = test.transferErr, map[string]bool{"2": test.alive}
		_, err := admitter.TransferLeadership(t.Context(), AdminRequest{Node: test.to})
		if got := fmt.Sprint(err); (err == nil && test.want != "") ||
			(err != nil && (test.want == "" || !strings.Contains(got, test.want))) {
			t.Errorf("transfer to %q: error = %s, want %q", test.to, got, test.want)
		}
	}
}
