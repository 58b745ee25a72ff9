package wsgateway

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/wire"
)

// FuzzSession sends arbitrary messages on a session that holds a grant. The gateway must not crash, leak, forward a gap
// or make an oversized Report call. The input is a series of messages, each preceded by a length byte whose top bit
// marks a binary frame.
func FuzzSession(f *testing.F) {
	encodeMessages := func(messages ...any) []byte {
		var b []byte
		for _, m := range messages {
			switch m := m.(type) {
			case string:
				b = append(append(b, byte(len(m))), m...)
			case wire.Frame:
				frame := wire.AppendFrame(nil, &m)
				b = append(append(b, 0x80|byte(len(frame))), frame...)
			}
		}
		return b
	}
	f.Add(encodeMessages(wire.Frame{Kind: wire.FrameOutput, Seq: 1, Data: []byte("x")},
		wire.Frame{Kind: wire.FrameOutput, Seq: 3, Data: []byte("y")}))
	f.Add(encodeMessages(wire.Frame{Kind: wire.FrameSkip, Seq: 1, SeqSpan: 7, SkippedBytes: 9},
		`{"type":"result","seq":8}`,
		`{"type":"beat","n":1}`))
	f.Add(encodeMessages(`{"type":"start","ask":2}`, `{"type":"started"}`, `{"type":"declined","code":254}`,
		`{"type":"locked"}`))
	f.Add(encodeMessages(
		`{"type":"resume","run":1,"run_num":7,"target":3,"secret":"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="}`,
		`{"type":"hello"}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		synctest.Test(t, func(t *testing.T) {
			gw := startGateway(t, newFakeLeaderWithTarget(t), nil)
			c := gw.dialWithGrant("a")
			for len(b) > 0 {
				kind, size := websocket.MessageText, min(int(b[0]&0x7f), len(b)-1)
				if b[0]&0x80 != 0 {
					kind = websocket.MessageBinary
				}
				if c.ws.Write(t.Context(), kind, b[1:1+size]) != nil {
					break
				}
				b = b[1+size:]
			}
			time.Sleep(time.Second)
			c.disconnect()
			time.Sleep(time.Minute)
			if s := gw.gateway.Stats(); s != (Stats{}) || gw.gateway.batcher.readyUpdates.Load() != 0 ||
				!gw.gateway.queueBudget.TryAcquire(gw.gateway.limits.QueuedBytes) {
				t.Fatalf("final stats = %+v, want all zero and the queue budget released", s)
			}
		})
	})
}
