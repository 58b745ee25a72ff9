package saltclient

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

// stubMaster is a Master with configurable keys, connected minions and faults. It records its calls.
type stubMaster struct {
	name      string
	keys      []string
	connected []string

	mu                 sync.Mutex // guards the fields below
	err                error      // returned by every call
	hangs              bool
	latency            time.Duration
	calls              []string
	inFlight           int
	maxInFlight        int // highest number of concurrent calls so far
	health             Health
	onWrapperConnected func(model.LaunchID, string)
}

func (s *stubMaster) Name() string { return s.name }

// simulateCall records a call and applies the configured hang, latency and error.
func (s *stubMaster) simulateCall(ctx context.Context, format string, args ...any) error {
	s.mu.Lock()
	s.calls = append(s.calls, fmt.Sprintf(format, args...))
	s.inFlight++
	s.maxInFlight = max(s.maxInFlight, s.inFlight)
	err := s.err
	hangs := s.hangs
	latency := s.latency
	s.mu.Unlock()
	defer func() { s.mu.Lock(); s.inFlight--; s.mu.Unlock() }()
	if hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	if latency > 0 && !sleep.For(ctx, latency) {
		return ctx.Err()
	}
	return err
}

// drainCalls returns the calls recorded since the last drainCalls.
func (s *stubMaster) drainCalls() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	calls := s.calls
	s.calls = nil
	return calls
}

func (s *stubMaster) setError(err error) { s.mu.Lock(); s.err = err; s.mu.Unlock() }

func (s *stubMaster) setHangs(on bool) { s.mu.Lock(); s.hangs = on; s.mu.Unlock() }

func (s *stubMaster) Resolve(ctx context.Context, e TargetExpression) (MatchResult, error) {
	if err := s.simulateCall(ctx, "resolve %s", e.Type); err != nil {
		return MatchResult{}, err
	}
	if e.Type != "list" {
		return MatchResult{Minions: slices.Clone(s.keys)}, nil
	}
	var m MatchResult
	for _, id := range e.Text {
		if slices.Contains(s.keys, id) {
			m.Minions = append(m.Minions, id)
		} else {
			m.Missing = append(m.Missing, id)
		}
	}
	return m, nil
}

func (s *stubMaster) Publish(ctx context.Context, p *Publication) ([]string, error) {
	text := p.Target.Type
	if len(p.Target.Text) < 10 {
		text += " " + strings.Join(p.Target.Text, ",")
	} else {
		text += fmt.Sprintf(" of %d", len(p.Target.Text))
	}
	if err := s.simulateCall(ctx, "publish %s", text); err != nil {
		return nil, err
	}
	m := MatchResult{Minions: s.keys}
	if p.Target.Type == "list" {
		m = MatchResult{}
		for _, id := range p.Target.Text {
			if slices.Contains(s.keys, id) {
				m.Minions = append(m.Minions, id)
			}
		}
	}
	for _, id := range m.Minions {
		if s.onWrapperConnected != nil && slices.Contains(s.connected, id) {
			s.onWrapperConnected(p.ID, id)
		}
	}
	return m.Minions, nil
}

func (s *stubMaster) Ping(ctx context.Context, ping Ping, answered func(string)) error {
	for _, target := range ping.splitIntoSaltTargets() {
		text := target.Type + " " + strings.Join(target.Text, ",")
		if len(target.Text) > 10 {
			text = fmt.Sprintf("%s of %d", target.Type, len(target.Text))
		}
		if err := s.simulateCall(ctx, "ping %s", text); err != nil {
			return err
		}
	}
	allReplied := true
	for _, id := range ping.Minions {
		if slices.Contains(s.connected, id) {
			answered(id)
		} else {
			allReplied = false
		}
	}
	if !allReplied {
		<-ctx.Done()
	}
	return nil
}

func (s *stubMaster) Returns(context.Context, model.LaunchID, []string, int) ([]Return, error) {
	return nil, nil
}

func (*stubMaster) KeyFingerprints(context.Context, string) (KeyFingerprints, error) {
	return KeyFingerprints{}, nil
}

func (*stubMaster) KeyStatuses(context.Context, []string) (map[string]KeyStatus, error) {
	return nil, nil
}

func (s *stubMaster) Key(ctx context.Context, minion string) ([]byte, error) {
	if err := s.simulateCall(ctx, "key %s", minion); err != nil {
		return nil, err
	}
	if !slices.Contains(s.keys, minion) {
		return nil, ErrNoKey
	}
	return []byte(s.name + ": key of " + minion), nil
}

func (s *stubMaster) Health(ctx context.Context) (Health, error) {
	s.mu.Lock()
	h := s.health
	s.mu.Unlock()
	h.Version = "3007.14"
	return h, s.simulateCall(ctx, "health")
}

func newStubMasters(limits Limits, stubs ...*stubMaster) *Masters {
	m := NewMasters(Options{
		Masters: func() []Master {
			var out []Master
			for _, s := range stubs {
				out = append(out, s)
			}
			return out
		},
		Publication: func(*model.Launch, *model.Job, time.Duration) (*Publication, error) {
			return &Publication{Function: "cmd.run_all", Kwargs: map[string]any{"cmd": "true"}}, nil
		},
		Limits: limits, Logger: slog.New(slog.DiscardHandler),
	})
	for _, s := range stubs {
		s.onWrapperConnected = m.WrapperConnected
	}
	return m
}

func newTwoStubMasters() (a, b *stubMaster, m *Masters) {
	all := []string{"m1", "m2", "m3"}
	a = &stubMaster{name: "a", keys: all, connected: all}
	b = &stubMaster{name: "b", keys: all, connected: all}
	return a, b, newStubMasters(Limits{}, a, b)
}

var webJob = &model.Job{Name: "web", Targets: []string{"*"}, TargetType: "glob"}

func newLaunch(id model.LaunchID, machines ...string) *model.Launch {
	return &model.Launch{ID: id, Machines: machines}
}

func assertStrings(t *testing.T, label string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %q, want %q", label, got, want)
	}
}

func TestResolveCombinesMasters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &stubMaster{name: "a", keys: []string{"m1", "m2"}, connected: []string{"m1"}}
		b := &stubMaster{name: "b", keys: []string{"m2", "m3"}, connected: []string{"m2"}}
		m := newStubMasters(Limits{}, a, b)
		resolveNames := func(job *model.Job, subset []string, up bool) (out []string) {
			t.Helper()
			found, err := m.Resolve(t.Context(), *job, subset, up)
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range found {
				if f.Up {
					f.Machine += "+"
				}
				out = append(out, f.Machine)
			}
			return out
		}
		assertStrings(t, "both", resolveNames(webJob, nil, false), "m1", "m2", "m3")
		assertStrings(t, "subset", resolveNames(webJob, []string{"m3", "m9"}, false), "m3")
		start := time.Now()
		assertStrings(t, "who is up", resolveNames(webJob, nil, true), "m1+", "m2+", "m3")
		if elapsed := time.Since(start); elapsed != pingFallbackDelay+pingIdleTimeout {
			t.Errorf("Resolve with one machine down took %s, want the fallback delay plus idle timeout", elapsed)
		}
		list := &model.Job{TargetType: "list", Targets: []string{"m3", "nobody"}}
		assertStrings(t, "list", resolveNames(list, nil, false), "m3", "nobody")

		b.setError(ErrUnreachable)
		assertStrings(t, "one master down", resolveNames(webJob, nil, false), "m1", "m2", "m3")
		a.setError(fmt.Errorf("%w: unknown nodegroup x", ErrInvalidExpression))
		if _, err := m.Resolve(t.Context(), *webJob, nil, false); !errors.Is(err, ErrInvalidExpression) ||
			!errors.Is(err, ErrUnreachable) || model.CodeOf(err) == model.CodeInvalid {
			t.Errorf("err = %v, want ErrExpression and ErrUnreachable, but not CodeInvalid", err)
		}
	})
}

// Resolve waits longer for a hung master only if that master has no cached match, and does not wait at all once the
// master is known to be failing.
func TestResolveWithHungMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := newTwoStubMasters()
		a.keys = a.keys[:1]
		b.setHangs(true)
		for i, want := range []struct {
			machines int
			after    time.Duration
		}{{1, uncachedMasterMatchWait}, {1, uncachedMasterMatchWait}, {3, 0}, {3, slowMasterMatchWait}, {3, 0}} {
			switch i {
			case 2:
				b.setHangs(false)
				time.Sleep(matchTimeout) // let the pending request time out, or the next call would join it
				m.checkHealth(t.Context())
			case 3:
				b.setHangs(true)
			case 4:
				m.checkHealth(t.Context())
			}
			start := time.Now()
			found, err := m.Resolve(t.Context(), *webJob, nil, false)
			if err != nil || len(found) != want.machines || time.Since(start) != want.after {
				t.Errorf("%d: found %d, %v after %s, want %+v", i, len(found), err, time.Since(start), want)
			}
		}
		time.Sleep(matchTimeout)
	})
}

// The match of a slow master is cached however late it arrives, so later runs include its machines.
func TestResolveCachesLateMatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := newTwoStubMasters()
		a.keys = a.keys[:1]
		b.latency = matchTimeout / 2
		for _, want := range []int{1, 3, 3} {
			if found, err := m.Resolve(t.Context(), *webJob, nil, false); err != nil || len(found) != want {
				t.Errorf("found %d, %v, want %d", len(found), err, want)
			}
			time.Sleep(matchTimeout)
		}
	})
}

// An empty match is an error while a master is failing, because that master might have matching minions.
func TestResolveEmptyMatchWithFailingMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := newTwoStubMasters()
		a.keys = nil
		b.setError(ErrUnreachable)
		for range 2 {
			if found, err := m.Resolve(t.Context(), *webJob, nil, false); !errors.Is(err, ErrUnreachable) {
				t.Errorf("found %d, %v, want ErrUnreachable", len(found), err)
			}
		}
		b.setError(nil)
		m.checkHealth(t.Context())
		if found, err := m.Resolve(t.Context(), *webJob, nil, false); err != nil || len(found) != 3 {
			t.Errorf("found %d, %v, want 3", len(found), err)
		}
		b.keys = nil
		m.Resolve(t.Context(), *webJob, nil, false)
		time.Sleep(keylessMasterGrace)
		if found, err := m.Resolve(t.Context(), *webJob, nil, false); err != nil || len(found) > 0 {
			t.Errorf("found %d, %v, want an empty match and no error", len(found), err)
		}
	})
}

func TestMatchCacheIsBounded(t *testing.T) {
	var cache targetMatchCache
	ids := make([]string, maxMatchCacheSize/4)
	for i := range 40 {
		cache.store(fmt.Sprint(i), ids)
	}
	last, known := cache.lookup("39")
	if _, first := cache.lookup("0"); first || !known || len(last) != len(ids) ||
		len(cache.current)+len(cache.previous) > 9 {
		t.Errorf("cache has %d + %d entries, want at most 9, the newest kept and the oldest evicted",
			len(cache.current), len(cache.previous))
	}
}

// Storing the same expression repeatedly must not grow the cache.
func TestMatchCacheKeepsRarelyUsedEntry(t *testing.T) {
	var cache targetMatchCache
	cache.store("rarely", []string{"a"})
	for range 2*maxMatchCacheSize + 1 {
		cache.store("often", []string{"a", "b"})
	}
	if ids, known := cache.lookup("rarely"); !known || len(ids) != 1 || cache.size != 5 {
		t.Errorf("lookup = %q, %v with cache size %d, want one ID, true and size 5", ids, known, cache.size)
	}
}

func TestMastersFailWithoutMaster(t *testing.T) {
	m := newStubMasters(Limits{})
	_, resolveErr := m.Resolve(t.Context(), *webJob, nil, false)
	_, pingErr := pingAndWait(t.Context(), m, []string{"m1"})
	_, keyErrs := collectKeys(t, m, "m1", 9)
	for _, err := range []error{
		resolveErr, pingErr, errors.Join(keyErrs...), m.Publish(t.Context(), newLaunch(1, "m1"), webJob, time.Minute),
	} {
		if !errors.Is(err, ErrUnreachable) {
			t.Errorf("without a master: err = %v, want ErrUnreachable", err)
		}
	}
	if m.HasMasters() {
		t.Error("HasMasters() = true, want false")
	}
}

func TestPublishFailsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := newTwoStubMasters()
		publish := func(id model.LaunchID, machines ...string) error {
			return m.Publish(t.Context(), newLaunch(id, machines...), webJob, time.Minute)
		}
		if err := publish(1, "m1", "m2"); err != nil {
			t.Fatal(err)
		}
		assertStrings(t, "a at first", a.drainCalls(), "publish list m1,m2")
		assertStrings(t, "b at first", b.drainCalls())

		a.setError(ErrUnreachable)
		if err := publish(2, "m1"); err != nil {
			t.Fatal(err)
		}
		assertStrings(t, "a failing", a.drainCalls(), "publish list m1")
		assertStrings(t, "b instead", b.drainCalls(), "publish list m1")
		if err := publish(3, "m1"); err != nil {
			t.Fatal(err)
		}
		assertStrings(t, "a that failed lately", a.drainCalls())
		b.drainCalls()

		b.setError(ErrOutcomeUnknown)
		if err := publish(4, "m1"); !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(err, ErrUnreachable) {
			t.Errorf("both masters failing: err = %v, want ErrOutcomeUnknown and ErrUnreachable", err)
		}
		a.drainCalls()
		b.drainCalls()

		a.setError(nil)
		b.setError(nil)
		a.keys = []string{"m1"}
		if err := publish(5, "m1", "m2"); err != nil {
			t.Fatal(err)
		}
		assertStrings(t, "a that knows one", a.drainCalls(), "publish list m1,m2")
		assertStrings(t, "b that knows another", b.drainCalls(), "publish list m2")
	})
}

// Matching the data of thousands of minions is slow. The master must get enough time, and concurrent callers must share
// one request.
func TestResolveSharesSlowDataMatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &stubMaster{name: "a", latency: 2 * masterCallTimeout}
		for i := range 450 {
			a.keys = append(a.keys, fmt.Sprintf("m%03d", i))
		}
		m := newStubMasters(Limits{}, a)
		job := model.Job{TargetType: "grain", Targets: []string{"role:web"}}
		var wg sync.WaitGroup
		for i := range 100 {
			wg.Go(func() {
				found, err := m.Resolve(t.Context(), job, a.keys[:i+1], false)
				if err != nil || len(found) != i+1 {
					t.Errorf("found %d machines, want %d; err = %v", len(found), i+1, err)
				}
			})
		}
		shortCtx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := m.Resolve(shortCtx, job, nil, false); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Resolve with a short deadline = %v, want DeadlineExceeded", err)
		}
		wg.Wait()
		assertStrings(t, "calls", a.drainCalls(), "resolve grain")
	})
}

// Publish reports a machine that only a failing master knows as unreached, so that it is not mistaken for being down.
func TestPublishReportsUnreachedMachines(t *testing.T) {
	a, b, m := newTwoStubMasters()
	a.keys = []string{"m1"}
	b.setError(fmt.Errorf("%w: it is\nbeing restarted", ErrUnreachable))
	err := m.Publish(t.Context(), newLaunch(1, "m1", "m2"), webJob, time.Minute)
	var unreached model.UnreachedError
	if !errors.As(err, &unreached) || len(unreached) != 1 ||
		unreached["m2"] != "b: salt master can't be reached: it is being restarted" {
		t.Errorf("err = %v, unreached = %q, want only m2, with master b's error", err, unreached)
	}
	b.setError(nil)
	if err := m.Publish(t.Context(), newLaunch(1, "m2"), webJob, time.Minute); err != nil {
		t.Errorf("Publish after b recovered = %v, want nil", err)
	}
}

func TestPublishTimesOutOnHungMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := newTwoStubMasters()
		a.hangs = true
		start := time.Now()
		if err := m.Publish(t.Context(), newLaunch(1, "m1"), webJob, time.Minute); err != nil ||
			time.Since(start) != masterCallTimeout {
			t.Errorf("Publish = %v after %s, want nil after masterCallTimeout", err, time.Since(start))
		}
		assertStrings(t, "b", b.drainCalls(), "publish list m1")
		if s := m.States()[0]; !strings.Contains(s.ErrText, "within 5s") {
			t.Errorf("state of a = %+v, want it failing with a 5s timeout", s)
		}
		start = time.Now()
		if err := m.Publish(t.Context(), newLaunch(2, "m1"), webJob, time.Minute); err != nil ||
			time.Since(start) != 0 {
			t.Errorf("Publish = %v after %s, want nil at once, skipping the hung master", err, time.Since(start))
		}
	})
}

// Launches that are waiting for a hung master switch to the next master as soon as the hang is detected.
func TestPublishMovesWaitingLaunchesOffHungMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := newTwoStubMasters()
		a.hangs = true
		start := time.Now()
		var wg sync.WaitGroup
		for i := range model.LaunchID(100) {
			wg.Go(func() {
				if err := m.Publish(t.Context(), newLaunch(i, "m1"), webJob, time.Minute); err != nil ||
					time.Since(start) > masterCallTimeout {
					t.Errorf("launch %d: Publish = %v after %s, want nil within masterCallTimeout",
						i, err, time.Since(start))
				}
			})
		}
		wg.Wait()
		if n := len(a.drainCalls()); n != 8 || len(b.drainCalls()) != 100 {
			t.Errorf("the hung master got %d calls, want 8, and 100 on the other master", n)
		}
	})
}

// fileBackedMaster is a stub master whose Resolve always succeeds, as if it read files that outlast the master.
type fileBackedMaster struct{ *stubMaster }

func (c fileBackedMaster) Resolve(context.Context, TargetExpression) (MatchResult, error) {
	return MatchResult{Minions: c.keys}, nil
}

// Every launch is resolved before it is published. A successful Resolve must not cause a dead master to be tried first
// again.
func TestResolveDoesNotClearMasterFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := newTwoStubMasters()
		a.hangs = true
		m.opts.Masters = func() []Master { return []Master{fileBackedMaster{a}, b} }
		for i, want := range []time.Duration{masterCallTimeout, 0, 0} {
			if _, err := m.Resolve(t.Context(), *webJob, nil, false); err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			err := m.Publish(t.Context(), newLaunch(model.LaunchID(i), "m1"), webJob, time.Minute)
			if err != nil || time.Since(start) != want {
				t.Errorf("launch %d: %v after %s, want %s", i, err, time.Since(start), want)
			}
		}
	})
}

func TestPublishSplitsLongLists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &stubMaster{name: "a"}
		for i := range 450 {
			a.keys = append(a.keys, fmt.Sprintf("m%03d", i))
		}
		m := newStubMasters(Limits{}, a)
		launch := newLaunch(1, a.keys...)
		if err := m.Publish(t.Context(), launch, webJob, time.Minute); err != nil {
			t.Fatal(err)
		}
		assertStrings(t, "lists", sortUnique(a.drainCalls()), "publish list of 200", "publish list of 50")
		launch.AllMatched = true
		launch.ID++
		if err := m.Publish(t.Context(), launch, webJob, time.Minute); err != nil {
			t.Fatal(err)
		}
		assertStrings(t, "all that matched", a.drainCalls(), "publish glob *")
		launch.Machines = a.keys[:201]
		if err := m.Publish(t.Context(), launch, webJob, time.Minute); err != nil {
			t.Fatal(err)
		}
		assertStrings(t, "those of them that are left", a.drainCalls(), "publish glob *")
	})
}

func TestPublishLearnsPreferredMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := newTwoStubMasters()
		a.connected, b.connected = []string{"m1"}, []string{"m2", "m3"}
		publish := func(id model.LaunchID, machines ...string) {
			t.Helper()
			if err := m.Publish(t.Context(), newLaunch(id, machines...), webJob, time.Minute); err != nil {
				t.Fatal(err)
			}
		}
		m.RefreshRoutes(t.Context(), []string{"m1", "m2", "m3"})
		a.drainCalls()
		b.drainCalls()

		publish(2, "m1", "m2", "m3")
		assertStrings(t, "a later", a.drainCalls(), "publish list m1")
		assertStrings(t, "b later", b.drainCalls(), "publish list m2,m3")

		b.setError(ErrUnreachable)
		publish(3, "m2")
		assertStrings(t, "b failing", b.drainCalls(), "publish list m2")
		assertStrings(t, "a instead", a.drainCalls(), "publish list m2")

		publish(4, "m2")
		assertStrings(t, "b is known to fail", b.drainCalls())
		assertStrings(t, "a at once", a.drainCalls(), "publish list m2")
	})
}

// Like Publish, Execute must fail over when a machine's preferred master fails.
func TestExecuteSkipsFailingPreferredMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := newTwoStubMasters()
		m.history.preferredMasters["m1"] = "b"
		b.hangs = true
		for range 2 {
			left, err := m.Execute(t.Context(), newLaunch(7, "m1"), &model.Job{Command: "true"},
				time.Now().Add(2*time.Second))
			if len(left) > 0 {
				t.Errorf("some machines were not reached: %v", err)
			}
			assertStrings(t, "a", a.drainCalls(), "resolve list", "publish list m1")
		}
		if n := len(b.drainCalls()); n != 1 {
			t.Errorf("the failing preferred master got %d calls, want 1", n)
		}
	})
}

func TestPing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := newTwoStubMasters()
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		start := time.Now()
		up, err := pingAndWait(ctx, m, []string{"m1", "m2"})
		if err != nil || time.Since(start) != 0 {
			t.Errorf("Ping = %v after %s, want nil at once", err, time.Since(start))
		}
		assertStrings(t, "all", up, "m1", "m2")
		assertStrings(t, "b had no part in it", b.drainCalls())

		a.connected = []string{"m1"}
		b.connected = []string{"m2"}
		up, err = pingAndWait(ctx, m, []string{"m1", "m2"})
		if err != nil || time.Since(start) != pingFallbackDelay {
			t.Errorf("Ping = %v after %s, want nil after pingFallbackDelay", err, time.Since(start))
		}
		assertStrings(t, "through both", up, "m1", "m2")

		a.setError(ErrUnreachable)
		up, err = pingAndWait(ctx, m, []string{"m2", "m3"})
		if err != nil || time.Since(start) != 15*time.Second {
			t.Errorf("Ping = %v after %s, want nil after 15s", err, time.Since(start))
		}
		assertStrings(t, "m3 is down", up, "m2")

		b.setError(ErrUnreachable)
		if _, err = pingAndWait(t.Context(), m, []string{"m2"}); !errors.Is(err, ErrUnreachable) {
			t.Errorf("Ping without a working master = %v, want ErrUnreachable", err)
		}
	})
}

// Every minion receives the whole target list. A list of 10,000 IDs would add up to gigabytes.
func TestPingSplitsLongLists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &stubMaster{name: "a"}
		for i := range 1000 {
			a.keys = append(a.keys, fmt.Sprintf("m%03d", i))
		}
		a.connected = a.keys[1:]
		m := newStubMasters(Limits{}, a, &stubMaster{name: "b"})
		if up, err := pingAndWait(timeoutContext(t, 15*time.Second), m, a.keys); err != nil || len(up) != 999 {
			t.Errorf("%d machines are up, err = %v, want 999", len(up), err)
		}
		fiveLists := slices.Repeat([]string{"ping list of 200"}, 5)
		assertStrings(t, "any machines", a.drainCalls(), append(fiveLists, "ping list m000")...)
		for kind, want := range map[string][]string{
			"glob":  {"resolve glob", "ping glob *", "ping list m000"},
			"grain": {"resolve grain", "ping grain *", "ping compound (,G@*,),and,(,L@m000,)"},
			"list":  append(fiveLists, "ping list m000"),
		} {
			job := model.Job{TargetType: kind, Targets: []string{"*"}, NumberOfTargets: 1}
			if kind == "list" {
				job.Targets = a.keys
			}
			if _, err := m.Resolve(t.Context(), job, nil, true); err != nil {
				t.Error(err)
			}
			assertStrings(t, kind, a.drainCalls(), want...)
		}
	})
}

// A large ping without any reply may only be slow. But its machines may also listen to another master.
func TestLargePingIsRepeatedAtHalfTime(t *testing.T) {
	for _, timeout := range []time.Duration{5 * time.Second, 15 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var machines []string
			for i := range maxSmallPingSize + 1 {
				machines = append(machines, fmt.Sprintf("m%03d", i))
			}
			m := newStubMasters(Limits{},
				&stubMaster{name: "a", keys: machines}, &stubMaster{name: "b", keys: machines, connected: machines})
			start := time.Now()
			up, err := pingAndWait(timeoutContext(t, timeout), m, machines)
			if err != nil || len(up) != len(machines) || time.Since(start) != timeout/2 {
				t.Errorf("Ping = %v, %v after %s, want all after %s", up, err, time.Since(start), timeout/2)
			}

			m = newStubMasters(Limits{}, &stubMaster{name: "a", keys: machines, err: ErrUnreachable},
				&stubMaster{name: "b", keys: machines, connected: machines})
			start = time.Now()
			if up, _ := pingAndWait(timeoutContext(t, timeout), m, machines); time.Since(start) != pingFallbackDelay {
				t.Errorf("with a failed master, Ping = %v after %s, want no further delay", up, time.Since(start))
			}
		})
	}
}

// A machine that only the fallback ping reaches gets as much time to reply as the others.
func TestPingFallbackRestartsIdleTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := newTwoStubMasters()
		a.connected, b.connected = []string{"m1"}, []string{"m2"}
		b.latency = pingIdleTimeout - pingFallbackDelay/2
		job := model.Job{TargetType: "list", Targets: []string{"m1", "m2"}}
		resolved, err := m.Resolve(t.Context(), job, nil, true)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range resolved {
			if !r.Up {
				t.Errorf("%s is reported as down, want up", r.Machine)
			}
		}
		if len(resolved) != 2 {
			t.Errorf("resolved = %v, want 2 machines", resolved)
		}
	})
}

// A nodegroup that was removed from a master's configuration matches nothing on that master. This holds regardless of
// earlier matches, and even if the master fails later.
func TestResolveRemovedNodegroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &stubMaster{name: "a", keys: []string{"m1"}}
		b := &stubMaster{name: "b", keys: []string{"m2"}}
		m := newStubMasters(Limits{}, a, b)
		job := model.Job{TargetType: "nodegroup", Targets: []string{"web"}}
		unknownGroupErr := fmt.Errorf("%w: unknown nodegroup", ErrInvalidExpression)
		for i, c := range []struct {
			a, b error
			want int
		}{{nil, nil, 2}, {nil, unknownGroupErr, 1}, {nil, ErrUnreachable, 1}, {unknownGroupErr, unknownGroupErr, -1}} {
			a.setError(c.a)
			b.setError(c.b)
			found, err := m.Resolve(t.Context(), job, nil, false)
			ok := err == nil && len(found) == c.want
			if c.want < 0 {
				ok = errors.Is(err, ErrInvalidExpression)
			}
			if !ok {
				t.Errorf("case %d: Resolve = %v, %v, want the case's machine count or ErrExpression", i, found, err)
			}
			m.checkHealth(t.Context())
		}
		a.setError(nil)
		a.keys = nil
		m.checkHealth(t.Context())
		if found, err := m.Resolve(t.Context(), job, nil, false); err != nil || len(found) > 0 {
			t.Errorf("Resolve of an empty nodegroup = %v, %v, want no machines and no error", found, err)
		}
	})
}

// Machines that only a restarting master knows are not treated as down. A run waits for them if it needs them.
func TestResolveAssumesUpWhenMasterFails(t *testing.T) {
	// A failing master may still match from its files.
	for _, resolvesFromFiles := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			a := &stubMaster{name: "a", keys: []string{"m1", "m2"}, connected: []string{"m1"}}
			b := &stubMaster{name: "b", keys: []string{"m3", "m4"}, connected: []string{"m3", "m4"}}
			m := newStubMasters(Limits{}, a, b)
			if resolvesFromFiles {
				m.opts.Masters = func() []Master { return []Master{a, fileBackedMaster{b}} }
			}
			up := func(wanted int) (up []string) {
				found, err := m.Resolve(t.Context(), model.Job{
					TargetType: "glob", Targets: []string{"*"}, NumberOfTargets: wanted,
				}, nil, true)
				if err != nil || len(found) != 4 {
					t.Errorf("Resolve = %v, %v, want 4 machines", found, err)
				}
				for _, f := range found {
					if f.Up {
						up = append(up, f.Machine)
					}
				}
				return up
			}
			assertStrings(t, "both work", up(0), "m1", "m3", "m4")
			b.setError(ErrUnreachable)
			assertStrings(t, "a run on all", up(0), "m1", "m3", "m4")
			assertStrings(t, "a run on one", up(1), "m1")
			assertStrings(t, "a run on two", up(2), "m1", "m3")
		})
	}
}

// slowResolveMaster is a stub master that is slow in Resolve only.
type slowResolveMaster struct{ *stubMaster }

func (s slowResolveMaster) Resolve(ctx context.Context, e TargetExpression) (MatchResult, error) {
	sleep.For(ctx, matchTimeout*3/4)
	return s.stubMaster.Resolve(ctx, e)
}

// Machines get the full ping timeout, however long matching took. If the caller's deadline cuts the ping short, Resolve
// must fail rather than report them as down.
func TestPingAfterSlowMatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newStubMasters(Limits{})
		m.opts.Masters = func() []Master {
			return []Master{slowResolveMaster{&stubMaster{name: "a", keys: []string{"m1"}}}}
		}
		shortCtx := timeoutContext(t, matchTimeout)
		if found, err := m.Resolve(shortCtx, *webJob, nil, true); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Resolve with an interrupted ping = %v, %v, want DeadlineExceeded", found, err)
		}
		start := time.Now()
		found, err := m.Resolve(timeoutContext(t, 3*matchTimeout), *webJob, nil, true)
		if err != nil || len(found) != 1 || found[0].Up || time.Since(start) != matchTimeout*3/4+pingTimeout {
			t.Errorf("Resolve = %v, %v after %s, want one machine down after a full ping timeout",
				found, err, time.Since(start))
		}
	})
}

func TestResolveWaitsForSlowMachinesUntilPingTimeout(t *testing.T) {
	for setting, wantUp := range map[time.Duration]bool{time.Second: false, pingTimeout: false, time.Minute: true} {
		synctest.Test(t, func(t *testing.T) {
			a, b, m := newTwoStubMasters()
			m.opts.PingTimeout = func() time.Duration { return setting }
			a.connected, b.connected = []string{"m1"}, []string{"m2"}
			b.latency = 10 * time.Second

			job := model.Job{TargetType: "list", Targets: []string{"m1", "m2"}}
			resolved, err := m.Resolve(t.Context(), job, nil, true)
			if err != nil || len(resolved) != 2 || !resolved[0].Up || resolved[1].Up != wantUp {
				t.Errorf("Resolve with a timeout of %s = %+v, %v, want m1 up, and m2 up = %t",
					setting, resolved, err, wantUp)
			}
		})
	}
}

// A machine counts as up if any wrapper recently connected from it, even if it does not reply to the ping in time.
func TestResolveCountsRecentWrapperAsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := newTwoStubMasters()
		a.connected, b.connected = []string{"m1"}, nil
		m.WrapperConnected(1, "m2")
		time.Sleep(pingIdleTimeout / 2)
		for _, want := range []bool{true, false} {
			job := model.Job{TargetType: "list", Targets: []string{"m1", "m2"}}
			resolved, err := m.Resolve(t.Context(), job, nil, true)
			if err != nil {
				t.Fatal(err)
			}
			if len(resolved) != 2 || !resolved[0].Up || resolved[1].Up != want {
				t.Errorf("resolved = %+v, want 2 machines, the first up and m2 up = %v", resolved, want)
			}
		}
	})
}

func TestPublishRateAndConcurrencyLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &stubMaster{name: "a", keys: []string{"m1"}, latency: 10 * time.Millisecond}
		m := newStubMasters(Limits{PublishesPerSecond: 100, InFlight: 4}, a)
		start := time.Now()
		var wg sync.WaitGroup
		for i := range 250 {
			wg.Go(func() {
				err := m.Publish(t.Context(), newLaunch(model.LaunchID(i), "m1"), webJob, time.Minute)
				if err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(time.Second)
		if s := m.States()[0]; s.QueuedCalls == 0 {
			t.Errorf("state = %+v, want waiting calls", s)
		}
		wg.Wait()
		if elapsed := time.Since(start); elapsed < 2*time.Second || elapsed > 3*time.Second {
			t.Errorf("250 publishes at 100/s with a burst of 50 took %s, want 2s to 3s", elapsed)
		}
		if a.maxInFlight > 4 {
			t.Errorf("%d concurrent calls, want at most 4", a.maxInFlight)
		}
		if s := m.States()[0]; s.QueuedCalls != 0 || s.InFlight != 0 {
			t.Errorf("final state = %+v, want no calls waiting or in flight", s)
		}
	})
}

// The byte limit counts a publication once for every minion that receives it.
func TestPublishByteLimit(t *testing.T) {
	for filtered, want := range map[bool]time.Duration{true: 0, false: 9 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			a := &stubMaster{
				name: "a", keys: []string{"m1"}, health: Health{Minions: 10_000, HasZMQFiltering: filtered},
			}
			m := newStubMasters(Limits{BytesPerSecond: 3 << 20}, a) // one publish is about 270 bytes
			m.checkHealth(t.Context())
			start := time.Now()
			for i := range model.LaunchID(11) {
				if err := m.Publish(t.Context(), newLaunch(i, "m1"), webJob, time.Minute); err != nil {
					t.Error(err)
				}
			}
			if elapsed := time.Since(start); elapsed.Round(time.Second) != want {
				t.Errorf("filtered %v: took %s, want %s", filtered, elapsed, want)
			}
		})
	}
}

func TestStates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := newTwoStubMasters()
		b.setError(ErrDenied)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { _ = m.Run(ctx) })
		synctest.Wait()
		s := m.States()
		if s[0].ErrText != "" || s[0].Health.Version != "3007.14" || s[1].ErrText == "" {
			t.Errorf("states = %+v, want a healthy at version 3007.14 and b failing", s)
		}
		a.setError(ErrUnreachable)
		b.setError(nil)
		time.Sleep(healthCheckInterval + time.Second)
		s = m.States()
		if s[0].ErrText == "" || s[1].ErrText != "" || time.Since(s[1].Since) != time.Second {
			t.Errorf("states = %+v, want a failing and b healthy for 1s", s)
		}
		cancel()
		wg.Wait()
	})
}

// A master's failure and its recovery are each logged once, even if a launch detects the failure first.
func TestMasterFailureIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := newTwoStubMasters()
		var log strings.Builder
		m.opts.Logger = slog.New(slog.NewTextHandler(&log, nil))
		checkAndAssertLog := func(lines int, text string) {
			t.Helper()
			for range 3 {
				m.checkHealth(t.Context())
			}
			if strings.Count(log.String(), "\n") != lines || !strings.Contains(log.String(), text) {
				t.Errorf("want %d lines and %q:\n%s", lines, text, log.String())
			}
		}
		checkAndAssertLog(0, "")
		a.setError(fmt.Errorf("%w: gone", ErrUnreachable))
		if err := m.Publish(t.Context(), newLaunch(1, "m1"), webJob, time.Minute); err != nil {
			t.Fatal(err)
		}
		checkAndAssertLog(1,
			`level=WARN msg="salt master is failing" master=a err="a: salt master can't be reached: gone"`)
		a.setError(nil)
		checkAndAssertLog(2, `level=INFO msg="salt master works again" master=a`)
	})
}

// collectKeys returns up to maxKeys keys of machine, and the errors that Keys yielded along the way.
func collectKeys(t *testing.T, m *Masters, machine string, maxKeys int) (keys []string, errs []error) {
	t.Helper()
	for key, err := range m.Keys(t.Context(), machine) {
		if err != nil {
			errs = append(errs, err)
			continue
		}
		keys = append(keys, string(key))
		if len(keys) == maxKeys {
			break
		}
	}
	return keys, errs
}

func TestKeys(t *testing.T) {
	a, b, m := newTwoStubMasters()
	both := []string{"a: key of m1", "b: key of m1"}
	if keys, errs := collectKeys(t, m, "m1", 1); len(errs) > 0 || !slices.Equal(keys, both[:1]) ||
		len(b.drainCalls()) > 0 {
		t.Errorf("first key of m1 = %q, %v, want a's key and no call to b", keys, errs)
	}
	if keys, errs := collectKeys(t, m, "m1", 9); len(errs) > 0 || !slices.Equal(keys, both) {
		t.Errorf("all keys of m1 = %q, %v, want the keys from both masters", keys, errs)
	}
	a.keys = []string{"m1"}
	if keys, errs := collectKeys(t, m, "m2", 9); len(errs) > 0 || !slices.Equal(keys, []string{"b: key of m2"}) {
		t.Errorf("keys of m2 = %q, %v, want only b's key and no error", keys, errs)
	}
	if keys, errs := collectKeys(t, m, "m9", 9); len(keys) > 0 || len(errs) != 1 || !errors.Is(errs[0], ErrNoKey) {
		t.Errorf("keys of m9 = %q, %v, want only ErrNoKey", keys, errs)
	}
	b.setError(ErrUnreachable)
	if keys, errs := collectKeys(t, m, "m2", 9); len(keys) > 0 || len(errs) != 1 ||
		!errors.Is(errs[0], ErrUnreachable) {
		t.Errorf("keys of m2 with a failing master = %q, %v, want only ErrUnreachable", keys, errs)
	}
	if keys, errs := collectKeys(t, m, "m1", 9); !slices.Equal(keys, both[:1]) || len(errs) != 1 ||
		!errors.Is(errs[0], ErrUnreachable) {
		t.Errorf("keys of m1 with a failing master = %q, %v, want one key and ErrUnreachable", keys, errs)
	}
}

// A caller that has found the key it needs does not wait for the other masters.
func TestKeysStopsWithoutWaitingForOtherMasters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := &stubMaster{name: "a", keys: []string{"m9"}}, &stubMaster{name: "b", keys: []string{"m1"}}
		m := newStubMasters(Limits{}, a, b, &stubMaster{name: "c", hangs: true})
		start := time.Now()
		if keys, errs := collectKeys(t, m, "m1", 1); len(keys) != 1 || len(errs) > 0 || time.Since(start) != 0 {
			t.Errorf("first key = %q, %v after %s, want one key at once", keys, errs, time.Since(start))
		}
		if keys, errs := collectKeys(t, m, "m1", 9); len(keys) != 1 || len(errs) != 1 ||
			time.Since(start) != masterCallTimeout {
			t.Errorf("all keys = %q, %v after %s, want one key and one error after masterCallTimeout",
				keys, errs, time.Since(start))
		}
	})
}

// A gateway waits for a key only as long as a single master call may take, so Keys must try the other masters sooner.
func TestKeysFallsBackFromHungMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := newTwoStubMasters()
		a.hangs = true
		start := time.Now()
		if keys, errs := collectKeys(t, m, "m1", 1); len(keys) != 1 || len(errs) > 0 ||
			time.Since(start) != keyFallbackDelay {
			t.Errorf("keys = %q, %v after %s, want one key after keyFallbackDelay", keys, errs, time.Since(start))
		}
	})
}

// An endpoint whose user may not read keys can still publish launches.
func TestKeysDenialDoesNotFailMaster(t *testing.T) {
	a, _, m := newTwoStubMasters()
	a.setError(fmt.Errorf("%w: key.print", ErrDenied))
	if keys, errs := collectKeys(t, m, "m1", 9); len(keys) != 1 || len(errs) != 1 || !errors.Is(errs[0], ErrDenied) {
		t.Errorf("keys = %q, %v, want one key and ErrDenied", keys, errs)
	}
	if s := m.States()[0]; s.ErrText != "" {
		t.Errorf("the master is marked as failing after a denial: %s", s.ErrText)
	}
}

func TestLaunchHistoryIsBounded(t *testing.T) {
	history := newLaunchHistory()
	for i := range model.LaunchID(3 * maxTrackedLaunches) {
		history.recordPublish(i, "a")
	}
	oldest, _ := history.mastersAndBundleIDs(0)
	newest, _ := history.mastersAndBundleIDs(3*maxTrackedLaunches - 1)
	if len(history.launches) != maxTrackedLaunches || oldest != nil || newest == nil {
		t.Errorf("history has %d launches, want only the newest maxTrackedLaunches", len(history.launches))
	}
}

func TestQueriesDoNotBlockPublish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &stubMaster{name: "a", keys: []string{"m1"}, hangs: true}
		m := newStubMasters(Limits{InFlight: 2}, a)
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() { collectKeys(t, m, "m1", 1) })
		}
		synctest.Wait()
		a.mu.Lock()
		a.hangs = false
		a.mu.Unlock()
		start := time.Now()
		if err := m.Publish(t.Context(), newLaunch(1, "m1"), webJob, time.Minute); err != nil ||
			time.Since(start) != 0 {
			t.Errorf("Publish = %v after %s, want nil at once", err, time.Since(start))
		}
		wg.Wait()
	})
}

func TestHealthCheckInterruptedByShutdownIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newStubMasters(Limits{}, &stubMaster{name: "a", hangs: true})
		var log strings.Builder
		m.opts.Logger = slog.New(slog.NewTextHandler(&log, nil))
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(masterCallTimeout/2, cancel)
		m.checkHealth(ctx)
		if err := m.States()[0].Err; err != nil || log.Len() > 0 {
			t.Errorf("error = %v, log = %q, want neither", err, log.String())
		}
	})
}
