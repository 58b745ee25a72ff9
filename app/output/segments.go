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

// A node that was initialized from a snapshot has the replicated state, but not the segments that contain the output.
// It fetches the missing segments from other nodes, and forwards reads to them in the meantime.

const (
	// minFetchInterval is how often a node checks for missing segments. While fetching makes no progress, the interval
	// doubles up to maxFetchInterval.
	minFetchInterval = time.Second
	maxFetchInterval = 30 * time.Second
	// maxChunkBytes is the maximum amount of segment or output data in one response.
	maxChunkBytes = 256 << 10
)

// segmentRequest asks another node for a chunk of a segment file. No is the segment's number and Off is the byte
// offset. If Feed is true, the segment belongs to the change feed instead of the output.
type segmentRequest struct {
	_    struct{} `cbor:",toarray"`
	Feed bool
	No   uint64
	Off  int64
}

// segmentChunk is the response to a segmentRequest.
type segmentChunk struct {
	_    struct{} `cbor:",toarray"`
	Info outlog.SegmentInfo
	Data []byte
}

// SegmentReplicator copies the segments (storage files) of the output and the change feed between nodes. It fetches
// those that this node lacks, and serves this node's own to others.
type SegmentReplicator struct {
	peers     *peer.Client
	state     *fsm.Store
	roster    commit.NodeDirectory
	log       *slog.Logger
	available func() uint64 // returns how many more bytes may be stored; may be nil
}

// NewSegmentReplicator returns the SegmentReplicator of a state machine.
func NewSegmentReplicator(
	state *fsm.Store, peers *peer.Client, roster commit.NodeDirectory, log *slog.Logger,
) SegmentReplicator {
	return SegmentReplicator{state: state, peers: peers, roster: roster, log: log}
}

// WithSpaceLimit returns a copy of s that postpones fetching instead of filling the disk. The available function
// returns how many more bytes may be stored.
func (s SegmentReplicator) WithSpaceLimit(available func() uint64) SegmentReplicator {
	s.available = available
	return s
}

// MissingCount returns how many segment files this node still has to fetch. It adds up the output store and the change
// feed's store. A store that is still indexing its files adds at least 1.
func (s SegmentReplicator) MissingCount() (n int) {
	for _, feed := range []bool{false, true} {
		if store := s.segmentStore(feed); store != nil && !store.Complete() {
			n += max(len(store.Missing()), 1)
		}
	}
	return n
}

// segmentStore returns the change feed's store if isFeed is true, and otherwise the output store. It returns nil before
// the first log entry is applied.
func (s SegmentReplicator) segmentStore(isFeed bool) outlog.SegmentStore {
	if isFeed {
		if f := s.state.Feed(); f != nil {
			return f
		}
	} else if out := s.state.Output(); out != nil {
		return out
	}
	return nil
}

// HandleSegment handles a peer.Segment request.
func (s SegmentReplicator) HandleSegment(ctx context.Context, payload []byte) ([]byte, error) {
	return peer.NewNodeHandler(s.readChunk)(ctx, payload)
}

func (s SegmentReplicator) readChunk(req segmentRequest) (segmentChunk, error) {
	store := s.segmentStore(req.Feed)
	if store == nil {
		return segmentChunk{}, outlog.ErrSegmentsMissing
	}
	if req.Off == 0 {
		if err := store.Verify(req.No); err != nil {
			return segmentChunk{}, err
		}
	}
	r, err := store.Segment(req.No)
	if err != nil {
		return segmentChunk{}, err
	}
	defer r.Close()
	chunk := segmentChunk{Info: r.Info, Data: make([]byte, max(0, min(maxChunkBytes, r.Info.Bytes-req.Off)))}
	if req.Off < 0 || len(chunk.Data) == 0 {
		chunk.Data = nil
		return chunk, nil
	}
	n, err := r.ReadAt(chunk.Data, req.Off)
	if err != nil && (!errors.Is(err, io.EOF) || n < len(chunk.Data)) {
		return segmentChunk{}, fmt.Errorf("read segment %d: %w", req.No, err)
	}
	return chunk, nil
}

// Fetch keeps fetching the segments that this node lacks, until ctx ends.
func (s SegmentReplicator) Fetch(ctx context.Context) error {
	for interval := minFetchInterval; sleep.UntilNextPoll(ctx, interval); {
		outputOK := s.fetchMissingSegments(ctx, s.segmentStore(false), false)
		feedOK := s.fetchMissingSegments(ctx, s.segmentStore(true), true)
		if outputOK && feedOK {
			interval = minFetchInterval
		} else {
			interval = min(2*interval, maxFetchInterval)
		}
	}
	return nil
}

// fetchMissingSegments makes one attempt to fetch every missing segment, trying each node in turn. It returns true if
// it made progress or if nothing is missing.
func (s SegmentReplicator) fetchMissingSegments(ctx context.Context, store outlog.SegmentStore, feed bool) bool {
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
	var firstErr error
	for _, want := range missing {
		if err := s.fetchSegment(ctx, store, feed, want); err != nil && firstErr == nil {
			firstErr = fmt.Errorf("segment %d: %w", want.No, err)
		}
		if ctx.Err() != nil {
			return false
		}
	}
	remaining := len(store.Missing())
	switch {
	case remaining == 0:
		log.Info("segments fetched", "count", len(missing))
	case firstErr != nil:
		log.Warn("segments not fetched yet", "count", remaining, "err", firstErr)
	}
	return remaining < len(missing)
}

func (s SegmentReplicator) fetchSegment(
	ctx context.Context, store outlog.SegmentStore, feed bool, want outlog.SegmentInfo,
) error {
	errs := []error{}
	for _, id := range s.peers.OtherNodeIDs() {
		stream := &remoteSegmentReader{
			ctx: ctx, peers: s.peers, peerID: id, req: segmentRequest{Feed: feed, No: want.No},
		}
		err := stream.fetchChunk()
		// Leave half of the available space for new output.
		if err == nil && !feed && s.available != nil && 2*uint64(max(stream.info.Bytes, 0)) > s.available() {
			return errors.New("the disk has no room for it: see spctl cluster health")
		}
		if err == nil {
			err = store.Supply(stream.info, stream)
		}
		// ErrStale means that the segment is no longer needed.
		if err == nil || errors.Is(err, outlog.ErrStale) {
			return nil
		}
		errs = append(errs, err)
		if ctx.Err() != nil {
			break
		}
	}
	return errors.Join(errs...)
}

// remoteSegmentReader reads a segment from another node, one chunk at a time. It stores a context, so it must not
// outlive the call that created it.
type remoteSegmentReader struct {
	ctx    context.Context //nolint:containedctx // Read has no context parameter
	peers  *peer.Client
	peerID string
	req    segmentRequest
	info   outlog.SegmentInfo
	data   []byte // fetched but not yet read
}

// fetchChunk fetches the next chunk. It fails if the segment was rewritten meanwhile, because the chunk then belongs to
// a different file.
func (r *remoteSegmentReader) fetchChunk() error {
	chunk, err := peer.Ask[segmentChunk](r.ctx, r.peers, r.peerID, peer.Segment, r.req)
	if err != nil {
		return err
	}
	if r.req.Off > 0 && (chunk.Info.Gen != r.info.Gen || chunk.Info.Last != r.info.Last) {
		return fmt.Errorf("read segment %d of %s: %w", r.req.No, r.peerID, outlog.ErrMismatch)
	}
	if r.req.Off == 0 {
		r.info = chunk.Info
	}
	r.data = chunk.Data
	r.req.Off += int64(len(chunk.Data))
	return nil
}

// Read implements io.Reader.
func (r *remoteSegmentReader) Read(p []byte) (int, error) {
	if len(r.data) == 0 {
		if r.req.Off >= r.info.Bytes {
			return 0, io.EOF
		}
		if err := r.fetchChunk(); err != nil {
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
