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
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// Segments are the files in which a node stores job output and the change feed (the events of all runs). They are
// identical on all nodes. A Raft snapshot names the segments but does not contain them. A node that receives a snapshot
// therefore fetches the segments from other nodes, one chunk at a time.

const (
	// minFetchInterval is how often a node checks for missing segments. While fetching makes no progress, the interval
	// doubles up to maxFetchInterval.
	minFetchInterval = time.Second
	maxFetchInterval = 30 * time.Second
	// maxChunkBytes is the maximum amount of segment or output data in one response.
	maxChunkBytes = 256 << 10
)

// Job output and the change feed have separate segments. These values for an isFeed parameter select one or the other.
const (
	outputSegments = false
	feedSegments   = true
)

// segmentRequest asks another node for a chunk of a segment.
type segmentRequest struct {
	_    struct{} `cbor:",toarray"`
	Feed bool     // the segment holds events instead of job output
	No   uint64   // the segment's number
	Off  int64    // the chunk's byte offset in the segment
}

// segmentChunk is the response to a segmentRequest.
type segmentChunk struct {
	_    struct{} `cbor:",toarray"`
	Info outlog.SegmentInfo
	Data []byte
}

// SegmentReplicator copies segments between nodes. It fetches the segments that this node lacks, and serves segments to
// other nodes.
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

// WithSpaceLimit returns a copy of s that fetches job output only while the disk has room for it. The given function
// returns how many more bytes may be stored.
func (s SegmentReplicator) WithSpaceLimit(available func() uint64) SegmentReplicator {
	s.available = available
	return s
}

// MissingCount returns how many segments this node still has to fetch. The count doesn't drop to 0 until the fetched
// segments have also been indexed.
func (s SegmentReplicator) MissingCount() (n int) {
	for _, isFeed := range []bool{outputSegments, feedSegments} {
		store := s.segmentStore(isFeed)
		if store != nil && !store.Complete() {
			n += max(len(store.Missing()), 1) // a store that is still indexing its files counts as 1
		}
	}
	return n
}

// DamagedFiles returns the paths of the damaged segments that have been neither replaced nor given up yet.
func (s SegmentReplicator) DamagedFiles() (paths []string) {
	for _, isFeed := range []bool{outputSegments, feedSegments} {
		if store := s.segmentStore(isFeed); store != nil {
			paths = append(paths, store.Damaged()...)
		}
	}
	return paths
}

// segmentStore returns the change feed's store if isFeed is true, and otherwise the output store. It returns nil before
// the first log entry is applied.
func (s SegmentReplicator) segmentStore(isFeed bool) outlog.SegmentStore {
	// The nil checks keep a nil pointer from becoming a non-nil interface.
	if isFeed {
		if feed := s.state.Feed(); feed != nil {
			return feed
		}
		return nil
	}
	if output := s.state.Output(); output != nil {
		return output
	}
	return nil
}

// HandleSegment serves a chunk of a segment to another node. It handles peer.Segment.
func (s SegmentReplicator) HandleSegment(ctx context.Context, payload []byte) ([]byte, error) {
	return peer.NewNodeHandler(s.readChunk)(ctx, payload)
}

func (s SegmentReplicator) readChunk(req segmentRequest) (segmentChunk, error) {
	store := s.segmentStore(req.Feed)
	if store == nil {
		return segmentChunk{}, outlog.ErrSegmentsMissing
	}

	// Check the segment for damage before sending its first chunk.
	if req.Off == 0 {
		if err := store.Verify(req.No); err != nil {
			return segmentChunk{}, err
		}
	}

	segment, err := store.Segment(req.No)
	if err != nil {
		return segmentChunk{}, err
	}
	defer segment.Close()
	if req.Off < 0 || req.Off >= segment.Info.Bytes {
		return segmentChunk{Info: segment.Info}, nil
	}

	data := make([]byte, min(segment.Info.Bytes-req.Off, maxChunkBytes))
	n, err := segment.ReadAt(data, req.Off)
	readUpToEnd := errors.Is(err, io.EOF) && n == len(data)
	if err != nil && !readUpToEnd {
		return segmentChunk{}, fmt.Errorf("read segment %d: %w", req.No, err)
	}
	return segmentChunk{Info: segment.Info, Data: data}, nil
}

// Fetch keeps fetching the segments that this node lacks, until ctx ends.
func (s SegmentReplicator) Fetch(ctx context.Context) error {
	interval := minFetchInterval
	for sleep.UntilNextPoll(ctx, interval) {
		outputOK := s.fetchMissingSegments(ctx, s.segmentStore(outputSegments), outputSegments)
		feedOK := s.fetchMissingSegments(ctx, s.segmentStore(feedSegments), feedSegments)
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
func (s SegmentReplicator) fetchMissingSegments(ctx context.Context, store outlog.SegmentStore, isFeed bool) bool {
	if store == nil {
		return true
	}
	log := s.log.With("component", "outlog", "feed", isFeed)
	if err := store.VerifyAfterReadErrors(); err != nil {
		log.Debug("verified segments after a failed read", "err", err)
	}
	if damaged := store.Damaged(); len(damaged) > 0 {
		log.Error("damaged files count as missing: check the disk", "files", damaged)
	}
	missing := store.Missing()
	if len(missing) == 0 {
		// All segments are here, but indexing them may have failed. If so, try again.
		err := store.Reindex()
		if err != nil {
			log.Warn("segments are stored here but can't be read yet", "err", err)
		}
		return err == nil
	}

	var firstErr error
	for _, want := range missing {
		if err := s.fetchSegment(ctx, store, isFeed, want); err != nil && firstErr == nil {
			firstErr = fmt.Errorf("segment %d: %w", want.FirstNo, err)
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

// fetchSegment copies one segment into store. It tries the other nodes in turn, until one of them supplies it.
func (s SegmentReplicator) fetchSegment(
	ctx context.Context, store outlog.SegmentStore, isFeed bool, want outlog.SegmentInfo,
) error {
	var errs []error
	for _, id := range s.peers.OtherNodeIDs() {
		stream := &remoteSegmentReader{
			ctx: ctx, peers: s.peers, peerID: id, req: segmentRequest{Feed: isFeed, No: want.FirstNo},
		}

		// The first chunk reveals the segment's size.
		err := stream.fetchChunk()
		if err == nil {
			if !isFeed && !s.hasRoomFor(stream.info) {
				return errors.New("the disk has no room for it: see spctl cluster health")
			}
			err = store.ImportSegment(stream.info, stream)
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

// hasRoomFor reports whether a segment fits into half of the available space. The other half is left for new output.
func (s SegmentReplicator) hasRoomFor(segment outlog.SegmentInfo) bool {
	if s.available == nil {
		return true
	}
	size := uint64(max(segment.Bytes, 0))
	return 2*size <= s.available()
}

// remoteSegmentReader reads a segment from another node, one chunk at a time. It stores a context, so it must not
// outlive the call that created it.
type remoteSegmentReader struct {
	ctx    context.Context //nolint:containedctx // Read has no context parameter
	peers  *peer.Client
	peerID string
	req    segmentRequest     // the request for the next chunk
	info   outlog.SegmentInfo // describes the segment; set by the first chunk
	data   []byte             // fetched but not yet read
}

// fetchChunk fetches the next chunk. It fails if the segment was rewritten meanwhile, because the chunk then belongs to
// a different file.
func (r *remoteSegmentReader) fetchChunk() error {
	chunk, err := peer.Ask[segmentChunk](r.ctx, r.peers, r.peerID, peer.Segment, r.req)
	if err != nil {
		return err
	}

	if r.req.Off == 0 {
		r.info = chunk.Info
	}
	// Compaction raises a segment's generation (Gen), and may merge later segments into it, up to number LastNo.
	wasRewritten := chunk.Info.Gen != r.info.Gen || chunk.Info.LastNo != r.info.LastNo
	if wasRewritten {
		return fmt.Errorf("read segment %d of %s: %w", r.req.No, r.peerID, outlog.ErrMismatch)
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
