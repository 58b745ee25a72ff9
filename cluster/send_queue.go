package cluster

import (
	"context"
	"net"
	"runtime"
	"sync"
	"time"
)

// writeBatchSize is roughly how many bytes are written to a connection at once. A high-priority frame has to wait for
// at most one such write.
const writeBatchSize = 64 << 10

// sendQueue holds the frames that wait to be written to one connection, in priority order. It needs no size limit,
// because maxOpenRequests already limits the requests on a connection.
type sendQueue struct {
	wake chan struct{} // tells writeLoop that a frame was queued

	mu     sync.Mutex // guards queues
	queues [numPriorities][]*frame
}

func newSendQueue() *sendQueue { return &sendQueue{wake: make(chan struct{}, 1)} }

func (q *sendQueue) push(f *frame) {
	q.mu.Lock()
	q.queues[f.prio] = append(q.queues[f.prio], f)
	q.mu.Unlock()
	trySend(q.wake)
}

// writeLoop writes queued frames to conn until ctx ends or a write fails. It also sends a ping on each tick of
// pingTicks, which may be nil.
func (q *sendQueue) writeLoop(ctx context.Context, conn net.Conn, pingTicks <-chan time.Time) {
	buf := make([]byte, 0, writeBatchSize)
	for {
		select {
		case <-ctx.Done():
			return
		case <-q.wake:
		case <-pingTicks:
			q.push(&frame{typ: framePing, prio: High})
		}

		// Let the goroutines that are ready add their frames, such as the other answers that one commit has produced.
		runtime.Gosched()

		// Write batches until the queue is empty.
		for {
			buf = q.appendBatch(buf[:0])
			if len(buf) == 0 {
				break
			}
			if _, err := conn.Write(buf); err != nil {
				return
			}
		}
	}
}

// appendBatch removes frames from the queue, highest priority first, and appends their encoding to buf. It stops when
// the queue is empty or buf holds at least writeBatchSize bytes.
func (q *sendQueue) appendBatch(buf []byte) []byte {
	q.mu.Lock()
	defer q.mu.Unlock()
	for prio := range q.queues {
		for len(q.queues[prio]) > 0 && len(buf) < writeBatchSize {
			f := q.queues[prio][0]
			q.queues[prio][0] = nil // let the frame be garbage collected
			q.queues[prio] = q.queues[prio][1:]

			// Mark the request as sent. If that fails, its caller has given up, and the frame is dropped.
			if f.callState == nil || f.callState.CompareAndSwap(stateQueued, stateSent) {
				buf = f.appendTo(buf)
			}
		}
	}
	return buf
}
