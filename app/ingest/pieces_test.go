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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/apptest"
)

// A machine that sends small pieces without end gets them committed at a pace, and loses nothing.
func TestSmallPiecesAreHeldToAPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, in := newLeader(t, nil)
		m.Activate(apptest.Job("j"))
		ref := m.Grant("j")
		send := func() (next uint64, later bool) {
			v, _ := m.View().Target(ref)
			var words []saltpeter.Update
			for i := range uint64(64) {
				words = append(words, saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: v.NextSeq + i, Data: []byte("x")})
			}
			words = append(words, saltpeter.Update{Kind: saltpeter.UpdateRemark, Text: "told once"})
			got, err := in.Report(t.Context(), []saltpeter.Report{{Ref: ref, Nonce: saltpeter.Nonce{1}, Updates: words}})
			if err != nil {
				t.Fatal(err)
			}
			return got[0].Next, got[0].Later
		}
		next, later := uint64(1), false
		for !later {
			next, later = send()
		}
		if next != freePieces+pieceBurst+1 {
			t.Errorf("%d pieces at once", next-1)
		}
		if got, _ := m.View().Target(ref); got.Text != "told once" {
			t.Errorf("the remark behind them was left out: %q", got.Text)
		}
		time.Sleep(time.Second)
		if again, _ := send(); again != next+uint64(time.Second/pieceEvery) {
			t.Errorf("%d pieces in a second", again-next)
		}
	})
}

// The most that an honest wrapper sends passes at once: ten pieces a second for an hour, and then large ones as fast as they come.
func TestHonestOutputIsNotHeldUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, in := newLeader(t, nil)
		job := apptest.Job("j")
		job.OutputLimit = 8 << 20
		m.Activate(job)
		ref := m.Grant("j")
		seq := uint64(1)
		say := func(data []byte) {
			got, err := in.Report(t.Context(), []saltpeter.Report{{Ref: ref, Nonce: saltpeter.Nonce{1}, Updates: []saltpeter.Update{{Kind: saltpeter.UpdateOutput, Seq: seq, Data: data}}}})
			if seq++; err != nil || got[0].Later || got[0].Next != seq {
				t.Fatalf("piece %d: %+v, %v", seq-1, got, err)
			}
		}
		for range 10 * 600 {
			say([]byte("."))
			time.Sleep(100 * time.Millisecond)
		}
		for range 300 {
			say(make([]byte, 32<<10))
		}
	})
}

// What is beyond the bytes that are stored does not go into the log.
func TestBytesThatAreNotStoredAreNotCommitted(t *testing.T) {
	m, in := newLeader(t, nil)
	job := apptest.Job("j")
	job.OutputLimit = 100
	m.Activate(job)
	rep := saltpeter.Report{Ref: m.Grant("j"), Nonce: saltpeter.Nonce{1}, Updates: []saltpeter.Update{
		{Kind: saltpeter.UpdateOutput, Seq: 1, Data: bytes.Repeat([]byte("a"), 250)}, {Kind: saltpeter.UpdateOutput, Seq: 2, Data: bytes.Repeat([]byte("b"), 60_000)},
		{Kind: saltpeter.UpdateOutput, Seq: 3, Data: []byte("c")}}}
	for i, w := range in.admit(m.View(), &rep).updates {
		if len(w.Data) > 250 || len(w.Data) == 0 && w.Skipped != 60_000 || w.Seq != rep.Updates[i].Seq {
			t.Errorf("update %d: %d bytes, %d left out", i, len(w.Data), w.Skipped)
		}
	}
	if got, err := in.Report(t.Context(), []saltpeter.Report{rep}); err != nil || got[0].Next != 4 {
		t.Fatalf("%+v, %v", got, err)
	}
	if got, _ := m.View().Target(rep.Ref); got.Stored != 251 || got.LeftOut != 60_000 {
		t.Errorf("%d bytes are stored, %d left out", got.Stored, got.LeftOut)
	}
}

// nobody is told of signs of life.
type nobody struct{}

func (nobody) Contact(saltpeter.TargetRef)     {}
func (nobody) Doubts(saltpeter.TargetRef) bool { return false }

// Asks that change nothing share ten barriers a second, and get no entry of their own.
func TestAsksInVainShareBarriers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newLeader(t, nil)
		m.Activate(apptest.Job("j"))
		ref := m.Grant("j")
		var barriers atomic.Int32
		_, in := newLeader(t, nil)
		in.o.State, in.o.Committer, in.o.Scheduler = m.Store, nil, nobody{} // an entry would be a panic
		in.together = SharedBarrier(func(context.Context) error { barriers.Add(1); return nil })
		target, _ := m.View().Target(ref)
		sight := saltpeter.WrapperInfo{Launch: target.Launch, Machine: "m", BootID: "b"}
		began := time.Now()
		for range 20 {
			var group sync.WaitGroup
			for range 50 {
				group.Go(func() {
					if a, err := in.Start(t.Context(), saltpeter.GrantRequest{Sight: sight, Ref: ref, Nonce: saltpeter.Nonce{2}, Ask: 1}); err != nil || a.Granted || a.Refusal == "" {
						t.Errorf("a second wrapper: %+v, %v", a, err)
					}
					if a, err := in.Start(t.Context(), saltpeter.GrantRequest{Sight: sight, Ref: ref, Nonce: saltpeter.Nonce{1}, Ask: 2}); err != nil || !a.Granted || a.Spec == nil {
						t.Errorf("the winner again: %+v, %v", a, err)
					}
					if _, err := in.RefuseLock(t.Context(), saltpeter.LockRefusal{Sight: sight, Ref: ref}); err != nil {
						t.Errorf("a lock after the grant: %v", err)
					}
					if a, err := in.Resume(t.Context(), saltpeter.ResumeRequest{Ref: ref, Nonce: saltpeter.Nonce{3}}); err != nil || a.Winner {
						t.Errorf("a stranger resumes: %+v, %v", a, err)
					}
				})
			}
			group.Wait()
		}
		if n, most := barriers.Load(), int32(time.Since(began)/togetherEvery)+1; n > most {
			t.Errorf("%d barriers in %s", n, time.Since(began))
		}
	})
}

func TestTogetherTellsEverybodyWhatFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken := errors.New("no leader")
		wait := SharedBarrier(func(context.Context) error { time.Sleep(time.Second); return broken })
		var group sync.WaitGroup
		for range 10 {
			group.Go(func() {
				if err := wait(t.Context()); !errors.Is(err, broken) {
					t.Error(err)
				}
			})
		}
		group.Wait()
		impatient, cancel := context.WithCancel(t.Context())
		for range 2 { // one that begins at once, and one that has to wait for its turn
			group.Go(func() { _ = wait(t.Context()) })
			synctest.Wait()
		}
		group.Go(func() {
			if err := wait(impatient); !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		})
		synctest.Wait()
		cancel()
		group.Wait()
	})
}

// A barrier that is under way says nothing to who comes meanwhile.
func TestWhoComesLateGetsTheNextBarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var begun atomic.Int32
		wait := SharedBarrier(func(context.Context) error { begun.Add(1); time.Sleep(time.Second); return nil })
		go func() { _ = wait(t.Context()) }()
		synctest.Wait()
		time.Sleep(500 * time.Millisecond)
		if err := wait(t.Context()); err != nil || begun.Load() != 2 {
			t.Errorf("%d barriers, %v", begun.Load(), err)
		}
	})
}
