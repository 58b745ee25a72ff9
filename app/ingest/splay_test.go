package ingest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
)

// A wrapper is told its machine's moment. One that doesn't know of such and asks at once is held off, but never for longer than it asks.
func TestStartsAreSpread(t *testing.T) {
	for _, splay := range []time.Duration{10 * time.Minute, 6 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			m, in := newLeader(t, nil)
			j := apptest.Job("j")
			j.Splay = splay
			m.Activate(j)
			m.Do(&fsm.StartRun{Request: saltpeter.StartRequest{Job: "j", Key: "k"}})
			m.Do(&fsm.SetTargets{Run: 1, Attempt: "1", Last: true, Machines: []string{"m"}})
			sight := saltpeter.WrapperInfo{Launch: m.Do(&fsm.LaunchBatch{Run: 1}).(fsm.BatchLaunched).Launch.ID, Machine: "m"}
			time.Sleep(time.Second)
			runs, err := in.Hello(t.Context(), sight)
			if want := j.Moment("m").Truncate(time.Millisecond) - time.Second; err != nil || runs[0].After.Truncate(time.Millisecond) != want || runs[0].StartWindow != runs[0].After+time.Minute {
				t.Fatalf("%+v, %v, want %s", runs, err, want)
			}
			ask := saltpeter.GrantRequest{Sight: sight, Ref: saltpeter.TargetRef{Run: 1}, Nonce: saltpeter.Nonce{1}, Ask: 1}
			early, err := in.Start(t.Context(), ask)
			if err != nil || early.Granted || early.After <= 0 || early.After > min(runs[0].After, patience) {
				t.Fatalf("%+v, %v", early, err)
			}
			time.Sleep(early.After + time.Millisecond)
			if got, err := in.Start(t.Context(), ask); err != nil || !got.Granted {
				t.Errorf("at its moment: %+v, %v", got, err)
			}
		})
	}
}
