package rig

import (
	"context"
	"errors"
	"sync"
	"syscall"

	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper"
)

// countingDialer counts what the wrappers of a machine send and receive.
type countingDialer struct {
	wrapper.Dialer
	machine *machine
}

func (d countingDialer) Dial(ctx context.Context, url string) (wrapper.Link, error) {
	if d.machine.isOff.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	d.machine.fleet.count(Dials, 1)
	link, err := d.Dialer.Dial(ctx, url)
	if errors.Is(err, syscall.ECONNREFUSED) {
		d.machine.fleet.count(RefusedDials, 1)
	}
	if err != nil {
		return nil, err
	}
	return &countingLink{Link: link, machine: d.machine, unacked: map[frameID]int{}}, nil
}

type frameID struct {
	run int
	seq uint64
}

type countingLink struct {
	wrapper.Link
	machine  *machine
	accepted sync.Once

	mu      sync.Mutex      // guards unacked
	unacked map[frameID]int // sizes in bytes
}

func (l *countingLink) Send(ctx context.Context, msg *wire.Message) error {
	if l.machine.isOff.Load() {
		return nil
	}
	if msg.Type == wire.TypeStart {
		l.machine.fleet.count(StartRequests, 1)
	}
	l.machine.fleet.count(Messages, 1)
	return l.Link.Send(ctx, msg)
}

func (l *countingLink) SendFrame(ctx context.Context, frame *wire.Frame) error {
	l.machine.fleet.count(BytesSent, len(frame.Data))
	l.mu.Lock()
	l.unacked[frameID{frame.Run, frame.Seq}] = len(frame.Data)
	l.mu.Unlock()
	l.machine.fleet.count(Messages, 1)
	return l.Link.SendFrame(ctx, frame)
}

func (l *countingLink) Recv(ctx context.Context) (*wire.Message, error) {
	msg, err := l.Link.Recv(ctx)
	if err != nil {
		return nil, err
	}
	l.machine.fleet.count(Messages, 1)
	if msg.Type == wire.TypeRuns || msg.Type == wire.TypeResumed {
		l.accepted.Do(func() { l.machine.fleet.count(Connections, 1) })
	}
	if msg.Spec != nil {
		msg.Spec.LogLevel = "quiet" // all machines would write to the same file on this host
	}
	if msg.Type == wire.TypeAck {
		l.countStored(msg)
	}
	if msg.FinalCommitted || (msg.Type == wire.TypeResumed && msg.Done) {
		l.machine.fleet.count(Results, 1)
	}
	return msg, nil
}

func (l *countingLink) countStored(ack *wire.Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, size := range l.unacked {
		if id.run == ack.Run && id.seq < ack.NextSeq {
			l.machine.fleet.count(BytesStored, size)
			delete(l.unacked, id)
		}
	}
}
