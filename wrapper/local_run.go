package wrapper

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper/internal/output"
)

// localRunPhase is how far a run has progressed on this machine. The order of the constants matters, because phases are
// compared.
type localRunPhase int

const (
	phaseNew          localRunPhase = iota // announced by a gateway
	phaseAwaitLock                         // waiting for the job's lock
	phaseRequesting                        // requesting a start
	phaseLockFailed                        // the lock is unavailable, which must be reported
	phaseGrantUnknown                      // requests have ended, and a resume must show whether one was granted
	phaseGranted                           // granted; execution starts in this loop iteration
	phasePreparing                         // the process is being prepared
	phaseRunning                           // the command is running
	phaseFinal                             // ended or declined; waiting for the final update to be acknowledged
	phaseDone                              // nothing is left to do
)

// localRun is the wrapper's state for this machine's part in one run of a job. The cluster calls that part a target.
// Only the goroutine that runs the session's loop may access a localRun.
type localRun struct {
	entry  wire.RunAssignment
	launch string
	secret [sha256.Size]byte // proves to the cluster that this wrapper may report for the run
	phase  localRunPhase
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

// needsReporting reports whether the wrapper still exchanges messages about the run with the cluster.
func (r *localRun) needsReporting() bool { return r.phase != phaseDone && !r.orphaned }

// finish releases the resources of a run that has nothing more to report, and marks it as done.
func (r *localRun) finish() {
	r.releaseResources()
	r.phase = phaseDone
}

func (r *localRun) releaseResources() {
	r.releaseJobLock()
	if r.output != nil {
		r.output.Close()
	}
}

func (r *localRun) releaseJobLock() {
	if r.releaseLock != nil {
		r.releaseLock()
		r.releaseLock = nil
	}
}

// elapsedMS returns the milliseconds from the command's start until now.
func (r *localRun) elapsedMS(now time.Time) uint64 {
	return uint64(max(0, now.Sub(r.startedAt).Milliseconds()))
}

// findOrAddRun returns the local state of a run that a gateway has announced, and creates that state if the run is new.
func (s *Session) findOrAddRun(entry wire.RunAssignment, launch string) *localRun {
	for _, run := range s.runs {
		if run.entry.RunNum == entry.RunNum && run.entry.Target == entry.Target {
			return run
		}
	}
	run := &localRun{
		entry:          entry,
		launch:         launch,
		secret:         s.secret,
		windowOpenedAt: s.startedAt,
		window:         time.Duration(entry.StartWindowMS) * time.Millisecond,
	}
	// A standby wrapper uses a new secret for each run, so that the replicated state can distinguish two launches of
	// the same run.
	if s.standby != nil {
		rand.Read(run.secret[:])
		run.windowOpenedAt = s.now
		run.healthyTimeAtOpen = s.healthyTime
	}
	if delay := time.Duration(entry.AfterMS) * time.Millisecond; delay > 0 {
		run.nextRequestAt = s.now.Add(delay)
		run.windowOpenedAt = run.nextRequestAt // a delayed run gets as much time for requests as any other
	}
	if run.window <= 0 {
		run.window = s.opts.Window
	}
	if interval := time.Duration(entry.HeartbeatMS) * time.Millisecond; interval > 0 {
		s.setHeartbeatInterval(interval)
	}
	s.runs = append(s.runs, run)
	return run
}

// startAcquiringJobLock starts acquiring the job's lock in the background. During the run's start delay, it only
// schedules a wake-up. A job that allows overlapping runs needs no lock, so its run goes straight to asking for
// permission to start.
func (s *Session) startAcquiringJobLock(ctx context.Context, run *localRun) {
	// The start delay (splay) has not passed yet.
	if s.now.Before(run.nextRequestAt) {
		s.wakeNoLaterThan(run.nextRequestAt)
		return
	}
	if run.entry.AllowOverlap {
		run.phase = phaseRequesting
		run.nextRequestAt = s.now
		return
	}
	run.phase = phaseAwaitLock
	req := LockRequest{
		Path:    run.entry.Lockfile,
		Job:     run.entry.Job,
		Run:     run.entry.Run,
		Machine: s.opts.Machine,
	}
	s.wg.Go(func() {
		release, err := s.acquireJobLock(ctx, req)
		select {
		case s.events <- sessionEvent{kind: eventLock, run: run, err: err, release: release}:
		case <-ctx.Done():
			if err == nil {
				release()
			}
		}
	})
}

// acquireJobLock acquires the lock that keeps a job's runs from overlapping. It fails if an earlier command of the job
// is still running, even if that command's wrapper has died.
func (s *Session) acquireJobLock(ctx context.Context, req LockRequest) (func(), error) {
	release, err := s.deps.Locker.Acquire(ctx, req)
	if err != nil {
		return nil, err
	}
	// Check the journal only after taking the lock. An earlier check could miss a wrapper that dies in between.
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

// onLockResult handles the result of acquiring the job's lock. If the run has ended in the meantime, it releases the
// lock again.
func (s *Session) onLockResult(run *localRun, ev sessionEvent) {
	switch {
	case run.phase != phaseAwaitLock:
		if ev.release != nil {
			ev.release()
		}
	case ev.err == nil:
		run.releaseLock = ev.release
		run.phase = phaseRequesting
		run.nextRequestAt = s.now
	case s.deps.Minion != nil && s.deps.Minion.Began(run.entry.Run) != "":
		// The command already ran under the minion's other name. Request a start anyway, so that this can be reported
		// after the grant.
		run.phase = phaseRequesting
		run.nextRequestAt = s.now
	case errors.Is(ev.err, ErrSameRun):
		s.log.Info("not started: another wrapper is already handling this run", "run", run.entry.Run)
		run.finish()
	default:
		s.log.Info("not started", "run", run.entry.Run, "err", ev.err)
		run.phase = phaseLockFailed
		run.final = &wire.Message{Type: wire.TypeLocked, Text: truncateText(ev.err.Error())}
		run.lockedAckDeadline = s.now.Add(run.window + lockedAckTimeout)
	}
}

// handleRunTimers does the time-driven work of a run, depending on its phase: it sends start requests, flushes output,
// or gives up waiting for an acknowledgment.
func (s *Session) handleRunTimers(run *localRun) {
	switch run.phase {
	case phaseRequesting:
		s.maybeRequestStart(run)
	case phaseLockFailed:
		if !s.now.Before(run.lockedAckDeadline) {
			run.finish()
			return
		}
		s.wakeNoLaterThan(run.lockedAckDeadline)
	case phaseRunning:
		if nextMS, ok := run.output.Flush(run.elapsedMS(s.now)); ok {
			s.wakeNoLaterThan(run.startedAt.Add(time.Duration(nextMS) * time.Millisecond))
		}
		if run.orphaned {
			s.moveOutputToJobLog(run)
		}
	case phaseGrantUnknown, phaseFinal:
		deadline := run.finalAt.Add(finalUpdateTimeout)
		if s.now.Before(deadline) {
			s.wakeNoLaterThan(deadline)
			return
		}
		s.stopReportingRun(run, "no node accepted its last update for 30 days")
	}
}

// maybeRequestStart asks the leader for permission to start the command, if a request is due or the previous one got no
// response in time.
func (s *Session) maybeRequestStart(run *localRun) {
	attached := s.current.findAttachedRun(run)
	if attached == nil || !attached.mayRequest || run.windowExpired {
		return
	}
	due := run.nextRequestAt
	if run.requestPending {
		due = run.lastRequestAt.Add(startRequestTimeout)
	}
	if s.now.Before(due) {
		s.wakeNoLaterThan(due)
		return
	}
	run.requestTimes = append(run.requestTimes, s.deps.Boot())
	run.requestPending = true
	run.lastRequestAt = s.now
	requestNum := uint32(len(run.requestTimes))
	request := s.messageWithRunIdentity(attached, wire.Message{Type: wire.TypeStart, Ask: requestNum})
	s.current.enqueueRequest(request, s.now)
	s.wakeNoLaterThan(s.now.Add(startRequestTimeout))
}

// onStartGranted handles the leader's permission (the grant) to start a run's command. The wrapper then starts the
// command, declines to start it, or asks again because the grant has expired.
func (s *Session) onStartGranted(run *localRun, msg *wire.Message) {
	run.granted = true
	if run.phase != phaseRequesting && run.phase != phaseGrantUnknown {
		return
	}
	switch {
	case msg.Kill:
		s.reportKilledBeforeStart(run)
		return
	case s.stopRequested:
		s.reportCommandNotStarted(run, "the wrapper was asked to stop before it started")
		return
	case run.phase == phaseGrantUnknown:
		s.reportCommandNotStarted(run, ErrTooLate.Error())
		return
	}

	// A grant repeats the number of the request that it answers, and is valid for a limited time from that request.
	requestNum := int(msg.Ask)
	knownRequest := requestNum >= 1 && requestNum <= len(run.requestTimes)
	if knownRequest && msg.Spec != nil {
		requestedAt := run.requestTimes[requestNum-1]
		if s.deps.Boot()-requestedAt <= msg.Spec.StartTimeout() {
			run.spec = msg.Spec
			run.deadline = requestedAt + msg.Spec.StartTimeout()
			run.phase = phaseGranted
			run.requestPending = false
			return
		}
	}

	// This grant can't be used.
	newerRequestPending := knownRequest && requestNum < len(run.requestTimes) && run.requestPending
	switch {
	case newerRequestPending:
		return // wait for the response to the newer request
	case run.windowExpired:
		s.reportCommandNotStarted(run, ErrTooLate.Error())
	default:
		run.requestPending = false
		run.nextRequestAt = run.lastRequestAt.Add(minRequestInterval)
	}
}

// startCommandRunner executes the run's command in a new goroutine. The run must have permission to start.
func (s *Session) startCommandRunner(ctx context.Context, run *localRun) {
	run.phase = phasePreparing
	if run.spec.Heartbeat > 0 {
		s.setHeartbeatInterval(run.spec.Heartbeat)
	}
	out, err := output.NewBuffer(run.spec.OutputLimit, s.deps.Temp)
	if err != nil {
		s.log.Warn("no room for output on disk", "run", run.entry.Run, "err", err)
	}
	run.output = out
	run.log = newJobLog(&s.logWriter, run.spec)
	run.execution = &commandRunner{
		localRun: run,
		spec:     run.spec,
		deadline: run.deadline,
		journal:  s.deps.Journal,
		executor: s.deps.Executor,
		minion:   s.deps.Minion,
		events:   s.events,
		chunks:   s.chunks,
		kills:    make(chan time.Duration, 1),
		entry: Entry{
			Run:    run.entry.Run,
			RunNum: run.entry.RunNum,
			Target: run.entry.Target,
			Job:    run.entry.Job,
			Launch: run.launch,
			BootID: s.hostInfo.BootID,
		},
	}
	s.wg.Go(func() { run.execution.run(ctx) })
}

// reportCommandNotStarted ends a run whose command will never start, and reports the reason to the cluster.
func (s *Session) reportCommandNotStarted(run *localRun, reason string) {
	s.declineRun(run, newNotStartedEvent(reason))
}

// reportKilledBeforeStart ends a run that was killed before its command started, and reports that to the cluster.
func (s *Session) reportKilledBeforeStart(run *localRun) {
	s.declineRun(run, newKilledBeforeStartEvent())
}

// declineRun ends a run without executing its command. It releases the job's lock, and prepares the run's last message
// to the cluster, which gives the reason and exit code from ev.
func (s *Session) declineRun(run *localRun, ev sessionEvent) {
	run.releaseJobLock()
	s.log.Info("declined", "run", run.entry.Run, "why", ev.text)
	if run.orphaned {
		run.finish()
		return
	}
	run.phase = phaseFinal
	run.finalAt = s.now
	run.final = &wire.Message{Type: wire.TypeDeclined, Text: truncateText(ev.text), Code: ev.code, Cause: ev.cause}
}

// stopReportingRun stops sending updates about a run that the cluster does not know. A running command continues, and
// its output goes to the job log on this machine from now on.
func (s *Session) stopReportingRun(run *localRun, reason string) {
	s.log.Warn("the cluster rejects this run's updates", "run", run.entry.Run, "why", reason)
	switch run.phase {
	case phasePreparing, phaseRunning:
		if !run.orphaned {
			run.orphaned = true
			s.recordJobLogError(run, run.log.writeRecord("The cluster does not know this run: "+reason))
		}
	case phaseFinal:
		run.orphaned = true
		if run.output != nil {
			s.finishJobLog(run)
		}
		run.finish()
	default:
		run.finish()
	}
}

// maxTextLength is the length in bytes at which messages for users are cut, so that a gateway accepts them.
const maxTextLength = 2000

func truncateText(text string) string {
	if len(text) <= maxTextLength {
		return text
	}
	return strings.ToValidUTF8(text[:maxTextLength], "") + "…"
}
