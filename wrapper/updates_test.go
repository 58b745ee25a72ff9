package wrapper

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

func TestDelayedStartUpdateSaysHowOldItIs(t *testing.T) {
	s := &Session{now: time.Now()}
	run := &localRun{pid: 7, startedAt: s.now.Add(-time.Minute)}

	msg := s.nextStatusUpdate(&runConnectionState{run: run}).msg

	if msg.Type != wire.TypeStarted || msg.AtMillis != 60_000 {
		t.Errorf("update = %+v, want a start that is a minute old", msg)
	}
}
