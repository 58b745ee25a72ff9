package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// cutParts cuts a pack into smaller parts.
func cutParts(whole []PackPart, size int) (parts []PackPart) {
	for _, p := range whole {
		for data := range slices.Chunk(p.Data, size) {
			parts = append(parts, PackPart{Run: p.Run, Key: p.Key, Takes: p.Takes, Part: len(parts), Data: data})
		}
	}
	if len(parts) > 0 {
		parts[len(parts)-1].Last = true
	}
	return parts
}

var fleetText = strings.Repeat("all is well\n", 50)

// fleetRun is a settled run on ten machines that printed fleetText. The last one is lost.
type fleetRun struct {
	*world
	first, lost saltpeter.TargetRef
}

func newFleetRun(t *testing.T, total int64) fleetRun {
	w := outputWorld(t, total)
	var machines []string
	for i := range 10 {
		machines = append(machines, fmt.Sprint("m", i))
	}
	r, l := w.running("chatty", t0+1, machines...)
	for i := range machines {
		w.ask(l, i, 1)
		w.say(refOf(l, i), 1, saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: 1, Data: []byte(fleetText)})
		if i < 9 {
			w.say(refOf(l, i), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 2})
		}
	}
	if parts, wait, err := w.m.PackParts(r.Num); parts != nil || !wait || err != nil {
		t.Fatalf("a run that goes on: %d parts, wait is %t, %v", len(parts), wait, err)
	}
	w.plan(&EndTargets{Run: r.Num, Ends: []saltpeter.TargetEnd{{Target: 9, From: saltpeter.Started, State: saltpeter.Lost}}})
	return fleetRun{w, refOf(l, 0), refOf(l, 9)}
}

func (w fleetRun) parts() []PackPart {
	whole, _, err := w.m.PackParts(w.first.Run)
	if err != nil || len(whole) != 1 {
		w.t.Fatalf("%d parts: %v", len(whole), err)
	}
	return cutParts(whole, 200)
}

func (w fleetRun) pack(parts []PackPart) { mustDone(w.t, w.plan(&PackOutput{Parts: parts})) }

func (w fleetRun) comeBack() {
	w.say(w.lost, 1, saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: 2, Data: []byte("late")}, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 3})
}

// want checks the outputs, how many keys they have in the store, and that the replicated state counts the bytes that live there.
func (w fleetRun) want(keys int, first, lost string) {
	w.t.Helper()
	read := func(ref saltpeter.TargetRef) string {
		key, _ := w.m.View().OutputKey(ref)
		b := make([]byte, 1000)
		n, _ := w.m.Output().ReadAt(key, b, 0)
		return string(b[:n])
	}
	if a, b := read(w.first), read(w.lost); a != first || b != lost {
		w.t.Errorf("outputs of %d and %d bytes, want %d and %d", len(a), len(b), len(first), len(lost))
	}
	r, _ := w.m.state.runs.Get(w.first.Run)
	counted := int64(w.m.state.outputBytes + w.m.state.PackDraft.Bytes)
	if u := w.m.Output().Usage(); u.Keys != keys || r.OutputKey == 0 && u.Live != counted { // restored output has longer keys
		w.t.Errorf("%d keys, want %d; %d bytes live and %d are counted", u.Keys, keys, u.Live, counted)
	}
}

func (w fleetRun) restoreFrom(parts []RestorePart) {
	for _, p := range parts {
		p.ID = "r"
		mustDone(w.t, w.do(&p))
	}
	mustDone(w.t, w.do(&Restore{ID: "r", Parts: len(parts), Foreign: true}))
}

func TestPackedOutput(t *testing.T) {
	const roomy = 1 << 20
	for name, c := range map[string]struct {
		total int64
		steps func(w fleetRun)
	}{
		"comes twice, then a lost machine sends more": {roomy, func(w fleetRun) {
			parts := w.parts()
			w.pack(parts[:2])
			w.pack(parts[1:2])
			w.pack(parts[2:])
			w.pack(parts)
			w.want(1, fleetText, fleetText)
			w.comeBack()
			w.want(2, fleetText, fleetText+"late")
		}},
		"is overtaken by late output": {roomy, func(w fleetRun) {
			parts := w.parts()
			w.pack(parts[:2])
			w.comeBack()
			w.pack(parts[2:])
			w.want(11, fleetText, fleetText+"late")
			w.pack(w.parts())
			w.want(1, fleetText, fleetText+"late")
		}},
		"lacks a part": {roomy, func(w fleetRun) {
			w.pack(slices.Delete(w.parts(), 1, 2))
			w.want(11, fleetText, fleetText)
		}},
		"comes from a deposed leader": {roomy, func(w fleetRun) {
			env := w.env()
			env.Term, w.term = w.term, w.term+1
			mustRefuse(w.t, w.doAs(env, &PackOutput{Parts: w.parts()}), saltpeter.CodeNoLeader)
			w.want(10, fleetText, fleetText)
		}},
		"is overtaken by retention": {2000, func(w fleetRun) {
			parts := w.parts()
			w.do(&Retain{})
			w.pack(parts)
			w.want(0, "", "")
		}},
		"counts with its packed size": {2000, func(w fleetRun) {
			w.pack(w.parts())
			w.do(&Retain{})
			w.want(1, fleetText, fleetText)
		}},
		"is dropped": {100, func(w fleetRun) {
			w.pack(w.parts())
			w.do(&Retain{})
			w.comeBack()
			w.want(1, "", "late")
		}},
		"stays packed in a backup": {roomy, func(w fleetRun) {
			w.pack(w.parts())
			w.comeBack()
			w.restoreFrom(saveParts(w.t, w.m, true))
			w.want(2, fleetText, fleetText+"late")
		}},
		"is kept by the restore of an earlier backup without output": {roomy, func(w fleetRun) {
			saved := saveParts(w.t, w.m, false)
			w.pack(w.parts())
			w.restoreFrom(saved)
			w.want(1, fleetText, fleetText)
		}},
		"is overtaken by a restore": {roomy, func(w fleetRun) {
			parts := w.parts()
			w.pack(parts[:2])
			w.restoreFrom(saveParts(w.t, w.m, true))
			w.pack(parts)
			w.want(10, fleetText, fleetText)
			w.pack(w.parts())
			w.want(1, fleetText, fleetText)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFleetRun(t, c.total)
			c.steps(w)
			loaded := restored(t, outlog.NewLossy(1), "/d", encodeState(t, w.m))
			if loaded.state.outputBytes != w.m.state.outputBytes || loaded.SnapshotSize() != w.m.SnapshotSize() || loaded.SnapshotSize() == 0 {
				t.Errorf("a snapshot of %d bytes counts %d bytes of output, want %d and %d", loaded.SnapshotSize(), loaded.state.outputBytes, w.m.SnapshotSize(), w.m.state.outputBytes)
			}
		})
	}
}

func TestDisksRaiseOutputTotalOnlyIfNoFileSetsIt(t *testing.T) {
	usual := saltpeter.DefaultSettings().OutputTotal
	for _, c := range []struct {
		rules   Command
		written string
		want    int64
	}{{&Rules4{}, `{}`, 3 * usual}, {&Rules4{}, `{"output_total":"2GiB"}`, usual}, {&Rules3{}, `{}`, usual}} {
		w, set := newWorld(t), saltpeter.DefaultSettings()
		set.Written = []byte(c.written)
		w.do(c.rules)
		w.config(set)
		if s := w.m.state; s.outputLimitFor(&Retain{Output: 3 * usual}) != c.want || s.outputLimitFor(&Retain{Output: 5}) != 5 {
			t.Errorf("%T with %s: %d bytes may stay", c.rules, c.written, s.outputLimitFor(&Retain{Output: 3 * usual}))
		}
	}
}
