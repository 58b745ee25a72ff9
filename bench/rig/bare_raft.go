package rig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/syscollective/saltpeter/internal/wire"
)

// BareVoter is a minimal Raft voter that serves as a baseline. It has a log on disk and a state machine that does
// nothing.
type BareVoter struct {
	raft      *raft.Raft
	store     *raftboltdb.BoltStore
	transport *raft.NetworkTransport // nil for a single voter, which uses no network
}

// noopFSM is a Raft state machine that does nothing. It also serves as its own snapshot.
type noopFSM struct{}

func (noopFSM) Apply(*raft.Log) any                 { return nil }
func (noopFSM) Snapshot() (raft.FSMSnapshot, error) { return noopFSM{}, nil }
func (noopFSM) Restore(rc io.ReadCloser) error      { return rc.Close() }
func (noopFSM) Persist(s raft.SnapshotSink) error   { return s.Close() }
func (noopFSM) Release()                            {}

// BareSpec configures a bare Raft voter.
type BareSpec struct {
	Dir    string   // must exist and be empty
	Self   string   // host:port of this voter's transport
	Voters []string // addresses of all voters; empty for a single voter without a network
}

// OpenBareVoter starts a bare Raft voter. If it is the only voter, it is the leader when this function returns.
func OpenBareVoter(spec BareSpec) (*BareVoter, error) {
	store, err := raftboltdb.New(raftboltdb.Options{Path: filepath.Join(spec.Dir, "bare.db"),
		BoltOptions: &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}})
	if err != nil {
		return nil, err
	}
	r := &BareVoter{store: store}
	transport, voters, err := r.openTransport(spec)
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(transport.LocalAddr())
	conf.Logger = hclog.NewNullLogger()
	snapshots := raft.NewInmemSnapshotStore()
	members := raft.Configuration{Servers: voters}
	if err := raft.BootstrapCluster(conf, store, store, snapshots, transport, members); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	if r.raft, err = raft.NewRaft(conf, noopFSM{}, store, store, snapshots, transport); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	if len(voters) > 1 {
		return r, nil
	}
	select {
	case <-r.raft.LeaderCh():
		return r, nil
	case <-time.After(time.Minute):
		return nil, errors.Join(fmt.Errorf("no leader: %w", errStuck), r.Close())
	}
}

func (r *BareVoter) openTransport(spec BareSpec) (raft.Transport, []raft.Server, error) {
	if len(spec.Voters) == 0 {
		addr, transport := raft.NewInmemTransport("bare")
		return transport, []raft.Server{{ID: raft.ServerID(addr), Address: addr}}, nil
	}
	var voters []raft.Server
	for _, v := range spec.Voters {
		voters = append(voters, raft.Server{ID: raft.ServerID(v), Address: raft.ServerAddress(v)})
	}
	transport, err := raft.NewTCPTransport(spec.Self, nil, 3, 10*time.Second, io.Discard)
	if err == nil {
		r.transport = transport
	}
	return transport, voters, err
}

// IsLeader reports whether the voter believes that it is the leader.
func (r *BareVoter) IsLeader() bool { return r.raft.State() == raft.Leader }

// Commit appends one entry to the log and waits until it is committed.
func (r *BareVoter) Commit(entry []byte) error { return r.raft.Apply(entry, 0).Error() }

// Close shuts the voter down and closes its log.
func (r *BareVoter) Close() error {
	var errs []error
	if r.raft != nil {
		errs = append(errs, r.raft.Shutdown().Error())
	}
	if r.transport != nil {
		errs = append(errs, r.transport.Close())
	}
	return errors.Join(append(errs, r.store.Close())...)
}

// bareRaftRole runs a minimal stand-in for a node in a child process, as a baseline. Its state machine does nothing.
//
// It receives output chunks over WebSockets and batches them into Raft entries. After each commit, it sends a
// cumulative ack to the senders. An entry holds up to 1,024 chunks or 256 KiB, and two entries can be in flight.
type bareRaftRole struct {
	bareServer
	voter *BareVoter

	mu            sync.Mutex
	pending       []byte
	pendingChunks int
	pendingAcks   map[*bareConn]uint64 // next sequence number of each connection with chunks in pending
	hasSpace      *sync.Cond

	wakeProposer chan struct{} // capacity 1
	stop         chan struct{}
	inFlight     chan proposal
	loops        sync.WaitGroup
}

// proposal is a Raft entry in flight, together with the acks to send once it is committed.
type proposal struct {
	future raft.ApplyFuture
	acks   map[*bareConn]uint64
}

// bareConn is a WebSocket connection that bareRaftRole has accepted. When its writeAcks goroutine is woken, it
// acknowledges all chunks with a sequence number below nextSeq.
type bareConn struct {
	ws      *websocket.Conn
	nextSeq atomic.Uint64
	wake    chan struct{} // capacity 1
	closed  chan struct{}
}

const (
	maxEntryChunks = 1024
	maxEntryBytes  = 256 << 10
	batchDelay     = time.Millisecond
)

func (b *bareRaftRole) setUp(raw json.RawMessage, _ emitFunc) (any, error) {
	var spec BareSpec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return nil, err
	}
	var err error
	if b.voter, err = OpenBareVoter(spec); err != nil {
		return nil, err
	}
	b.pendingAcks = make(map[*bareConn]uint64)
	b.hasSpace = sync.NewCond(&b.mu)
	b.wakeProposer = make(chan struct{}, 1)
	b.stop = make(chan struct{})
	b.inFlight = make(chan proposal, 1)
	b.loops.Go(b.proposeLoop)
	b.loops.Go(b.ackLoop)
	return b.serve(b.handleConn)
}

func (b *bareRaftRole) handleConn(ws *websocket.Conn) {
	c := &bareConn{ws: ws, wake: make(chan struct{}, 1), closed: make(chan struct{})}
	defer close(c.closed)
	b.loops.Go(c.writeAcks)
	for {
		_, msg, err := ws.Read(context.Background())
		if err != nil {
			return
		}
		f, err := wire.ParseFrame(msg)
		if err != nil {
			return
		}
		b.enqueue(c, f.Seq+1, msg)
	}
}

// enqueue adds a chunk to the pending entry. It blocks while that entry is full.
func (b *bareRaftRole) enqueue(c *bareConn, nextSeq uint64, msg []byte) {
	b.mu.Lock()
	for b.pendingChunks >= maxEntryChunks || (b.pendingChunks > 0 && len(b.pending)+len(msg) > maxEntryBytes) {
		b.hasSpace.Wait()
	}
	b.pending = append(b.pending, msg...)
	b.pendingChunks++
	b.pendingAcks[c] = nextSeq
	b.mu.Unlock()
	select {
	case b.wakeProposer <- struct{}{}:
	default:
	}
}

// proposeLoop proposes, as one entry, the chunks that arrived while the previous entries were in flight.
func (b *bareRaftRole) proposeLoop() {
	defer close(b.inFlight)
	for {
		select {
		case <-b.stop:
			return
		case <-b.wakeProposer:
		}
		if b.isBatchSmall() {
			time.Sleep(batchDelay)
		}
		b.mu.Lock()
		entry, acks := b.pending, b.pendingAcks
		if b.pendingChunks > 0 {
			b.pending = nil
			b.pendingChunks = 0
			b.pendingAcks = make(map[*bareConn]uint64)
			b.hasSpace.Broadcast()
		}
		b.mu.Unlock()
		if len(acks) > 0 {
			b.inFlight <- proposal{b.voter.raft.Apply(entry, 0), acks}
		}
	}
}

// isBatchSmall reports whether the pending entry has less than half of the maximum number of chunks. If so, proposeLoop
// waits briefly for more, as a real node does.
func (b *bareRaftRole) isBatchSmall() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.pendingChunks < maxEntryChunks/2
}

func (b *bareRaftRole) ackLoop() {
	for p := range b.inFlight {
		if p.future.Error() != nil {
			continue // the clients get no ack
		}
		for c, nextSeq := range p.acks {
			c.nextSeq.Store(nextSeq)
			select {
			case c.wake <- struct{}{}:
			default:
			}
		}
	}
}

func (c *bareConn) writeAcks() {
	for {
		select {
		case <-c.closed:
			return
		case <-c.wake:
		}
		if c.ws.Write(context.Background(), websocket.MessageText, encodeBareAck(c.nextSeq.Load())) != nil {
			return
		}
	}
}

func (b *bareRaftRole) handlers() map[string]handler {
	handlers := commonHandlers()
	handlers["leads"] = func(json.RawMessage) (any, error) { return b.voter.IsLeader(), nil }
	return handlers
}

func (b *bareRaftRole) tearDown() error {
	if b.voter == nil {
		return nil
	}
	// Close the connections before stopping the loops, because readers that are blocked in enqueue need the loops to
	// make space.
	err := b.close()
	close(b.stop)
	b.loops.Wait()
	return errors.Join(err, b.voter.Close())
}
