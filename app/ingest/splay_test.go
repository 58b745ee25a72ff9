package ingest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// Hello returns the machine's splay delay. A wrapper that requests a grant immediately must wait just as long.
func TestSplayDelaysGrant(t *testing.T) {
	for _, splay := range []time.Duration{10 * time.Minute, 6 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			store, leader := newTestLeader(t, nil)
			job := apptest.NewJob("j")
			job.Splay = splay
			store.Activate(job)
			store.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}})
			store.MustApply(&fsm.SetTargets{Run: 1, ListID: "1", Last: true, Machines: []string{"m"}})
			info := model.WrapperInfo{
				Launch: store.MustApply(&fsm.LaunchBatch{Run: 1}).(fsm.BatchLaunched).Launch.ID, Machine: "m",
			}
			time.Sleep(time.Second)
			runs, err := leader.Hello(t.Context(), info)
			want := job.SplayDelay("m").Truncate(time.Millisecond) - time.Second
			if err != nil || runs[0].StartDelay.Truncate(time.Millisecond) != want ||
				runs[0].StartWindow != runs[0].StartDelay+time.Minute+maxQueueTime {
				t.Fatalf("runs = %+v, %v, want a delay of %s and a start window after it", runs, err, want)
			}
			req := model.GrantRequest{
				Wrapper: info, Ref: model.TargetRef{Run: 1}, Nonce: model.Nonce{1}, RequestNum: 1,
			}
			early, err := leader.Start(t.Context(), req)
			if err != nil || early.Granted || early.RetryAfter != runs[0].StartDelay {
				t.Fatalf("early Start = %+v, %v, want no grant and the same delay", early, err)
			}
			time.Sleep(early.RetryAfter + time.Millisecond)
			if got, err := leader.Start(t.Context(), req); err != nil || !got.Granted {
				t.Errorf("Start after the delay = %+v, %v, want a grant", got, err)
			}
		})
	}
}
