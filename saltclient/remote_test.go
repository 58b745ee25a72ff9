package saltclient

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter"
)

// whole is a master that notes what it is asked and answers everything.
type whole struct {
	stub
	published *Publication
}

func (w *whole) Publish(ctx context.Context, p *Publication) ([]string, error) {
	w.published = p
	return w.stub.Publish(ctx, p)
}

func (w *whole) Returns(_ context.Context, id saltpeter.LaunchID, _ []string, _ int) ([]Return, error) {
	return []Return{{Minion: "m1", Code: 3, Stdout: id.String()}}, nil
}

func (w *whole) Health(context.Context) (Health, error) {
	return Health{Version: "3008.5", Took: time.Second, Filtered: true, Minions: 7, Notes: "slow"}, w.err
}

// remoteOf gives w as another node sees it.
func remoteOf(w *whole, newest uint64) *Remote {
	return &Remote{Node: "n2", Term: func() uint64 { return 5 }, Ask: func(ctx context.Context, request []byte) ([]byte, error) {
		return Serve(ctx, w, newest, request)
	}}
}

func TestRemoteSaysWhatTheMasterSays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &whole{stub: stub{name: "m", keys: []string{"m1", "m2"}, connected: []string{"m1"}}}
		r := remoteOf(w, 5)
		ctx := t.Context()
		matched, err := r.Resolve(ctx, Expression{Type: "list", Text: []string{"m2", "m9"}})
		if err != nil || !reflect.DeepEqual(matched, Matched{Minions: []string{"m2"}, Missing: []string{"m9"}}) {
			t.Errorf("resolve: %+v, %v", matched, err)
		}
		p := &Publication{ID: 20, Target: Expression{Type: "glob", Text: []string{"*"}}, Function: "cmd.run_all",
			Kwargs: map[string]any{"cmd": "x", "python_shell": false, "env": map[string]any{"A": "1"}, "list": []any{"a"}}}
		if got, err := r.Publish(ctx, p); err != nil || len(got) != 2 || !reflect.DeepEqual(w.published, p) {
			t.Errorf("publish: %v, %v; it came as %+v", got, err, w.published)
		}
		var up []string
		short, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		if err := r.Ping(short, Ping{Minions: []string{"m1", "m2"}}, func(m string) { up = append(up, m) }); err != nil {
			t.Error(err)
		}
		expect(t, "ping", up, "m1")
		if got, err := r.Returns(ctx, 77, []string{"m1"}, 100); err != nil || len(got) != 1 || got[0].Code != 3 {
			t.Errorf("returns: %+v, %v", got, err)
		}
		if key, err := r.Key(ctx, "m1"); err != nil || string(key) != "m: key of m1" {
			t.Errorf("key %q, %v", key, err)
		}
		if _, err := r.Key(ctx, "m9"); !errors.Is(err, ErrNoKey) {
			t.Errorf("no key: %v", err)
		}
		if h, err := r.Health(ctx); err != nil || h != (Health{"3008.5", time.Second, true, 7, "slow"}) {
			t.Errorf("health %+v, %v", h, err)
		}
		for _, class := range classes {
			w.fails(fmt.Errorf("%w: because", class))
			if _, err := r.Resolve(ctx, Expression{}); !errors.Is(err, class) || err.Error() != class.Error()+": because" {
				t.Errorf("%v came as %v", class, err)
			}
		}
		w.fails(errors.New("something else"))
		if _, err := r.Health(ctx); !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("an error without a class: %v", err)
		}
	})
}

// Where all masters are other nodes', too, a machine that is down holds a run up no longer than the silence after the last answer.
func TestRemotePingEndsAfterSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &whole{stub: stub{name: "m", keys: []string{"m1", "m2"}, connected: []string{"m1"}}}
		m := newStubs(Limits{})
		m.o.Masters = func() []Master { return []Master{remoteOf(w, 5)} }
		began := time.Now()
		resolved, err := m.Resolve(within(t, 20*time.Second), *webJob, nil, true)
		if took := time.Since(began); err != nil || len(resolved) != 2 || !resolved[0].Up || resolved[1].Up || took != pingQuiet {
			t.Errorf("%+v, %v after %s", resolved, err, took)
		}
	})
}

func TestRemoteHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &whole{stub: stub{name: "m", hangs: true}}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		began := time.Now()
		_, err := remoteOf(w, 5).Resolve(ctx, Expression{})
		if !errors.Is(err, ErrOutcomeUnknown) || time.Since(began) != 2*time.Second-travel {
			t.Errorf("%v after %s", err, time.Since(began))
		}
	})
}

// A publication's deadline holds on another node, too, whatever the wall clocks say, and however long it was on its way.
func TestRemoteKeepsTheDeadline(t *testing.T) {
	for _, c := range []struct {
		ahead, way time.Duration // by which the other node's wall clock is ahead, and which the request needs
		want       error
	}{
		{0, 0, nil}, {4 * time.Second, 0, nil}, {-4 * time.Second, 0, nil}, {0, time.Second, nil},
		{0, 2 * time.Second, ErrUnreachable}, {-4 * time.Second, 2 * time.Second, ErrUnreachable}, {10 * time.Second, 0, ErrUnreachable},
	} {
		synctest.Test(t, func(t *testing.T) {
			there := &punctual{stub{name: "m", keys: []string{"m1"}}}
			r := &Remote{Node: "n2", Term: func() uint64 { return 5 }, Ask: func(ctx context.Context, b []byte) ([]byte, error) {
				var q request
				if err := decoding.Unmarshal(b, &q); err != nil {
					return nil, err
				}
				if q.Publish != nil {
					time.Sleep(c.way)
					q.Publish.Deadline = q.Publish.Deadline.Add(-c.ahead)
				}
				b, err := encoding.Marshal(&q)
				if err != nil {
					return nil, err
				}
				return Serve(ctx, there, 5, b)
			}}
			_, err := r.Publish(t.Context(), &Publication{Target: list("m1"), Deadline: time.Now().Add(2*time.Second - time.Millisecond)})
			if !errors.Is(err, c.want) {
				t.Errorf("clock %s ahead, %s on its way: %v, want %v", c.ahead, c.way, err, c.want)
			}
		})
	}
}

// punctual refuses what is too old, as every master does.
type punctual struct{ stub }

func (s *punctual) Publish(ctx context.Context, p *Publication) ([]string, error) {
	if time.Now().After(p.Deadline) {
		return nil, fmt.Errorf("%w: too old", ErrUnreachable)
	}
	return s.stub.Publish(ctx, p)
}

func TestRemoteRefusesAnOlderTerm(t *testing.T) {
	w := &whole{stub: stub{name: "m", keys: []string{"m1"}}}
	_, err := remoteOf(w, 6).Publish(t.Context(), &Publication{Target: Expression{Type: "glob"}})
	if !errors.Is(err, ErrUnreachable) || w.published != nil {
		t.Errorf("published for a deposed leader: %v", err)
	}
	deposed := remoteOf(w, 5)
	deposed.Term = func() uint64 { return 0 }
	if _, err := deposed.Publish(t.Context(), &Publication{}); !errors.Is(err, ErrUnreachable) || w.published != nil {
		t.Errorf("a node that does not lead published: %v", err)
	}
}

func TestRemoteThatCantBeAsked(t *testing.T) {
	ask := func(b []byte, err error) *Remote {
		return &Remote{Node: "n2", Term: func() uint64 { return 1 }, Ask: func(context.Context, []byte) ([]byte, error) { return b, err }}
	}
	for _, c := range []struct {
		r    *Remote
		want error
	}{
		{ask(nil, errors.New("no link")), ErrUnreachable},
		{ask(nil, fmt.Errorf("%w: link lost", ErrOutcomeUnknown)), ErrOutcomeUnknown},
		{ask([]byte{0xff}, nil), ErrOutcomeUnknown},
		{ask([]byte{0xa1, 0x01, 0x63}, nil), ErrOutcomeUnknown}, // a class that this version doesn't know comes cut
	} {
		if _, err := c.r.Publish(t.Context(), &Publication{}); !errors.Is(err, c.want) {
			t.Errorf("got %v, want %v", err, c.want)
		}
	}
	for _, b := range [][]byte{nil, {0xff}, []byte("{}")} {
		if _, err := Serve(t.Context(), &whole{}, 1, b); err == nil {
			t.Errorf("served %x", b)
		}
	}
}

// Another node's answers come together: those of who is up don't wait for who is down.
func TestRemotePingTellsBeforeItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &whole{stub: stub{name: "m", keys: []string{"m1", "m2"}, connected: []string{"m1"}}}
		m := newStubs(Limits{})
		m.o.Masters = func() []Master { return []Master{remoteOf(w, 5)} }
		began, told := time.Now(), map[string]time.Duration{}
		err := m.PingEach(within(t, 15*time.Second), []string{"m1", "m2"}, func(machine string) { told[machine] = time.Since(began) })
		if took := time.Since(began); err != nil || len(told) != 1 || told["m1"] != answersTogether || took < 14*time.Second {
			t.Errorf("told %v, %v after %s", told, err, took)
		}
	})
}

// An expression that every master refuses is wrong.
func TestRefusedByAllMasters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := twoStubs()
		for _, s := range []*stub{a, b} {
			s.fails(fmt.Errorf("%w: unknown nodegroup x", ErrExpression))
		}
		if _, err := m.Resolve(t.Context(), *webJob, nil, false); saltpeter.CodeOf(err) != saltpeter.CodeInvalid || !errors.Is(err, ErrExpression) {
			t.Error(err)
		}
	})
}

// A list may name machines that no master has a key of. While a master is silent, that is not known.
func TestPublishTellsStrangers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, b, m := twoStubs()
		job := &saltpeter.Job{TargetType: "list", Targets: []string{"m1", "ghost"}}
		publish := func(id saltpeter.LaunchID) map[string]string {
			none, _ := errors.AsType[strangers](m.Publish(t.Context(), &saltpeter.Launch{ID: id, Machines: job.Targets}, job, time.Minute))
			return none.Unknown()
		}
		if none := publish(7); len(none) != 1 || none["ghost"] != "no Salt master has accepted a key of ghost: spctl doctor ghost tells what to do" {
			t.Errorf("strangers: %q", none)
		}
		b.fails(fmt.Errorf("%w: it is down", ErrUnreachable))
		if none := publish(8); len(none) > 0 {
			t.Errorf("one master can't say: %q", none)
		}
	})
}
