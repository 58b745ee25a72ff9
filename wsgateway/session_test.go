package wsgateway

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

func TestSessionFromHelloToResult(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		gw := startGateway(t, leader, nil)
		c := gw.mustDial()
		if c.challenge.Cluster != clusterID || c.challenge.Node != "n1" || len(c.challenge.Challenge) != 32 ||
			*c.challenge.LeaderAge != 42 {
			t.Fatalf("challenge = %+v, want our cluster, node n1, 32 bytes and LeaderAge 42", c.challenge)
		}
		hello := newHello(testLaunch, "web-1", "a")
		hello.Text = "command may still run: job_0"
		c.send(hello)
		runs := c.expectMessage(wire.TypeRuns).Runs
		if len(runs) != 1 || runs[0].RunNum != 7 || runs[0].Target != 3 || runs[0].State != "launched" ||
			runs[0].HeartbeatMS != 5000 || runs[0].StartWindowMS != 60_000 {
			t.Fatalf("runs = %+v, want launched run 7, target 3, heartbeat 5s and start window 60s", runs)
		}
		c.send(&wire.Message{Type: wire.TypeStart, RequestNum: 4})
		if g := c.expectMessage(wire.TypeGrant); g.RequestNum != 4 || g.Spec == nil || g.Spec.Command != "true" ||
			g.Kill {
			t.Fatalf("grant = %+v, want Ask 4, command true and no kill", g)
		}
		c.send(&wire.Message{Type: wire.TypeStarted, PID: 12})
		if a := c.expectMessage(wire.TypeAck); !a.Started || a.FinalCommitted {
			t.Fatalf("ack = %+v, want Started and not Ended", a)
		}
		c.sendOutput(1, "one ")
		c.sendOutput(2, "two\xff")
		c.sendFrame(wire.Frame{Kind: wire.FrameSkip, Seq: 3, SeqSpan: 4, SkippedBytes: 99})
		c.send(&wire.Message{Type: wire.TypeRemark, Text: "slow disk"})
		c.send(&wire.Message{Type: wire.TypeResult, Seq: 7, Code: 3, Cause: "exit"})
		if a := c.expectAck(8); !a.FinalCommitted {
			t.Fatalf("last ack = %+v, want Ended", a)
		}
		target := leader.targets[testRef]
		if target.data.String() != "one two\xff" || target.skipped != 99 || target.result.Code != 3 ||
			len(target.remarks) != 1 || leader.hellos[0].Remark != hello.Text {
			t.Fatalf("target = %+v, want the output, 99 skipped bytes, code 3 and the remarks", target)
		}
	})
}

func TestHelloRejectsInvalidFields(t *testing.T) {
	for name, tc := range map[string]struct {
		change    func(*wire.Message)
		closeCode websocket.StatusCode // -1 expects a final rejection instead of a close
	}{
		"token of another launch": {func(m *wire.Message) { m.Token = "token of another" }, -1},
		"unknown launch":          {func(m *wire.Message) { m.Machine = "web-2" }, -1},
		"another version":         {func(m *wire.Message) { m.Version = 9 }, websocket.StatusPolicyViolation},
		"no machine":              {func(m *wire.Message) { m.Machine = "" }, websocket.StatusInvalidFramePayloadData},
		"short nonce": {func(m *wire.Message) { m.Nonce = m.Nonce[:31] },
			websocket.StatusInvalidFramePayloadData},
		"launch is no id": {func(m *wire.Message) { m.Launch = "7" }, websocket.StatusInvalidFramePayloadData},
		"long name": {func(m *wire.Message) { m.Host = strings.Repeat("x", maxNameLen+1) },
			websocket.StatusInvalidFramePayloadData},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				c := startGateway(t, newFakeLeaderWithTarget(t), nil).mustDial()
				m := newHello(testLaunch, "web-1", "a")
				tc.change(m)
				c.send(m)
				if tc.closeCode != -1 {
					c.expectClosed(tc.closeCode)
					return
				}
				if got := c.expectMessage(wire.TypeRefused); !got.Final {
					t.Fatalf("rejection = %+v, want it final", got)
				}
				c.send(newHello(testLaunch, "web-1", "a"))
				c.expectClosed(websocket.StatusPolicyViolation)
			})
		})
	}
}

func TestResumeAfterRejectedHello(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		leader.withTarget(testRef, func(target *fakeTarget) {
			target.state = model.Started
			target.nonce = nonceFor("a")
			target.next = 5
		})
		c := startGateway(t, leader, nil).mustDial()
		m := newHello(testLaunch, "web-1", "a")
		m.Token = "expired"
		c.send(m)
		c.expectMessage(wire.TypeRefused)
		c.send(newResume(testRef, "a"))
		if got := c.expectMessage(wire.TypeResumed); got.NextSeq != 5 || got.State != "started" {
			t.Fatalf("resumed = %+v, want Next 5 and state started", got)
		}
	})
}

// laggingTokens is the token verifier of a node that has not caught up with the leader.
type laggingTokens struct{}

func (laggingTokens) Verify(context.Context, model.LaunchID, string) error {
	return ErrTokenUnchecked
}

// A node that has not caught up must not send a final rejection, because the wrapper may hold a grant that the node
// does not know about yet.
func TestHelloRetriesUncheckedToken(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		gw := startGateway(t, newFakeLeaderWithTarget(t), func(c *Config) { c.Tokens = laggingTokens{} })
		c := gw.mustDial()
		c.send(newHello(testLaunch, "web-1", "a"))
		if m := c.expectMessage(wire.TypeRetry); m.AfterMS <= 0 {
			t.Fatalf("retry = %+v, want a positive AfterMS", m)
		}
		gw.gateway.cfg.Tokens = fakeTokens{}
		c.send(newHello(testLaunch, "web-1", "a"))
		c.expectMessage(wire.TypeRuns)
	})
}

func TestUnverifiedHelloDoesNotReachLeader(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		gw := startGateway(t, leader, func(c *Config) { c.Identity = failingIdentity{ErrIdentityRefused} })
		c := gw.mustDial()
		c.send(newHello(testLaunch, "web-1", "a"))
		c.expectMessage(wire.TypeRefused)
		if leader.callCount("hello") != 0 {
			t.Fatal("the leader was called before the identity was verified")
		}
		gw.gateway.cfg.Identity = failingIdentity{ErrIdentityUnavailable}
		c = gw.mustDial()
		c.send(newHello(testLaunch, "web-1", "a"))
		if m := c.expectMessage(wire.TypeRefused); m.Final {
			t.Fatalf("rejection = %+v, want it not final", m)
		}
		c.send(newHello(testLaunch, "web-1", "a")) // a second hello must not cause another key lookup
		c.expectClosed(websocket.StatusPolicyViolation)
		if leader.callCount("hello")+leader.callCount("start") != 0 {
			t.Fatal("the leader was called before the identity was verified")
		}
	})
}

type failingIdentity struct{ err error }

func (f failingIdentity) Verify(context.Context, string, *wire.IdentityProof, []byte) error {
	return f.err
}

// A peer has 10 s to authenticate, whatever it sends in that time.
func TestUnauthenticatedPeerTimesOut(t *testing.T) {
	for name, tc := range map[string]struct {
		message  *wire.Message
		noLeader bool
	}{
		"heartbeats":                     {message: &wire.Message{Type: wire.TypeBeat, BeatNum: 1}},
		"a secret that is nobody's":      {message: newResume(testRef, "nobody")},
		"a secret that nobody can judge": {message: newResume(testRef, "nobody"), noLeader: true},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				leader := newFakeLeaderWithTarget(t)
				leader.fault = func(string) (commits, responds bool) { return !tc.noLeader, !tc.noLeader }
				c := startGateway(t, leader, nil).mustDial()
				c.send(tc.message)
				c.nextMessage()
				start := time.Now()
				for range 9 {
					time.Sleep(time.Second)
					c.send(&wire.Message{Type: wire.TypeBeat, BeatNum: 1})
				}
				c.expectClosed(websocket.StatusPolicyViolation)
				if elapsed := time.Since(start); elapsed != 10*time.Second {
					t.Fatalf("closed after %v, want 10s", elapsed)
				}
			})
		})
	}
}

// A longer heartbeat interval extends the idle timeout.
func TestIdleTimeoutScalesWithHeartbeat(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		c := startGateway(t, newFakeLeaderWithTarget(t), nil).dialWithGrant("a")
		for range 10 {
			c.send(&wire.Message{Type: wire.TypeBeat, BeatNum: 1, AfterMS: 120_000})
			c.expectMessage(wire.TypeBeat)
			time.Sleep(2 * time.Minute)
		}
		start := time.Now()
		c.expectClosed(websocket.StatusPolicyViolation)
		if elapsed := time.Since(start); elapsed > 4*time.Minute {
			t.Fatalf("closed after another %v, want at most 4m", elapsed)
		}
	})
}

// While there is no leader, a grant holder that keeps trying to resume is not disconnected.
func TestResumeRetriesUntilLeaderReturns(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		leader.withTarget(testRef, func(target *fakeTarget) {
			target.state = model.Started
			target.nonce = nonceFor("a")
			target.next = 5
		})
		leaderReturnsAt := time.Now().Add(time.Minute)
		leader.fault = func(string) (commits, responds bool) { up := time.Now().After(leaderReturnsAt); return up, up }
		c := startGateway(t, leader, nil).mustDial()
		for {
			c.send(newResume(testRef, "a"))
			m := c.nextMessage()
			if m == nil {
				t.Fatalf("the session closed unexpectedly: %v", c.readErr)
			}
			if m.Type == wire.TypeResumed {
				break
			}
			time.Sleep(time.Duration(m.AfterMS) * time.Millisecond)
		}
		time.Sleep(time.Minute)
		c.sendOutput(5, "x")
		c.expectAck(6)
	})
}

func TestIdleSessionTimesOut(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		gw := startGateway(t, newFakeLeaderWithTarget(t), nil)
		c := gw.dialWithGrant("a")
		for range 60 {
			time.Sleep(5 * time.Second)
			c.send(&wire.Message{Type: wire.TypeBeat, BeatNum: 9})
			if m := c.expectMessage(wire.TypeBeat); m.BeatNum != 9 || *m.LeaderAge != 42 {
				t.Fatalf("heartbeat = %+v, want N 9 and LeaderAge 42", m)
			}
		}
		start := time.Now()
		c.expectClosed(websocket.StatusPolicyViolation)
		if elapsed := time.Since(start); elapsed < 60*time.Second || elapsed > 90*time.Second {
			t.Fatalf("closed after %v, want 60s to 90s", elapsed)
		}
		synctest.Wait()
		if s := gw.gateway.Stats(); s != (Stats{}) {
			t.Fatalf("final stats = %+v, want all zero", s)
		}
	})
}

// Gateway URLs are sent only to authenticated wrappers, and are sent again only when they change.
func TestHeartbeatResponseIncludesGatewayURLs(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		gw := startGateway(t, newFakeLeaderWithTarget(t), nil)
		unauthenticated, c := gw.mustDial(), gw.dialWithGrant("a")
		receivedURLs := func(c *testClient) string {
			c.send(&wire.Message{Type: wire.TypeBeat, BeatNum: 1})
			return c.expectMessage(wire.TypeBeat).URLs
		}
		gw.gateway.SetURLs([]string{"wss://a:1", "wss://b:1"})
		if got := receivedURLs(unauthenticated); got != "" {
			t.Errorf("URLs sent to an unauthenticated peer = %q, want none", got)
		}
		for _, want := range []string{"wss://a:1,wss://b:1", ""} {
			if got := receivedURLs(c); got != want {
				t.Errorf("URLs = %q, want %q", got, want)
			}
		}
		gw.gateway.SetURLs([]string{"wss://b:1"})
		if got := receivedURLs(c); got != "wss://b:1" {
			t.Errorf("URLs after a change = %q, want wss://b:1", got)
		}
	})
}

func TestSlowCommitsOfGrantsOverlap(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		const runs, commitTime = 5, 6 * time.Second
		leader := newFakeLeader(t)
		for i := range uint64(runs) {
			leader.addTarget(model.TargetRef{Run: i + 1}, testLaunch, "web-1")
		}
		c := startGateway(t, leader, nil).mustDial()
		c.send(newHello(testLaunch, "web-1", "a"))
		c.expectMessage(wire.TypeRuns)
		leader.setFault(func(string) (bool, bool) { time.Sleep(commitTime); return true, true })
		start := time.Now()

		for run := range runs {
			c.send(&wire.Message{Type: wire.TypeStart, Run: run, RequestNum: 1})
		}
		for range runs {
			c.expectMessage(wire.TypeGrant)
		}

		if took := time.Since(start); took >= 2*commitTime {
			t.Errorf("%d grants took %s, want about the %s of one commit", runs, took, commitTime)
		}
	})
}

// The gateway never issues a grant on its own. Every request goes to the leader, and without a leader there is no
// grant.
func TestGrantRequiresLeaderResponse(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		gw := startGateway(t, leader, nil)
		c := gw.dialWithGrant("a")
		c.send(&wire.Message{Type: wire.TypeStart, RequestNum: 2})
		if m := c.expectMessage(wire.TypeGrant); m.RequestNum != 2 || leader.callCount("start") != 2 {
			t.Fatalf("grant = %+v after %d start calls, want Ask 2 after 2", m, leader.callCount("start"))
		}
		leader.setFault(func(string) (bool, bool) { return true, false })
		c.send(&wire.Message{Type: wire.TypeStart, RequestNum: 3})
		c.expectMessage(wire.TypeRetry)
		c.send(newResume(testRef, "a"))
		c.expectMessage(wire.TypeRetry)
		leader.setFault(nil)
		leader.withTarget(testRef, func(target *fakeTarget) { target.state = model.Started })
		c.send(&wire.Message{Type: wire.TypeStart, RequestNum: 4})
		if m := c.expectMessage(wire.TypeRefused); !m.Final {
			t.Fatalf("rejection = %+v, want it final", m)
		}
	})
}

func TestSecondWrapperIsRejected(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		gw := startGateway(t, leader, nil)
		holder := gw.dialWithGrant("a")
		second := gw.mustDial()
		second.send(newHello(testLaunch, "web-1", "b"))
		second.expectMessage(wire.TypeRuns)
		second.send(&wire.Message{Type: wire.TypeStart, RequestNum: 1})
		if m := second.expectMessage(wire.TypeRefused); !m.Final || m.Text == "" {
			t.Fatalf("rejection = %+v, want it final with a reason", m)
		}
		// The second wrapper's heartbeats must not count for the grant holder.
		second.send(&wire.Message{Type: wire.TypeBeat, BeatNum: 1, Running: []int{0}})
		second.expectMessage(wire.TypeBeat)
		time.Sleep(2 * time.Second)
		if leader.heartbeatCount(testRef) != 0 || len(leader.running) > 0 {
			t.Fatal("the rejected wrapper's heartbeat was counted for the target")
		}
		holder.send(&wire.Message{Type: wire.TypeBeat, BeatNum: 1})
		holder.expectMessage(wire.TypeBeat)
		time.Sleep(2 * time.Second)
		if got := leader.heartbeatCount(testRef); got != 1 {
			t.Fatalf("got %d heartbeats, want 1", got)
		}
		second.sendOutput(1, "mine")
		second.expectClosed(websocket.StatusPolicyViolation)
		holder.sendOutput(1, "mine")
		holder.expectAck(2)
	})
}

func TestResume(t *testing.T) {
	secret := secretFor("a")
	nonce := nonceFor("a")
	for name, tc := range map[string]struct {
		state          model.TargetState
		done           bool
		deleted        bool
		kill           bool
		request        *wire.Message
		want           wire.Message
		rejectsUpdates bool // an update after the resume closes the session
	}{
		"started": {
			state: model.Started, want: wire.Message{Type: wire.TypeResumed, State: "started", NextSeq: 5},
		},
		"granted": {
			state: model.Granted, want: wire.Message{Type: wire.TypeGrant, State: "granted", NextSeq: 5, RequestNum: 8},
		},
		"granted, killed": {
			state: model.Granted,
			kill:  true,
			want:  wire.Message{Type: wire.TypeGrant, State: "granted", NextSeq: 5, RequestNum: 8, Kill: true},
		},
		"back after 253": {
			state: model.Lost, want: wire.Message{Type: wire.TypeResumed, State: "lost", NextSeq: 5},
		},
		"final update is known": {
			state:          model.OK,
			done:           true,
			want:           wire.Message{Type: wire.TypeResumed, State: "ok", Done: true},
			rejectsUpdates: true,
		},
		"unknown": {
			deleted: true, want: wire.Message{Type: wire.TypeResumed, State: "unknown"}, rejectsUpdates: true,
		},
		"launched": {
			state:          model.Launched,
			want:           wire.Message{Type: wire.TypeResumed, State: "launched"},
			rejectsUpdates: true,
		},
		"nonce in place of it": {
			state:          model.Started,
			request:        &wire.Message{Secret: nonce[:]},
			want:           wire.Message{Type: wire.TypeRefused, Final: true},
			rejectsUpdates: true,
		},
		"another secret": {
			state:          model.Granted,
			request:        &wire.Message{Secret: secretFor("b")},
			want:           wire.Message{Type: wire.TypeRefused, Final: true},
			rejectsUpdates: true,
		},
		"another's final state": {
			state:          model.Killed,
			request:        &wire.Message{Secret: secretFor("b")},
			want:           wire.Message{Type: wire.TypeRefused, Final: true},
			rejectsUpdates: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				leader := newFakeLeaderWithTarget(t)
				leader.withTarget(testRef, func(target *fakeTarget) {
					target.state = tc.state
					target.done = tc.done
					target.deleted = tc.deleted
					target.kill = tc.kill
					target.next = 5
					if !tc.done {
						target.nonce = nonce
					}
				})
				c := startGateway(t, leader, nil).mustDial()
				m := &wire.Message{
					Type: wire.TypeResume, RunNum: testRef.Run, Target: testRef.Target, Secret: secret, RequestNum: 8,
				}
				if tc.request != nil {
					m.Secret = tc.request.Secret
				}
				c.send(m)
				got := c.expectMessage(tc.want.Type)
				got.Spec, got.Text = nil, ""
				if gotJSON, wantJSON := mustEncode(t, got), mustEncode(t, &tc.want); gotJSON != wantJSON {
					t.Fatalf("got %s, want %s", gotJSON, wantJSON)
				}
				c.sendOutput(5, "x")
				if tc.rejectsUpdates {
					c.expectClosed(websocket.StatusPolicyViolation)
					return
				}
				if a := c.expectMessage(wire.TypeAck); a.NextSeq != 6 {
					t.Fatalf("ack = %+v, want Next 6", a)
				}
			})
		})
	}
}

func mustEncode(t *testing.T, m *wire.Message) string {
	t.Helper()
	b, err := wire.Encode(m)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestResumeRejectsInvalidSecretLength(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		gw := startGateway(t, leader, nil)
		for _, secret := range [][]byte{nil, {}, make([]byte, minSecretLen-1), make([]byte, maxSecretLen+1)} {
			c := gw.mustDial()
			c.send(&wire.Message{Type: wire.TypeResume, RunNum: 7, Target: 3, Secret: secret})
			c.expectClosed(websocket.StatusInvalidFramePayloadData)
		}
		if leader.callCount("resume") != 0 {
			t.Fatal("a resume with an invalid secret length reached the leader")
		}
	})
}

func TestFailedResumesAreLimited(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		c := startGateway(t, leader, func(c *Config) { c.Limits.SessionRuns = 8 }).mustDial()
		for range 9 {
			c.send(&wire.Message{Type: wire.TypeResume, RunNum: 99, Secret: secretFor("x")})
		}
		c.expectClosed(websocket.StatusPolicyViolation)
		if got := leader.callCount("resume"); got != 9 {
			t.Fatalf("got %d resume calls, want 9", got)
		}
	})
}

func TestResumeSupersedesOlderSession(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		gw := startGateway(t, leader, nil)
		first := gw.dialWithGrant("a")
		first.sendOutput(1, "one")
		first.expectAck(2)
		second := gw.mustDial()
		second.send(newResume(testRef, "a"))
		second.expectMessage(wire.TypeResumed)
		first.expectClosed(websocket.StatusNormalClosure)
		second.sendOutput(2, "two")
		second.expectAck(3)
		gw.gateway.Kill(testRef, time.Second)
		if m := second.expectMessage(wire.TypeKill); m.GraceMS != 1000 {
			t.Fatalf("kill = %+v, want GraceMS 1000", m)
		}
		if s := gw.gateway.Stats(); s.Targets != 1 || s.Sessions != 1 {
			t.Fatalf("stats = %+v, want 1 target and 1 session", s)
		}
	})
}

// The batcher revokes a grant while the session's reader handles a message. This test needs the race detector.
func TestMessageDuringRejectionOfUpdates(t *testing.T) {
	for name, msg := range map[string]*wire.Message{
		"start":  {Type: wire.TypeStart, RequestNum: 1},
		"locked": {Type: wire.TypeLocked},
		"hello":  newHello(testLaunch, "web-1", "a"),
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				leader := newFakeLeaderWithTarget(t)
				leader.withTarget(testRef, func(target *fakeTarget) {
					target.state, target.nonce = model.Granted, nonceFor("a")
				})
				c := startGateway(t, leader, nil).mustDial()
				resume := newResume(testRef, "a")
				resume.Launch, resume.Machine = testLaunch.String(), "web-1"
				c.send(resume)
				c.expectMessage(wire.TypeGrant)

				// Let the rejection and the message arrive at the same time.
				leader.withTarget(testRef, func(target *fakeTarget) { target.deleted = true })
				arrival := time.Now().Add(time.Second)
				leader.setBeforeCommit(func() { time.Sleep(time.Until(arrival)) })
				c.sendOutput(1, "one")
				time.Sleep(time.Until(arrival))
				c.send(msg)
				synctest.Wait()
			})
		})
	}
}

func TestStartAfterResume(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		leader.withTarget(testRef, func(target *fakeTarget) {
			target.state, target.nonce = model.Granted, nonceFor("a")
		})
		c := startGateway(t, leader, nil).mustDial()
		m := newResume(testRef, "a")
		m.Launch, m.Machine = testLaunch.String(), "web-1"
		c.send(m)
		if g := c.expectMessage(wire.TypeGrant); g.RequestNum != 0 {
			t.Fatalf("grant = %+v, want Ask 0", g)
		}
		c.send(&wire.Message{Type: wire.TypeStart, RequestNum: 3})
		if g := c.expectMessage(wire.TypeGrant); g.RequestNum != 3 {
			t.Fatalf("grant = %+v, want Ask 3", g)
		}
	})
}

func TestDeclinedAfterRejection(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		leader.withTarget(testRef, func(target *fakeTarget) {
			target.state, target.nonce = model.Lost, nonceFor("a")
		})
		gw := startGateway(t, leader, nil)
		for _, wrapperName := range []string{"b", "a"} {
			ended := wrapperName == "a"
			c := gw.mustDial()
			c.send(newHello(testLaunch, "web-1", wrapperName))
			c.expectMessage(wire.TypeRuns)
			c.send(&wire.Message{Type: wire.TypeStart, RequestNum: 1})
			c.expectMessage(wire.TypeRefused)
			c.send(&wire.Message{Type: wire.TypeDeclined, Code: 254, Text: "too late"})
			m := c.nextMessage()
			gotFinalAck := m.Type == wire.TypeAck && m.FinalCommitted
			if ended != gotFinalAck || (!ended && m.Type != wire.TypeRefused) {
				t.Fatalf("wrapper %s got %+v, want a final ack for a and a rejection for b", wrapperName, m)
			}
		}
	})
}

// The leader must learn why a command did not run: it was killed, or the machine runs it under another name.
func TestDeclinedForwardsCause(t *testing.T) {
	for want, m := range map[model.EndCause]wire.Message{
		model.EndKill: {Type: wire.TypeDeclined, Code: 143, Cause: "kill", Text: "killed before it started"},
		model.EndUnmatched: {
			Type: wire.TypeDeclined, Code: 254, Unmatched: true, Text: "web-1 and web-2 are one machine",
		},
	} {
		runInBubble(t, func(t *testing.T) {
			leader := newFakeLeaderWithTarget(t)
			c := startGateway(t, leader, nil).dialWithGrant("a")
			c.send(&m)
			if m := c.expectMessage(wire.TypeAck); !m.FinalCommitted {
				t.Fatalf("ack = %+v, want Ended", m)
			}
			leader.withTarget(testRef, func(target *fakeTarget) {
				if target.result.Kind != model.UpdateDeclined || target.result.Cause != want ||
					target.result.Code != m.Code {
					t.Errorf("recorded result = %+v, want declined with the expected cause and code", target.result)
				}
			})
		})
	}
}

func TestLockedIsForwardedToLeader(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		gw := startGateway(t, leader, nil)
		c := gw.mustDial()
		c.send(newHello(testLaunch, "web-1", "a"))
		c.expectMessage(wire.TypeRuns)
		leader.setFault(func(string) (bool, bool) { return false, false })
		c.send(&wire.Message{Type: wire.TypeLocked, Text: "held by job_0"})
		c.expectMessage(wire.TypeRetry)
		leader.setFault(nil)
		c.send(&wire.Message{Type: wire.TypeLocked, Text: "held by job_0"})
		if m := c.expectMessage(wire.TypeAck); !m.FinalCommitted {
			t.Fatalf("ack = %+v, want Ended", m)
		}
		if len(leader.locks) != 1 || leader.locks[0].Ref != testRef || leader.locks[0].Text != "held by job_0" ||
			leader.locks[0].Wrapper.Machine != "web-1" {
			t.Fatalf("locks = %+v, want one for the target on web-1, held by job_0", leader.locks)
		}
		unauthenticated := gw.mustDial()
		unauthenticated.send(&wire.Message{Type: wire.TypeLocked})
		unauthenticated.expectClosed(websocket.StatusPolicyViolation)
	})
}

func TestKill(t *testing.T) {
	t.Run("pushed to the winner", func(t *testing.T) {
		runInBubble(t, func(t *testing.T) {
			gw := startGateway(t, newFakeLeaderWithTarget(t), nil)
			c := gw.dialWithGrant("a")
			gw.gateway.Kill(model.TargetRef{Run: 8}, time.Second)
			c.expectNoMessage()
			gw.gateway.Kill(testRef, 2*time.Second)
			if m := c.expectMessage(wire.TypeKill); m.GraceMS != 2000 {
				t.Fatalf("kill = %+v, want GraceMS 2000", m)
			}
		})
	})
	t.Run("while the start claim is under way", func(t *testing.T) {
		runInBubble(t, func(t *testing.T) {
			leader := newFakeLeaderWithTarget(t)
			gw := startGateway(t, leader, nil)
			c := gw.mustDial()
			c.send(newHello(testLaunch, "web-1", "a"))
			c.expectMessage(wire.TypeRuns)
			leader.setFault(func(string) (bool, bool) { gw.gateway.Kill(testRef, 0); return true, true })
			c.send(&wire.Message{Type: wire.TypeStart, RequestNum: 1})
			if m := c.expectMessage(wire.TypeGrant); !m.Kill {
				t.Fatalf("grant = %+v, want Kill set", m)
			}
		})
	})
	t.Run("by the answer to a report, once", func(t *testing.T) {
		runInBubble(t, func(t *testing.T) {
			leader := newFakeLeaderWithTarget(t)
			c := startGateway(t, leader, nil).dialWithGrant("a")
			leader.withTarget(testRef, func(target *fakeTarget) { target.kill = true })
			c.sendOutput(1, "x")
			c.expectMessage(wire.TypeKill)
			c.expectAck(2)
			c.sendOutput(2, "x")
			c.expectAck(3)
		})
	})
	t.Run("again at a resume", func(t *testing.T) {
		runInBubble(t, func(t *testing.T) {
			leader := newFakeLeaderWithTarget(t)
			gw := startGateway(t, leader, nil)
			gw.dialWithGrant("a").disconnect()
			leader.withTarget(testRef, func(target *fakeTarget) { target.state, target.kill = model.Started, true })
			for range 2 {
				c := gw.mustDial()
				c.send(newResume(testRef, "a"))
				c.expectMessage(wire.TypeResumed)
				c.expectMessage(wire.TypeKill)
			}
		})
	})
}

func TestStopClosesSessions(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		gw := startGateway(t, newFakeLeaderWithTarget(t), nil)
		c, unauthenticated := gw.dialWithGrant("a"), gw.mustDial()
		start := time.Now()
		if err := gw.stop(); err != nil {
			t.Fatal(err)
		}
		if elapsed := time.Since(start); elapsed > time.Second {
			t.Fatalf("stopping took %v, want at most 1s", elapsed)
		}
		c.expectClosed(websocket.StatusGoingAway)
		unauthenticated.expectClosed(websocket.StatusGoingAway)
		if s := gw.gateway.Stats(); s != (Stats{}) {
			t.Fatalf("final stats = %+v, want all zero", s)
		}
	})
}
