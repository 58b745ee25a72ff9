package member

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
)

// Leader is what a Registrar needs of the cluster's node, which leads.
type Leader interface {
	commit.Members
	Status() cluster.Status
	Alive(ctx context.Context) map[string]bool
	Remove(ctx context.Context, id string, force bool) error
	TransferTo(ctx context.Context, id string) error
}

// Admitter admits members and takes them out, where this node leads.
type Admitter struct {
	Membership *Membership
	Committer  *commit.Committer
	Roster     commit.Roster
	Node       Leader
	// KeepCopies refuses to let a member go that alone has some output.
	KeepCopies func(ctx context.Context, leaving cluster.Member, force bool) error
	Wall       func() time.Time
	Log        *slog.Logger
}

// strangers gives the ids of the nodes that have a record and are no members.
func strangers(members []cluster.Member, nodes []fsm.NodeRecord) (ids []string) {
	for _, n := range nodes {
		if !slices.ContainsFunc(members, func(m cluster.Member) bool { return m.ID == n.ID }) {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// Forget drops the records of nodes that are no members any more: who was removed, who was lost with a majority, and who
// applied and was not admitted after all. It is done by looking, not by whoever removes, so that no crash leaves one behind. The
// members are held meanwhile: an applicant's record is written just before it becomes one. While a member's program is too old
// for it, the records stay.
func (r *Admitter) Forget(ctx context.Context, env fsm.Envelope) error {
	if len(strangers(r.Node.Members(), r.Roster.State.View().Nodes())) == 0 {
		return nil
	}
	if !fsm.Known().Covers(fsm.CodeForgetNode) {
		return nil
	}
	err := r.Node.HoldMembers(ctx, func(members []cluster.Member) error {
		for _, id := range strangers(members, r.Roster.State.View().Nodes()) {
			if _, err := r.Committer.ProposeTo(ctx, members, cluster.Normal, env, &fsm.ForgetNode{ID: id}); err != nil {
				return err
			}
			r.Log.Info("removed the record of a former member", "node", id)
		}
		return nil
	})
	if errors.Is(err, commit.ErrTooOld) {
		r.Log.Debug("records of nodes that are no members stay", "err", err)
		return nil
	}
	return err
}

// Vet looks at what the cluster itself does not know of an applicant, its name and its program, and notes both: so the name is
// reserved, and what the program knows counts from the moment in which it is a member.
func (r *Admitter) Vet(ctx context.Context, who cluster.JoinRequest) (reason string, err error) {
	if r.Membership.Recovering() {
		return "", errors.New("a new epoch is about to begin")
	}
	for _, m := range r.Node.Members() {
		if m.ID != who.ID && r.Roster.NameOf(m.ID) == who.Name {
			return fmt.Sprintf("the name %s is taken by the member at %s: give this node another --name", who.Name, m.Addr), nil
		}
	}
	about := commit.DecodeProgram(who.Program)
	if reason := r.Committer.Vet(about); reason != "" {
		return reason, nil
	}
	env := fsm.Envelope{Millis: r.Wall().UnixMilli(), Actor: who.Name, Origin: "node " + who.Name}
	_, err = r.Committer.Propose(ctx, cluster.High, env, &fsm.SetNode{Node: about.Record(who.ID, who.Name)})
	return "", err
}

// Request is what a person asks of the leader about a member.
type Request struct {
	_     struct{} `cbor:",toarray"`
	By    saltpeter.Actor
	Node  string // name or id; may be empty for a transfer
	Force bool
}

// Answer tells what was done.
type Answer struct {
	_        struct{} `cbor:",toarray"`
	ID, Name string
	Left     int // voters, after a removal
	Term     uint64
}

// find gives the member that a person means.
func (r *Admitter) find(node string) (cluster.Member, error) {
	var names []string
	list := r.Node.Members()
	for _, m := range list {
		if m.ID == node || r.Roster.NameOf(m.ID) == node {
			return m, nil
		}
		names = append(names, r.Roster.NameOf(m.ID))
	}
	return cluster.Member{}, saltpeter.Errorf(saltpeter.CodeNotFound, "there is no member %q", node).WithHint("members: %s", strings.Join(names, ", "))
}

// Remove is the leader's part of Overview.Remove.
func (r *Admitter) Remove(ctx context.Context, req Request) (Answer, error) {
	m, err := r.find(req.Node)
	if err != nil {
		return Answer{}, err
	}
	name := r.Roster.NameOf(m.ID)
	if err := r.KeepCopies(ctx, m, req.Force); err != nil {
		return Answer{}, err
	}
	if err := r.Node.Remove(ctx, m.ID, req.Force); err != nil {
		return Answer{}, refusal(err)
	}
	r.Log.Info("member removed", "node", name, "actor", req.By.Name)
	out := Answer{ID: m.ID, Name: name, Term: r.Node.Status().Term}
	if err := r.Forget(ctx, r.Committer.LeaderEnv(out.Term)); err != nil { // the leader's housekeeping tries again
		r.Log.Debug("removed node not forgotten yet", "node", name, "err", err)
	}
	for _, m := range r.Node.Members() {
		if m.Voter {
			out.Left++
		}
	}
	return out, nil
}

// HandOver is the leader's part of Overview.Transfer.
func (r *Admitter) HandOver(ctx context.Context, req Request) (Answer, error) {
	var m cluster.Member
	if req.Node != "" {
		var err error
		if m, err = r.find(req.Node); err != nil {
			return Answer{}, err
		}
		if m.Self {
			return Answer{ID: m.ID, Name: r.Roster.Name, Term: r.Node.Status().Term}, nil
		}
		if !m.Voter {
			return Answer{}, saltpeter.Errorf(saltpeter.CodeConflict, "%s has no vote yet", req.Node)
		}
	}
	err := r.Node.TransferTo(ctx, m.ID)
	if errors.Is(err, cluster.ErrNoSuccessor) && m.ID != "" {
		why := "can't take over leadership yet"
		if !r.Node.Alive(ctx)[m.ID] {
			why = "does not answer"
		}
		return Answer{}, saltpeter.Errorf(saltpeter.CodeConflict, "%s %s", r.Roster.NameOf(m.ID), why).WithHint("name another node, or name none to let the cluster choose")
	}
	if err != nil {
		return Answer{}, refusal(err)
	}
	r.Log.Info("leadership transferred on request", "actor", req.By.Name)
	return Answer{}, nil
}

// refusal makes an error for people out of those of the cluster that say no.
func refusal(err error) error {
	if r, ok := errors.AsType[*cluster.RefusedError](err); ok {
		return &saltpeter.Error{Code: saltpeter.CodeConflict, Message: r.Reason, Hint: r.Hint}
	}
	if errors.Is(err, cluster.ErrNoSuccessor) {
		return saltpeter.Errorf(saltpeter.CodeConflict, "no follower can take over leadership").WithHint("see: spctl cluster status")
	}
	return err
}
