package output

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/outlog"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// A node that was fed by a snapshot has the replicated state but not the output, which lies in segments. It fetches what it lacks from
// the other nodes, and has them answer reads until then.

const (
	// fetchEvery is how often a node looks whether it lacks segments. Where nobody gives it any, the pause grows up to fetchPause.
	fetchEvery = 500 * time.Millisecond
	fetchPause = 30 * time.Second
	// pieceSize is how much of a segment or an output travels at once, in bytes.
	pieceSize = 256 << 10
)

// segmentQuestion asks for the bytes of a segment from Off on.
type segmentQuestion struct {
	_    struct{} `cbor:",toarray"`
	Feed bool
	No   uint64
	Off  int64
}

// segmentPiece is the answer: bytes from there on, and what the segment is.
type segmentPiece struct {
	_    struct{} `cbor:",toarray"`
	Info outlog.SegmentInfo
	Data []byte
}

// Segments fetches segments for this node, and gives its own to others.
type Segments struct {
	peers  *peer.Client
	state  *fsm.Store
	roster commit.Roster
	log    *slog.Logger
	room   func() uint64 // may be nil
}

// NewSegments gives those of a state machine.
func NewSegments(m *fsm.Store, peers *peer.Client, roster commit.Roster, log *slog.Logger) Segments {
	return Segments{state: m, peers: peers, roster: roster, log: log}
}

// WithRoom returns Segments that wait instead of filling the disk. The function returns how many bytes may be stored.
func (s Segments) WithRoom(room func() uint64) Segments {
	s.room = room
	return s
}

// Lacking gives how many segments this node waits for; one that can't be read counts as well.
func (s Segments) Lacking() (n int) {
	for _, feed := range []bool{false, true} {
		if store := s.of(feed); store != nil && !store.Complete() {
			n += max(len(store.Missing()), 1)
		}
	}
	return n
}

// of gives the store of output, or that of the change feed; nil before the first entry.
func (s Segments) of(feed bool) outlog.Segments {
	if feed {
		if f := s.state.Feed(); f != nil {
			return f
		}
	} else if out := s.state.Output(); out != nil {
		return out
	}
	return nil
}

// AnswerSegment answers peer.Segment.
func (s Segments) AnswerSegment(ctx context.Context, payload []byte) ([]byte, error) {
	return peer.AsNode(s.piece)(ctx, payload)
}

func (s Segments) piece(ask segmentQuestion) (segmentPiece, error) {
	store := s.of(ask.Feed)
	if store == nil {
		return segmentPiece{}, outlog.ErrNotHere
	}
	if ask.Off == 0 {
		if err := store.Vouch(ask.No); err != nil {
			return segmentPiece{}, err
		}
	}
	r, err := store.Segment(ask.No)
	if err != nil {
		return segmentPiece{}, err
	}
	defer r.Close()
	piece := segmentPiece{Info: r.Info, Data: make([]byte, max(0, min(pieceSize, r.Info.Bytes-ask.Off)))}
	if ask.Off < 0 || len(piece.Data) == 0 {
		piece.Data = nil
		return piece, nil
	}
	n, err := r.ReadAt(piece.Data, ask.Off)
	if err != nil && (!errors.Is(err, io.EOF) || n < len(piece.Data)) {
		return segmentPiece{}, fmt.Errorf("read segment %d: %w", ask.No, err)
	}
	return piece, nil
}

// Fetch fetches what this node lacks, as long as it runs.
func (s Segments) Fetch(ctx context.Context) error {
	for pause := fetchEvery; sleep.For(ctx, pause); {
		output, events := s.fetchMissing(ctx, s.of(false), false), s.fetchMissing(ctx, s.of(true), true)
		if output && events {
			pause = fetchEvery
		} else {
			pause = min(2*pause, fetchPause)
		}
	}
	return nil
}

// fetchMissing tries once to fetch every segment that is missing, from each node in turn. It reports whether that did any good,
// or nothing is missing.
func (s Segments) fetchMissing(ctx context.Context, store outlog.Segments, feed bool) bool {
	if store == nil {
		return true
	}
	log := s.log.With("component", "outlog", "feed", feed)
	missing := store.Missing()
	if len(missing) == 0 {
		err := store.Reindex()
		if err != nil {
			log.Warn("segments are stored here but can't be read yet", "err", err)
		}
		return err == nil
	}
	var first error
	for _, want := range missing {
		if err := s.fetchSegment(ctx, store, feed, want); err != nil && first == nil {
			first = fmt.Errorf("segment %d: %w", want.No, err)
		}
		if ctx.Err() != nil {
			return false
		}
	}
	left := len(store.Missing())
	switch {
	case left == 0:
		log.Info("segments fetched", "count", len(missing))
	case first != nil:
		log.Warn("segments not fetched yet", "count", left, "err", first)
	}
	return left < len(missing)
}

func (s Segments) fetchSegment(ctx context.Context, store outlog.Segments, feed bool, want outlog.SegmentInfo) error {
	errs := []error{}
	for _, id := range s.peers.Others() {
		r := &segmentStream{ctx: ctx, peers: s.peers, from: id, ask: segmentQuestion{Feed: feed, No: want.No}}
		err := r.next()
		// Half of the room is left for new output.
		if err == nil && !feed && s.room != nil && 2*uint64(max(r.info.Bytes, 0)) > s.room() {
			return errors.New("the disk has no room for it: see spctl cluster health")
		}
		if err == nil {
			err = store.Supply(r.info, r)
		}
		if err == nil || errors.Is(err, outlog.ErrStale) { // stale: it is wanted no more
			return nil
		}
		errs = append(errs, err)
		if ctx.Err() != nil {
			break
		}
	}
	return errors.Join(errs...)
}

// segmentStream reads another node's segment, piece by piece. It lives as long as the call that ctx is of.
type segmentStream struct {
	ctx   context.Context //nolint:containedctx // an io.Reader's Read takes none
	peers *peer.Client
	from  string
	ask   segmentQuestion
	info  outlog.SegmentInfo
	data  []byte // not read yet
}

// next asks for the next piece. One of another generation belongs to another file.
func (r *segmentStream) next() error {
	piece, err := peer.Ask[segmentPiece](r.ctx, r.peers, r.from, peer.Segment, r.ask)
	if err != nil {
		return err
	}
	if r.ask.Off > 0 && (piece.Info.Gen != r.info.Gen || piece.Info.Last != r.info.Last) {
		return fmt.Errorf("read segment %d of %s: %w", r.ask.No, r.from, outlog.ErrMismatch)
	}
	if r.ask.Off == 0 {
		r.info = piece.Info
	}
	r.data = piece.Data
	r.ask.Off += int64(len(piece.Data))
	return nil
}

// Read implements io.Reader.
func (r *segmentStream) Read(p []byte) (int, error) {
	if len(r.data) == 0 {
		if r.ask.Off >= r.info.Bytes {
			return 0, io.EOF
		}
		if err := r.next(); err != nil {
			return 0, err
		}
		if len(r.data) == 0 {
			return 0, io.ErrUnexpectedEOF
		}
	}
	n := copy(p, r.data)
	r.data = r.data[n:]
	return n, nil
}
