package cluster

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// JoinRequest is what a node says of itself when it asks to be admitted, or whether it still is a member.
type JoinRequest struct {
	ID, Name  string
	Addr      string // of its node port
	ClusterID string // of its data directory; empty = it belongs to none yet
	LastIndex uint64 // of its log
	Program   []byte // what its program says of itself: see Config.Program
	Returns   bool   `json:",omitempty"` // it only asks whether its log is too short: see Outdated

	Instance string `json:",omitempty"` // of its process
	Where    bool   `json:",omitempty"` // it asks where it is known to be: see moved.go
	Settle   bool   `json:",omitempty"` // and that its address is confirmed
	Insist   bool   `json:",omitempty"` // a person says that no other node has its id
}

// Outcome is what became of an application.
type Outcome string

// The outcomes.
const (
	Admitted Outcome = "admitted" // the applicant is a member now, or was one
	Refused  Outcome = "refused"  // for a reason that does not go away by itself
	Removed  Outcome = "removed"  // it holds a log of this cluster and is no member: it was one
	Later    Outcome = "later"    // nobody could decide: ask again
	Outdated Outcome = "outdated" // its log was longer: see Node.Outdated
	Copied   Outcome = "copied"   // another node answers where it should be: see moved.go
)

// Verdict is the answer to an application.
type Verdict struct {
	Outcome   Outcome
	ClusterID string // of whoever answered; empty if it belongs to none
	Reason    string // for people; empty when admitted
	NewID     bool   `json:",omitempty"` // it may ask again under another id

	ID, Name, Instance string `json:",omitempty"` // of whoever answered
	Silent             bool   `json:",omitempty"` // that node's own address is not confirmed
	Idle               bool   `json:",omitempty"` // see Config.Idle

	// Where the one who answered has an applicant that asks for it, and how far its own log goes.
	Place                  AddressStatus `json:",omitempty"`
	At                     string        `json:",omitempty"`
	Last, LastTerm, Commit uint64        `json:",omitempty"`

	// Of the leader that admitted: who the members are, in its term, at this index of its log.
	Members     []string `json:",omitempty"`
	Term, Index uint64   `json:",omitempty"`
}

// joinLimit bounds one question of an applicant, forwarding included.
const joinLimit = 10 * time.Second

// RequestJoin asks the node at an address, and through it the leader, to admit this node. It is how a node without a
// configuration becomes a member, and how one that hears of no leader learns that it was removed. An error means that
// nobody answered; keys.ErrPeer is in its chain if the other side has another key.
func (n *Node) RequestJoin(ctx context.Context, addr string) (Verdict, error) {
	v, err := n.inquire(ctx, "", addr, JoinRequest{})
	if err == nil {
		n.vouch(v)
	}
	return v, err
}

// Who asks who is at an address, and of which cluster. That changes nothing.
func (n *Node) Who(ctx context.Context, addr string) (Verdict, error) {
	return n.inquire(ctx, "", addr, JoinRequest{Returns: true})
}

// Instance tells this process from all others: also from one that has a copy of its data directory.
func (n *Node) Instance() string { return n.presence.instance }

// Outdated asks all other members whether this node's log was once longer than it is. Then its disk is an older copy, and it would vote
// without knowing what it has acknowledged. It gives what one of them says, whoever leads, and nothing if nobody says so before ctx
// ends: a node that can't be told from one that is well must not be kept out. Original is where another node runs with the newer directory, empty
// if none is known. Until Run is called Raft speaks to nobody. A node that has moved finds all this out later (see moved.go).
func (n *Node) Outdated(ctx context.Context) (reason, original string) {
	if !n.atHome() {
		return "", ""
	}
	others := slices.DeleteFunc(n.Members(), func(m Member) bool { return m.Self })
	v, _ := firstOf(ctx, others, func(ctx context.Context, m Member) (Verdict, bool) {
		v, err := n.inquire(ctx, m.ID, m.Addr, JoinRequest{Returns: true})
		return v, err == nil && v.Outcome == Outdated
	})
	return v.Reason, v.At
}

// firstOf asks members side by side and gives the first answer that counts. The others aren't waited for then.
func firstOf[T any](ctx context.Context, members []Member, ask func(context.Context, Member) (answer T, counts bool)) (first T, found bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var group sync.WaitGroup
	answers := make(chan T, len(members))
	for _, m := range members {
		group.Go(func() {
			if answer, counts := ask(ctx, m); counts {
				answers <- answer
				cancel()
			}
		})
	}
	group.Wait()
	close(answers)
	first, found = <-answers
	return first, found
}

// inquire puts an applicant's question to the node at an address, and to no other than the one with the id, if there is one.
func (n *Node) inquire(ctx context.Context, to, addr string, a JoinRequest) (Verdict, error) {
	ctx, cancel := context.WithTimeout(ctx, joinLimit)
	defer cancel()
	conn, err := n.port.connect(ctx, speakJoin, to, addr)
	if err != nil {
		return Verdict{}, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	a.ID, a.Name, a.Addr, a.ClusterID, a.Instance = n.cfg.ID, n.cfg.Name, n.cfg.Advertise, n.cfg.ClusterID, n.presence.instance
	a.LastIndex, a.Program = n.raft.LastIndex(), n.cfg.Program
	question, err := json.Marshal(a)
	if err != nil {
		return Verdict{}, fmt.Errorf("encode application: %w", err)
	}
	f := frame{typ: frameJoin, payload: question}
	if _, err := conn.Write(f.append(nil)); err != nil {
		return Verdict{}, fmt.Errorf("apply at %s: %w", addr, err)
	}
	answer, err := readFrame(bufio.NewReader(conn))
	if err != nil {
		return Verdict{}, fmt.Errorf("apply at %s: %w", addr, err)
	}
	body, err := decodeAnswer(answer.payload)
	if err != nil {
		return Verdict{}, fmt.Errorf("apply at %s: %w", addr, err)
	}
	var v Verdict
	if err := json.Unmarshal(body, &v); err != nil {
		return Verdict{}, fmt.Errorf("decode verdict of %s: %w", addr, err)
	}
	return v, nil
}

// answerApplicant serves one connection of an applicant, which has proved its id.
func (n *Node) answerApplicant(ctx context.Context, conn net.Conn, id string) error {
	ctx, cancel := context.WithTimeout(ctx, joinLimit)
	defer cancel()
	if err := conn.SetDeadline(time.Now().Add(joinLimit)); err != nil {
		return err
	}
	f, err := readFrame(bufio.NewReader(conn))
	if err != nil {
		return err
	}
	if f.typ != frameJoin {
		return fmt.Errorf("%w: type %d from an applicant", errFrame, f.typ)
	}
	var a JoinRequest
	if err := json.Unmarshal(f.payload, &a); err != nil || a.ID != id || a.Addr == "" {
		return fmt.Errorf("%w: application of node %q", errFrame, id)
	}
	if n.cfg.Met != nil && a.ClusterID != "" && a.ClusterID != n.cfg.ClusterID {
		n.cfg.Met(a)
	}
	var verdict []byte
	if a.Returns {
		verdict, err = json.Marshal(n.remember(ctx, a))
	} else {
		verdict, err = n.decide(ctx, f)
	}
	out := frame{typ: frameAnswer, payload: encodeAnswer(verdict, err)}
	_, err = conn.Write(out.append(nil))
	return err
}

// remember compares the log of a member that starts with what this node knows of it, and its address if it asks for that.
func (n *Node) remember(ctx context.Context, a JoinRequest) Verdict {
	v := n.introduce(Verdict{Outcome: Admitted})
	if a.ClusterID != n.cfg.ClusterID || a.ClusterID == "" {
		return v
	}
	had := uint64(0)
	if n.cfg.LogOf != nil {
		had = n.cfg.LogOf(a.ID)
	}
	outdated := a.LastIndex < had
	if a.Where {
		a.Settle = a.Settle && !outdated
		n.place(ctx, a, &v)
	}
	if outdated && v.Outcome != Copied {
		v.Outcome, v.Reason = Outdated, fmt.Sprintf("its log ends at entry %d, and %s knows that it had entry %d", a.LastIndex, n.cfg.Name, had)
		v.At = n.original(ctx, a)
	}
	return v
}

// introduce adds to a verdict who gives it.
func (n *Node) introduce(v Verdict) Verdict {
	v.ClusterID, v.ID, v.Name, v.Instance, v.Silent = n.cfg.ClusterID, n.cfg.ID, n.cfg.Name, n.presence.instance, n.presence.silent() != ""
	v.Idle = n.cfg.Idle
	return v
}

// decide has the leader decide, over one hop at most. That there is none is a verdict too.
func (n *Node) decide(ctx context.Context, f *frame) ([]byte, error) {
	later := func(reason string) ([]byte, error) {
		return json.Marshal(n.introduce(Verdict{Outcome: Later, Reason: reason}))
	}
	if n.cfg.Idle {
		return later(n.cfg.Name + " ran alone and can't admit nodes")
	}
	if len(n.Members()) == 0 {
		return later(n.cfg.Name + " is not part of a cluster itself")
	}
	verdict, err := n.callLeader(ctx, f, nil, nil)
	switch {
	case errors.Is(err, ErrNotLeader), errors.Is(err, errUnsent):
		return later("no leader is known to " + n.cfg.Name)
	case err != nil:
		return later("the leader gave no answer: " + err.Error())
	}
	return verdict, nil
}

// answerApplication decides, if this node leads.
func (n *Node) answerApplication(ctx context.Context, payload []byte) ([]byte, error) {
	var a JoinRequest
	if err := json.Unmarshal(payload, &a); err != nil {
		return nil, fmt.Errorf("%w: application: %w", errFrame, err)
	}
	unlock, err := n.lockMembership(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if _, err := n.proposeBarrier(ctx); err != nil { // an answer is the cluster's, not that of a leader of yesterday
		return nil, err
	}
	v, err := n.admit(ctx, a)
	if err != nil {
		return nil, err
	}
	v.ClusterID = n.cfg.ClusterID
	if v.Outcome == Admitted {
		v.Term, v.Index = n.raft.CurrentTerm(), n.raft.LastIndex()
		for _, m := range n.Members() {
			v.Members = append(v.Members, m.ID)
		}
	}
	return json.Marshal(v)
}

// admit checks an applicant and makes it a member that does not vote yet.
func (n *Node) admit(ctx context.Context, a JoinRequest) (Verdict, error) {
	v := n.checkApplicant(a)
	if v.Outcome == "" && n.cfg.Vet != nil {
		switch reason, err := n.cfg.Vet(ctx, a); {
		case err != nil:
			return Verdict{}, err
		case reason != "":
			v = Verdict{Outcome: Refused, Reason: reason}
		}
	}
	if v.Outcome == "" {
		err := n.raft.AddNonvoter(raft.ServerID(a.ID), raft.ServerAddress(a.Addr), 0, n.cfg.Timings.RPC).Error()
		if err != nil {
			return Verdict{}, n.changeErr(err)
		}
		n.log.Info("node admitted", "node", a.Name, "id", a.ID, "addr", a.Addr)
		return Verdict{Outcome: Admitted}, nil
	}
	if v.Outcome == Refused {
		n.log.Warn("node refused", "node", a.Name, "id", a.ID, "addr", a.Addr, "reason", v.Reason)
	}
	return v, nil
}

// checkApplicant compares an applicant with the members. No outcome means that nothing speaks against it.
func (n *Node) checkApplicant(a JoinRequest) Verdict {
	refuse := func(format string, args ...any) Verdict {
		return Verdict{Outcome: Refused, Reason: fmt.Sprintf(format, args...)}
	}
	if a.ClusterID != "" && a.ClusterID != n.cfg.ClusterID {
		return refuse("its data directory belongs to cluster %s, this is cluster %s: empty the directory if the node should join this one", a.ClusterID, n.cfg.ClusterID)
	}
	for _, m := range n.Members() {
		switch {
		case m.ID == a.ID && m.Addr == a.Addr && m.Voter && a.LastIndex == 0:
			return refuse("it is a voter whose log is gone: remove it (%s), empty its data directory and let it join as a new node", n.name(m.ID))
		case m.ID == a.ID && (m.Addr == a.Addr || n.book.of(m.ID, m.Addr) == a.Addr): // there, or confirmed to have moved there
			return Verdict{Outcome: Admitted}
		case m.ID == a.ID && a.ClusterID == "" && a.LastIndex == 0:
			v := refuse("node id %s belongs to %s at %s", a.ID, n.name(m.ID), m.Addr)
			v.NewID = true // it was made from a copy of a node that had not begun
			return v
		case m.ID == a.ID:
			return refuse("node id %s belongs to %s at %s: this data directory is a copy of that node's, or its address has changed; "+
				"remove the old member first: spctl cluster remove %s", a.ID, n.name(m.ID), m.Addr, n.name(m.ID))
		case m.Addr == a.Addr && m.Self:
			return refuse("address %s is in use by %s: each node needs its own (--advertise)", a.Addr, n.name(m.ID))
		case m.Addr == a.Addr:
			return refuse("address %s belongs to the member %s under another node id: if its data directory was lost, "+
				"remove the old member first: spctl cluster remove %s", a.Addr, n.name(m.ID), n.name(m.ID))
		}
	}
	if a.LastIndex > 0 {
		return Verdict{Outcome: Removed, Reason: "to let it join again as a new node, empty its data directory"}
	}
	return Verdict{}
}

// name is a member's name for people.
func (n *Node) name(id string) string {
	if n.cfg.NameOf != nil {
		if name := n.cfg.NameOf(id); name != "" {
			return name
		}
	}
	return id
}
