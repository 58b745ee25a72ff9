package saltclient

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// recordingMaster is a stub master that records its last publication, and has fixed results for Returns and Health.
type recordingMaster struct {
	stubMaster
	published *Publication
}

func (master *recordingMaster) Publish(ctx context.Context, p *Publication) ([]string, error) {
	master.published = p
	return master.stubMaster.Publish(ctx, p)
}

func (master *recordingMaster) Returns(_ context.Context, id model.LaunchID, _ []string, _ int) ([]Return, error) {
	return []Return{{Minion: "m1", Code: 3, Stdout: id.String()}}, nil
}

func (master *recordingMaster) Health(context.Context) (Health, error) {
	return Health{
		Version: "3008.5", ResponseTime: time.Second, HasZMQFiltering: true, Minions: 7, Warnings: "slow",
	}, master.err
}

// newRemote returns a RemoteMaster that leads in term 5 and is served by master.
func newRemote(master *recordingMaster, newestTerm uint64) *RemoteMaster {
	return &RemoteMaster{
		Node: "n2",
		Term: func() uint64 { return 5 },
		RoundTrip: func(ctx context.Context, request []byte) ([]byte, error) {
			return ServeRemote(ctx, master, newestTerm, request)
		},
	}
}

func TestRemoteForwardsResultsAndErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		master := &recordingMaster{
			name: "m", keys: []string{"m1", "m2"}, connected: []string{"m1"},
		}
		r := newRemote(master, 5)
		ctx := t.Context()
		matched, err := r.Resolve(ctx, TargetExpression{Type: "list", Text: []string{"m2", "m9"}})
		if err != nil || !reflect.DeepEqual(matched, MatchResult{Minions: []string{"m2"}, Missing: []string{"m9"}}) {
			t.Errorf("Resolve = %+v, %v, want m2 matched and m9 missing", matched, err)
		}
		p := &Publication{
			ID:       20,
			Target:   TargetExpression{Type: "glob", Text: []string{"*"}},
			Function: "cmd.run_all",
			Kwargs: map[string]any{
				"cmd": "x", "python_shell": false, "env": map[string]any{"A": "1"}, "list": []any{"a"},
			},
		}
		if got, err := r.Publish(ctx, p); err != nil || len(got) != 2 || !reflect.DeepEqual(master.published, p) {
			t.Errorf("Publish = %v, %v, master got %+v, want 2 minions and the same publication",
				got, err, master.published)
		}
		var up []string
		shortCtx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		err = r.Ping(shortCtx, Ping{Minions: []string{"m1", "m2"}}, func(m string) { up = append(up, m) })
		if err != nil {
			t.Error(err)
		}
		assertStrings(t, "ping", up, "m1")
		if got, err := r.Returns(ctx, 77, []string{"m1"}, 100); err != nil || len(got) != 1 || got[0].Code != 3 {
			t.Errorf("Returns = %+v, %v, want one return with code 3", got, err)
		}
		if key, err := r.Key(ctx, "m1"); err != nil || string(key) != "m: key of m1" {
			t.Errorf("Key(m1) = %q, %v, want the master's key of m1", key, err)
		}
		if _, err := r.Key(ctx, "m9"); !errors.Is(err, ErrNoKey) {
			t.Errorf("Key(m9) error = %v, want ErrNoKey", err)
		}
		if h, err := r.Health(ctx); err != nil || h != (Health{"3008.5", time.Second, true, 7, "slow", false}) {
			t.Errorf("Health = %+v, %v, want the master's values unchanged", h, err)
		}
		for _, class := range wireErrorClasses {
			master.setError(fmt.Errorf("%w: because", class))
			if _, err := r.Resolve(ctx, TargetExpression{}); !errors.Is(err, class) ||
				err.Error() != class.Error()+": because" {
				t.Errorf("error %v was forwarded as %v, want the same class and text", class, err)
			}
		}
		master.setError(errors.New("something else"))
		if _, err := r.Health(ctx); !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("unclassified error was forwarded as %v, want ErrOutcomeUnknown", err)
		}
	})
}

// Even through another node's master, a machine that is down delays a run by no more than pingIdleTimeout after the
// last reply.
func TestRemotePingIdleTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		master := &recordingMaster{
			name: "m", keys: []string{"m1", "m2"}, connected: []string{"m1"},
		}
		m := newStubMasters(Limits{})
		m.opts.Masters = func() []Master { return []Master{newRemote(master, 5)} }
		start := time.Now()
		resolved, err := m.Resolve(timeoutContext(t, 20*time.Second), *webJob, nil, true)
		if elapsed := time.Since(start); err != nil || len(resolved) != 2 || !resolved[0].Up || resolved[1].Up ||
			elapsed != pingIdleTimeout {
			t.Errorf("Resolve = %+v, %v after %s, want one up and one down after pingIdleTimeout",
				resolved, err, elapsed)
		}
	})
}

func TestRemoteWithHungMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		master := &recordingMaster{name: "m", hangs: true}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		start := time.Now()
		_, err := newRemote(master, 5).Resolve(ctx, TargetExpression{})
		if !errors.Is(err, ErrOutcomeUnknown) || time.Since(start) != 2*time.Second-remoteResponseMargin {
			t.Errorf("err = %v after %s, want ErrOutcomeUnknown remoteResponseMargin before the deadline",
				err, time.Since(start))
		}
	})
}

// The other node enforces a publication's deadline, regardless of clock skew and transit time.
func TestRemotePublishDeadline(t *testing.T) {
	for _, c := range []struct {
		clockSkew, transitTime time.Duration // clockSkew is positive if the other node's clock is ahead
		want                   error
	}{
		{0, 0, nil},
		{4 * time.Second, 0, nil},
		{-4 * time.Second, 0, nil},
		{0, time.Second, nil},
		{0, 2 * time.Second, ErrUnreachable},
		{-4 * time.Second, 2 * time.Second, ErrUnreachable},
		{10 * time.Second, 0, ErrUnreachable},
	} {
		synctest.Test(t, func(t *testing.T) {
			master := &deadlineMaster{stubMaster{name: "m", keys: []string{"m1"}}}
			r := &RemoteMaster{
				Node: "n2",
				Term: func() uint64 { return 5 },
				RoundTrip: func(ctx context.Context, b []byte) ([]byte, error) {
					var req remoteRequest
					if err := cborDecoder.Unmarshal(b, &req); err != nil {
						return nil, err
					}
					if req.Publish != nil {
						time.Sleep(c.transitTime)
						req.Publish.Deadline = req.Publish.Deadline.Add(-c.clockSkew)
					}
					b, err := cborEncoder.Marshal(&req)
					if err != nil {
						return nil, err
					}
					return ServeRemote(ctx, master, 5, b)
				},
			}
			_, err := r.Publish(t.Context(), &Publication{
				Target: listExpr("m1"), Deadline: time.Now().Add(2*time.Second - time.Millisecond),
			})
			if !errors.Is(err, c.want) {
				t.Errorf("clock skew %s, transit time %s: err = %v, want %v", c.clockSkew, c.transitTime, err, c.want)
			}
		})
	}
}

// deadlineMaster is a stub master that rejects publications after their deadline, as real masters do.
type deadlineMaster struct{ stubMaster }

func (s *deadlineMaster) Publish(ctx context.Context, p *Publication) ([]string, error) {
	if time.Now().After(p.Deadline) {
		return nil, fmt.Errorf("%w: too old", ErrUnreachable)
	}
	return s.stubMaster.Publish(ctx, p)
}

func TestRemoteRejectsOlderTerm(t *testing.T) {
	master := &recordingMaster{name: "m", keys: []string{"m1"}}
	_, err := newRemote(master, 6).Publish(t.Context(), &Publication{Target: TargetExpression{Type: "glob"}})
	if !errors.Is(err, ErrUnreachable) || master.published != nil {
		t.Errorf("Publish by a deposed leader = %v, want ErrUnreachable and nothing published", err)
	}
	deposed := newRemote(master, 5)
	deposed.Term = func() uint64 { return 0 }
	if _, err := deposed.Publish(t.Context(), &Publication{}); !errors.Is(err, ErrUnreachable) ||
		master.published != nil {
		t.Errorf("Publish by a non-leader = %v, want ErrUnreachable and nothing published", err)
	}
}

func TestRemoteTransportErrors(t *testing.T) {
	remoteReturning := func(b []byte, err error) *RemoteMaster {
		return &RemoteMaster{
			Node:      "n2",
			Term:      func() uint64 { return 1 },
			RoundTrip: func(context.Context, []byte) ([]byte, error) { return b, err },
		}
	}
	for _, c := range []struct {
		r    *RemoteMaster
		want error
	}{
		{remoteReturning(nil, errors.New("no link")), ErrUnreachable},
		{remoteReturning(nil, fmt.Errorf("%w: link lost", ErrOutcomeUnknown)), ErrOutcomeUnknown},
		{remoteReturning([]byte{0xff}, nil), ErrOutcomeUnknown},
		{remoteReturning([]byte{0xa1, 0x01, 0x63}, nil), ErrOutcomeUnknown}, // a truncated response
	} {
		if _, err := c.r.Publish(t.Context(), &Publication{}); !errors.Is(err, c.want) {
			t.Errorf("got %v, want %v", err, c.want)
		}
	}
	for _, b := range [][]byte{nil, {0xff}, []byte("{}")} {
		if _, err := ServeRemote(t.Context(), &recordingMaster{}, 1, b); err == nil {
			t.Errorf("ServeRemote(%x) succeeded, want an error", b)
		}
	}
}

// Machines that are down must not delay the replies that come through another node.
func TestRemotePingReportsRepliesEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		master := &recordingMaster{
			name: "m", keys: []string{"m1", "m2"}, connected: []string{"m1"},
		}
		m := newStubMasters(Limits{})
		m.opts.Masters = func() []Master { return []Master{newRemote(master, 5)} }
		start, repliedAfter := time.Now(), map[string]time.Duration{}
		err := m.PingMachines(timeoutContext(t, 15*time.Second), []string{"m1", "m2"},
			func(machine string) { repliedAfter[machine] = time.Since(start) })
		if elapsed := time.Since(start); err != nil || len(repliedAfter) != 1 ||
			repliedAfter["m1"] != remotePingPollInterval || elapsed < 14*time.Second {
			t.Errorf("replies = %v, err = %v after %s, want m1 reported early and a ping of 14s or more",
				repliedAfter, err, elapsed)
		}
	})
}

// An expression that every master rejects is reported with CodeInvalid.
func TestResolveExpressionRejectedByAllMasters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := newTwoStubMasters()
		for _, s := range []*stubMaster{a, b} {
			s.setError(fmt.Errorf("%w: unknown nodegroup x", ErrInvalidExpression))
		}
		if _, err := m.Resolve(t.Context(), *webJob, nil, false); model.CodeOf(err) != model.CodeInvalid ||
			!errors.Is(err, ErrInvalidExpression) {
			t.Error(err)
		}
	})
}

// Publish reports listed machines that no master has a key for, but not while a master is unreachable.
func TestPublishReportsUnknownMinions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, b, m := newTwoStubMasters()
		job := &model.Job{TargetType: "list", Targets: []string{"m1", "ghost"}}
		publish := func(id model.LaunchID) map[string]string {
			unknown, _ := errors.AsType[targeting.UnknownMachinesError](
				m.Publish(t.Context(), &model.Launch{ID: id, Machines: job.Targets}, job, time.Minute))
			return unknown.Unreachable
		}
		if unknown := publish(7); len(unknown) != 1 ||
			unknown["ghost"] != "no Salt master has accepted a key of ghost: spctl doctor ghost tells what to do" {
			t.Errorf("unknown minions = %q, want only ghost, with a doctor hint", unknown)
		}
		job.Targets = []string{"m1", "-ghost"}
		if reason := publish(9)["-ghost"]; !strings.Contains(reason, "spctl doctor -- -ghost tells") {
			t.Errorf("reason = %q, want a hint in which the name is not an option", reason)
		}
		b.setError(fmt.Errorf("%w: it is down", ErrUnreachable))
		if unknown := publish(8); len(unknown) > 0 {
			t.Errorf("unknown minions = %q, want none while a master's keys are unknown", unknown)
		}
	})
}

// newDistantRemote is like newRemote, but the response takes time to arrive, as it does between real nodes.
func newDistantRemote(node string, master Master) *RemoteMaster {
	return &RemoteMaster{
		Node: node,
		Term: func() uint64 { return 5 },
		RoundTrip: func(ctx context.Context, request []byte) ([]byte, error) {
			response, err := ServeRemote(ctx, master, 5, request)
			if !sleep.For(ctx, time.Millisecond) {
				return nil, ctx.Err()
			}
			return response, err
		},
	}
}

// Each minion listens to another master, so every node waits in vain for some of those that it is asked to ping.
func TestLocateFindsMinionsOfSeveralOtherNodes(t *testing.T) {
	const ms = time.Millisecond
	for _, delays := range [][3]time.Duration{
		{100 * ms, 100 * ms, 100 * ms},
		{700 * ms, 800 * ms, 900 * ms}, // no reply before the ping is repeated
		{100 * ms, 2000 * ms, 4000 * ms},
		{3000 * ms, 1000 * ms, 4000 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			all := []string{"m1", "m2", "m3"}
			var masters []Master
			listensTo := map[string]*delayingMaster{}
			for i, minion := range all {
				master := &delayingMaster{delays: map[string]time.Duration{minion: delays[i]}}
				master.name, master.keys = "own", all
				listensTo[minion] = master
				if i == 0 {
					masters = append(masters, master)
				} else {
					masters = append(masters, newDistantRemote("node of "+minion, master))
				}
			}
			m := newStubMasters(Limits{})
			m.opts.Masters = func() []Master { return masters }

			m.RefreshRoutes(t.Context(), all)

			for minion, master := range listensTo {
				master.published = nil
				_, err := m.Execute(t.Context(), newLaunch(1, minion), webJob, time.Now().Add(time.Minute))
				if err != nil || master.published == nil {
					t.Errorf("delays %v: the job of %s didn't go through the master that it listens to, err = %v",
						delays, minion, err)
				}
			}
		})
	}
}

// delayingMaster is a stub master whose minions take time to answer each ping. Minions without a delay are down.
type delayingMaster struct {
	recordingMaster
	delays map[string]time.Duration
}

func (master *delayingMaster) Ping(ctx context.Context, ping Ping, answered func(string)) error {
	const publishTime = 20 * time.Millisecond
	if !sleep.For(ctx, publishTime) {
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, ctx.Err())
	}
	var wg sync.WaitGroup
	for _, minion := range ping.Minions {
		wg.Go(func() {
			if delay, isUp := master.delays[minion]; !isUp {
				<-ctx.Done()
			} else if sleep.For(ctx, delay) {
				answered(minion)
			}
		})
	}
	wg.Wait()
	return nil
}

// Each case has one more minion that is down, for which the other nodes wait in vain.
func TestPingThroughOtherNodes(t *testing.T) {
	type delays = map[string]time.Duration
	const quick = 200 * time.Millisecond
	slow := delays{"m1": quick, "m2": 2 * time.Second, "m3": 6 * time.Second}
	tests := []struct {
		name   string
		own    delays // the minions of the leader's master, or nil if it has none
		others []delays
	}{
		{"slow minions, one node", nil, []delays{slow}},
		{"slow minions, two nodes", nil, []delays{slow, slow}},
		{"minions that have failed over", delays{"m1": quick}, []delays{{"m2": quick, "m3": quick}}},
		{"slow minions that have failed over", delays{"m1": 3 * time.Second},
			[]delays{{"m2": 3 * time.Second, "m3": 5 * time.Second}}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var masters []Master
				if tt.own != nil {
					masters = append(masters, &delayingMaster{delays: tt.own})
				}
				for i, minions := range tt.others {
					masters = append(masters, newDistantRemote(fmt.Sprint("n", i), &delayingMaster{delays: minions}))
				}
				m := newStubMasters(Limits{})
				m.opts.Masters = func() []Master { return masters }

				all := []string{"m1", "m2", "m3", "down"}
				up, err := m.ping(timeoutContext(t, pingTimeout), all, pingOptions{idleTimeout: pingIdleTimeout})
				if err != nil || !slices.Equal(up, all[:3]) {
					t.Errorf("up = %v, %v, want %v", up, err, all[:3])
				}
			})
		})
	}
}

// An error would mark the master as failing.
func TestRemotePingSucceedsWithLateReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		master := &delayingMaster{delays: map[string]time.Duration{"m1": 1500 * time.Millisecond}}
		var up []string
		err := newDistantRemote("n2", master).Ping(timeoutContext(t, 2*time.Second),
			Ping{Minions: []string{"m1", "down"}}, func(minion string) { up = append(up, minion) })
		if err != nil || len(up) != 1 {
			t.Errorf("up = %v, %v, want m1 and no error", up, err)
		}
	})
}

func TestRemotePingReachesAndReportsEachMinionOnce(t *testing.T) {
	for _, pollsFail := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			master := &delayingMaster{delays: map[string]time.Duration{
				"m1": 3 * time.Second, "m2": time.Second, "m3": 100 * time.Millisecond,
			}}
			remote := newDistantRemote("n2", master)
			ask, pings, polls := remote.RoundTrip, 0, 0
			remote.RoundTrip = func(ctx context.Context, request []byte) ([]byte, error) {
				var req remoteRequest
				if err := cborDecoder.Unmarshal(request, &req); err != nil {
					return nil, err
				}
				if req.Kind == kindPing {
					pings++
				} else if polls++; pollsFail {
					const unknownKind = 200
					request, _ = cborEncoder.Marshal(&remoteRequest{Kind: unknownKind})
				}
				return ask(ctx, request)
			}

			var up []string
			ping := Ping{Minions: []string{"m1", "m2", "m3", "down"}}
			err := remote.Ping(timeoutContext(t, pingTimeout), ping, func(minion string) { up = append(up, minion) })

			if err != nil || pings != 1 || !slices.Equal(up, []string{"m3", "m2", "m1"}) {
				t.Errorf("polls fail: %t: up = %v, %v after %d pings, want three minions, each once, after one ping",
					pollsFail, up, err, pings)
			}
			if pollsFail && polls != 1 {
				t.Errorf("got %d failing polls, want one", polls)
			}
		})
	}
}

// The minions that have yet to reply must not count as down.
func TestPingFailsIfLinkBreaksAfterFirstReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		remote := newDistantRemote("n2", &delayingMaster{
			delays: map[string]time.Duration{"m1": 100 * time.Millisecond, "m2": 2 * time.Second},
		})
		ask, breaksAt := remote.RoundTrip, time.Now().Add(time.Second)
		remote.RoundTrip = func(ctx context.Context, request []byte) ([]byte, error) {
			linkCtx, cancel := context.WithDeadline(ctx, breaksAt)
			defer cancel()
			response, err := ask(linkCtx, request)
			if linkCtx.Err() != nil {
				return nil, fmt.Errorf("%w: the link broke", ErrOutcomeUnknown)
			}
			return response, err
		}
		m := newStubMasters(Limits{})
		m.opts.Masters = func() []Master { return []Master{remote} }

		if up, err := pingAndWait(timeoutContext(t, pingTimeout), m, []string{"m1", "m2"}); err == nil || len(up) != 1 {
			t.Errorf("Ping = %v, %v, want m1 and an error", up, err)
		}
	})
}

func TestPingThatCallerEndsSucceedsAndLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMasterConnection(Limits{InFlight: 1, PublishesPerSecond: 1, BytesPerSecond: 1 << 20})
		master := &delayingMaster{delays: map[string]time.Duration{"m1": 100 * time.Millisecond}}
		const isOnlyMaster = true
		c.setMaster(newDistantRemote("n2", master), isOnlyMaster)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		err := c.ping(ctx, pingTimeout, Ping{Minions: []string{"m1", "down"}}, func(string) {
			c.recordFailure(ErrUnreachable) // another call fails after the reply
			cancel()
		})

		if err != nil || c.counts.failedPublishes > 0 {
			t.Errorf("err = %v, with %v failed publishes, want none", err, c.counts.failedPublishes)
		}
		if c.isWorking() {
			t.Error("the end of the ping has cleared a later failure")
		}
		for id := range servedPings.Range {
			t.Errorf("the other node still has the ping %v", id)
		}
	})
}
