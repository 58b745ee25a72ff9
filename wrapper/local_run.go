package wrapper

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper/internal/output"
)

// This file takes one run of a job from its announcement to the start of its command. The wrapper acquires the job's
// lock, asks the leader for permission to start (the grant), and hands the command to a commandRunner.
//
// The last message about a run is its final update. It gives the command's result, or says that the command will never
// start. In the second case, the wrapper "declines" the run.

// localRunPhase is how far a run has progressed on this machine. Code compares phases with < and >, so the order of the
// constants matters.
type localRunPhase int

const (
	// phaseNew means that a gateway has announced the run, and nothing else has happened yet.
	phaseNew localRunPhase = iota
	// phaseAwaitLock means that the run is waiting for the job's lock.
	phaseAwaitLock
	// phaseRequesting means that the wrapper is asking the leader for permission to start the command.
	phaseRequesting
	// phaseLockFailed means that the run could not get the job's lock, and the wrapper is reporting that.
	phaseLockFailed
	// phaseGrantUnknown means that the wrapper asked for permission to start the command, but gave up before it got an
	// answer. The wrapper still needs that answer: if the leader gave permission, the wrapper must decline it.
	phaseGrantUnknown
	// phaseGranted means that the run has just received permission to start.
	phaseGranted
	// phasePreparing means that the command's process is being set up.
	phasePreparing
	// phaseRunning means that the command is running.
	phaseRunning
	// phaseFinal means that the command has ended or will never start, and the wrapper is waiting for the cluster to
	// acknowledge that.
	phaseFinal
	// phaseDone means that nothing is left to do for the run.
	phaseDone
)

// localRun is the wrapper's state for one run of a job on this machine. Only the goroutine that runs the session's loop
// may access it.
type localRun struct {
	assignment wire.RunAssignment // the run, as the gateway announced it
	launch     string             // the ID of the launch that brought the run
	secret     [sha256.Size]byte  // proves to the cluster that this wrapper may report for the run
	phase      localRunPhase

	// The start window is the time during which the wrapper may ask for permission to start.
	window            time.Duration // its length
	windowOpenedAt    time.Time     // when it opened
	healthyTimeAtOpen time.Duration // the value of Session.healthyTime when it opened

	requestTimes    []time.Duration // requestTimes[i] is the CLOCK_BOOTTIME of start request number i+1
	requestPending  bool            // the newest start request has no response yet
	lastRequestAt   time.Time
	nextRequestAt   time.Time // earliest time for the next start request
	windowExpired   bool      // no more start requests may be sent
	windowExpiredAt time.Time
	granted         bool   // a grant was received, even if it was not usable
	releaseLock     func() // nil unless the job's lock is held

	spec         *model.CommandSpec // the command and its settings, which arrive with the grant
	deadline     time.Duration      // latest CLOCK_BOOTTIME at which the command may start
	execution    *commandRunner     // nil before phasePreparing
	log          *jobLog
	startedAt    time.Time
	pid          int // 0 until the command has started
	output       *output.Buffer
	softTimedOut bool   // the job's soft_timeout has passed
	warning      string // the machine's remark: a warning about the start, or else the first job log error

	startedAcked      bool          // the cluster has acknowledged that the command started
	final             *wire.Message // the final update, once it is known
	finalAt           time.Time     // when phaseFinal or phaseGrantUnknown began
	lockedAckDeadline time.Time     // when phaseLockFailed ends, even without an acknowledgment
	// reportingStopped is set if the cluster does not accept the run's updates. The output then goes to the job log on
	// this machine instead.
	reportingStopped bool
}

// needsReporting reports whether the wrapper still exchanges messages about the run with the cluster.
func (r *localRun) needsReporting() bool { return r.phase != phaseDone && !r.reportingStopped }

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
func (s *Session) findOrAddRun(assignment wire.RunAssignment, launch string) *localRun {
	for _, run := range s.runs {
		if run.assignment.RunNum == assignment.RunNum && run.assignment.Target == assignment.Target {
			return run
		}
	}

	run := &localRun{
		assignment:     assignment,
		launch:         launch,
		secret:         s.secret,
		windowOpenedAt: s.startedAt,
		window:         time.Duration(assignment.StartWindowMS) * time.Millisecond,
	}
	// A standby wrapper uses a new secret for each run, so that the replicated state can distinguish two launches of
	// the same run.
	if s.standby != nil {
		rand.Read(run.secret[:])
		run.windowOpenedAt = s.now
		run.healthyTimeAtOpen = s.healthyTime
	}

	// A job with the splay setting starts after a delay.
	if delay := time.Duration(assignment.StartDelayMS) * time.Millisecond; delay > 0 {
		run.nextRequestAt = s.now.Add(delay)
		run.windowOpenedAt = run.nextRequestAt // a delayed run gets as much time for requests as any other
	}
	if run.window <= 0 {
		run.window = s.opts.StartWindow
	}
	if interval := time.Duration(assignment.HeartbeatMS) * time.Millisecond; interval > 0 {
		s.setHeartbeatInterval(interval)
	}

	s.runs = append(s.runs, run)
	return run
}

// startAcquiringJobLock begins to acquire the job's lock in the background. If the run's start delay has not passed
// yet, it only schedules a wake-up. If the job needs no lock, the run goes straight on to request permission to start.
func (s *Session) startAcquiringJobLock(ctx context.Context, run *localRun) {
	if s.now.Before(run.nextRequestAt) {
		s.wakeNoLaterThan(run.nextRequestAt)
		return
	}
	if run.assignment.AllowOverlap {
		run.phase = phaseRequesting
		run.nextRequestAt = s.now
		return
	}

	run.phase = phaseAwaitLock
	req := LockRequest{
		Path:    run.assignment.Lockfile,
		Job:     run.assignment.Job,
		Run:     run.assignment.Run,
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

	// Check only after taking the lock, because an earlier check could miss a wrapper that dies in between.
	if err := s.checkNoOrphanOfJob(req.Job); err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// checkNoOrphanOfJob returns a *HeldError if a command of the job is still running although its wrapper has died.
// Otherwise it returns the error from reading the journal, if any.
func (s *Session) checkNoOrphanOfJob(job string) error {
	orphans, err := s.deps.Journal.Orphans()
	for _, orphan := range orphans {
		if orphan.Job == job {
			err = &HeldError{Job: job, PID: orphan.PID}
		}
	}
	return err
}

// onLockResult handles the result of acquiring the job's lock.
func (s *Session) onLockResult(run *localRun, ev sessionEvent) {
	switch {
	case run.phase != phaseAwaitLock:
		// The run has ended in the meantime.
		if ev.release != nil {
			ev.release()
		}
	case ev.err == nil:
		run.releaseLock = ev.release
		run.phase = phaseRequesting
		run.nextRequestAt = s.now
	case s.deps.Minion != nil && s.deps.Minion.StartedUnderOldName(run.assignment.Run) != "":
		// Began returned the Salt minion's old name: it was renamed, and has already started this run under that name.
		// Ask for a grant anyway, so that the wrapper can then decline the run as a duplicate.
		run.phase = phaseRequesting
		run.nextRequestAt = s.now
	case errors.Is(ev.err, ErrSameRun):
		s.log.Info("not started: another wrapper is already handling this run", "run", run.assignment.Run)
		run.finish()
	default:
		s.log.Info("not started", "run", run.assignment.Run, "err", ev.err)
		run.phase = phaseLockFailed
		run.final = &wire.Message{Type: wire.TypeLocked, Text: truncateText(ev.err.Error())}
		run.lockedAckDeadline = s.now.Add(run.window + lockedAckTimeout)
	}
}

// handleRunTimers does the work that is due for a run. Depending on the run's phase, it asks for permission to start,
// flushes output, or gives up waiting for an acknowledgment.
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
		// Flush is rate limited, so some output may have to wait for a later call.
		if nextFlushMS, hasMore := run.output.Flush(run.elapsedMS(s.now)); hasMore {
			s.wakeNoLaterThan(run.startedAt.Add(time.Duration(nextFlushMS) * time.Millisecond))
		}
		if run.reportingStopped {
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
	// s.current is the connection to a gateway. attached is nil if there is none, or if it does not carry this run.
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

	sinceBoot := s.deps.TimeSinceBoot()
	run.requestTimes = append(run.requestTimes, sinceBoot)
	run.requestPending = true
	run.lastRequestAt = s.now
	requestNum := uint32(len(run.requestTimes))
	request := s.messageWithRunIdentity(attached, wire.Message{
		Type: wire.TypeStart, RequestNum: requestNum, MinionReloaded: s.hasMinionReloaded &&
			run.assignment.StartDelayMS > 0,
	})
	s.current.enqueueRequest(request, s.now)
	s.wakeNoLaterThan(s.now.Add(startRequestTimeout))
}

// onStartGranted handles the message in which the leader permits a run's command to start. If the permission has
// already expired, the wrapper asks again or gives up. The wrapper also doesn't start the command if the run was killed
// or the wrapper is stopping.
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
	requestNum := int(msg.RequestNum)
	knownRequest := requestNum >= 1 && requestNum <= len(run.requestTimes)
	if knownRequest && msg.Spec != nil {
		requestedAt := run.requestTimes[requestNum-1]
		requestAge := s.deps.TimeSinceBoot() - requestedAt
		if requestAge <= msg.Spec.StartTimeout() {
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
	out, err := output.NewBuffer(run.spec.OutputLimit, s.deps.CreateTemp)
	if err != nil { // the buffer is still usable, but keeps less output
		s.log.Warn("no room for output on disk", "run", run.assignment.Run, "err", err)
	}
	run.output = out
	run.log = newJobLog(&s.logWriter, run.spec)

	run.execution = &commandRunner{
		localRun: run,
		spec:     run.spec,
		deadline: run.deadline,
		journal:  s.deps.Journal,
		started:  s.deps.startedRuns,
		slots:    s.deps.startedRuns.OfOrigin(s.opts.Cluster, run.spec.OriginCluster),
		executor: s.deps.Executor,
		minion:   s.deps.Minion,
		events:   s.events,
		chunks:   s.chunks,
		kills:    make(chan time.Duration, 1),
		entry: Entry{
			Run:    run.assignment.Run,
			RunNum: run.assignment.RunNum,
			Target: run.assignment.Target,
			Job:    run.assignment.Job,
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
	s.log.Info("declined", "run", run.assignment.Run, "why", ev.text)
	if run.reportingStopped {
		run.finish()
		return
	}
	run.phase = phaseFinal
	run.finalAt = s.now
	run.final = &wire.Message{Type: wire.TypeDeclined, Text: truncateText(ev.text), Code: ev.code, Cause: ev.cause}
}

// stopReportingRun stops sending updates about a run, because the cluster does not accept them. A running command
// continues, and its output goes to the job log on this machine from now on.
func (s *Session) stopReportingRun(run *localRun, reason string) {
	s.log.Warn("the cluster rejects this run's updates", "run", run.assignment.Run, "why", reason)
	switch run.phase {
	case phasePreparing, phaseRunning:
		if !run.reportingStopped {
			run.reportingStopped = true
			s.recordJobLogError(run, run.log.writeRecord("The cluster does not know this run: "+reason))
		}
	case phaseFinal:
		run.reportingStopped = true
		if run.output != nil {
			s.finishJobLog(run)
		}
		run.finish()
	default:
		run.finish()
	}
}

// maxTextLength limits the length of an error or warning, in bytes. Longer text is truncated so that the gateway
// accepts it.
const maxTextLength = 2000

func truncateText(text string) string { return plain.Truncate(text, maxTextLength) }
