package rig

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/wire"
)

// bareStandbyRole is the role of a bare server for standby wrappers. It grants every start at once, and it verifies and
// stores nothing. The delay that remains is the cost of the connections and of the wrappers.
type bareStandbyRole struct{ bareServer }

func (b *bareStandbyRole) setUp(json.RawMessage, emitFunc) (any, error) {
	return b.serve(func(ws *websocket.Conn) {
		ctx := context.Background()
		err := sendBareMessage(ctx, ws, &wire.Message{
			Type: wire.TypeChallenge, Versions: []int{wire.Version}, AcceptsStandby: true, LeaderAge: new(int64),
		})
		for err == nil {
			err = answerStandbyMessage(ctx, ws)
		}
	})
}

// answerStandbyMessage reads one message from a standby wrapper, and sends the response if it needs one.
func answerStandbyMessage(ctx context.Context, ws *websocket.Conn) error {
	_, data, err := ws.Read(ctx)
	if err != nil {
		return err
	}
	request, err := wire.Decode(data)
	if err != nil {
		return err
	}
	response := &wire.Message{Run: request.Run, RequestNum: request.RequestNum}
	switch request.Type {
	case wire.TypeStandby:
		response.Type = wire.TypeRuns
	case wire.TypeBeat:
		response.Type = wire.TypeBeat
		response.LeaderAge = new(int64)
	case wire.TypeStart:
		response.Type = wire.TypeGrant
		response.Spec = &model.CommandSpec{Job: "all", Run: fmt.Sprint("all_", request.RunNum), Command: "true"}
	case wire.TypeResult:
		response.Type = wire.TypeAck
		response.FinalCommitted = true
	default:
		return nil
	}
	return sendBareMessage(ctx, ws, response)
}

func sendBareMessage(ctx context.Context, ws *websocket.Conn, m *wire.Message) error {
	data, err := wire.Encode(m)
	if err != nil {
		return err
	}
	return ws.Write(ctx, websocket.MessageText, data)
}

// launchEverySecond sends a launch to every connected wrapper at the beginning of each of the next seconds.
func (b *bareStandbyRole) launchEverySecond(seconds int) (any, error) {
	ctx := context.Background()
	b.connMu.Lock()
	conns := slices.Collect(maps.Keys(b.conns))
	b.connMu.Unlock()
	firstTick := time.Now().Unix() + 1
	for tick := firstTick; tick < firstTick+int64(seconds); tick++ {
		sleep.For(ctx, time.Until(time.Unix(tick, 0)))
		run := wire.RunAssignment{RunNum: uint64(tick), AllowOverlap: true, StartWindowMS: 60_000}
		launch := &wire.Message{Type: wire.TypeLaunch, Runs: []wire.RunAssignment{run}}
		for _, ws := range conns {
			if err := sendBareMessage(ctx, ws, launch); err != nil {
				return nil, err
			}
		}
	}
	return nil, nil //nolint:nilnil // the request has no result
}

func (b *bareStandbyRole) handlers() map[string]handler {
	handlers := commonHandlers()
	handlers["launch"] = withArg(b.launchEverySecond)
	return handlers
}

func (b *bareStandbyRole) tearDown() error { return b.close() }
