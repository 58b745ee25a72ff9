package fsm

import (
	"bytes"
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// wonUnder gives a world with one target that nonce 1 has won, and the rules that a command begins.
func wonUnder(t *testing.T, rules Command) (*world, saltpeter.TargetRef) {
	w, ref := won(t)
	if rules != nil {
		mustDone(t, w.do(rules))
	}
	return w, ref
}

// onDisk gives the bytes of the world's segments of output.
func (w *world) onDisk() int64 { return w.m.Output().Usage().Total }

// However many pieces a machine sends, the store grows by a bounded number of bytes; all that was sent is counted.
func TestPiecesOfOutputAreBounded(t *testing.T) {
	pieces := map[string]func(seq uint64) saltpeter.Update{
		"what was left out": func(seq uint64) saltpeter.Update {
			return saltpeter.Update{Kind: saltpeter.UpdateSkip, Seq: seq, Skipped: 1, AtMillis: 1 << 63}
		},
		"a byte each": func(seq uint64) saltpeter.Update {
			return saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: seq, Data: []byte("x")}
		},
		"nothing each": func(seq uint64) saltpeter.Update { return saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: seq} },
	}
	for name, piece := range pieces {
		t.Run(name, func(t *testing.T) {
			w, ref := wonUnder(t, NewestRules())
			job := w.m.state.definition(w.run(ref.Run).Digest).job
			const sent = 5000
			before, words := w.onDisk(), make([]saltpeter.Update, sent)
			for i := range words {
				words[i] = piece(uint64(i) + 1)
			}
			ans := w.say(ref, 1, words...)
			got := w.target(ref)
			one := piece(1)
			if size := one.Skipped + uint64(len(one.Data)); ans.Next != sent+1 || got.Stored+got.LeftOut != sent*size {
				t.Errorf("%d pieces of %d bytes: next %d, %d stored, %d left out", sent, size, ans.Next, got.Stored, got.LeftOut)
			}
			if grown, most := w.onDisk()-before, int64(maxStoredChunks(job)*45+MostStored(job)); grown > most {
				t.Errorf("the store grew by %d bytes, more than %d", grown, most)
			}
			if r := w.m.state.mutRun(ref.Run); int64(r.outputSize()) != w.onDisk()-before {
				t.Errorf("%d bytes are counted of %d on disk", r.outputSize(), w.onDisk()-before)
			}
			if ans := w.say(ref, 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: sent + 1}); !ans.Done {
				t.Errorf("the result is not taken: %+v", ans)
			}
		})
	}
}

// The most pieces that an honest wrapper can make are all stored: a byte each, of one and a half limits.
func TestHonestPiecesAreStored(t *testing.T) {
	w, job := newWorld(t), testJob("j")
	mustDone(t, w.do(NewestRules()))
	job.OutputLimit = 4000
	w.config(saltpeter.DefaultSettings(), job)
	_, l := w.running("j", t0+1, "m")
	w.ask(l, 0, 1)
	ref := refOf(l, 0)
	for seq := uint64(1); seq <= uint64(job.OutputLimit)*3/2; seq++ {
		w.say(ref, 1, saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: seq, Data: []byte("x")})
	}
	if got := w.target(ref); got.LeftOut != 0 || got.Stored != uint64(job.OutputLimit)*3/2 {
		t.Errorf("%+v", got)
	}
}

// What pieces take counts for output_total, and goes with their run. Before the rules it does not, on any node.
func TestPiecesCountForTheTotal(t *testing.T) {
	for name, rules := range map[string]Command{"before": &Rules1{}, "after": &Rules2{}} {
		t.Run(name, func(t *testing.T) {
			w, ref := wonUnder(t, rules)
			w.say(ref, 1, saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: 1, Data: []byte("x")}, saltpeter.Update{Kind: saltpeter.UpdateSkip, Seq: 2, Skipped: 7})
			r := w.m.state.mutRun(ref.Run)
			key := outKey(ref)
			want := 1 + uint64(outlog.Overhead(key, &outlog.Frame{Kind: outlog.Data, Seq: 1})+outlog.Overhead(key, &outlog.Frame{Kind: outlog.Skip, Seq: 2, Skipped: 7}))
			if !w.m.View().Follows(CodeRules2) {
				want = 1
			}
			if r.outputSize() != want || w.m.state.outputBytes != want {
				t.Errorf("%d bytes for the run, %d in all, want %d", r.outputSize(), w.m.state.outputBytes, want)
			}
			s, _, err := readSnapshot(bytes.NewReader(encodeState(t, w.m)), eagerPacking)
			if err != nil || s.outputBytes != want {
				t.Errorf("after a snapshot %d, want %d: %v", s.outputBytes, want, err)
			}
			w.say(ref, 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 3})
			(&applier{s: w.m.state, env: &Envelope{}, effects: (*storeEffects)(w.m)}).dropRun(w.m.state.mutRun(ref.Run))
			if w.m.state.outputBytes != 0 {
				t.Errorf("%d bytes are counted once the run is gone", w.m.state.outputBytes)
			}
		})
	}
}

// Settled answers as the entry would, and leaves to the entry what changes something.
func TestSettledAnswersAsTheEntry(t *testing.T) {
	w := newWorld(t)
	w.config(saltpeter.DefaultSettings(), testJob("j"))
	_, l := w.running("j", t0+1, "m")
	settled := func(nonce byte) (TargetAsked, bool) {
		ask := askOf(l, 0, nonce)
		return w.m.View().Settled(ask.Ref, &ask.Sight, ask.Nonce)
	}
	if _, ok := settled(1); ok {
		t.Fatal("a start that can be granted is settled")
	}
	w.ask(l, 0, 1)
	steps := []func(){
		func() {},
		func() { w.do(&Kill{Run: l.Run}) },
		func() { w.say(refOf(l, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateStarted}) },
		func() { w.say(refOf(l, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1}) },
	}
	for i, step := range steps {
		step()
		for _, nonce := range []byte{1, 2} {
			got, ok := settled(nonce)
			if want := w.ask(l, 0, nonce); !ok || got != want {
				t.Errorf("step %d, nonce %d: %+v (%t), the entry says %+v", i, nonce, got, ok, want)
			}
		}
	}
	other := askOf(l, 0, 2)
	other.Sight.BootID = "another"
	if _, ok := w.m.View().Settled(other.Ref, &other.Sight, other.Nonce); ok {
		t.Error("nobody notes a second host")
	}
	other.Sight.Machine = "n"
	if got, ok := w.m.View().Settled(other.Ref, &other.Sight, other.Nonce); !ok || got.Refusal != rejectUnknownLaunch {
		t.Errorf("another machine: %+v", got)
	}
}
