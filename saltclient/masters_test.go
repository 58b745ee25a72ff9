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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// stub is a master whose keys, connected minions and faults are set.
type stub struct {
	name      string
	keys      []string
	connected []string

	mu    sync.Mutex // guards the following
	err   error      // every call's
	hangs bool
	slow  time.Duration
	calls []string
	now   int
	most  int // calls at a time
	well  Health
	came  func(saltpeter.LaunchID, string)
}

func (s *stub) Name() string { return s.name }

func (s *stub) begin(ctx context.Context, format string, args ...any) error {
	s.mu.Lock()
	s.calls = append(s.calls, fmt.Sprintf(format, args...))
	s.now++
	s.most = max(s.most, s.now)
	err, hangs, slow := s.err, s.hangs, s.slow
	s.mu.Unlock()
	defer func() { s.mu.Lock(); s.now--; s.mu.Unlock() }()
	if hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	if slow > 0 && !sleep.For(ctx, slow) {
		return ctx.Err()
	}
	return err
}

func (s *stub) took() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	calls := s.calls
	s.calls = nil
	return calls
}

func (s *stub) fails(err error) { s.mu.Lock(); s.err = err; s.mu.Unlock() }

func (s *stub) hang(on bool) { s.mu.Lock(); s.hangs = on; s.mu.Unlock() }

func (s *stub) Resolve(ctx context.Context, e Expression) (Matched, error) {
	if err := s.begin(ctx, "resolve %s", e.Type); err != nil {
		return Matched{}, err
	}
	if e.Type != "list" {
		return Matched{Minions: slices.Clone(s.keys)}, nil
	}
	var m Matched
	for _, id := range e.Text {
		if slices.Contains(s.keys, id) {
			m.Minions = append(m.Minions, id)
		} else {
			m.Missing = append(m.Missing, id)
		}
	}
	return m, nil
}

func (s *stub) Publish(ctx context.Context, p *Publication) ([]string, error) {
	text := p.Target.Type
	if len(p.Target.Text) < 10 {
		text += " " + strings.Join(p.Target.Text, ",")
	} else {
		text += fmt.Sprintf(" of %d", len(p.Target.Text))
	}
	if err := s.begin(ctx, "publish %s", text); err != nil {
		return nil, err
	}
	m := Matched{Minions: s.keys}
	if p.Target.Type == "list" {
		m = Matched{}
		for _, id := range p.Target.Text {
			if slices.Contains(s.keys, id) {
				m.Minions = append(m.Minions, id)
			}
		}
	}
	for _, id := range m.Minions {
		if s.came != nil && slices.Contains(s.connected, id) {
			s.came(p.ID, id)
		}
	}
	return m.Minions, nil
}

func (s *stub) Ping(ctx context.Context, q Ping, answered func(string)) error {
	for _, target := range q.targets() {
		text := target.Type + " " + strings.Join(target.Text, ",")
		if len(target.Text) > 10 {
			text = fmt.Sprintf("%s of %d", target.Type, len(target.Text))
		}
		if err := s.begin(ctx, "ping %s", text); err != nil {
			return err
		}
	}
	all := true
	for _, id := range q.Minions {
		if slices.Contains(s.connected, id) {
			answered(id)
		} else {
			all = false
		}
	}
	if !all {
		<-ctx.Done()
	}
	return nil
}

func (s *stub) Returns(context.Context, saltpeter.LaunchID, []string, int) ([]Return, error) {
	return nil, nil
}

func (s *stub) Key(ctx context.Context, minion string) ([]byte, error) {
	if err := s.begin(ctx, "key %s", minion); err != nil {
		return nil, err
	}
	if !slices.Contains(s.keys, minion) {
		return nil, ErrNoKey
	}
	return []byte(s.name + ": key of " + minion), nil
}

func (s *stub) Health(ctx context.Context) (Health, error) {
	s.mu.Lock()
	h := s.well
	s.mu.Unlock()
	h.Version = "3007.14"
	return h, s.begin(ctx, "health")
}

func newStubs(limits Limits, stubs ...*stub) *Masters {
	m := NewMasters(Options{
		Masters: func() []Master {
			var out []Master
			for _, s := range stubs {
				out = append(out, s)
			}
			return out
		},
		Publication: func(*saltpeter.Launch, *saltpeter.Job, time.Duration) (*Publication, error) {
			return &Publication{Function: "cmd.run_all", Kwargs: map[string]any{"cmd": "true"}}, nil
		},
		Limits: limits, Logger: slog.New(slog.DiscardHandler),
	})
	for _, s := range stubs {
		s.came = m.WrapperCame
	}
	return m
}

func twoStubs() (a, b *stub, m *Masters) {
	all := []string{"m1", "m2", "m3"}
	a = &stub{name: "a", keys: all, connected: all}
	b = &stub{name: "b", keys: all, connected: all}
	return a, b, newStubs(Limits{}, a, b)
}

var webJob = &saltpeter.Job{Name: "web", Targets: []string{"*"}, TargetType: "glob"}

func launchOf(id saltpeter.LaunchID, machines ...string) *saltpeter.Launch {
	return &saltpeter.Launch{ID: id, Machines: machines}
}

func expect(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func TestResolveAsksAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &stub{name: "a", keys: []string{"m1", "m2"}, connected: []string{"m1"}}
		b := &stub{name: "b", keys: []string{"m2", "m3"}, connected: []string{"m2"}}
		m := newStubs(Limits{}, a, b)
		names := func(job *saltpeter.Job, subset []string, up bool) (out []string) {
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
		expect(t, "both", names(webJob, nil, false), "m1", "m2", "m3")
		expect(t, "subset", names(webJob, []string{"m3", "m9"}, false), "m3")
		began := time.Now()
		expect(t, "who is up", names(webJob, nil, true), "m1+", "m2+", "m3")
		if took := time.Since(began); took != pingStage+pingQuiet {
			t.Errorf("one machine down held the answer up for %s", took)
		}
		list := &saltpeter.Job{TargetType: "list", Targets: []string{"m3", "nobody"}}
		expect(t, "list", names(list, nil, false), "m3", "nobody")

		b.fails(ErrUnreachable)
		expect(t, "one master down", names(webJob, nil, false), "m1", "m2", "m3")
		a.fails(fmt.Errorf("%w: unknown nodegroup x", ErrExpression))
		if _, err := m.Resolve(t.Context(), *webJob, nil, false); !errors.Is(err, ErrExpression) || !errors.Is(err, ErrUnreachable) || saltpeter.CodeOf(err) == saltpeter.CodeInvalid {
			t.Errorf("no master answers: %v", err)
		}
	})
}

// A master that hangs is waited for long only where it is not known whom it matched before, and not at all once it is known to fail.
func TestResolveWaitsForNoHungMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := twoStubs()
		a.keys = a.keys[:1]
		b.hang(true)
		for i, want := range []struct {
			machines int
			after    time.Duration
		}{{1, firstGrace}, {1, firstGrace}, {3, 0}, {3, matchGrace}, {3, 0}} {
			switch i {
			case 2:
				b.hang(false)
				time.Sleep(matchLimit) // nobody asks a second time while a question is open
				m.check(t.Context())
			case 3:
				b.hang(true)
			case 4:
				m.check(t.Context())
			}
			began := time.Now()
			found, err := m.Resolve(t.Context(), *webJob, nil, false)
			if err != nil || len(found) != want.machines || time.Since(began) != want.after {
				t.Errorf("%d: found %d, %v after %s, want %+v", i, len(found), err, time.Since(began), want)
			}
		}
		time.Sleep(matchLimit)
	})
}

// A master that works and is slow to match is not left out for good: whom it matches is known when it has answered, however late.
func TestSlowMasterIsHeardInTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := twoStubs()
		a.keys = a.keys[:1]
		b.slow = matchLimit / 2
		for _, want := range []int{1, 3, 3} {
			if found, err := m.Resolve(t.Context(), *webJob, nil, false); err != nil || len(found) != want {
				t.Errorf("found %d, %v, want %d", len(found), err, want)
			}
			time.Sleep(matchLimit)
		}
	})
}

// What is known to a master that is silent may be what is meant: nothing is no answer then.
func TestNothingBesideASilentMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := twoStubs()
		a.keys = nil
		b.fails(ErrUnreachable)
		for range 2 {
			if found, err := m.Resolve(t.Context(), *webJob, nil, false); !errors.Is(err, ErrUnreachable) {
				t.Errorf("found %d, %v", len(found), err)
			}
		}
		b.fails(nil)
		m.check(t.Context())
		if found, err := m.Resolve(t.Context(), *webJob, nil, false); err != nil || len(found) != 3 {
			t.Errorf("found %d, %v", len(found), err)
		}
		b.keys = nil
		if found, err := m.Resolve(t.Context(), *webJob, nil, false); err != nil || len(found) > 0 {
			t.Errorf("found %d, %v, though none matches", len(found), err)
		}
	})
}

func TestMemoryIsBounded(t *testing.T) {
	var m memory
	ids := make([]string, memoryLimit/4)
	for i := range 40 {
		m.keep(fmt.Sprint(i), ids)
	}
	last, known := m.recall("39")
	if _, first := m.recall("0"); first || !known || len(last) != len(ids) || len(m.now)+len(m.before) > 9 {
		t.Errorf("it has %d and %d", len(m.now), len(m.before))
	}
}

// What is asked again and again takes no more room than once.
func TestMemoryKeepsWhatIsAskedRarely(t *testing.T) {
	var m memory
	m.keep("rarely", []string{"a"})
	for range 2*memoryLimit + 1 {
		m.keep("often", []string{"a", "b"})
	}
	if ids, known := m.recall("rarely"); !known || len(ids) != 1 || m.size != 5 {
		t.Errorf("%q, known: %v; the memory has %d", ids, known, m.size)
	}
}

func TestNoMasterIsAnError(t *testing.T) {
	m := newStubs(Limits{})
	_, resolve := m.Resolve(t.Context(), *webJob, nil, false)
	_, ping := m.Ping(t.Context(), []string{"m1"})
	_, key := keysOf(t, m, "m1", 9)
	for _, err := range []error{resolve, ping, errors.Join(key...), m.Publish(t.Context(), launchOf(1, "m1"), webJob, time.Minute)} {
		if !errors.Is(err, ErrUnreachable) {
			t.Errorf("without a master: %v", err)
		}
	}
	if m.Some() {
		t.Error("there is none")
	}
}

func TestPublishTakesTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := twoStubs()
		publish := func(id saltpeter.LaunchID, machines ...string) error {
			return m.Publish(t.Context(), launchOf(id, machines...), webJob, time.Minute)
		}
		if err := publish(1, "m1", "m2"); err != nil {
			t.Fatal(err)
		}
		expect(t, "a at first", a.took(), "publish list m1,m2")
		expect(t, "b at first", b.took())

		a.fails(ErrUnreachable)
		if err := publish(2, "m1"); err != nil {
			t.Fatal(err)
		}
		expect(t, "a failing", a.took(), "publish list m1")
		expect(t, "b instead", b.took(), "publish list m1")
		if err := publish(3, "m1"); err != nil {
			t.Fatal(err)
		}
		expect(t, "a that failed lately", a.took())
		b.took()

		b.fails(ErrOutcomeUnknown)
		if err := publish(4, "m1"); !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(err, ErrUnreachable) {
			t.Errorf("both failing: %v", err)
		}
		a.took()
		b.took()

		a.fails(nil)
		b.fails(nil)
		a.keys = []string{"m1"}
		if err := publish(5, "m1", "m2", "nobody"); err != nil {
			t.Fatal(err)
		}
		expect(t, "a that knows one", a.took(), "publish list m1,m2,nobody")
		expect(t, "b that knows another", b.took(), "publish list m2,nobody")
	})
}

// Where thousands of minions' data is gone through, a master needs its time, once for all who ask the same at a time.
func TestDataTakesTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &stub{name: "a", slow: 2 * callLimit}
		for i := range 450 {
			a.keys = append(a.keys, fmt.Sprintf("m%03d", i))
		}
		m := newStubs(Limits{}, a)
		job := saltpeter.Job{TargetType: "grain", Targets: []string{"role:web"}}
		var g sync.WaitGroup
		for i := range 100 {
			g.Go(func() {
				found, err := m.Resolve(t.Context(), job, a.keys[:i+1], false)
				if err != nil || len(found) != i+1 {
					t.Errorf("found %d of %d, %v", len(found), i+1, err)
				}
			})
		}
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := m.Resolve(short, job, nil, false); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("who waits for a second alone: %v", err)
		}
		g.Wait()
		launch := launchOf(1, a.keys...)
		launch.AllMatched = true
		if err := m.Publish(t.Context(), launch, &job, time.Minute); err != nil {
			t.Error(err)
		}
		expect(t, "calls", a.took(), "resolve grain", "publish grain role:web")
	})
}

// A machine that only a master knows which fails is told from one that is down.
func TestPublishSaysWhomItMissed(t *testing.T) {
	a, b, m := twoStubs()
	a.keys = []string{"m1"}
	b.fails(fmt.Errorf("%w: it is\nbeing restarted", ErrUnreachable))
	err := m.Publish(t.Context(), launchOf(1, "m1", "m2"), webJob, time.Minute)
	var missed saltpeter.Unreached
	if !errors.As(err, &missed) || len(missed) != 1 || missed["m2"] != "b: salt master can't be reached: it is being restarted" {
		t.Errorf("%v: %q", err, missed)
	}
	b.fails(nil)
	if err := m.Publish(t.Context(), launchOf(1, "m2", "nobody"), webJob, time.Minute); err != nil {
		t.Errorf("b is back, and nobody is known to none: %v", err)
	}
}

func TestPublishGivesUpOnAHungMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := twoStubs()
		a.hangs = true
		began := time.Now()
		if err := m.Publish(t.Context(), launchOf(1, "m1"), webJob, time.Minute); err != nil || time.Since(began) != callLimit {
			t.Errorf("%v after %s", err, time.Since(began))
		}
		expect(t, "b", b.took(), "publish list m1")
		if s := m.States()[0]; !strings.Contains(s.Failing, "within 5s") {
			t.Errorf("state of a: %+v", s)
		}
		began = time.Now()
		if err := m.Publish(t.Context(), launchOf(2, "m1"), webJob, time.Minute); err != nil || time.Since(began) != 0 {
			t.Errorf("%v after %s: the hung one was asked first again", err, time.Since(began))
		}
	})
}

// What waits for a master that hangs goes on to the next as soon as that is known.
func TestManyLaunchesBesideAHungMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := twoStubs()
		a.hangs = true
		began := time.Now()
		var g sync.WaitGroup
		for i := range saltpeter.LaunchID(100) {
			g.Go(func() {
				if err := m.Publish(t.Context(), launchOf(i, "m1"), webJob, time.Minute); err != nil || time.Since(began) > callLimit {
					t.Errorf("launch %d: %v after %s", i, err, time.Since(began))
				}
			})
		}
		g.Wait()
		if n := len(a.took()); n != 8 || len(b.took()) != 100 {
			t.Errorf("%d were given to the one that hangs", n)
		}
	})
}

// caching is a master whose files can be read, whatever is with the master itself.
type caching struct{ *stub }

func (c caching) Resolve(context.Context, Expression) (Matched, error) {
	return Matched{Minions: c.keys}, nil
}

// Each launch is resolved before it is published: that this works must not have the dead master tried first each time.
func TestReadingFilesIsNoSignOfLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := twoStubs()
		a.hangs = true
		m.o.Masters = func() []Master { return []Master{caching{a}, b} }
		for i, want := range []time.Duration{callLimit, 0, 0} {
			if _, err := m.Resolve(t.Context(), *webJob, nil, false); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			if err := m.Publish(t.Context(), launchOf(saltpeter.LaunchID(i), "m1"), webJob, time.Minute); err != nil || time.Since(began) != want {
				t.Errorf("launch %d: %v after %s, want %s", i, err, time.Since(began), want)
			}
		}
	})
}

func TestPublishInLists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &stub{name: "a"}
		for i := range 450 {
			a.keys = append(a.keys, fmt.Sprintf("m%03d", i))
		}
		m := newStubs(Limits{}, a)
		launch := launchOf(1, a.keys...)
		if err := m.Publish(t.Context(), launch, webJob, time.Minute); err != nil {
			t.Fatal(err)
		}
		expect(t, "lists", sorted(a.took()), "publish list of 200", "publish list of 50")
		launch.AllMatched = true
		launch.ID++
		if err := m.Publish(t.Context(), launch, webJob, time.Minute); err != nil {
			t.Fatal(err)
		}
		expect(t, "all that matched", a.took(), "publish glob *")
		launch.Machines = a.keys[:201]
		if err := m.Publish(t.Context(), launch, webJob, time.Minute); err != nil {
			t.Fatal(err)
		}
		expect(t, "those of them that are left", a.took(), "publish glob *")
	})
}

func TestMachineThatOnlyTheOtherReaches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := twoStubs()
		a.connected, b.connected = []string{"m1"}, []string{"m2", "m3"}
		publish := func(id saltpeter.LaunchID, machines ...string) {
			t.Helper()
			if err := m.Publish(t.Context(), launchOf(id, machines...), webJob, time.Minute); err != nil {
				t.Fatal(err)
			}
		}
		publish(1, "m1", "m2", "m3")
		a.took()
		publish(1, "m2", "m3") // those that did not report
		expect(t, "a again", a.took())
		expect(t, "b", b.took(), "publish list m2,m3")
		m.WrapperCame(1, "m2")
		m.WrapperCame(1, "m3")

		publish(2, "m1", "m2", "m3")
		expect(t, "a later", a.took(), "publish list m1")
		expect(t, "b later", b.took(), "publish list m2,m3")

		b.fails(ErrUnreachable)
		publish(3, "m2")
		expect(t, "b failing", b.took(), "publish list m2")
		expect(t, "a instead", a.took(), "publish list m2")

		publish(4, "m2")
		expect(t, "b is known to fail", b.took())
		expect(t, "a at once", a.took(), "publish list m2")
	})
}

// Where Salt alone runs the command, too, a machine is not held to the master that it once came through.
func TestExecuteBesideAHomeThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := twoStubs()
		m.history.homes["m1"] = "b"
		b.hangs = true
		for range 2 {
			left, err := m.Execute(t.Context(), launchOf(7, "m1"), &saltpeter.Job{Command: "true"}, time.Now().Add(2*time.Second))
			if len(left) > 0 {
				t.Errorf("not published: %v", err)
			}
			expect(t, "a", a.took(), "resolve list", "publish list m1")
		}
		if n := len(b.took()); n != 1 {
			t.Errorf("the home that fails was asked %d times", n)
		}
	})
}

func TestPing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := twoStubs()
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		began := time.Now()
		up, err := m.Ping(ctx, []string{"m1", "m2"})
		if err != nil || time.Since(began) != 0 {
			t.Errorf("%v after %s", err, time.Since(began))
		}
		expect(t, "all", up, "m1", "m2")
		expect(t, "b had no part in it", b.took())

		a.connected = []string{"m1"}
		b.connected = []string{"m2"}
		up, err = m.Ping(ctx, []string{"m1", "m2"})
		if err != nil || time.Since(began) != pingStage {
			t.Errorf("%v after %s", err, time.Since(began))
		}
		expect(t, "through both", up, "m1", "m2")

		a.fails(ErrUnreachable)
		up, err = m.Ping(ctx, []string{"m2", "m3"})
		if err != nil || time.Since(began) != 15*time.Second {
			t.Errorf("%v after %s", err, time.Since(began))
		}
		expect(t, "m3 is down", up, "m2")

		b.fails(ErrUnreachable)
		if _, err = m.Ping(t.Context(), []string{"m2"}); !errors.Is(err, ErrUnreachable) {
			t.Errorf("nobody could ask: %v", err)
		}
	})
}

// Each minion gets the whole of a list: with 10,000 ids in one, that are gigabytes.
func TestNoLongListIsPinged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &stub{name: "a"}
		for i := range 1000 {
			a.keys = append(a.keys, fmt.Sprintf("m%03d", i))
		}
		a.connected = a.keys[1:]
		m := newStubs(Limits{}, a, &stub{name: "b"})
		if up, err := m.Ping(within(t, 15*time.Second), a.keys); err != nil || len(up) != 999 {
			t.Errorf("%d are up, %v", len(up), err)
		}
		five := slices.Repeat([]string{"ping list of 200"}, 5)
		expect(t, "any machines", a.took(), append(five, "ping list m000")...)
		for kind, want := range map[string][]string{
			"glob":  {"resolve glob", "ping glob *", "ping list m000"},
			"grain": {"resolve grain", "ping grain *", "ping compound (,G@*,),and,(,L@m000,)"},
			"list":  append(five, "ping list m000"),
		} {
			job := saltpeter.Job{TargetType: kind, Targets: []string{"*"}, NumberOfTargets: 1}
			if kind == "list" {
				job.Targets = a.keys
			}
			if _, err := m.Resolve(t.Context(), job, nil, true); err != nil {
				t.Error(err)
			}
			expect(t, kind, a.took(), want...)
		}
	})
}

// A machine that answers only the second time it is asked has as long as one that is asked once.
func TestPingWaitsFromWhenItAskedLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := twoStubs()
		a.connected, b.connected = []string{"m1"}, []string{"m2"}
		b.slow = pingQuiet - pingStage/2
		resolved, err := m.Resolve(t.Context(), saltpeter.Job{TargetType: "list", Targets: []string{"m1", "m2"}}, nil, true)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range resolved {
			if !r.Up {
				t.Errorf("%s counts as down", r.Machine)
			}
		}
		if len(resolved) != 2 {
			t.Errorf("%v", resolved)
		}
	})
}

// A nodegroup that was taken out of a master's configuration has no machines there, whatever it matched before and whether it fails later.
func TestGroupThatAMasterForgot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &stub{name: "a", keys: []string{"m1"}}
		b := &stub{name: "b", keys: []string{"m2"}}
		m := newStubs(Limits{}, a, b)
		job := saltpeter.Job{TargetType: "nodegroup", Targets: []string{"web"}}
		unknown := fmt.Errorf("%w: unknown nodegroup", ErrExpression)
		for i, c := range []struct {
			a, b error
			want int
		}{{nil, nil, 2}, {nil, unknown, 1}, {nil, ErrUnreachable, 1}, {unknown, unknown, -1}} {
			a.fails(c.a)
			b.fails(c.b)
			found, err := m.Resolve(t.Context(), job, nil, false)
			if c.want < 0 && !errors.Is(err, ErrExpression) || c.want >= 0 && (err != nil || len(found) != c.want) {
				t.Errorf("%d: %v, %v", i, found, err)
			}
			m.check(t.Context())
		}
		a.fails(nil)
		a.keys = nil
		m.check(t.Context())
		if found, err := m.Resolve(t.Context(), job, nil, false); err != nil || len(found) > 0 {
			t.Errorf("nobody is in the group that is left: %v, %v", found, err)
		}
	})
}

// Machines that a master alone knows which is being restarted are no more down than any: a run waits for them if it can't do without.
func TestNobodyIsDownWhoCannotBeAsked(t *testing.T) {
	for _, files := range []bool{false, true} { // it still matches by its files
		synctest.Test(t, func(t *testing.T) {
			a := &stub{name: "a", keys: []string{"m1", "m2"}, connected: []string{"m1"}}
			b := &stub{name: "b", keys: []string{"m3", "m4"}, connected: []string{"m3", "m4"}}
			m := newStubs(Limits{}, a, b)
			if files {
				m.o.Masters = func() []Master { return []Master{a, caching{b}} }
			}
			up := func(number int) (up []string) {
				found, err := m.Resolve(t.Context(), saltpeter.Job{TargetType: "glob", Targets: []string{"*"}, NumberOfTargets: number}, nil, true)
				if err != nil || len(found) != 4 {
					t.Errorf("%v, %v", found, err)
				}
				for _, f := range found {
					if f.Up {
						up = append(up, f.Machine)
					}
				}
				return up
			}
			expect(t, "both work", up(0), "m1", "m3", "m4")
			b.fails(ErrUnreachable)
			expect(t, "a run on all", up(0), "m1", "m3", "m4")
			expect(t, "a run on one", up(1), "m1")
			expect(t, "a run on two", up(2), "m1", "m3")
		})
	}
}

// slowToMatch is a master that needs long for an expression and for nothing else.
type slowToMatch struct{ *stub }

func (s slowToMatch) Resolve(ctx context.Context, e Expression) (Matched, error) {
	sleep.For(ctx, matchLimit*3/4)
	return s.stub.Resolve(ctx, e)
}

// However long it took to match machines, they have their time to answer. Where there is less, it is not known who is down.
func TestPingAfterASlowMatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newStubs(Limits{})
		m.o.Masters = func() []Master { return []Master{slowToMatch{&stub{name: "a", keys: []string{"m1"}}}} }
		if found, err := m.Resolve(within(t, matchLimit), *webJob, nil, true); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a ping that was cut short: %v, %v", found, err)
		}
		began := time.Now()
		found, err := m.Resolve(within(t, 3*matchLimit), *webJob, nil, true)
		if err != nil || len(found) != 1 || found[0].Up || time.Since(began) != matchLimit*3/4+pingLimit {
			t.Errorf("%v, %v after %s", found, err, time.Since(began))
		}
	})
}

// A machine on which a wrapper of some launch comes is up, even if it doesn't answer in time.
func TestWrapperThatComesIsAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := twoStubs()
		a.connected, b.connected = []string{"m1"}, nil
		m.WrapperCame(1, "m2")
		time.Sleep(pingQuiet / 2)
		for _, want := range []bool{true, false} {
			resolved, err := m.Resolve(t.Context(), saltpeter.Job{TargetType: "list", Targets: []string{"m1", "m2"}}, nil, true)
			if err != nil {
				t.Fatal(err)
			}
			if len(resolved) != 2 || !resolved[0].Up || resolved[1].Up != want {
				t.Errorf("%+v, wanted m2 up: %v", resolved, want)
			}
		}
	})
}

func TestLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &stub{name: "a", keys: []string{"m1"}, slow: 10 * time.Millisecond}
		m := newStubs(Limits{Publishes: 100, InFlight: 4}, a)
		began := time.Now()
		var g sync.WaitGroup
		for i := range 250 {
			g.Go(func() {
				if err := m.Publish(t.Context(), launchOf(saltpeter.LaunchID(i), "m1"), webJob, time.Minute); err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(time.Second)
		if s := m.States()[0]; s.Waiting == 0 {
			t.Errorf("nothing waits: %+v", s)
		}
		g.Wait()
		if took := time.Since(began); took < 2*time.Second || took > 3*time.Second {
			t.Errorf("250 publishes at 100/s and 50 at once took %s", took)
		}
		if a.most > 4 {
			t.Errorf("%d calls at a time", a.most)
		}
		if s := m.States()[0]; s.Waiting != 0 || s.InFlight != 0 {
			t.Errorf("afterwards: %+v", s)
		}
	})
}

// What goes to each minion counts for each.
func TestLimitOfBytes(t *testing.T) {
	for filtered, want := range map[bool]time.Duration{true: 0, false: 9 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			a := &stub{name: "a", keys: []string{"m1"}, well: Health{Minions: 10_000, Filtered: filtered}}
			m := newStubs(Limits{Bytes: 3 << 20}, a) // a publish has some 270 bytes
			m.check(t.Context())
			began := time.Now()
			for i := range saltpeter.LaunchID(11) {
				if err := m.Publish(t.Context(), launchOf(i, "m1"), webJob, time.Minute); err != nil {
					t.Error(err)
				}
			}
			if took := time.Since(began); took.Round(time.Second) != want {
				t.Errorf("filtered %v: it took %s, want %s", filtered, took, want)
			}
		})
	}
}

func TestStates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := twoStubs()
		b.fails(ErrDenied)
		ctx, cancel := context.WithCancel(t.Context())
		var g sync.WaitGroup
		g.Go(func() { _ = m.Run(ctx) })
		synctest.Wait()
		s := m.States()
		if s[0].Failing != "" || s[0].Health.Version != "3007.14" || s[1].Failing == "" {
			t.Errorf("states %+v", s)
		}
		a.fails(ErrUnreachable)
		b.fails(nil)
		time.Sleep(checkEvery + time.Second)
		s = m.States()
		if s[0].Failing == "" || s[1].Failing != "" || time.Since(s[1].Since) != time.Second {
			t.Errorf("states %+v", s)
		}
		cancel()
		g.Wait()
	})
}

// That a master fails is logged once, also where a launch notices it first, and that it is back, too.
func TestFailureIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := twoStubs()
		var log strings.Builder
		m.o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		checks := func(lines int, text string) {
			t.Helper()
			for range 3 {
				m.check(t.Context())
			}
			if strings.Count(log.String(), "\n") != lines || !strings.Contains(log.String(), text) {
				t.Errorf("want %d lines and %q:\n%s", lines, text, log.String())
			}
		}
		checks(0, "")
		a.fails(fmt.Errorf("%w: gone", ErrUnreachable))
		if err := m.Publish(t.Context(), launchOf(1, "m1"), webJob, time.Minute); err != nil {
			t.Fatal(err)
		}
		checks(1, `level=WARN msg="salt master is failing" master=a err="a: salt master can't be reached: gone"`)
		a.fails(nil)
		checks(2, `level=INFO msg="salt master works again" master=a`)
	})
}

// keysOf takes at most some keys of a machine, and what was told in the place of others.
func keysOf(t *testing.T, m *Masters, machine string, most int) (keys []string, errs []error) {
	t.Helper()
	for key, err := range m.Keys(t.Context(), machine) {
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if keys = append(keys, string(key)); len(keys) == most {
			break
		}
	}
	return keys, errs
}

func TestKeys(t *testing.T) {
	a, b, m := twoStubs()
	both := []string{"a: key of m1", "b: key of m1"}
	if keys, errs := keysOf(t, m, "m1", 1); len(errs) > 0 || !slices.Equal(keys, both[:1]) || len(b.took()) > 0 {
		t.Errorf("the first is enough, and only its master is asked: %q, %v", keys, errs)
	}
	if keys, errs := keysOf(t, m, "m1", 9); len(errs) > 0 || !slices.Equal(keys, both) {
		t.Errorf("all: %q, %v", keys, errs)
	}
	a.keys = []string{"m1"}
	if keys, errs := keysOf(t, m, "m2", 9); len(errs) > 0 || !slices.Equal(keys, []string{"b: key of m2"}) {
		t.Errorf("that the first master has none is no failure: %q, %v", keys, errs)
	}
	if keys, errs := keysOf(t, m, "m9", 9); len(keys) > 0 || len(errs) != 1 || !errors.Is(errs[0], ErrNoKey) {
		t.Errorf("none has one: %q, %v", keys, errs)
	}
	b.fails(ErrUnreachable)
	if keys, errs := keysOf(t, m, "m2", 9); len(keys) > 0 || len(errs) != 1 || !errors.Is(errs[0], ErrUnreachable) {
		t.Errorf("one has none, the other fails: %q, %v", keys, errs)
	}
	if keys, errs := keysOf(t, m, "m1", 9); !slices.Equal(keys, both[:1]) || len(errs) != 1 || !errors.Is(errs[0], ErrUnreachable) {
		t.Errorf("one has it, the other fails: %q, %v", keys, errs)
	}
}

// Whoever has found the key doesn't wait for the other masters.
func TestKeysAreNotWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := &stub{name: "a", keys: []string{"m9"}}, &stub{name: "b", keys: []string{"m1"}}
		m := newStubs(Limits{}, a, b, &stub{name: "c", hangs: true})
		began := time.Now()
		if keys, errs := keysOf(t, m, "m1", 1); len(keys) != 1 || len(errs) > 0 || time.Since(began) != 0 {
			t.Errorf("%q, %v after %s", keys, errs, time.Since(began))
		}
		if keys, errs := keysOf(t, m, "m1", 9); len(keys) != 1 || len(errs) != 1 || time.Since(began) != callLimit {
			t.Errorf("all: %q, %v after %s", keys, errs, time.Since(began))
		}
	})
}

// A gateway waits for a key as long as one master may take for it.
func TestKeysBesideAHungMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := twoStubs()
		a.hangs = true
		began := time.Now()
		if keys, errs := keysOf(t, m, "m1", 1); len(keys) != 1 || len(errs) > 0 || time.Since(began) != keyStage {
			t.Errorf("%q, %v after %s", keys, errs, time.Since(began))
		}
	})
}

// An endpoint whose user may not read keys launches as well as another.
func TestDeniedKeyIsNoFailure(t *testing.T) {
	a, _, m := twoStubs()
	a.fails(fmt.Errorf("%w: key.print", ErrDenied))
	if keys, errs := keysOf(t, m, "m1", 9); len(keys) != 1 || len(errs) != 1 || !errors.Is(errs[0], ErrDenied) {
		t.Errorf("%q, %v", keys, errs)
	}
	if s := m.States()[0]; s.Failing != "" {
		t.Errorf("it is said to fail: %s", s.Failing)
	}
}

func TestSentIsBounded(t *testing.T) {
	s := newLaunchHistory()
	for i := range saltpeter.LaunchID(3 * rememberedLaunches) {
		s.published(i, "a", []string{"m"})
	}
	oldest, _ := s.sent(0)
	newest, _ := s.sent(3*rememberedLaunches - 1)
	if len(s.launches) != rememberedLaunches || oldest != nil || newest == nil {
		t.Errorf("%d launches are remembered", len(s.launches))
	}
}

func TestQuestionsDoNotHoldUpALaunch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &stub{name: "a", keys: []string{"m1"}, hangs: true}
		m := newStubs(Limits{InFlight: 2}, a)
		var g sync.WaitGroup
		for range 10 {
			g.Go(func() { keysOf(t, m, "m1", 1) })
		}
		synctest.Wait()
		a.mu.Lock()
		a.hangs = false
		a.mu.Unlock()
		began := time.Now()
		if err := m.Publish(t.Context(), launchOf(1, "m1"), webJob, time.Minute); err != nil || time.Since(began) != 0 {
			t.Errorf("%v after %s", err, time.Since(began))
		}
		g.Wait()
	})
}
