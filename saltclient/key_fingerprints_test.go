package saltclient

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model/targeting"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// fingerprintMaster is a stub master that reports its keys. Tests may change its keys and connected minions
// with update, while it is failing or idle.
type fingerprintMaster struct {
	*stubMaster
	ownKey string
}

func (m *fingerprintMaster) KeyFingerprints(ctx context.Context, _ string) (KeyFingerprints, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	got := KeyFingerprints{Version: "s", ByMinion: map[string]string{}, Master: m.ownKey}
	for _, id := range m.keys {
		got.ByMinion[id] = "mark of " + id
	}
	return got, m.err
}

func (m *fingerprintMaster) update(f func(*fingerprintMaster)) { m.mu.Lock(); f(m); m.mu.Unlock() }

// runWithFingerprintMasters runs Masters with two fingerprintMasters until the test ends.
func runWithFingerprintMasters(t *testing.T, isLeader func() bool) (a, b *fingerprintMaster, m *Masters) {
	all := []string{"m1", "m2"}
	a = &fingerprintMaster{stubMaster: &stubMaster{name: "a", keys: all, connected: all}}
	b = &fingerprintMaster{stubMaster: &stubMaster{name: "b", keys: all, connected: all}}
	m = NewMasters(Options{
		Masters: func() []Master { return []Master{a, b} }, IsLeader: isLeader, Logger: slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- m.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
	return a, b, m
}

func TestKeyFingerprintIgnoresRemovedMasterAfterNextPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		master := &fingerprintMaster{stubMaster: &stubMaster{name: "a", keys: []string{"m1"}}}
		var removed atomic.Bool
		m := NewMasters(Options{Logger: slog.New(slog.DiscardHandler), Masters: func() []Master {
			if removed.Load() {
				return nil
			}
			return []Master{master}
		}})
		go m.watchKeys(t.Context())
		synctest.Wait()
		if m.KeyFingerprint("m1") == "" {
			t.Fatal("m1 has no fingerprint while its master is listed")
		}

		removed.Store(true)
		time.Sleep(2 * fingerprintPollInterval)
		if got := m.KeyFingerprint("m1"); got != "" {
			t.Errorf("got fingerprint %q after the master was removed, want none", got)
		}
	})
}

// A key that is deleted on one master must be detected quickly, even while the other master is unreachable.
func TestWatchKeysDetectsDeletedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := runWithFingerprintMasters(t, nil)
		time.Sleep(fingerprintPollInterval)
		before, other := m.KeyFingerprint("m1"), m.KeyFingerprint("m2")
		b.update(func(s *fingerprintMaster) { s.err = ErrUnreachable })
		time.Sleep(2 * fingerprintPollInterval)
		if m.KeyFingerprint("m1") != before || before == "" {
			t.Error("the fingerprint is empty or changed while a master was unreachable")
		}
		a.update(func(s *fingerprintMaster) { s.keys = []string{"m2"} })
		time.Sleep(2 * fingerprintPollInterval)
		if m.KeyFingerprint("m1") == before || m.KeyFingerprint("m2") != other {
			t.Error("after deleting m1's key, want only m1's fingerprint to change")
		}
		isDeleted := func(machine string) (found bool) {
			for _, err := range m.Keys(t.Context(), machine) {
				found = found || errors.Is(err, ErrNoKey)
			}
			return found
		}
		// The unreachable master b may have a key for m3.
		if !isDeleted("m1") || isDeleted("m2") || isDeleted("m3") {
			t.Error("want Keys to return ErrNoKey for m1, but not for m2 or m3")
		}
	})
}

func TestMachinesWithSameKey(t *testing.T) {
	_, _, m := newTwoStubMasters()
	for i, c := range m.allConnections() {
		c.fingerprints.KeyFingerprints.ByMinion = map[string]string{
			"old": "k", "new": []string{"k", "other"}[i], "x": "y",
		}
	}
	assertStrings(t, "same key", m.MachinesWithSameKey("old"), "new")
	assertStrings(t, "same key", m.MachinesWithSameKey("x"))
	assertStrings(t, "same key", m.MachinesWithSameKey("unknown"))
}

// A run must not keep waiting for the old name of a renamed machine.
func TestPublishReportsRenamedMinion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := newTwoStubMasters()
		for _, c := range m.allConnections() {
			c.fingerprints.KeyFingerprints.ByMinion = map[string]string{"m1": "k", "m2": "k", "m3": "other"}
		}
		a.connected, b.connected = []string{"m2"}, []string{"m2"}
		publish := func() map[string]string {
			err := m.Publish(t.Context(), newLaunch(7, "m1", "m2", "m3"), webJob, time.Minute)
			renamed, _ := errors.AsType[targeting.UnknownMachinesError](err)
			if err != nil && renamed.Unreachable == nil {
				t.Error(err)
			}
			return renamed.Unreachable
		}
		if renamed := publish(); renamed != nil { // no ping has been missed yet
			t.Errorf("renamed before any missed ping = %v, want none", renamed)
		}
		m.history.recordMissedPings([]string{"m1", "m3"}, nil)
		m.WrapperConnected(7, "m2")
		if renamed := publish(); len(renamed) != 1 || renamed["m1"] == "" {
			t.Errorf("renamed = %v, want only m1", renamed)
		}
		m.WrapperConnected(7, "m1") // m1 is up after all
		if renamed := publish(); renamed != nil {
			t.Errorf("renamed after m1 connected = %v, want none", renamed)
		}
	})
}

// Minions reject a master whose key has changed, although the master looks healthy in every other way.
func TestProbeDetectsSilentMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isLeader atomic.Bool
		isLeader.Store(true)
		a, b, m := runWithFingerprintMasters(t, isLeader.Load)
		assertSilent := func(want ...bool) {
			t.Helper()
			var got []bool
			for _, s := range m.States() {
				got = append(got, s.NoMinionReplies)
			}
			if !slices.Equal(got, want) {
				t.Errorf("at %v: silent masters = %v, want %v", time.Now(), got, want)
			}
		}
		a.update(func(s *fingerprintMaster) { s.ownKey = "one" })
		time.Sleep(5 * time.Minute)
		assertSilent(false, false)
		if n := len(slices.DeleteFunc(b.drainCalls(), func(call string) bool { return call == "health" })); n > 6 {
			t.Errorf("minions were probed %d times in 5 minutes, want at most 6", n)
		}
		a.update(func(s *fingerprintMaster) { s.connected, s.ownKey = nil, "two" })
		time.Sleep(fingerprintPollInterval + probeDueCheckInterval + masterCallTimeout + time.Second)
		assertSilent(true, false)
		b.update(func(s *fingerprintMaster) { s.connected = nil })
		time.Sleep(probeDelayAfterReply + firstProbeTimeout + maxFailedProbes*(probeDueCheckInterval+masterCallTimeout))
		assertSilent(true, true)
		a.update(func(s *fingerprintMaster) { s.connected = []string{"m2"} })
		time.Sleep(silentMasterProbeInterval + probeDueCheckInterval)
		assertSilent(false, true)
		isLeader.Store(false)
		a.drainCalls()
		time.Sleep(5 * time.Minute)
		calls := slices.DeleteFunc(a.drainCalls(), func(call string) bool { return call == "health" })
		if len(calls) > 0 {
			t.Errorf("calls by a non-leader = %q, want none", calls)
		}
	})
}

func TestDeadKeysDoNotMakeMasterLookSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys := []string{"alive"}
		for i := range 2000 {
			keys = append(keys, fmt.Sprint("dead", i))
		}
		master := &fingerprintMaster{stubMaster: &stubMaster{name: "a", keys: keys, connected: []string{"alive"}}}
		m := NewMasters(Options{
			Masters:  func() []Master { return []Master{master} },
			IsLeader: func() bool { return true },
			Logger:   slog.New(slog.DiscardHandler),
		})
		go m.Run(t.Context())

		for second := range 11 * 60 {
			time.Sleep(time.Second)
			if m.States()[0].NoMinionReplies {
				t.Fatalf("the master is reported as silent after %d s", second)
			}
			if second == 60 {
				master.drainCalls()
			}
		}

		pings := slices.DeleteFunc(master.drainCalls(), func(call string) bool { return call == "health" })
		if len(pings) > 10 {
			t.Errorf("%d pings were published in ten minutes, want one a minute", len(pings))
		}
		if m.ProbeMinions(t.Context())[0].NoMinionReplies {
			t.Error("the doctor's probe reports the master as silent")
		}
	})
}

// bridge.py computes the fingerprints from the master's key files.
func TestBridgeKeyFingerprints(t *testing.T) {
	b := startBridgeWithFakeSalt(t, "")
	dir := filepath.Join(b.opts.ConfigDir, "minions")
	writeKey := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	mustFingerprints := func(knownState string) KeyFingerprints {
		t.Helper()
		got, err := b.KeyFingerprints(await.Context(t), knownState)
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	writeKey("m1", "key\n")
	writeKey("m2", "key")
	writeKey("m3", "another")
	first := mustFingerprints("")
	if m := first.ByMinion; len(m) != 3 || m["m1"] == "" || m["m1"] != m["m2"] || m["m1"] == m["m3"] {
		t.Errorf("fingerprints = %+v, want 3, with m1 equal to m2 but not to m3", first)
	}
	old := time.Now().Add(-time.Minute)
	if err := os.Chtimes(dir, old, old); err != nil {
		t.Fatal(err)
	}
	stable := mustFingerprints(first.Version)
	if again := mustFingerprints(stable.Version); stable.ByMinion == nil || again.ByMinion != nil ||
		again.Version != stable.Version {
		t.Errorf("fingerprints = %+v, then %+v, want the same state without marks the second time", stable, again)
	}
	if err := os.Remove(filepath.Join(dir, "m3")); err != nil {
		t.Fatal(err)
	}
	if m := mustFingerprints(stable.Version).ByMinion; len(m) != 2 || m["m1"] != first.ByMinion["m1"] {
		t.Errorf("fingerprints after a deletion = %+v, want 2, with m1 unchanged", m)
	}
}
