package member

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// Leader is the subset of cluster.Node that an [Admitter] uses while this node is the leader.
type Leader interface {
	commit.Members
	Status() cluster.Status
	Alive(ctx context.Context) map[string]bool
	Remove(ctx context.Context, id string, force bool) error
	TransferTo(ctx context.Context, id string) error
}

// Admitter admits and removes members, and transfers leadership on request. It runs on the leader.
type Admitter struct {
	Membership *Membership
	Committer  *commit.Committer
	Roster     commit.NodeDirectory
	Node       Leader
	// CheckRemoval returns an error if the leaving member has the only copy of some output.
	CheckRemoval func(ctx context.Context, leaving cluster.Member, force bool) error
	Wall         func() time.Time // the wall clock
	Log          *slog.Logger
}

// ValidateJoin checks the name and version of a node that wants to join. It returns the reason for rejecting the node.
// If the node is acceptable, ValidateJoin records it in the replicated state and returns "".
func (a *Admitter) ValidateJoin(ctx context.Context, req cluster.JoinRequest) (reason string, err error) {
	if a.Membership.Recovering() {
		return "", errors.New("a new epoch is about to begin")
	}

	for _, m := range a.Node.Members() {
		if m.ID != req.ID && a.Roster.NameOf(m.ID) == req.Name {
			return fmt.Sprintf("the name %s is taken by the member at %s: give this node another --name",
				req.Name, m.Addr), nil
		}
	}
	version := commit.DecodeVersionInfo(req.VersionInfo) // Program describes the joining node's binary
	if reason := a.Committer.CheckVersion(version); reason != "" {
		return reason, nil
	}

	// Commit the node's record now. This reserves its name, and ensures that its version is known as soon as it is a
	// member.
	env := fsm.Envelope{Millis: a.Wall().UnixMilli(), Actor: req.Name, Origin: "node " + req.Name}
	_, err = a.Committer.Propose(ctx, cluster.High, env, &fsm.SetNode{Node: version.ToNodeRecord(req.ID, req.Name)})
	return "", err
}

// AdminRequest is a user's request to the leader to remove a member or to transfer leadership.
type AdminRequest struct {
	_     struct{} `cbor:",toarray"`
	By    model.Actor
	Node  string // name or ID; may be empty for a transfer
	Force bool
}

// AdminResponse is the leader's response to an [AdminRequest].
type AdminResponse struct {
	_               struct{} `cbor:",toarray"`
	ID, Name        string   // the removed node, or the requested successor if it is the leader already
	RemainingVoters int      // number of voters that remain after a removal
	Term            uint64
}

// Remove removes a member from the cluster. It is the leader's side of [ClusterAdmin.Remove].
func (a *Admitter) Remove(ctx context.Context, req AdminRequest) (AdminResponse, error) {
	m, err := a.findMember(req.Node)
	if err != nil {
		return AdminResponse{}, err
	}
	name := a.Roster.NameOf(m.ID)

	if err := a.CheckRemoval(ctx, m, req.Force); err != nil {
		return AdminResponse{}, err
	}
	if err := a.Node.Remove(ctx, m.ID, req.Force); err != nil {
		return AdminResponse{}, toUserError(err)
	}
	a.Log.Info("member removed", "node", name, "actor", req.By.Name)

	out := AdminResponse{ID: m.ID, Name: name, Term: a.Node.Status().Term}
	// If this fails, the leader's housekeeping tries again.
	if err := a.ForgetFormerMembers(ctx, a.Committer.LeaderEnvelope(out.Term)); err != nil {
		a.Log.Debug("failed to delete the removed node's record, will retry", "node", name, "err", err)
	}
	out.RemainingVoters = a.countVoters()
	return out, nil
}

func (a *Admitter) countVoters() int {
	return len(slices.DeleteFunc(a.Node.Members(), func(m cluster.Member) bool { return !m.Voter }))
}

// RecordVoters commits the number of voters, if it has changed.
func (a *Admitter) RecordVoters(ctx context.Context, env fsm.Envelope) error {
	count := a.countVoters()
	if recorded, _ := a.Roster.State.View().VoterCount(); recorded == count {
		return nil
	}
	_, err := a.Committer.Propose(ctx, cluster.Normal, env, &fsm.SetVoters{Count: count})
	return err
}

// TransferLeadership lets another node take over as the leader. It is the leader's side of
// [ClusterAdmin.TransferLeader].
func (a *Admitter) TransferLeadership(ctx context.Context, req AdminRequest) (AdminResponse, error) {
	// If the request names no node, successor stays empty and any voter may take over.
	var successor cluster.Member
	if req.Node != "" {
		var err error
		if successor, err = a.findMember(req.Node); err != nil {
			return AdminResponse{}, err
		}
		if successor.Self { // this node is the leader already; Roster.Name is its own name
			return AdminResponse{ID: successor.ID, Name: a.Roster.Name, Term: a.Node.Status().Term}, nil
		}
		if !successor.Voter {
			return AdminResponse{}, model.Errorf(model.CodeConflict, "%s has no vote yet", req.Node)
		}
	}

	err := a.Node.TransferTo(ctx, successor.ID)
	if errors.Is(err, cluster.ErrNoSuccessor) && successor.ID != "" {
		reason := "can't take over leadership yet"
		if !a.Node.Alive(ctx)[successor.ID] {
			reason = "does not answer"
		}
		name := a.Roster.NameOf(successor.ID)
		return AdminResponse{}, model.Errorf(model.CodeConflict, "%s %s", name, reason).
			WithHint("name another node, or name none to let the cluster choose")
	}
	if err != nil {
		return AdminResponse{}, toUserError(err)
	}

	a.Log.Info("leadership transferred on request", "actor", req.By.Name)
	return AdminResponse{}, nil
}

// ForgetFormerMembers deletes removed and rejected nodes from the replicated state. This includes nodes whose removal
// was interrupted by a crash.
func (a *Admitter) ForgetFormerMembers(ctx context.Context, env fsm.Envelope) error {
	if len(nonMemberIDs(a.Node.Members(), a.Roster.State.View().Nodes())) == 0 {
		return nil
	}

	// Block membership changes meanwhile. A joining node gets its record just before it becomes a member, and that
	// record must not be deleted.
	return a.Node.HoldMembers(ctx, func(members []cluster.Member) error {
		for _, id := range nonMemberIDs(members, a.Roster.State.View().Nodes()) {
			if _, err := a.Committer.Propose(ctx, cluster.Normal, env, &fsm.ForgetNode{ID: id}); err != nil {
				return err
			}
			a.Log.Info("removed the record of a former member", "node", id)
		}
		return nil
	})
}

// nonMemberIDs returns the IDs that occur in nodes but not in members.
func nonMemberIDs(members []cluster.Member, nodes []fsm.NodeRecord) (ids []string) {
	for _, n := range nodes {
		if !slices.ContainsFunc(members, func(m cluster.Member) bool { return m.ID == n.ID }) {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// findMember returns the member with the given name or ID.
func (a *Admitter) findMember(nameOrID string) (cluster.Member, error) {
	var names []string
	var found []cluster.Member
	for _, m := range a.Node.Members() {
		if m.ID == nameOrID || a.Roster.NameOf(m.ID) == nameOrID {
			found = append(found, m)
		}
		names = append(names, a.Roster.NameOf(m.ID))
	}
	if len(found) == 1 {
		return found[0], nil
	}
	if len(found) > 1 {
		return cluster.Member{}, model.Errorf(model.CodeConflict, "several members are named %s", nameOrID).
			WithHint("give the ID instead: spctl cluster members -o json")
	}
	return cluster.Member{}, model.Errorf(model.CodeNotFound, "there is no member %q", nameOrID).
		WithHint("members: %s", strings.Join(names, ", "))
}

// toUserError converts a rejection from package cluster into an error for users. It returns other errors unchanged.
func toUserError(err error) error {
	if rejected, ok := errors.AsType[*cluster.RefusedError](err); ok {
		return &model.Error{Code: model.CodeConflict, Message: rejected.Reason, Hint: rejected.Hint}
	}
	if errors.Is(err, cluster.ErrNoSuccessor) {
		return model.Errorf(model.CodeConflict, "no follower can take over leadership").
			WithHint("see: spctl cluster status")
	}
	return err
}
