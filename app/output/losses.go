package output

import (
	"context"
	"errors"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/outlog"
	"github.com/syscollective/saltpeter/internal/units"
)

// A survivor of a lost majority may name segments that only lost nodes had. Nothing brings those back, and as long as they are
// waited for no output can be read at all: the leader asks every member, and has them given up once all of them lack them.

// giveUpLooks is how many looks in a row must find a segment nowhere. One look is not one instant.
const giveUpLooks = 2

// missingQuestion asks a node what it lacks.
type missingQuestion struct {
	Feed bool `cbor:"1,keyasint,omitempty"`
}

// missing is what a node lacks.
type missing struct {
	Segments []fsm.LostSegment `cbor:"1,keyasint,omitempty"`
}

// AnswerMissing answers peer.MissingSegments.
func (s Segments) AnswerMissing(ctx context.Context, payload []byte) ([]byte, error) {
	return peer.AsNode(s.missing)(ctx, payload)
}

// missing says what this node lacks. What it has not heard of yet it does not lack: it comes with the log.
func (s Segments) missing(ask missingQuestion) (missing, error) {
	var out missing
	store := s.of(ask.Feed)
	if store == nil {
		return out, outlog.ErrNotHere
	}
	for _, g := range store.Missing() {
		out.Segments = append(out.Segments, lostSegment(g))
	}
	return out, nil
}

func lostSegment(g outlog.SegmentInfo) fsm.LostSegment {
	return fsm.LostSegment{No: g.No, Last: g.Last, Gen: g.Gen}
}

// Leadership is what a leader gives segments up with: see commit.Leadership.
type Leadership interface {
	Propose(ctx context.Context, prio cluster.Priority, c fsm.Command) (any, error)
}

// Losses is what a leader has found nowhere so far: how often in a row.
type Losses struct {
	segments Segments
	seen     map[bool]map[fsm.LostSegment]int
}

// Losses begins to look, for one leadership.
func (s Segments) Losses() *Losses { return &Losses{s, map[bool]map[fsm.LostSegment]int{}} }

// GiveUp looks once, and proposes to give up what every member lacks. One that doesn't answer, or whose program can't say, may have it.
func (l *Losses) GiveUp(ctx context.Context, lead Leadership) error {
	s := l.segments
	for _, feed := range []bool{false, true} {
		nowhere := s.lackedByAll(ctx, feed, append([]string{s.roster.ID}, s.peers.Others()...))
		counts := map[fsm.LostSegment]int{}
		var lost []fsm.LostSegment
		for _, g := range nowhere {
			counts[g] = l.seen[feed][g] + 1
			if counts[g] >= giveUpLooks || len(s.peers.Members()) == 1 {
				lost = append(lost, g)
			}
		}
		l.seen[feed] = counts
		if len(lost) == 0 {
			continue
		}
		c := &fsm.LoseSegments{Round: s.state.View().NextLoss(), Feed: feed, Segments: lost[:min(len(lost), maxLost)]}
		_, err := lead.Propose(ctx, cluster.Normal, c)
		if errors.Is(err, commit.ErrTooOld) {
			s.log.Debug("lost segments are not given up yet", "err", err)
			continue
		}
		if err != nil {
			return err
		}
		s.log.Error("segments that no member has are given up", "component", "outlog", "count", len(c.Segments), "feed", feed)
	}
	return nil
}

// maxLost bounds one command: it must fit into an entry.
const maxLost = 5000

// lackedByAll gives the segments that each of these members lacks. One that doesn't answer may have everything.
func (s Segments) lackedByAll(ctx context.Context, feed bool, ids []string) []fsm.LostSegment {
	var nowhere []fsm.LostSegment
	for i, id := range ids {
		there, err := peer.Ask[missing](ctx, s.peers, id, peer.MissingSegments, missingQuestion{feed})
		if err != nil {
			return nil
		}
		if i == 0 {
			nowhere = there.Segments
		} else {
			nowhere = both(nowhere, there.Segments)
		}
		if len(nowhere) == 0 {
			return nil
		}
	}
	return nowhere
}

// KeepCopies refuses to remove the one member that has some output: others still fetch it. Where it does not answer, and so may
// never again, force gives that output up.
func (s Segments) KeepCopies(ctx context.Context, leaving cluster.Member, force bool) error {
	var rest []string
	for _, m := range s.peers.Members() {
		if m.ID != leaving.ID {
			rest = append(rest, m.ID)
		}
	}
	only := 0
	answers := true
	for _, feed := range []bool{false, true} {
		nowhere := s.lackedByAll(ctx, feed, rest)
		if len(nowhere) == 0 {
			continue
		}
		there, err := peer.Ask[missing](ctx, s.peers, leaving.ID, peer.MissingSegments, missingQuestion{feed})
		answers = answers && err == nil
		only += len(nowhere) - len(both(nowhere, there.Segments))
	}
	if only == 0 || force && !answers {
		return nil
	}
	e := saltpeter.Errorf(saltpeter.CodeConflict, "%s alone has %s of output", s.roster.NameOf(leaving.ID), units.Count(only, "segment"))
	if answers {
		return e.WithHint("the other nodes are fetching them: wait until spctl cluster health no longer mentions segments")
	}
	return e.WithHint("start it and wait until the others have fetched them, or use --force to give them up")
}

// both gives what is in x and in y, in the order of x.
func both(x, y []fsm.LostSegment) (out []fsm.LostSegment) {
	in := make(map[fsm.LostSegment]bool, len(y))
	for _, g := range y {
		in[g] = true
	}
	for _, g := range x {
		if in[g] {
			out = append(out, g)
		}
	}
	return out
}
