package wsgateway

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

func TestAckOnlyAfterCommit(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		commit := make(chan struct{})
		c := startGateway(t, leader, nil).dialWithGrant("a")
		leader.setBeforeCommit(func() { <-commit })
		c.sendOutput(1, "one")
		time.Sleep(time.Second)
		c.expectNoMessage()
		leader.setFault(func(string) (bool, bool) { return true, false }) // commit, but lose the response
		mustSignal(t, commit)
		time.Sleep(time.Second)
		c.expectNoMessage()
		leader.setFault(nil)
		mustSignal(t, commit)
		c.expectAck(2)
		if got := leader.targets[testRef].data.String(); got != "one" {
			t.Fatalf("recorded output = %q, want \"one\"", got)
		}
	})
}

// If the leader accepts fewer updates than were sent, the ack covers only the accepted ones.
func TestAckFollowsLeaderResponse(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		leader.withTarget(testRef, func(target *fakeTarget) { target.seqLimit = 2 })
		c := startGateway(t, leader, nil).dialWithGrant("a")
		commit := make(chan struct{})
		leader.setBeforeCommit(func() { <-commit })
		c.sendOutput(1, "one")
		c.sendOutput(2, "two")
		time.Sleep(time.Second)
		c.sendOutput(3, "three") // stays pending, and would leave a gap if it were forwarded
		synctest.Wait()
		close(commit)
		if m := c.expectMessage(wire.TypeExpect); m.NextSeq != 2 {
			t.Fatalf("expect message = %+v, want Next 2", m)
		}
		if m := c.expectMessage(wire.TypeAck); m.NextSeq != 2 {
			t.Fatalf("ack = %+v, want Next 2", m)
		}
		time.Sleep(time.Second)
		c.expectNoMessage()
		leader.withTarget(testRef, func(target *fakeTarget) { target.seqLimit = 0 })
		c.sendOutput(2, "two")
		c.sendOutput(3, "three")
		c.expectAck(4)
	})
}

// When the leader defers output for lack of space, the gateway requests it again at the next heartbeat, not
// immediately.
func TestDeferredOutputIsRequestedAtHeartbeat(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		leader.setAllowGaps(true) // the leader accepts only part of each report
		leader.withTarget(testRef, func(target *fakeTarget) { target.seqLimit, target.deferOutput = 2, true })
		c := startGateway(t, leader, nil).dialWithGrant("a")
		for seq := uint64(1); seq <= 3; seq++ {
			c.sendOutput(seq, fmt.Sprint(seq))
		}
		c.expectAck(2)
		c.sendOutput(4, "4") // simulates a frame that was already in transit
		time.Sleep(time.Second)
		c.expectNoMessage()
		for _, hasSpace := range []bool{false, true} {
			if hasSpace {
				leader.withTarget(testRef, func(target *fakeTarget) { target.seqLimit, target.deferOutput = 0, false })
			}
			time.Sleep(deferredOutputDelay)
			c.send(&wire.Message{Type: wire.TypeBeat, BeatNum: 1})
			if m := c.expectMessage(wire.TypeExpect); m.NextSeq != 2 {
				t.Fatalf("expect message = %+v, want Next 2", m)
			}
			c.expectMessage(wire.TypeBeat)
			c.sendOutput(2, "2")
			if !hasSpace {
				c.expectAck(2)
			}
		}
		c.sendOutput(3, "3")
		c.expectAck(4)
	})
}

// A wrapper sends unnumbered updates only once, so they must be forwarded even if they are queued behind deferred
// output.
func TestRemarkIsForwardedAfterDeferredOutput(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		leader.withTarget(testRef, func(target *fakeTarget) { target.seqLimit, target.deferOutput = 1, true })
		c := startGateway(t, leader, nil).dialWithGrant("a")
		commit := make(chan struct{})
		leader.setBeforeCommit(func() { <-commit })
		c.sendOutput(1, "1")
		time.Sleep(time.Second)
		c.sendOutput(2, "2")
		c.send(&wire.Message{Type: wire.TypeRemark, Text: "slow disk"})
		synctest.Wait()
		close(commit)
		time.Sleep(time.Second)
		leader.withTarget(testRef, func(target *fakeTarget) {
			if len(target.remarks) != 1 || target.next != 1 {
				t.Errorf("target = %+v, want one remark and next = 1", target)
			}
		})
	})
}

// The replicated state may be ahead of this session, because an earlier session sent more updates.
func TestAckBeyondSentUpdates(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		c := startGateway(t, leader, nil).dialWithGrant("a")
		leader.withTarget(testRef, func(target *fakeTarget) { target.next = 5 })
		c.sendOutput(1, "1")
		c.expectAck(5)
		c.sendOutput(5, "5")
		c.expectAck(6)
	})
}

// A resume on the session that already holds the grant restarts at the replicated state's sequence number. The updates
// that were pending before the resume are not forwarded.
func TestResumeDropsPendingUpdates(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		gw := startGateway(t, leader, nil)
		c := gw.dialWithGrant("a")
		c.sendOutput(1, "1")
		c.expectAck(2)
		leader.setFault(func(op string) (bool, bool) { return op != "report", op != "report" })
		c.sendOutput(2, "2")
		time.Sleep(10 * time.Second)
		leader.withTarget(testRef, func(target *fakeTarget) { target.next = 1; target.data.Reset() })
		c.send(newResume(testRef, "a"))
		if m := c.expectMessage(wire.TypeResumed); m.NextSeq != 1 {
			t.Fatalf("resumed = %+v, want Next 1", m)
		}
		leader.setFault(nil)
		time.Sleep(time.Second)
		c.sendOutput(1, "1")
		c.sendOutput(2, "2")
		c.expectAck(3)
		if got := leader.targets[testRef].data.String(); got != "12" {
			t.Fatalf("recorded output = %q, want \"12\"", got)
		}
	})
}

func TestGapIsNotForwarded(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		c := startGateway(t, leader, nil).dialWithGrant("a")
		c.sendOutput(1, "1")
		c.expectAck(2)
		c.sendOutput(3, "3")
		if m := c.expectMessage(wire.TypeExpect); m.NextSeq != 2 {
			t.Fatalf("expect message = %+v, want Next 2", m)
		}
		c.sendOutput(4, "4") // simulates a frame that was already in transit
		c.send(&wire.Message{Type: wire.TypeResult, Seq: 5})
		c.expectNoMessage()
		c.send(&wire.Message{Type: wire.TypeBeat, BeatNum: 1}) // a heartbeat makes the gateway repeat the expect
		c.expectMessage(wire.TypeExpect)
		c.expectMessage(wire.TypeBeat)
		for seq := uint64(2); seq <= 4; seq++ {
			c.sendOutput(seq, fmt.Sprint(seq))
		}
		c.expectAck(5)
		if target := leader.targets[testRef]; target.data.String() != "1234" || target.done {
			t.Fatalf("target = %+v, want output \"1234\" and not done", target)
		}
	})
}

func TestDuplicateUpdateIsAckedAgain(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		c := startGateway(t, leader, nil).dialWithGrant("a")
		c.sendOutput(1, "1")
		c.sendOutput(2, "2")
		c.expectAck(3)
		c.sendOutput(1, "1")
		c.expectAck(3)
		if got := leader.targets[testRef].data.String(); got != "12" {
			t.Fatalf("recorded output = %q, want \"12\"", got)
		}
	})
}

func TestSkipOverlappingCommittedUpdates(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		c := startGateway(t, leader, nil).dialWithGrant("a")
		c.sendOutput(1, "1")
		c.sendOutput(2, "2")
		c.expectAck(3)
		c.sendFrame(wire.Frame{Kind: wire.FrameSkip, Seq: 2, SeqSpan: 4, SkippedBytes: 10})
		if m := c.expectMessage(wire.TypeExpect); m.NextSeq != 3 {
			t.Fatalf("expect message = %+v, want Next 3", m)
		}
		c.sendFrame(wire.Frame{Kind: wire.FrameSkip, Seq: 3, SeqSpan: 3, SkippedBytes: 10})
		c.expectAck(6)
	})
}

// After a backup is restored, the replicated state expects an earlier sequence number. The gateway requests that
// number, and the wrapper responds with a skip frame.
func TestExpectAfterStateRollback(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		c := startGateway(t, leader, nil).dialWithGrant("a")
		c.sendOutput(1, "1")
		c.sendOutput(2, "2")
		c.expectAck(3)
		leader.withTarget(testRef, func(target *fakeTarget) { target.next = 1; target.data.Reset() })
		leader.setAllowGaps(true)
		c.sendOutput(3, "3")
		if m := c.expectMessage(wire.TypeExpect); m.NextSeq != 1 {
			t.Fatalf("expect message = %+v, want Next 1", m)
		}
		c.expectMessage(wire.TypeAck)
		leader.setAllowGaps(false)
		c.sendFrame(wire.Frame{Kind: wire.FrameSkip, Seq: 1, SeqSpan: 2, SkippedBytes: 2})
		c.sendOutput(3, "3")
		c.expectAck(4)
		if target := leader.targets[testRef]; target.data.String() != "3" || target.skipped != 2 {
			t.Fatalf("target = %+v, want output \"3\" and 2 skipped bytes", target)
		}
	})
}

func TestUpdatesForUnknownRunAreRejected(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		c := startGateway(t, leader, nil).dialWithGrant("a")
		leader.withTarget(testRef, func(target *fakeTarget) { target.deleted = true })
		c.sendOutput(1, "1")
		if m := c.expectMessage(wire.TypeRefused); m.Final || m.Text != "unknown run" {
			t.Fatalf("rejection = %+v, want a non-final \"unknown run\"", m)
		}
		c.sendOutput(2, "2") // a frame that was already in transit is not a violation
		c.expectNoMessage()
		c.send(&wire.Message{Type: wire.TypeBeat})
		c.expectMessage(wire.TypeBeat)
		time.Sleep(time.Second)
		if leader.heartbeatCount(testRef) != 0 {
			t.Fatal("a session with rejected updates was counted as a heartbeat for the target")
		}
		c.send(newResume(testRef, "a"))
		if m := c.expectMessage(wire.TypeResumed); m.State != "unknown" {
			t.Fatalf("resumed = %+v, want state unknown", m)
		}
	})
}

func TestMismatchedResponsesAreNotAcked(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		mismatching := &mismatchingLeader{fakeLeader: leader, mismatch: true}
		c := startGateway(t, mismatching, nil).dialWithGrant("a")
		c.sendOutput(1, "1")
		time.Sleep(time.Second)
		c.expectNoMessage()
		mismatching.setMismatch(false)
		c.expectAck(2)
	})
}

func TestUpdatesRequireGrant(t *testing.T) {
	for name, m := range map[string]*wire.Message{
		"started":     {Type: wire.TypeStarted},
		"result":      {Type: wire.TypeResult, Seq: 1},
		"remark":      {Type: wire.TypeRemark, Text: "x"},
		"soft":        {Type: wire.TypeSoftTimeout},
		"another run": {Type: wire.TypeStarted, Run: 1},
		"far run":     {Type: wire.TypeStarted, Run: 1 << 40},
		"challenge":   {Type: wire.TypeChallenge},
		"unknown":     {Type: "dance"},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				leader := newFakeLeaderWithTarget(t)
				c := startGateway(t, leader, nil).mustDial()
				c.send(newHello(testLaunch, "web-1", "a"))
				c.expectMessage(wire.TypeRuns)
				c.send(m)
				c.expectClosed(websocket.StatusPolicyViolation)
				if leader.callCount("report") != 0 {
					t.Fatal("an update without a grant reached the leader")
				}
			})
		})
	}
	t.Run("declined by a stranger", func(t *testing.T) {
		runInBubble(t, func(t *testing.T) {
			c := startGateway(t, newFakeLeaderWithTarget(t), nil).mustDial()
			c.send(&wire.Message{Type: wire.TypeDeclined})
			c.expectClosed(websocket.StatusPolicyViolation)
		})
	})
}

func TestMalformedMessageClosesSession(t *testing.T) {
	for name, tc := range map[string]struct {
		kind    websocket.MessageType
		payload []byte
		code    websocket.StatusCode
	}{
		"not JSON":    {websocket.MessageText, []byte("{"), websocket.StatusInvalidFramePayloadData},
		"no type":     {websocket.MessageText, []byte("{}"), websocket.StatusInvalidFramePayloadData},
		"empty frame": {websocket.MessageBinary, nil, websocket.StatusInvalidFramePayloadData},
		"frame kind":  {websocket.MessageBinary, []byte{9, 0, 1, 0}, websocket.StatusInvalidFramePayloadData},
		"number too big": {websocket.MessageBinary,
			wire.AppendFrame(nil, &wire.Frame{Kind: wire.FrameOutput, Seq: model.MaxSeq + 1}),
			websocket.StatusInvalidFramePayloadData},
		"covers too much": {websocket.MessageBinary,
			wire.AppendFrame(nil, &wire.Frame{Kind: wire.FrameSkip, Seq: 1, SeqSpan: model.MaxSkipSpan + 1}),
			websocket.StatusInvalidFramePayloadData},
		"code": {websocket.MessageText, []byte(`{"type":"result","seq":1,"code":256}`),
			websocket.StatusInvalidFramePayloadData},
		"cause": {websocket.MessageText, []byte(`{"type":"result","seq":1,"cause":"boredom"}`),
			websocket.StatusInvalidFramePayloadData},
		"result's number": {websocket.MessageText, []byte(`{"type":"result"}`),
			websocket.StatusInvalidFramePayloadData},
		"long text": {websocket.MessageText,
			[]byte(`{"type":"remark","text":"` + strings.Repeat("x", maxTextLen+1) + `"}`),
			websocket.StatusInvalidFramePayloadData},
		"too big": {websocket.MessageBinary, make([]byte, wire.MaxBytesToGateway+1), websocket.StatusMessageTooBig},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				leader := newFakeLeaderWithTarget(t)
				c := startGateway(t, leader, nil).dialWithGrant("a")
				// The write may fail, because the gateway can close the connection before it completes.
				_ = c.ws.Write(t.Context(), tc.kind, tc.payload)
				c.expectClosed(tc.code)
				if leader.callCount("report") != 0 {
					t.Fatal("a malformed message reached the leader")
				}
			})
		})
	}
}

func TestUnauthenticatedMessageSizeLimit(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		c := startGateway(t, newFakeLeaderWithTarget(t), nil).mustDial()
		_ = c.ws.Write(t.Context(), websocket.MessageText, make([]byte, maxUnauthenticatedBytes+1))
		c.expectClosed(websocket.StatusMessageTooBig)
	})
}

// While a target has updates in a Report call, its later updates wait, even though a second call is available.
func TestOneReportCallPerTarget(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		c := startGateway(t, leader, nil).dialWithGrant("a")
		entered, release := make(chan struct{}), make(chan struct{})
		leader.setBeforeCommit(func() { entered <- struct{}{}; <-release })
		c.sendOutput(1, "1")
		waitForSignal(t, entered)
		c.sendOutput(2, "2")
		c.sendOutput(3, "3")
		time.Sleep(time.Second)
		select {
		case <-entered:
			t.Fatal("a second concurrent Report call was made for the same target")
		default:
		}
		mustSignal(t, release)
		waitForSignal(t, entered)
		mustSignal(t, release)
		c.expectAck(2)
		if a := c.expectMessage(wire.TypeAck); a.NextSeq != 4 {
			t.Fatalf("ack = %+v, want Next 4, covering both queued updates", a)
		}
	})
}
