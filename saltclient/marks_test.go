package saltclient

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// registry is a stub that tells which keys it has accepted; what it accepts and who hears it may be changed while it is silent or nobody asks.
type registry struct {
	*stub
	own string
}

func (r *registry) KeyMarks(ctx context.Context, _ string) (KeyFingerprints, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	got := KeyFingerprints{State: "s", Marks: map[string]string{}, Own: r.own}
	for _, id := range r.keys {
		got.Marks[id] = "mark of " + id
	}
	return got, r.err
}

func (r *registry) set(f func(*registry)) { r.mu.Lock(); f(r); r.mu.Unlock() }

// watched runs Masters that watch two registries.
func watched(t *testing.T, leads func() bool) (a, b *registry, m *Masters) {
	all := []string{"m1", "m2"}
	a, b = &registry{stub: &stub{name: "a", keys: all, connected: all}}, &registry{stub: &stub{name: "b", keys: all, connected: all}}
	m = NewMasters(Options{Masters: func() []Master { return []Master{a, b} }, Leads: leads, Logger: slog.New(slog.DiscardHandler)})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- m.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
	return a, b, m
}

// A key that was deleted is missed soon, also where it is the only thing that a master still says, while another is silent.
func TestDeletedKeyIsMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := watched(t, nil)
		time.Sleep(marksEvery)
		before, other := m.KeyMark("m1"), m.KeyMark("m2")
		b.set(func(s *registry) { s.err = ErrUnreachable })
		time.Sleep(2 * marksEvery)
		if m.KeyMark("m1") != before || before == "" {
			t.Error("the silence of a master changes a key")
		}
		a.set(func(s *registry) { s.keys = []string{"m2"} })
		time.Sleep(2 * marksEvery)
		if m.KeyMark("m1") == before || m.KeyMark("m2") != other {
			t.Error("a deleted key is not missed, or another one is")
		}
		deleted := func(machine string) (is bool) {
			for _, err := range m.Keys(t.Context(), machine) {
				is = is || errors.Is(err, ErrNoKey)
			}
			return is
		}
		if !deleted("m1") || deleted("m2") || deleted("m3") { // m3 may be one of b's
			t.Error("what is said of the keys is wrong")
		}
	})
}

func TestSameKey(t *testing.T) {
	_, _, m := twoStubs()
	for i, c := range m.all() {
		c.marks.KeyFingerprints.Marks = map[string]string{"old": "k", "new": []string{"k", "other"}[i], "x": "y"}
	}
	expect(t, "same key", m.SameKey("old"), "new")
	expect(t, "same key", m.SameKey("x"))
	expect(t, "same key", m.SameKey("unknown"))
}

// A run does not wait again for the old name of a machine that was renamed.
func TestNobodyWaitsForAnOldName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := twoStubs()
		for _, c := range m.all() {
			c.marks.KeyFingerprints.Marks = map[string]string{"m1": "k", "m2": "k", "m3": "other"}
		}
		a.connected, b.connected = []string{"m2"}, []string{"m2"}
		publish := func() strangers {
			err := m.Publish(t.Context(), launchOf(7, "m1", "m2", "m3"), webJob, time.Minute)
			old, _ := errors.AsType[strangers](err)
			if err != nil && old == nil {
				t.Error(err)
			}
			return old
		}
		if old := publish(); old != nil { // nothing is known yet
			t.Errorf("%v", old)
		}
		m.history.pinged([]string{"m1", "m3"}, nil)
		m.WrapperCame(7, "m2")
		if old := publish(); len(old) != 1 || old["m1"] == "" {
			t.Errorf("%v", old)
		}
		m.WrapperCame(7, "m1") // it is there after all
		if old := publish(); old != nil {
			t.Errorf("%v", old)
		}
	})
}

// Minions refuse a master that got a new key, which is well by all other signs.
func TestMasterThatNoMinionHears(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var leads atomic.Bool
		leads.Store(true)
		a, b, m := watched(t, leads.Load)
		silent := func(want ...bool) {
			t.Helper()
			var got []bool
			for _, s := range m.States() {
				got = append(got, s.Silent)
			}
			if !slices.Equal(got, want) {
				t.Errorf("after %v silent: %v, want %v", time.Now(), got, want)
			}
		}
		a.set(func(s *registry) { s.own = "one" })
		time.Sleep(5 * time.Minute)
		silent(false, false)
		if n := len(slices.DeleteFunc(b.took(), func(call string) bool { return call == "health" })); n > 6 {
			t.Errorf("minions were asked %d times in 5 minutes", n)
		}
		a.set(func(s *registry) { s.connected, s.own = nil, "two" })
		time.Sleep(marksEvery + listenEvery + callLimit + time.Second)
		silent(true, false)
		b.set(func(s *registry) { s.connected = nil })
		time.Sleep(heardFor + quietRounds*(listenEvery+callLimit))
		silent(true, true)
		a.set(func(s *registry) { s.connected = []string{"m2"} })
		time.Sleep(quietAgain + listenEvery)
		silent(false, true)
		leads.Store(false)
		a.took()
		time.Sleep(5 * time.Minute)
		if calls := slices.DeleteFunc(a.took(), func(call string) bool { return call == "health" }); len(calls) > 0 {
			t.Errorf("who doesn't lead asks minions: %q", calls)
		}
	})
}

// The real program tells of keys by their files.
func TestBridgeMarksKeys(t *testing.T) {
	b := playSalt(t, "")
	dir := filepath.Join(b.o.Config, "minions")
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	look := func(known string) KeyFingerprints {
		t.Helper()
		got, err := b.KeyMarks(within(t, patience), known)
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	write("m1", "key\n")
	write("m2", "key")
	write("m3", "another")
	first := look("")
	if m := first.Marks; len(m) != 3 || m["m1"] == "" || m["m1"] != m["m2"] || m["m1"] == m["m3"] {
		t.Errorf("%+v", first)
	}
	old := time.Now().Add(-time.Minute)
	if err := os.Chtimes(dir, old, old); err != nil {
		t.Fatal(err)
	}
	settled := look(first.State)
	if again := look(settled.State); settled.Marks == nil || again.Marks != nil || again.State != settled.State {
		t.Errorf("%+v, then %+v", settled, again)
	}
	if err := os.Remove(filepath.Join(dir, "m3")); err != nil {
		t.Fatal(err)
	}
	if m := look(settled.State).Marks; len(m) != 2 || m["m1"] != first.Marks["m1"] {
		t.Errorf("after a deletion: %+v", m)
	}
}
