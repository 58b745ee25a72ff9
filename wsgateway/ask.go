package wsgateway

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
)

// What is asked of the leader is asked in the session's reader: a wrapper has nothing else to say until it is answered, the
// grant is in its outbox before the first update is read, and asks of one session can't overtake each other. Those of a wrapper that waits go
// beside the reader (waiter.aside), and can. An ask ends after lim.Ask, so that heartbeats behind it are answered soon enough.

// Bounds of what a wrapper may say of itself.
const (
	maxName   = 256 // machine, boot id, host, version
	maxToken  = 1024
	maxText   = 4 << 10
	minSecret = 16
	maxSecret = 64
	// A wrapper asks again after retryAfter plus up to as much again, so that a fleet does not ask in step.
	retryAfter = 300 * time.Millisecond
	// askCost is what an ask costs in units of lim.Rate, beside its message: it is an entry of the log or a barrier, of high priority. The
	// asks of a launch with as many runs as there may be are within lim.Burst.
	askCost = 50
)

// message does what a control message says.
func (s *session) message(ctx context.Context, m *wire.Message) error {
	var ask func(context.Context, *wire.Message) error
	switch m.Type {
	case wire.TypeBeat:
		if err := s.waits.proveAgain(ctx); err != nil {
			return err
		}
		return s.heartbeat(m)
	case wire.TypeStarted, wire.TypeResult, wire.TypeDeclined, wire.TypeRemark, wire.TypeSoft:
		return s.control(ctx, m)
	case wire.TypeHello:
		ask = s.hello
	case wire.TypeStart:
		ask = s.start
	case wire.TypeResume:
		ask = s.resume
	case wire.TypeLocked:
		ask = s.locked
	case wire.TypeWait:
		ask = s.wait
	default:
		return violation("unexpected message")
	}
	if err := s.spend(s.waits.priceOf(m)); err != nil {
		return err
	}
	return ask(ctx, m)
}

func (s *session) hello(ctx context.Context, m *wire.Message) error {
	if s.told || s.helloOver || s.waits != nil {
		return violation("second hello")
	}
	c, err := checkHello(m)
	if err != nil {
		return err
	}
	if again := s.claimed; again != nil && (again.sight.Launch != c.sight.Launch || again.sight.Machine != c.sight.Machine || again.nonce != c.nonce) {
		return violation("hello changed")
	}
	if err := s.checkToken(ctx, c.sight.Launch, m.Token); err != nil {
		if errors.Is(err, ErrTokenUnchecked) {
			return s.retry(0, "the token can't be checked here yet")
		}
		s.g.note(slog.LevelInfo, m.Machine, "start token refused", "launch", m.Launch, "machine", m.Machine, "err", err)
		return s.turnDown("token refused")
	}
	transcript := func(exporter []byte) []byte {
		return wire.Transcript(s.g.cfg.Cluster, m.Launch, m.Machine, m.Nonce, s.challenge[:], exporter)
	}
	if ok, err := s.identify(ctx, m, transcript); err != nil || !ok {
		return err
	}
	if s.claimed == nil {
		if !s.g.addMachine(c.sight.Machine) {
			return tooMany
		}
		s.claimed = c
		s.becomeKnown()
	}
	return s.askHello(ctx)
}

func (s *session) checkToken(ctx context.Context, launch saltpeter.LaunchID, token string) error {
	ctx, cancel := context.WithTimeout(ctx, s.g.lim.Ask)
	defer cancel()
	return s.g.cfg.Tokens.Verify(ctx, launch, token)
}

// checkHello reads what the wrapper says of itself.
func checkHello(m *wire.Message) (*claimed, error) {
	if m.Version != wire.Version {
		return nil, violation("protocol version is not spoken here")
	}
	sight := sightOf(m)
	if sight == nil || len(m.Nonce) != len(saltpeter.Nonce{}) {
		return nil, malformed("hello without launch, machine or nonce")
	}
	if len(m.Token) > maxToken || len(m.Text) > maxText {
		return nil, malformed("hello is too long")
	}
	sight.Remark = m.Text
	return &claimed{sight: *sight, nonce: saltpeter.Nonce(m.Nonce)}, nil
}

// sightOf reads what hello and resume have in common, nil if it is not usable.
func sightOf(m *wire.Message) *saltpeter.WrapperInfo {
	launch, err := saltpeter.ParseLaunchID(m.Launch)
	if err != nil || m.Machine == "" || max(len(m.Machine), len(m.BootID), len(m.Host), len(m.Build)) > maxName {
		return nil
	}
	return &saltpeter.WrapperInfo{Launch: launch, Machine: m.Machine, BootID: m.BootID, Host: m.Host, Version: m.Build}
}

// identify checks the machine's proof. Without an error and without ok the wrapper was refused, or told to try another node: there
// it goes on a new connection, so that one whose key can't be had is looked up once per connection.
func (s *session) identify(ctx context.Context, m *wire.Message, transcript func(exporter []byte) []byte) (ok bool, err error) {
	exporter, err := s.exporter()
	if err != nil {
		return false, violation("connection can't be bound to a proof")
	}
	ctx, cancel := context.WithTimeout(ctx, s.g.lim.Ask)
	defer cancel()
	err = s.g.cfg.Identity.Verify(ctx, m.Machine, m.Proof, transcript(exporter))
	switch {
	case err == nil:
		return true, nil
	case errors.Is(err, ErrIdentityRefused):
		s.g.note(slog.LevelWarn, m.Machine, "machine's proof refused", "machine", m.Machine, "launch", m.Launch, "err", err)
		return false, s.turnDown("identity refused")
	}
	s.g.note(slog.LevelWarn, m.Machine, "can't get the machine's key", "machine", m.Machine, "err", err)
	s.helloOver = true
	return false, s.send(&wire.Message{Type: wire.TypeRefused, Text: "identity can't be checked here: try another node"})
}

// exporter gives the bytes that bind a proof to this TLS connection; none on a plain one.
func (s *session) exporter() ([]byte, error) {
	c, ok := s.nc.(*tls.Conn)
	if !ok {
		return nil, nil
	}
	state := c.ConnectionState()
	return state.ExportKeyingMaterial(wire.ExporterLabel, nil, 32)
}

func (s *session) askHello(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.g.lim.Ask)
	defer cancel()
	runs, err := s.g.cfg.Leader.Hello(ctx, s.claimed.sight)
	switch {
	case err != nil && saltpeter.CodeOf(err) == saltpeter.CodeNotFound:
		return s.turnDown("no such launch")
	case err != nil:
		s.g.log.Debug("hello not answered", "launch", s.claimed.sight.Launch.String(), "err", err)
		return s.retry(0, "no answer from the leader")
	case len(runs) > s.g.lim.Runs:
		return violation("too many runs in one launch")
	}
	s.told = true
	for i := range runs {
		if _, err := s.bind(i, runs[i].Ref); err != nil {
			return err
		}
	}
	return s.send(&wire.Message{Type: wire.TypeRuns, Runs: entriesOf(runs)})
}

func entriesOf(runs []saltpeter.LaunchedRun) []wire.RunEntry {
	entries := make([]wire.RunEntry, len(runs))
	for i := range runs {
		r := &runs[i]
		entries[i] = wire.RunEntry{
			RunNum: r.Ref.Run, Target: r.Ref.Target, Run: r.Run, Job: r.Job, Lockfile: r.Lockfile, AllowOverlap: r.AllowOverlap,
			State: r.State.String(), HeartbeatMS: r.Heartbeat.Milliseconds(), StartWindowMS: r.StartWindow.Milliseconds(), AfterMS: r.After.Milliseconds(),
		}
	}
	return entries
}

// bind gives the target of an ordinal; an ordinal means one target for the whole session.
func (s *session) bind(run int, ref saltpeter.TargetRef) (*targetSession, error) {
	s.mu.Lock()
	over := s.settled(run, ref)
	s.mu.Unlock()
	for _, l := range over {
		s.g.detach(l)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waits == nil && run >= s.g.lim.Runs || s.waits != nil && len(s.targets) >= 2*s.g.lim.Waiting { // some may be over
		return nil, violation("too many runs on one session")
	}
	for _, l := range s.targets {
		if (l.run == run) != (l.ref == ref) {
			return nil, violation("a run's number is taken")
		}
	}
	at, found := s.find(run)
	if !found {
		s.targets = slices.Insert(s.targets, at, &targetSession{s: s, run: run, ref: ref})
	}
	return s.targets[at], nil
}

// find gives the place of an ordinal among the targets.
func (s *session) find(run int) (at int, found bool) {
	return slices.BinarySearchFunc(s.targets, run, func(l *targetSession, run int) int { return cmp.Compare(l.run, run) })
}

// target gives the target of an ordinal that was bound, or nil. The reader alone changes targets.
func (s *session) target(run int) *targetSession {
	if at, found := s.find(run); found {
		return s.targets[at]
	}
	return nil
}

func (s *session) start(ctx context.Context, m *wire.Message) error {
	l, err := s.named(m)
	if err != nil {
		return err
	}
	c := s.speaker(l)
	if l == nil || c == nil {
		return violation("start without hello")
	}
	if m.Ask == 0 {
		return malformed("start without a number")
	}
	s.g.attach(l) // from here on a kill finds it
	return s.waits.aside(ctx, func(ctx context.Context) error { return s.askStart(ctx, l, c, m) })
}

func (s *session) askStart(ctx context.Context, l *targetSession, c *claimed, m *wire.Message) error {
	switch may, err := s.waits.mayStart(ctx); {
	case err != nil:
		return err
	case !may:
		return s.refuse(l, "the machine's key is not accepted any more")
	}
	ctx, cancel := context.WithTimeout(ctx, s.g.lim.Ask)
	defer cancel()
	a, err := s.g.cfg.Leader.Start(ctx, saltpeter.GrantRequest{Sight: c.sight, Ref: l.ref, Nonce: c.nonce, Ask: m.Ask})
	if err == nil && a.Granted && a.Spec == nil {
		err = errNoSpec
	}
	if err != nil {
		s.g.log.Debug("start not answered", "run", l.ref.Run, "target", l.ref.Target, "err", err)
		return s.retry(m.Run, "no answer from the leader")
	}
	if a.After > 0 {
		return s.send(&wire.Message{Type: wire.TypeRetry, Run: m.Run, Text: "the job spreads its starts", AfterMS: a.After.Milliseconds() + 1})
	}
	if !a.Granted {
		s.mu.Lock()
		began := l.told[saltpeter.UpdateStarted]
		s.mu.Unlock()
		if began { // on the grant of another ask, before this one was answered
			return nil
		}
		s.g.stats.asks.WithLabelValues("refused").Inc()
		return s.refuse(l, a.Refusal)
	}
	s.g.stats.asks.WithLabelValues("granted").Inc()
	return s.grant(l, c.nonce, m.Ask, &saltpeter.ResumeResponse{State: saltpeter.Granted, Spec: a.Spec, Kill: a.Kill})
}

// speaker is who asks to start: the winner who resumed the run here, else the machine that said hello, else nobody.
func (s *session) speaker(l *targetSession) *claimed {
	switch {
	case l == nil:
		return nil
	case l.asks != nil && (s.waits != nil || l.won):
		return l.asks
	case s.told:
		return s.claimed
	}
	return nil
}

var errNoSpec = errors.New("grant without a spec")

// resume answers a wrapper that presents its secret. It needs no hello: who knows the secret is the winner.
func (s *session) resume(ctx context.Context, m *wire.Message) error {
	if m.RunNum == 0 || len(m.Secret) < minSecret || len(m.Secret) > maxSecret {
		return malformed("resume without run or secret")
	}
	l, err := s.bind(m.Run, saltpeter.TargetRef{Run: m.RunNum, Target: m.Target})
	if err != nil {
		return err
	}
	nonce := saltpeter.Nonce(sha256.Sum256(m.Secret))
	ctx, cancel := context.WithTimeout(ctx, s.g.lim.Ask)
	defer cancel()
	a, err := s.g.cfg.Leader.Resume(ctx, saltpeter.ResumeRequest{Ref: l.ref, Nonce: nonce})
	if err != nil {
		s.g.log.Debug("resume not answered", "run", l.ref.Run, "target", l.ref.Target, "err", err)
		if err := s.bearStranger(); err != nil { // it may be the winner, and is to ask again
			return err
		}
		return s.retry(m.Run, "no answer from the leader")
	}
	if !a.Unknown && a.Winner {
		s.g.stats.asks.WithLabelValues("resumed").Inc()
		s.becomeKnown()
		if sight := sightOf(m); sight != nil {
			l.asks = &claimed{sight: *sight, nonce: nonce}
		}
		return s.grant(l, nonce, m.Ask, &a)
	}
	if s.strange++; s.strange > s.g.lim.Runs {
		return violation("too many resumes of strangers")
	}
	switch {
	case a.Unknown:
		return s.send(&wire.Message{Type: wire.TypeResumed, Run: m.Run, State: wire.StateUnknown})
	case a.Done: // with the last update the replicated state forgets its winner, who comes if the ack was lost
		return s.send(&wire.Message{Type: wire.TypeResumed, Run: m.Run, State: a.State.String(), Done: true})
	case a.State == saltpeter.Waiting || a.State == saltpeter.Launched:
		return s.send(&wire.Message{Type: wire.TypeResumed, Run: m.Run, State: a.State.String()})
	}
	return s.refuse(l, "another wrapper holds this target, or none may any more: "+a.State.String())
}

// grant makes the session the winner's and says so: with the grant while the target is granted, else with the number to go
// on from. The target is held and the message queued in one step, so that a kill comes after it.
func (s *session) grant(l *targetSession, nonce saltpeter.Nonce, ask uint32, a *saltpeter.ResumeResponse) error {
	for _, other := range s.g.attach(l) {
		other.s.supersede(other, nonce)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	queued, weight := l.queued && l.flying == nil, l.waitBytes
	dropped := l.hold(nonce, a.Next)
	if queued && len(dropped) > 0 {
		s.g.batch.ready(-len(dropped), -weight)
	}
	s.forget(dropped)
	kill := a.Kill || l.killed
	if a.State == saltpeter.Granted && a.Spec != nil {
		l.killTold = kill
		return s.sendLocked(&wire.Message{
			Type: wire.TypeGrant, Run: l.run, Ask: ask, Spec: a.Spec, Kill: kill, State: a.State.String(), Next: l.next,
		})
	}
	if err := s.sendLocked(&wire.Message{Type: wire.TypeResumed, Run: l.run, State: a.State.String(), Next: l.next}); err != nil {
		return err
	}
	if kill {
		return s.tellKill(l)
	}
	return nil
}

// locked takes the wrapper's word that the job's lock is held; the machine has proved who it is.
func (s *session) locked(ctx context.Context, m *wire.Message) error {
	l, err := s.named(m)
	if err != nil {
		return err
	}
	c := s.speaker(l)
	if !s.told || l == nil || c == nil || l.won {
		return violation("locked without hello, or after a grant")
	}
	if len(m.Text) > maxText {
		return malformed("text is too long")
	}
	ctx, cancel := context.WithTimeout(ctx, s.g.lim.Ask)
	defer cancel()
	err = s.g.cfg.Leader.Lock(ctx, saltpeter.LockRefusal{Sight: c.sight, Ref: l.ref, Text: m.Text})
	if err != nil {
		s.g.log.Debug("lock not answered", "run", l.ref.Run, "target", l.ref.Target, "err", err)
		return s.retry(m.Run, "no answer from the leader")
	}
	return s.send(&wire.Message{Type: wire.TypeAck, Run: m.Run, Ended: true})
}

// retry tells the wrapper to ask again, here or elsewhere.
func (s *session) retry(run int, text string) error {
	after := retryAfter + rand.N(retryAfter)
	return s.send(&wire.Message{Type: wire.TypeRetry, Run: run, Text: text, AfterMS: after.Milliseconds()})
}

// refuse tells that this wrapper will not execute the run.
func (s *session) refuse(l *targetSession, text string) error {
	s.g.detach(l)
	s.mu.Lock()
	defer s.mu.Unlock()
	l.refused = time.Now()
	return s.sendLocked(&wire.Message{Type: wire.TypeRefused, Run: l.run, Final: true, Text: text})
}

// turnDown refuses a hello for good. The connection stays for a resume: an ask may have been granted before a break, and the
// secret needs neither token nor proof. The limits for strangers go on counting.
func (s *session) turnDown(text string) error {
	s.g.stats.asks.WithLabelValues("turned down").Inc()
	s.helloOver = true
	return s.send(&wire.Message{Type: wire.TypeRefused, Final: true, Text: text})
}
