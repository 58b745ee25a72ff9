package wrapper

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper/internal/output"
)

// targetPhase is a target's stage on this machine. The order of the constants matters, because phases are compared.
type targetPhase int

const (
	phaseNew          targetPhase = iota // announced by a gateway
	phaseAwaitLock                       // waiting for the job's lock
	phaseRequesting                      // requesting a start
	phaseLockFailed                      // the lock is unavailable, which must be reported
	phaseGrantUnknown                    // requests have ended, and a resume must show whether one was granted
	phaseGranted                         // granted; execution starts in this loop iteration
	phasePreparing                       // the process is being prepared
	phaseRunning                         // the command is running
	phaseFinal                           // ended or declined; waiting for the final update to be acknowledged
	phaseDone                            // nothing is left to do
)

// target is the state of one run on this machine. Only the goroutine that runs the session's loop may access it.
type target struct {
	entry  wire.RunEntry
	launch string
	secret [sha256.Size]byte // proves to the cluster that this wrapper may report for the run
	phase  targetPhase
	window time.Duration // length of the start window

	windowOpenedAt    time.Time     // when start requests could begin
	healthyTimeAtOpen time.Duration // Session.healthyTime when the start window opened

	requestTimes    []time.Duration // requestTimes[i] is the CLOCK_BOOTTIME of start request number i+1
	requestPending  bool            // the newest start request has no response yet
	lastRequestAt   time.Time
	nextRequestAt   time.Time // earliest time for the next start request
	windowExpired   bool      // no more start requests may be sent
	windowExpiredAt time.Time
	granted         bool   // a grant was received, even if it was not usable
	releaseLock     func() // nil unless the job's lock is held

	spec         *saltpeter.CommandSpec // from the grant
	deadline     time.Duration          // latest CLOCK_BOOTTIME at which the command may start
	execution    *commandRunner
	log          *jobLog
	startedAt    time.Time
	pid          int
	output       *output.Buffer
	softTimedOut bool
	logWarning   string

	startedAcked      bool
	final             *wire.Message // the final update: result, declined or locked
	finalAt           time.Time     // when phaseFinal or phaseGrantUnknown began
	lockedAckDeadline time.Time     // when phaseLockFailed ends even without an ack
	// orphaned reports that the run is not in the replicated state. Its output goes to the job log on this machine
	// instead.
	orphaned bool
}

// needsReporting reports whether the wrapper still exchanges messages about t with the cluster.
func (t *target) needsReporting() bool { return t.phase != phaseDone && !t.orphaned }

// finish releases the resources of a target that has nothing more to report, and marks it as done.
func (t *target) finish() {
	t.releaseResources()
	t.phase = phaseDone
}

func (t *target) releaseResources() {
	t.releaseJobLock()
	if t.output != nil {
		t.output.Close()
	}
}

func (t *target) releaseJobLock() {
	if t.releaseLock != nil {
		t.releaseLock()
		t.releaseLock = nil
	}
}

// elapsedMS returns the milliseconds from the command's start until now.
func (t *target) elapsedMS(now time.Time) uint64 {
	return uint64(max(0, now.Sub(t.startedAt).Milliseconds()))
}

// findOrAddTarget returns the target for a run that a gateway has announced, and creates it if it is new.
func (s *Session) findOrAddTarget(entry wire.RunEntry, launch string) *target {
	for _, t := range s.targets {
		if t.entry.RunNum == entry.RunNum && t.entry.Target == entry.Target {
			return t
		}
	}
	t := &target{
		entry:          entry,
		launch:         launch,
		secret:         s.secret,
		windowOpenedAt: s.startedAt,
		window:         time.Duration(entry.StartWindowMS) * time.Millisecond,
	}
	// A standby wrapper uses a new secret for each run, so that the replicated state can distinguish two launches of
	// the same run.
	if s.standby != nil {
		rand.Read(t.secret[:])
		t.windowOpenedAt = s.now
		t.healthyTimeAtOpen = s.healthyTime
	}
	if delay := time.Duration(entry.AfterMS) * time.Millisecond; delay > 0 {
		t.nextRequestAt = s.now.Add(delay)
		t.windowOpenedAt = t.nextRequestAt // a delayed target gets as much time for requests as any other
	}
	if t.window <= 0 {
		t.window = s.opts.Window
	}
	if interval := time.Duration(entry.HeartbeatMS) * time.Millisecond; interval > 0 {
		s.setHeartbeatInterval(interval)
	}
	s.targets = append(s.targets, t)
	return t
}

// startAcquiringJobLock starts acquiring the job's lock in the background, once the target's start delay has passed. If
// the job allows overlapping runs, the target goes straight on to request a start.
func (s *Session) startAcquiringJobLock(ctx context.Context, t *target) {
	// The start delay (splay) has not passed yet.
	if s.now.Before(t.nextRequestAt) {
		s.wakeNoLaterThan(t.nextRequestAt)
		return
	}
	if t.entry.AllowOverlap {
		t.phase = phaseRequesting
		t.nextRequestAt = s.now
		return
	}
	t.phase = phaseAwaitLock
	req := LockRequest{Path: t.entry.Lockfile, Job: t.entry.Job, Run: t.entry.Run, Machine: s.opts.Machine}
	s.wg.Go(func() {
		release, err := s.acquireJobLock(ctx, req)
		select {
		case s.events <- sessionEvent{kind: eventLock, target: t, err: err, release: release}:
		case <-ctx.Done():
			if err == nil {
				release()
			}
		}
	})
}

// acquireJobLock acquires a job's lock, but fails if one of the job's commands has outlived its wrapper. The journal is
// checked for such a command only once the lock is held, because the previous holder may have died just now.
func (s *Session) acquireJobLock(ctx context.Context, req LockRequest) (func(), error) {
	release, err := s.deps.Locker.Acquire(ctx, req)
	if err != nil {
		return nil, err
	}
	orphans, err := s.deps.Journal.Orphans()
	for _, orphan := range orphans {
		if orphan.Job == req.Job {
			err = &HeldError{Job: req.Job, PID: orphan.PID}
		}
	}
	if err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// onLockResult handles the result of acquireJobLock. If the target has ended in the meantime, the lock is released
// again.
func (s *Session) onLockResult(t *target, ev sessionEvent) {
	switch {
	case t.phase != phaseAwaitLock:
		if ev.release != nil {
			ev.release()
		}
	case ev.err == nil:
		t.releaseLock = ev.release
		t.phase = phaseRequesting
		t.nextRequestAt = s.now
	case s.deps.Minion != nil && s.deps.Minion.Began(t.entry.Run) != "":
		// The command already ran under the minion's other name. Request a start anyway, so that this can be reported
		// after the grant.
		t.phase = phaseRequesting
		t.nextRequestAt = s.now
	case errors.Is(ev.err, ErrSameRun):
		s.log.Info("not started: another wrapper is already handling this run", "run", t.entry.Run)
		t.finish()
	default:
		s.log.Info("not started", "run", t.entry.Run, "err", ev.err)
		t.phase = phaseLockFailed
		t.final = &wire.Message{Type: wire.TypeLocked, Text: truncateText(ev.err.Error())}
		t.lockedAckDeadline = s.now.Add(t.window + lockedAckTimeout)
	}
}

// doDueTargetWork does the work that is due for a target in its current phase.
func (s *Session) doDueTargetWork(t *target) {
	switch t.phase {
	case phaseRequesting:
		s.maybeRequestStart(t)
	case phaseLockFailed:
		if !s.now.Before(t.lockedAckDeadline) {
			t.finish()
			return
		}
		s.wakeNoLaterThan(t.lockedAckDeadline)
	case phaseRunning:
		if nextMS, ok := t.output.Flush(t.elapsedMS(s.now)); ok {
			s.wakeNoLaterThan(t.startedAt.Add(time.Duration(nextMS) * time.Millisecond))
		}
		if t.orphaned {
			s.moveOutputToJobLog(t)
		}
	case phaseGrantUnknown, phaseFinal:
		deadline := t.finalAt.Add(finalUpdateTimeout)
		if s.now.Before(deadline) {
			s.wakeNoLaterThan(deadline)
			return
		}
		s.stopReportingRun(t, "no node took its last update for 30 days")
	}
}

// maybeRequestStart sends a start request if one is due, or if the previous request got no response in time.
func (s *Session) maybeRequestStart(t *target) {
	conn := s.current.connByTarget(t)
	if conn == nil || !conn.mayRequest || t.windowExpired {
		return
	}
	due := t.nextRequestAt
	if t.requestPending {
		due = t.lastRequestAt.Add(startRequestTimeout)
	}
	if s.now.Before(due) {
		s.wakeNoLaterThan(due)
		return
	}
	t.requestTimes = append(t.requestTimes, s.deps.Boot())
	t.requestPending = true
	t.lastRequestAt = s.now
	s.current.enqueueRequest(
		s.newPreGrantMessage(conn, wire.Message{Type: wire.TypeStart, Ask: uint32(len(t.requestTimes))}), s.now)
	s.wakeNoLaterThan(s.now.Add(startRequestTimeout))
}

// onGrant handles a grant, the leader's permission to start the command. The command may start only if the grant
// answers a recent enough start request. A grant for an older or unknown request only shows that a new request will
// succeed.
func (s *Session) onGrant(t *target, msg *wire.Message) {
	t.granted = true
	if t.phase != phaseRequesting && t.phase != phaseGrantUnknown {
		return
	}
	if msg.Kill {
		s.declineToStart(t, "killed before it started", codeKilled, wire.CauseKill)
		return
	}
	if s.stopRequested {
		s.declineToStart(t, "the wrapper was asked to stop before it started", codeNotStarted, "")
		return
	}
	requestNum := int(msg.Ask)
	knownRequest := requestNum >= 1 && requestNum <= len(t.requestTimes)
	switch {
	case t.phase == phaseGrantUnknown:
		s.declineToStart(t, ErrTooLate.Error(), codeNotStarted, "")
	case msg.Spec != nil && knownRequest && s.deps.Boot()-t.requestTimes[requestNum-1] <= msg.Spec.ExecLimit():
		t.spec = msg.Spec
		t.deadline = t.requestTimes[requestNum-1] + msg.Spec.ExecLimit()
		t.phase = phaseGranted
		t.requestPending = false
	case knownRequest && requestNum < len(t.requestTimes) && t.requestPending:
		return // a newer request is still pending, so wait for its grant
	case t.windowExpired:
		s.declineToStart(t, ErrTooLate.Error(), codeNotStarted, "")
	default:
		t.requestPending = false
		t.nextRequestAt = t.lastRequestAt.Add(minRequestInterval)
	}
}

// startExecution starts the goroutine that runs a granted target's command.
func (s *Session) startExecution(ctx context.Context, t *target) {
	t.phase = phasePreparing
	if t.spec.Heartbeat > 0 {
		s.setHeartbeatInterval(t.spec.Heartbeat)
	}
	out, err := output.NewBuffer(t.spec.OutputLimit, s.deps.Temp)
	if err != nil {
		s.log.Warn("no room for output on disk", "run", t.entry.Run, "err", err)
	}
	t.output = out
	t.log = newJobLog(&s.logWriter, t.spec)
	t.execution = &commandRunner{
		target: t, spec: t.spec, deadline: t.deadline, journal: s.deps.Journal, executor: s.deps.Executor,
		minion: s.deps.Minion, events: s.events, chunks: s.chunks, kills: make(chan time.Duration, 1),
		entry: Entry{
			Run: t.entry.Run, RunNum: t.entry.RunNum, Target: t.entry.Target, Job: t.entry.Job,
			Launch: t.launch, BootID: s.hostInfo.BootID,
		},
	}
	s.wg.Go(func() { t.execution.run(ctx) })
}

// declineToStart sets the target's final update to report that the command was not executed, and won't be.
func (s *Session) declineToStart(t *target, text string, code int, cause string) {
	t.releaseJobLock()
	s.log.Info("declined", "run", t.entry.Run, "why", text)
	if t.orphaned {
		t.finish()
		return
	}
	t.phase = phaseFinal
	t.finalAt = s.now
	t.final = &wire.Message{Type: wire.TypeDeclined, Text: truncateText(text), Code: code, Cause: cause}
}

// onEvent handles an event from a background goroutine.
func (s *Session) onEvent(ev sessionEvent) {
	t := ev.target
	switch ev.kind {
	case eventLock:
		s.onLockResult(t, ev)
	case eventDeclined:
		s.recordJobLogError(t, t.log.writeRecord("Job not started: "+ev.text))
		s.declineToStart(t, ev.text, ev.code, ev.cause)
		if t.final != nil {
			t.final.Unmatched = ev.unmatched
		}
	case eventStarted:
		t.phase = phaseRunning
		t.startedAt = ev.startedAt
		t.pid = ev.pid
		s.recordJobLogError(t, t.log.writeRecord("Starting job"))
	case eventSoftTimeout:
		t.softTimedOut = true
	case eventEnded:
		s.onCommandEnded(t, ev)
	case eventHandover:
		s.onHandover(ev.err)
	}
}

// onCommandEnded turns the end of a command into the target's final update. It releases the job's lock first, because
// the next run may start as soon as the cluster has the result.
func (s *Session) onCommandEnded(t *target, ev sessionEvent) {
	if ev.err != nil {
		s.log.Warn("can't remove a finished command from the journal", "run", t.entry.Run, "err", ev.err)
	}
	t.releaseJobLock()
	t.output.Finish(ev.elapsedMS)
	if t.orphaned {
		s.finishJobLog(t)
	}
	s.recordJobLogError(t, t.log.writeResult(ev, t.spec.Timeout))
	t.phase = phaseFinal
	t.finalAt = s.now
	t.final = &wire.Message{
		Type:     wire.TypeResult,
		AtMillis: ev.elapsedMS,
		Code:     ev.code,
		Signal:   ev.signal,
		Cause:    ev.cause,
		Seq:      t.output.NextSeq(),
	}
	t.final.Text = cmp.Or(describeTermination(ev, t.spec.Timeout), ev.text)
	if t.orphaned {
		t.finish()
	}
}

// describeTermination returns the message for a command that timed out or was killed, or "" if none is needed. The
// wording is that of the Python Saltpeter, because job logs show the message.
//
// If the command had exited and only a child process kept the run going, the message explains how to avoid that. This
// is common, because users often start daemons from jobs.
func describeTermination(ev sessionEvent, timeout time.Duration) (text string) {
	if ev.cause == wire.CauseTimeout {
		text = fmt.Sprintf("Job exceeded timeout of %v seconds", timeout.Seconds())
	}
	if !ev.outputHeldOpen {
		return text
	}
	return fmt.Sprintf("%s; the command itself had ended with code %d, but what it started held its output open: "+
		"redirect that (my-daemon >/dev/null 2>&1 &), or set wait_for_children: false",
		cmp.Or(text, "Job terminated by user request"), ev.code)
}

// maxTextLength is the length in bytes at which messages for users are cut, so that a gateway accepts them.
const maxTextLength = 2000

func truncateText(text string) string {
	if len(text) <= maxTextLength {
		return text
	}
	return strings.ToValidUTF8(text[:maxTextLength], "") + "…"
}

// recordJobLogError keeps the first error from writing a target's job log, to be sent to the gateway as a warning. The
// error must not fail the job, but operators should see it.
func (s *Session) recordJobLogError(t *target, err error) {
	if err != nil && t.logWarning == "" {
		t.logWarning = truncateText(err.Error())
	}
}

func (s *Session) onOutputChunk(c outputChunk) {
	c.target.output.Write(c.data, c.elapsedMS)
	c.recycle <- c.data[:cap(c.data)]
}

// stopReportingRun stops sending updates about a run that the cluster does not know. A running command continues, and
// its output goes to the job log on this machine from now on.
func (s *Session) stopReportingRun(t *target, reason string) {
	s.log.Warn("the cluster rejects this run's updates", "run", t.entry.Run, "why", reason)
	switch t.phase {
	case phasePreparing, phaseRunning:
		if !t.orphaned {
			t.orphaned = true
			s.recordJobLogError(t, t.log.writeRecord("The cluster does not know this run: "+reason))
		}
	case phaseFinal:
		t.orphaned = true
		if t.output != nil {
			s.finishJobLog(t)
		}
		t.finish()
	default:
		t.finish()
	}
}
