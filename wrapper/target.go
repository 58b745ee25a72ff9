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

// phase is a target's stage on this machine. The order of the constants matters, because phases are compared.
type phase int

const (
	phaseNew          phase = iota // announced by a gateway
	phaseAwaitLock                 // waiting for the job's lock
	phaseRequesting                // requesting a start
	phaseLockFailed                // the lock is unavailable, which must be reported
	phaseGrantUnknown              // requests have ended, and a resume must show whether one was granted
	phaseGranted                   // granted; execution starts in this loop iteration
	phasePreparing                 // the process is being prepared
	phaseRunning                   // the command is running
	phaseFinal                     // ended or declined; waiting for the final update to be acknowledged
	phaseDone                      // nothing is left to do
)

// target is the state of one run on this machine. It belongs to the session's loop.
type target struct {
	entry  wire.RunEntry
	launch string
	secret [sha256.Size]byte // proves to the cluster that this wrapper may report for the run
	phase  phase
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
	execution    *execution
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
	t.unlock()
	if t.output != nil {
		t.output.Close()
	}
}

func (t *target) unlock() {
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

// beginLocking starts acquiring the job's lock in the background, once the target's start delay has passed. If the job
// allows overlap, it skips the lock.
func (s *Session) beginLocking(ctx context.Context, t *target) {
	// The start delay (splay) has not passed yet.
	if s.now.Before(t.nextRequestAt) {
		s.wakeBy(t.nextRequestAt)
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
		release, err := s.acquireLock(ctx, req)
		select {
		case s.events <- event{kind: eventLock, target: t, err: err, release: release}:
		case <-ctx.Done():
			if err == nil {
				release()
			}
		}
	})
}

// acquireLock acquires a job's lock, but fails if one of the job's commands has outlived its wrapper. It checks the
// journal only after it has the lock, because the lock may have been released by a wrapper's death just now.
func (s *Session) acquireLock(ctx context.Context, req LockRequest) (func(), error) {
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

// onLock handles the result of acquireLock. If the target has ended in the meantime, it releases the lock again.
func (s *Session) onLock(t *target, ev event) {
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

// stepTarget does the work that is due for t in its current phase.
func (s *Session) stepTarget(t *target) {
	switch t.phase {
	case phaseRequesting:
		s.maybeRequestStart(t)
	case phaseLockFailed:
		if !s.now.Before(t.lockedAckDeadline) {
			t.finish()
			return
		}
		s.wakeBy(t.lockedAckDeadline)
	case phaseRunning:
		if nextMS, ok := t.output.Flush(t.elapsedMS(s.now)); ok {
			s.wakeBy(t.startedAt.Add(time.Duration(nextMS) * time.Millisecond))
		}
		if t.orphaned {
			s.flushToJobLog(t)
		}
	case phaseGrantUnknown, phaseFinal:
		deadline := t.finalAt.Add(finalUpdateTimeout)
		if s.now.Before(deadline) {
			s.wakeBy(deadline)
			return
		}
		s.markOrphaned(t, "no node took its last update for 30 days")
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
		due = t.lastRequestAt.Add(requestTimeout)
	}
	if s.now.Before(due) {
		s.wakeBy(due)
		return
	}
	t.requestTimes = append(t.requestTimes, s.deps.Boot())
	t.requestPending = true
	t.lastRequestAt = s.now
	s.current.enqueue(s.claimMessage(conn, wire.Message{Type: wire.TypeStart, Ask: uint32(len(t.requestTimes))}), s.now)
	s.wakeBy(s.now.Add(requestTimeout))
}

// onGrant handles a grant. The command may start only if the grant answers a start request that is recent enough. A
// grant for an older or unknown request only shows that a new request will succeed.
func (s *Session) onGrant(t *target, msg *wire.Message) {
	t.granted = true
	if t.phase != phaseRequesting && t.phase != phaseGrantUnknown {
		return
	}
	if msg.Kill {
		s.decline(t, "killed before it started", codeKilled, wire.CauseKill)
		return
	}
	if s.stopRequested {
		s.decline(t, "the wrapper was asked to stop before it started", codeNotStarted, "")
		return
	}
	requestNum := int(msg.Ask)
	knownRequest := requestNum >= 1 && requestNum <= len(t.requestTimes)
	switch {
	case t.phase == phaseGrantUnknown:
		s.decline(t, ErrTooLate.Error(), codeNotStarted, "")
	case msg.Spec != nil && knownRequest && s.deps.Boot()-t.requestTimes[requestNum-1] <= msg.Spec.ExecLimit():
		t.spec = msg.Spec
		t.deadline = t.requestTimes[requestNum-1] + msg.Spec.ExecLimit()
		t.phase = phaseGranted
		t.requestPending = false
	case knownRequest && requestNum < len(t.requestTimes) && t.requestPending:
		return // a newer request is still pending, so wait for its grant
	case t.windowExpired:
		s.decline(t, ErrTooLate.Error(), codeNotStarted, "")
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
	t.execution = &execution{
		target: t, spec: t.spec, deadline: t.deadline, journal: s.deps.Journal, executor: s.deps.Executor,
		minion: s.deps.Minion, events: s.events, chunks: s.chunks, kills: make(chan time.Duration, 1),
		entry: Entry{
			Run: t.entry.Run, RunNum: t.entry.RunNum, Target: t.entry.Target, Job: t.entry.Job,
			Launch: t.launch, BootID: s.hostInfo.BootID,
		},
	}
	s.wg.Go(func() { t.execution.run(ctx) })
}

// decline sets the target's final update to report that the command was not executed, and won't be.
func (s *Session) decline(t *target, text string, code int, cause string) {
	t.unlock()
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
func (s *Session) onEvent(ev event) {
	t := ev.target
	switch ev.kind {
	case eventLock:
		s.onLock(t, ev)
	case eventDeclined:
		s.recordLogError(t, t.log.writeRecord("Job not started: "+ev.text))
		s.decline(t, ev.text, ev.code, ev.cause)
		if t.final != nil {
			t.final.Unmatched = ev.unmatched
		}
	case eventStarted:
		t.phase = phaseRunning
		t.startedAt = ev.startedAt
		t.pid = ev.pid
		s.recordLogError(t, t.log.writeRecord("Starting job"))
	case eventSoftTimeout:
		t.softTimedOut = true
	case eventEnded:
		s.onEnded(t, ev)
	case eventHandover:
		s.onHandover(ev.err)
	}
}

// onEnded turns the end of a command into the target's final update. It releases the lock first, because the next run
// may start as soon as the cluster has the result.
func (s *Session) onEnded(t *target, ev event) {
	if ev.err != nil {
		s.log.Warn("can't remove a finished command from the journal", "run", t.entry.Run, "err", ev.err)
	}
	t.unlock()
	t.output.Finish(ev.elapsedMS)
	if t.orphaned {
		s.finishJobLog(t)
	}
	s.recordLogError(t, t.log.writeResult(ev, t.spec.Timeout))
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

// describeTermination returns the message for a command that timed out or was killed, or "" if none is needed. It uses
// the Python Saltpeter's wording, because job logs show it. Users often start daemons from jobs, so if only a child
// process kept the run going, the message also explains how to avoid that.
func describeTermination(ev event, timeout time.Duration) (text string) {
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

// maxTextLength keeps messages for users below the length that a gateway accepts. It is in bytes.
const maxTextLength = 2000

func truncateText(text string) string {
	if len(text) <= maxTextLength {
		return text
	}
	return strings.ToValidUTF8(text[:maxTextLength], "") + "…"
}

// recordLogError keeps the first job log error as a warning for the gateway. Such an error must not fail the job, but
// operators should see it.
func (s *Session) recordLogError(t *target, err error) {
	if err != nil && t.logWarning == "" {
		t.logWarning = truncateText(err.Error())
	}
}

func (s *Session) onChunk(c chunk) {
	c.target.output.Write(c.data, c.elapsedMS)
	c.recycle <- c.data[:cap(c.data)]
}

// markOrphaned stops reporting a run that is not in the replicated state. A running command continues, and its output
// goes to the job log on this machine from now on.
func (s *Session) markOrphaned(t *target, reason string) {
	s.log.Warn("the cluster rejects this run's updates", "run", t.entry.Run, "why", reason)
	switch t.phase {
	case phasePreparing, phaseRunning:
		if !t.orphaned {
			t.orphaned = true
			s.recordLogError(t, t.log.writeRecord("The cluster does not know this run: "+reason))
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
