package output

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// Job output is stored in files called segments. A node that has received a Raft snapshot lacks these files until it
// has fetched them, and can't read any output in the meantime. Reader hides this by reading from another node. A new
// snapshot can arrive at any moment, so a Reader checks on every call whether the local copy is complete.

// Reader reads the output of one run on one machine. While this node's copy is incomplete, it reads from other nodes.
type Reader struct {
	localOutputReader // provides the fields store and ref

	ctx      context.Context //nolint:containedctx // the request's context; ReadAt has no context parameter
	lastPeer string          // ID of the node that responded last
	// remote holds the size and gaps that another node last reported.
	remote outputChunk
}

// Open returns a Reader for a target's output. It fails if this node's copy is incomplete and no other node can serve
// the output.
func (s Store) Open(ctx context.Context, ref model.TargetRef) (*Reader, error) {
	r := &Reader{localOutputReader: localOutputReader{s, ref}, ctx: ctx}
	if !s.Incomplete() {
		return r, nil
	}
	chunk, err := r.fetchSizeAndGaps()
	if err != nil {
		return nil, err
	}
	r.remote = chunk
	return r, nil
}

// Incomplete reports whether this node's copy of the output is incomplete, because it is still fetching or indexing
// segment files.
func (s Store) Incomplete() bool {
	store := s.state.Output()
	return store != nil && !store.Complete()
}

// ReadAt implements io.ReaderAt. It reads from another node if this node's bytes are missing or damaged.
func (r *Reader) ReadAt(p []byte, off int64) (int, error) {
	if !r.store.Incomplete() {
		// A snapshot may be installed at any time, after which this node lacks segments again.
		n, err := r.localOutputReader.ReadAt(p, off)
		if !errors.Is(err, outlog.ErrSegmentsMissing) && !outlog.IsDamage(err) {
			return n, err
		}
	}
	return r.readRemote(p, off)
}

func (r *Reader) readRemote(p []byte, off int64) (int, error) {
	n := 0
	for n < len(p) {
		chunk, err := r.fetchChunk(off+int64(n), len(p)-n)
		if err != nil {
			return n, err
		}
		if len(chunk.Data) == 0 {
			return n, io.EOF
		}
		n += copy(p[n:], chunk.Data)
	}
	return n, nil
}

// Size returns the current size of the stored output in bytes.
func (r *Reader) Size() int64 {
	if !r.store.Incomplete() {
		size := r.localOutputReader.Size()
		// Check again, in case a snapshot was installed in the meantime.
		if !r.store.Incomplete() {
			return size
		}
	}

	chunk, err := r.fetchSizeAndGaps()
	if err == nil {
		r.remote = chunk
		return r.remote.Total
	}

	// No node responded. Size can't return an error, so it returns the expected size. The caller then tries to read,
	// and gets the error.
	if target, ok := r.store.state.View().Target(r.ref); ok {
		r.remote.Total = max(r.remote.Total, int64(target.StoredBytes))
	}
	return r.remote.Total
}

// Gaps returns the places where output is missing, in order. If this node's output store is still incomplete, the
// result comes from another node, as of the last call to Open or Size.
func (r *Reader) Gaps() []model.OutputGap {
	if !r.store.Incomplete() {
		return r.localOutputReader.Gaps()
	}
	return r.remote.Gaps
}

// fetchSizeAndGaps asks another node for the output's size and gaps, by requesting an empty chunk.
func (r *Reader) fetchSizeAndGaps() (outputChunk, error) { return r.fetchChunk(0, 0) }

// fetchChunk requests a chunk of output from the other nodes in turn, until one responds.
func (r *Reader) fetchChunk(off int64, size int) (outputChunk, error) {
	// Start with the node that served the previous request.
	ids := r.store.peers.OtherNodeIDs()
	if i := slices.Index(ids, r.lastPeer); i > 0 {
		ids[0], ids[i] = ids[i], ids[0]
	}

	var errs []error
	for _, id := range ids {
		chunk, err := r.fetchChunkFromNode(id, off, size)
		if err == nil {
			r.lastPeer = id
			return chunk, nil
		}
		errs = append(errs, err)
	}
	return outputChunk{}, &model.Error{
		Code:    model.CodeNoLeader,
		Message: "this node's copy of the output is incomplete or damaged, and no other node supplies it",
		Err:     errors.Join(errs...),
		Hint:    "try again, and see: spctl cluster health",
	}
}

// errPeerBehind means that another node has applied fewer log entries than this one.
var errPeerBehind = errors.New("it is behind this node")

// fetchChunkFromNode requests a chunk of output from one other node. It fails with errPeerBehind if that node lacks
// some of the output because it is behind in the Raft log.
func (r *Reader) fetchChunkFromNode(id string, off int64, size int) (outputChunk, error) {
	view := r.store.state.View()
	req := outputRequest{Ref: r.ref, Off: off, Size: size}
	chunk, err := peer.Ask[outputChunk](r.ctx, r.store.peers, id, peer.Output, req)
	if err != nil {
		return chunk, err
	}
	target, known := view.Target(r.ref)
	if !known || chunk.Total >= int64(target.StoredBytes) { // Stored is the size according to the replicated state
		return chunk, nil
	}

	// The node has less output than expected. Find out whether it is behind.
	status, err := peer.Ask[peer.NodeStatus](r.ctx, r.store.peers, id, peer.Status, nil)
	if err != nil {
		return outputChunk{}, err
	}
	if status.Applied < view.Index() {
		return outputChunk{}, fmt.Errorf("ask %s: %w", id, errPeerBehind)
	}

	// The node is up to date by now, so ask again and accept the answer even if it is still short. After a restore from
	// a backup without output, the state counts bytes that no node has.
	return peer.Ask[outputChunk](r.ctx, r.store.peers, id, peer.Output, req)
}

// outputRequest asks another node for a chunk of a target's stored output. Off is the chunk's byte offset, and Size is
// its maximum length.
type outputRequest struct {
	_    struct{} `cbor:",toarray"`
	Ref  model.TargetRef
	Off  int64
	Size int
}

// outputChunk is the response to an outputRequest.
type outputChunk struct {
	_     struct{} `cbor:",toarray"`
	Data  []byte
	Total int64 // current size of the target's stored output
	Gaps  []model.OutputGap
}

// HandleOutput serves a chunk of stored output to another node. It handles peer.Output.
func (s Store) HandleOutput(ctx context.Context, payload []byte) ([]byte, error) {
	return peer.NewNodeHandler(s.readChunk)(ctx, payload)
}

// readChunk reads a chunk of output from this node's store, in response to another node's request.
func (s Store) readChunk(req outputRequest) (outputChunk, error) {
	if s.Incomplete() {
		return outputChunk{}, outlog.ErrSegmentsMissing
	}

	size := min(req.Size, maxChunkBytes)
	size = max(size, 0)
	output := localOutputReader{s, req.Ref}
	chunk := outputChunk{Total: output.Size(), Gaps: output.Gaps(), Data: make([]byte, size)}
	n, err := output.ReadAt(chunk.Data, req.Off)
	if err != nil && !errors.Is(err, io.EOF) {
		return outputChunk{}, fmt.Errorf("read output: %w", err)
	}

	// Check again, in case a snapshot was installed during the read.
	if s.Incomplete() {
		return outputChunk{}, outlog.ErrSegmentsMissing
	}
	chunk.Data = chunk.Data[:n]
	return chunk, nil
}
