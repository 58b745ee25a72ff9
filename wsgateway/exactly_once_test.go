package wsgateway

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// The leader fails calls, loses responses, is slow and disappears, while sessions break at random and move between
// nodes. Every byte must still be committed once and in order, nothing may be acknowledged before its commit, and only
// the grant holder may run the command. The fakes also fail the test on gaps, overlapping calls for one target, and
// oversized calls.
func TestExactlyOnceUnderFaults(t *testing.T) {
	seeds := 12
	if testing.Short() {
		seeds = 3
	}
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			runInBubble(t, func(t *testing.T) { testExactlyOnceWithSeed(t, seed) })
		})
	}
}

func testExactlyOnceWithSeed(t *testing.T, seed uint64) {
	leader := newFakeLeader(t)
	leader.setFault(randomFaults(seed))
	gateways := []*testGateway{startGateway(t, leader, nil), startGateway(t, leader, nil)}
	var wg sync.WaitGroup
	var executed sync.Map
	for i := range 8 {
		ref := model.TargetRef{Run: uint64(i + 1), Target: uint32(i)}
		machine := fmt.Sprint("web-", i)
		leader.addTarget(ref, testLaunch, machine)
		for duplicate := range 2 { // simulate Salt publishing the launch twice
			w := &fakeWrapper{
				t:        t,
				leader:   leader,
				gateways: gateways,
				ref:      ref,
				machine:  machine,
				name:     fmt.Sprint(machine, " twin ", duplicate),
				rng:      rand.New(rand.NewPCG(seed, uint64(2*i+duplicate))),
				executed: &executed,
			}
			wg.Go(w.run)
		}
	}
	wg.Wait()
	for ref, target := range leader.targets {
		holder, ok := executed.Load(ref)
		if !ok || !target.done {
			t.Errorf("%v: not executed or not done: %+v", ref, target)
			continue
		}
		if w := holder.(*fakeWrapper); !bytes.Equal(w.output, target.data.Bytes()) {
			t.Errorf("%v: the record has %d bytes, the command wrote %d", ref, target.data.Len(), len(w.output))
		}
	}
	time.Sleep(10 * time.Second)
	for _, gw := range gateways {
		if s := gw.gateway.Stats(); s != (Stats{}) {
			t.Errorf("final stats = %+v, want all zero", s)
		}
	}
}

// fakeWrapper is a minimal client of the wrapper protocol. It requests a grant, sends output, keeps unacknowledged
// frames, and resumes after a disconnect.
type fakeWrapper struct {
	t        *testing.T
	leader   *fakeLeader
	gateways []*testGateway
	ref      model.TargetRef
	machine  string
	name     string
	rng      *rand.Rand
	executed *sync.Map

	holdsGrant, rejected, ended bool
	requestNum                  uint32
	frames                      [][]byte // the command's complete output, split into frames
	output                      []byte
	acked                       uint64 // all lower sequence numbers are committed
	nextSeq                     uint64 // the next sequence number to send on this session
}

func (w *fakeWrapper) run() {
	for start := time.Now(); !w.ended && !w.rejected; {
		if time.Since(start) > time.Hour {
			w.t.Errorf("%s: not done after an hour", w.name)
			return
		}
		if err := w.runSession(); err != nil && !errors.Is(err, errSessionBroken) {
			w.t.Errorf("%s: session failed: %v", w.name, err)
			return
		}
		time.Sleep(time.Duration(w.rng.IntN(300)) * time.Millisecond)
	}
}

// errSessionBroken means that the connection was lost, which is expected in this test.
var errSessionBroken = errors.New("session broke")

func (w *fakeWrapper) runSession() error {
	c, err := w.gateways[w.rng.IntN(len(w.gateways))].tryDial()
	if err != nil {
		return errSessionBroken
	}
	defer c.disconnect()
	disconnectTimer := time.AfterFunc(time.Duration(50+w.rng.IntN(4000))*time.Millisecond, c.disconnect)
	defer disconnectTimer.Stop()
	for m := range c.inbox {
		if err := w.handleMessage(c, m); err != nil || w.ended || w.rejected {
			return err
		}
	}
	if code := websocket.CloseStatus(c.readErr); code == websocket.StatusPolicyViolation ||
		code == websocket.StatusInvalidFramePayloadData {
		return fmt.Errorf("closed by the gateway: %w", c.readErr)
	}
	return errSessionBroken
}

func (w *fakeWrapper) handleMessage(c *testClient, m *wire.Message) error {
	switch m.Type {
	case wire.TypeChallenge:
		return w.handleChallenge(c)
	case wire.TypeRetry:
		time.Sleep(time.Duration(m.AfterMS) * time.Millisecond)
		if w.holdsGrant {
			return w.send(c, newResume(w.ref, w.name))
		}
		if w.requestNum == 0 {
			return w.send(c, newHello(testLaunch, w.machine, w.name))
		}
		return w.requestGrant(c)
	case wire.TypeRuns:
		return w.requestGrant(c)
	case wire.TypeRefused:
		if w.holdsGrant {
			return fmt.Errorf("the winner is refused: %s", m.Text)
		}
		w.rejected = true
	case wire.TypeGrant:
		if !w.holdsGrant {
			w.execute()
		}
		return w.sendFrom(c, max(m.NextSeq, 1))
	case wire.TypeResumed:
		w.ended = m.Done
		if !m.Done {
			return w.sendFrom(c, m.NextSeq)
		}
	case wire.TypeExpect:
		return w.sendFrom(c, m.NextSeq)
	case wire.TypeAck:
		return w.handleAck(c, m)
	}
	return nil
}

func (w *fakeWrapper) handleChallenge(c *testClient) error {
	if w.holdsGrant {
		return w.send(c, newResume(w.ref, w.name))
	}
	w.requestNum = 0
	return w.send(c, newHello(testLaunch, w.machine, w.name))
}

func (w *fakeWrapper) requestGrant(c *testClient) error {
	w.requestNum++
	return w.send(c, &wire.Message{Type: wire.TypeStart, RequestNum: w.requestNum})
}

func (w *fakeWrapper) execute() {
	w.holdsGrant = true
	if other, loaded := w.executed.LoadOrStore(w.ref, w); loaded {
		w.t.Errorf("%v executed by %s and by %s", w.ref, other.(*fakeWrapper).name, w.name)
	}
	for range 40 + w.rng.IntN(200) {
		f := make([]byte, 1+w.rng.IntN(3000))
		for i := range f {
			f[i] = byte(w.rng.Uint32())
		}
		w.frames = append(w.frames, f)
		w.output = append(w.output, f...)
	}
	w.acked = 1
}

// sendFrom sends started, and then the frames from sequence number next, up to the window of 16.
func (w *fakeWrapper) sendFrom(c *testClient, next uint64) error {
	if next < w.acked {
		return fmt.Errorf("asked for %d, %d is acked", next, w.acked)
	}
	w.nextSeq = next
	if err := w.send(c, &wire.Message{Type: wire.TypeStarted}); err != nil {
		return err
	}
	return w.fillWindow(c)
}

func (w *fakeWrapper) fillWindow(c *testClient) error {
	resultSeq := uint64(len(w.frames) + 1)
	for ; w.nextSeq <= resultSeq && w.nextSeq < w.acked+16; w.nextSeq++ {
		if w.nextSeq == resultSeq {
			return w.send(c, &wire.Message{Type: wire.TypeResult, Seq: resultSeq, Cause: "exit"})
		}
		f := wire.Frame{Kind: wire.FrameOutput, Seq: w.nextSeq, Data: w.frames[w.nextSeq-1]}
		if c.ws.Write(context.Background(), websocket.MessageBinary, wire.AppendFrame(nil, &f)) != nil {
			return errSessionBroken
		}
	}
	return nil
}

func (w *fakeWrapper) handleAck(c *testClient, m *wire.Message) error {
	if committed := w.leader.nextSeq(w.ref); m.NextSeq > committed {
		return fmt.Errorf("%d acked, the record has %d", m.NextSeq, committed)
	}
	w.acked = max(w.acked, m.NextSeq)
	w.nextSeq = max(w.nextSeq, w.acked)
	w.ended = m.FinalCommitted
	if w.ended {
		return nil
	}
	return w.fillWindow(c)
}

func (w *fakeWrapper) send(c *testClient, m *wire.Message) error {
	b, err := wire.Encode(m)
	if err != nil {
		return err
	}
	if c.ws.Write(context.Background(), websocket.MessageText, b) != nil {
		return errSessionBroken
	}
	return nil
}
