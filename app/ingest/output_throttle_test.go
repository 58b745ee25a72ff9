package ingest

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/internal/model"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

// An endless stream of small chunks is committed at the limited rate, and no chunk is lost.
func TestReportThrottlesSmallChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, leader := newTestLeader(t, nil)
		store.Activate(apptest.NewJob("j"))
		ref := store.StartGrantedRun("j")
		send := func() (next uint64, later bool) {
			target, _ := store.View().Target(ref)
			var updates []model.Update
			for i := range uint64(64) {
				updates = append(updates, model.Update{
					Kind: model.UpdateOutput, Seq: target.NextSeq + i, Data: []byte("x"),
				})
			}
			updates = append(updates, model.Update{Kind: model.UpdateRemark, Text: "told once"})
			got, err := leader.Report(t.Context(), []model.Report{
				{Ref: ref, Nonce: model.Nonce{1}, Updates: updates},
			})
			if err != nil {
				t.Fatal(err)
			}
			return got[0].NextSeq, got[0].RetryLater
		}
		next, later := uint64(1), false
		for !later {
			next, later = send()
		}
		if next != chunksExemptFromLimit+chunkBurst+1 {
			t.Errorf("accepted %d chunks before throttling, want the exempt ones plus the burst", next-1)
		}
		if got, _ := store.View().Target(ref); got.Text != "told once" {
			t.Errorf("text = %q, want the remark sent after the throttled chunks", got.Text)
		}
		time.Sleep(time.Second)
		if nextAfterPause, _ := send(); nextAfterPause != next+uint64(time.Second/chunkInterval) {
			t.Errorf("accepted %d chunks after 1s, want one per chunkInterval", nextAfterPause-next)
		}
	})
}

// A correct wrapper is never throttled, even at its fastest: ten small chunks per second for ten minutes, followed by
// large chunks without a pause.
func TestReportDoesNotThrottleNormalOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, leader := newTestLeader(t, nil)
		job := apptest.NewJob("j")
		job.OutputLimit = 8 << 20
		store.Activate(job)
		ref := store.StartGrantedRun("j")
		seq := uint64(1)
		sendOutput := func(data []byte) {
			updates := []model.Update{{Kind: model.UpdateOutput, Seq: seq, Data: data}}
			got, err := leader.Report(t.Context(), []model.Report{
				{Ref: ref, Nonce: model.Nonce{1}, Updates: updates},
			})
			seq++
			if err != nil || got[0].RetryLater || got[0].NextSeq != seq {
				t.Fatalf("chunk %d: response = %+v, %v, want it accepted", seq-1, got, err)
			}
		}
		for range 10 * 600 {
			sendOutput([]byte("."))
			time.Sleep(100 * time.Millisecond)
		}
		for range 300 {
			sendOutput(make([]byte, 32<<10))
		}
	})
}

// Output beyond the storage limit is not written to the Raft log.
func TestReportSkipsOutputBeyondStorageLimit(t *testing.T) {
	store, leader := newTestLeader(t, nil)
	job := apptest.NewJob("j")
	job.OutputLimit = 100
	store.Activate(job)
	report := model.Report{Ref: store.StartGrantedRun("j"), Nonce: model.Nonce{1}, Updates: []model.Update{
		{Kind: model.UpdateOutput, Seq: 1, Data: bytes.Repeat([]byte("a"), 250)},
		{Kind: model.UpdateOutput, Seq: 2, Data: bytes.Repeat([]byte("b"), 60_000)},
		{Kind: model.UpdateOutput, Seq: 3, Data: []byte("c")}}}
	for i, update := range leader.throttleReport(store.View(), &report).updates {
		if len(update.Data) > 250 || (len(update.Data) == 0 && update.SkippedBytes != 60_000) ||
			update.Seq != report.Updates[i].Seq {
			t.Errorf("update %d: %d bytes, %d skipped, want the same Seq and only the excess skipped",
				i, len(update.Data), update.SkippedBytes)
		}
	}
	if got, err := leader.Report(t.Context(), []model.Report{report}); err != nil || got[0].NextSeq != 4 {
		t.Fatalf("Report = %+v, %v, want Next 4", got, err)
	}
	if got, _ := store.View().Target(report.Ref); got.StoredBytes != 251 || got.LeftOutBytes != 60_000 {
		t.Errorf("%d bytes stored, %d left out, want 251 and 60000", got.StoredBytes, got.LeftOutBytes)
	}
}

// nopScheduler is a Scheduler that does nothing.
type nopScheduler struct{}

func (nopScheduler) RecordContact(model.TargetRef)       {}
func (nopScheduler) SuspectsReboot(model.TargetRef) bool { return false }

// Requests that change nothing share at most ten barriers per second, and get no log entries of their own.
func TestNoOpRequestsShareBarriers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, _ := newTestLeader(t, nil)
		store.Activate(apptest.NewJob("j"))
		ref := store.StartGrantedRun("j")
		var barriers atomic.Int32
		_, leader := newTestLeader(t, nil)
		// With a nil Committer, any attempt to propose an entry panics.
		leader.options.State = store.Store
		leader.options.Committer = nil
		leader.options.Scheduler = nopScheduler{}
		leader.sharedBarrier = SharedBarrier(func(context.Context) error { barriers.Add(1); return nil })
		target, _ := store.View().Target(ref)
		info := model.WrapperInfo{Launch: target.Launch, Machine: "m", BootID: "b"}
		start := time.Now()
		for range 20 {
			var wg sync.WaitGroup
			for range 50 {
				wg.Go(func() {
					req := model.GrantRequest{Wrapper: info, Ref: ref, Nonce: model.Nonce{2}, RequestNum: 1}
					resp, err := leader.Start(t.Context(), req)
					if err != nil || resp.Granted || resp.Refusal == "" {
						t.Errorf("Start by a second wrapper = %+v, %v, want a refusal", resp, err)
					}
					req = model.GrantRequest{Wrapper: info, Ref: ref, Nonce: model.Nonce{1}, RequestNum: 2}
					resp, err = leader.Start(t.Context(), req)
					if err != nil || !resp.Granted || resp.Spec == nil {
						t.Errorf("repeated Start by the winner = %+v, %v, want a grant with a spec", resp, err)
					}
					_, err = leader.RefuseLock(t.Context(), model.LockRefusal{Wrapper: info, Ref: ref})
					if err != nil {
						t.Errorf("RefuseLock after the grant = %v, want nil", err)
					}
					resumed, err := leader.Resume(t.Context(),
						model.ResumeRequest{Ref: ref, Nonce: model.Nonce{3}})
					if err != nil || resumed.HoldsGrant {
						t.Errorf("Resume by another wrapper = %+v, %v, want it not to be the winner", resumed, err)
					}
				})
			}
			wg.Wait()
		}
		if n, limit := barriers.Load(), int32(time.Since(start)/minBarrierInterval)+1; n > limit {
			t.Errorf("got %d barriers in %s, want at most one per minBarrierInterval", n, time.Since(start))
		}
	})
}

func TestSharedBarrierReturnsErrorToAllCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		barrierErr := errors.New("no leader")
		wait := SharedBarrier(func(context.Context) error { time.Sleep(time.Second); return barrierErr })
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() {
				if err := wait(t.Context()); !errors.Is(err, barrierErr) {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		cancelableCtx, cancel := context.WithCancel(t.Context())
		for range 2 { // the first round starts at once, and the second has to wait
			wg.Go(func() { _ = wait(t.Context()) })
			synctest.Wait()
		}
		wg.Go(func() {
			if err := wait(cancelableCtx); !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		})
		synctest.Wait()
		cancel()
		wg.Wait()
	})
}

// A caller cannot rely on a barrier that started before its call, so it must wait for the next one.
func TestSharedBarrierLateCallerGetsNextRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		wait := SharedBarrier(func(context.Context) error { calls.Add(1); time.Sleep(time.Second); return nil })
		go func() { _ = wait(t.Context()) }()
		synctest.Wait()
		time.Sleep(500 * time.Millisecond)
		if err := wait(t.Context()); err != nil || calls.Load() != 2 {
			t.Errorf("got %d barriers, error %v, want 2", calls.Load(), err)
		}
	})
}
