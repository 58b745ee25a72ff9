package cluster

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"sync"
	"time"
)

// frameHandler handles one request frame on the server side of a link, and returns the response payload.
type frameHandler func(ctx context.Context, f *frame) ([]byte, error)

// peerLinkServer is the server side of one link between nodes. It has a reader, a writer, and one goroutine for each
// open request, so that requests don't block each other. servePeerLink owns these goroutines, and maxOpenRequests
// limits their number.
type peerLinkServer struct {
	conn        net.Conn
	queue       *sendQueue
	handler     frameHandler
	idleTimeout time.Duration // the connection is closed if no frame arrives for this long

	mu           sync.Mutex // guards cancels and openRequests
	cancels      map[uint64]context.CancelFunc
	openRequests [numPriorities]int
}

// servePeerLink handles requests from conn until the connection breaks or ctx ends, and then waits for the running
// handlers.
func servePeerLink(ctx context.Context, conn net.Conn, idleTimeout time.Duration, handler frameHandler) error {
	s := &peerLinkServer{
		conn:        conn,
		queue:       newSendQueue(),
		handler:     handler,
		idleTimeout: idleTimeout,
		cancels:     map[uint64]context.CancelFunc{},
	}
	ctx, cancel := context.WithCancel(ctx)
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()

	group.Go(func() {
		defer cancel()
		var noPingTicks <-chan time.Time // the server only answers the client's pings
		s.queue.writeLoop(ctx, conn, noPingTicks)
	})
	return s.readLoop(ctx, &group)
}

func (s *peerLinkServer) readLoop(ctx context.Context, group *sync.WaitGroup) error {
	r := bufio.NewReaderSize(s.conn, readBufferSize)
	for {
		if err := s.conn.SetReadDeadline(time.Now().Add(s.idleTimeout)); err != nil {
			return err
		}
		f, err := readFrame(r)
		if err != nil {
			return err
		}
		switch f.typ {
		case frameCancel:
			s.cancelRequest(f.id)
		case framePing:
			s.queue.push(&frame{typ: framePing, prio: High})
		case frameCall, frameBarrier, frameLogPosition, framePeerCall, frameJoin:
			reqCtx, err := s.registerRequest(ctx, f)
			if err != nil {
				return err
			}
			group.Go(func() { s.handleRequest(reqCtx, f) })
		default:
			return fmt.Errorf("%w: type %d from the dialing side", errMalformedFrame, f.typ)
		}
	}
}

// registerRequest records an open request and returns its context. It fails if the peer reuses the ID of an open
// request or exceeds maxOpenRequests. The failure closes the connection, so a peer can't use unlimited memory.
func (s *peerLinkServer) registerRequest(ctx context.Context, f *frame) (context.Context, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, idInUse := s.cancels[f.id]
	if idInUse || s.openRequests[f.prio] >= maxOpenRequests[f.prio] {
		return nil, fmt.Errorf("%w: %d requests of priority %d are open, id %d",
			errMalformedFrame, s.openRequests[f.prio], f.prio, f.id)
	}
	ctx, cancel := context.WithCancel(ctx)
	s.cancels[f.id] = cancel
	s.openRequests[f.prio]++
	return ctx, nil
}

func (s *peerLinkServer) cancelRequest(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cancel, ok := s.cancels[id]; ok {
		cancel()
	}
}

func (s *peerLinkServer) handleRequest(ctx context.Context, f *frame) {
	resp, err := s.handler(ctx, f)
	s.mu.Lock()
	cancel := s.cancels[f.id]
	cancel()
	delete(s.cancels, f.id)
	s.openRequests[f.prio]--
	s.mu.Unlock()
	s.queue.push(&frame{typ: frameResponse, prio: f.prio, id: f.id, payload: encodeResponse(resp, err)})
}
