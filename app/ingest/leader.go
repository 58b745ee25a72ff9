package ingest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/salt/saltargs"
	"github.com/syscollective/saltpeter/internal/sys/ratelimit"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/script"
)

// A wrapper is the program that runs commands on a machine. Within one run, that machine is called a target. The
// wrapper calls Hello to learn its runs, Start to get permission to run a command, and Report to deliver the output and
// the result. Only one wrapper per target gets that permission, the grant. The grant holder is recognized by the secret
// nonce in its requests. Target.HasGrantHolder is true from the grant until the result arrives.
//
// This node's state may be stale. Answers that are final for a wrapper therefore wait for a commit, or for a Raft
// barrier.

// Scheduler is the part of the scheduler that tracks signs of life from the wrappers that run commands.
type Scheduler interface {
	// RecordContact records a sign of life from the target's wrapper.
	RecordContact(ref model.TargetRef)
	// SuspectsReboot reports whether the target's machine may have rebooted. It suspects a reboot if the wrapper got
	// permission to run the command, and has now been silent for too long.
	SuspectsReboot(ref model.TargetRef) bool
}

// Options configures a Leader.
type Options struct {
	State            *fsm.Store
	Committer        *commit.Committer
	Barrier          func(context.Context) error // blocks until State includes all acknowledged writes
	Scheduler        Scheduler
	OnWrapperContact func(model.WrapperInfo) // called whenever a launched wrapper makes contact
	// Admit is as in package scheduler. If it is nil, no request has to wait.
	Admit         func(context.Context, *model.GrantRequest) (done func(), askAgainAfter time.Duration)
	RefusesOutput func() bool // reports whether disk space is too low to accept output
}

// Leader handles the requests that the gateways of all nodes forward to the cluster's leader.
type Leader struct {
	options Options
	// sharedBarrier is a rate-limited Raft barrier. It serves the requests that will probably change nothing. See
	// SharedBarrier.
	sharedBarrier func(context.Context) error
	// chunkLimiter limits the rate of small output chunks per target.
	chunkLimiter *ratelimit.RateLimiter[model.TargetRef]
}

// NewLeader returns a Leader with the given options.
func NewLeader(options Options) *Leader {
	return &Leader{
		options:       options,
		sharedBarrier: SharedBarrier(options.Barrier),
		chunkLimiter:  ratelimit.New[model.TargetRef](chunkInterval, chunkBurst),
	}
}

// maxQueueTime extends a wrapper's start window, so that it doesn't give up while it waits for its turn. No wrapper
// would wait longer.
const maxQueueTime = 15 * time.Minute

// Hello tells a newly connected wrapper which runs were launched on its machine. The list may be stale. That is
// harmless, because the wrapper still needs the leader's permission to start each run.
func (l *Leader) Hello(ctx context.Context, info model.WrapperInfo) ([]model.LaunchedRun, error) {
	l.options.OnWrapperContact(info)
	view := l.options.State.View()
	targets := view.TargetsOfLaunchOnMachine(info.Launch, info.Machine)
	if len(targets) == 0 {
		// "Not found" is final for the wrapper, so bring the state up to date and look again.
		if err := l.sharedBarrier(ctx); err != nil {
			return nil, err
		}
		view = l.options.State.View()
		targets = view.TargetsOfLaunchOnMachine(info.Launch, info.Machine)
		if len(targets) == 0 {
			return nil, model.Errorf(model.CodeNotFound, "there is no launch %s for machine %q",
				info.Launch, info.Machine)
		}
	}

	runs := make([]model.LaunchedRun, 0, len(targets))
	for _, target := range targets {
		run, job, ok := lookupRunAndJob(view, target.Ref)
		if !ok {
			continue
		}

		delay := l.remainingSplayDelay(run, job, &target)
		runs = append(runs, model.LaunchedRun{
			Ref:          target.Ref,
			Run:          run.ID,
			Job:          run.Job,
			Lockfile:     job.Lockfile,
			AllowOverlap: job.AllowOverlap || target.Reboot != nil, // a boot may leave a stale lock file
			State:        target.State,
			Heartbeat:    run.HeartbeatInterval(),
			StartWindow:  delay + view.Settings().StartWindow + maxQueueTime,
			StartDelay:   delay,
		})
	}
	return runs, nil
}

// Start decides whether a wrapper may start its command. If so, the response includes the command to run.
func (l *Leader) Start(ctx context.Context, req model.GrantRequest) (model.GrantResponse, error) {
	if delay := l.recordStartRequest(&req); delay > 0 {
		return model.GrantResponse{RetryAfter: delay}, nil
	}

	if _, job, ok := lookupRunAndJob(l.options.State.View(), req.Ref); ok && job.Reboot == nil {
		req.Wrapper.PID1Start = "" // only a job that reboots needs it in the log
	}

	// Commit the request, unless the answer is already known.
	outcome, decided, err := l.lookupGrantDecision(ctx, req.Ref, &req.Wrapper, req.Nonce)
	if err != nil {
		return model.GrantResponse{}, err
	}
	if !decided && l.options.Admit != nil {
		done, delay := l.options.Admit(ctx, &req)
		if done == nil {
			return model.GrantResponse{RetryAfter: delay}, nil
		}
		defer done()
	}
	if !decided {
		req.MinionReloaded = false
		result, err := l.propose(ctx, cluster.High, &fsm.StartTarget{Request: req})
		if err != nil {
			return model.GrantResponse{}, err
		}
		outcome = result.(fsm.GrantResult)
	}

	resp := model.GrantResponse{Granted: outcome.Granted, Refusal: outcome.Refusal, Kill: outcome.Kill}
	if outcome.Granted {
		resp.Spec = l.buildCommandSpec(req.Ref, req.Nonce)
		if resp.Spec == nil {
			return resp, fmt.Errorf("spec of granted target %+v is gone", req.Ref)
		}
	}
	return resp, nil
}

// recordStartRequest records that the wrapper has contacted the leader, if it belongs to the target that it asks for.
// A wrapper waits for the job's splay by itself. If it is too early anyway, the result is how long it must wait.
func (l *Leader) recordStartRequest(req *model.GrantRequest) (delay time.Duration) {
	wrapper := &req.Wrapper // the wrapper that is asking
	view := l.options.State.View()
	target, ok := view.Target(req.Ref)
	if !ok || target.Launch != wrapper.Launch || target.Machine != wrapper.Machine {
		return 0
	}

	l.options.OnWrapperContact(*wrapper)
	// Record the sign of life before the commit, because the grant holder's silence is measured from its request.
	awaitsGrant := target.State == model.Launched
	if awaitsGrant || target.Nonce == req.Nonce {
		l.options.Scheduler.RecordContact(req.Ref)
	}

	run, job, ok := lookupRunAndJob(view, req.Ref)
	if !ok || !awaitsGrant {
		return 0
	}
	return l.remainingSplayDelay(run, job, &target)
}

// remainingSplayDelay returns how much is left of the delay that the job's splay gives a machine after its launch.
func (l *Leader) remainingSplayDelay(run *model.Run, job *model.Job, target *model.Target) time.Duration {
	waitedBeforeLaunch := run.Splay != nil
	if job.Splay == 0 || waitedBeforeLaunch {
		return 0
	}
	nowMillis := l.options.Committer.WrapperEnvelope().Millis
	elapsedMillis := max(nowMillis-target.LaunchedMillis, 0) // the clock may have been set back
	return max(job.SplayDelay(target.Machine)-time.Duration(elapsedMillis)*time.Millisecond, 0)
}

// lookupGrantDecision tries to answer a wrapper's request for permission to start, without writing to the Raft log. If
// err is nil and decided is false, the caller must commit the request to get an answer.
func (l *Leader) lookupGrantDecision(
	ctx context.Context, ref model.TargetRef, info *model.WrapperInfo, nonce model.Nonce,
) (outcome fsm.GrantResult, decided bool, err error) {
	// If the grant holder has gone silent and a different wrapper asks, the machine may have rebooted. Refuse at once.
	// The state machine would mistake the two wrappers for two hosts with the same machine name.
	target, _ := l.options.State.View().Target(ref)
	if l.options.Scheduler.SuspectsReboot(ref) && target.Nonce != nonce && target.Reboot == nil {
		return fsm.GrantResult{Refusal: "another wrapper was granted this start and is not responding"}, true, nil
	}

	_, decided = l.options.State.View().DecidedGrant(ref, info, nonce)
	if !decided {
		return fsm.GrantResult{}, false, nil
	}

	// The state has an answer, but may be stale. Bring it up to date and look again.
	if err := l.sharedBarrier(ctx); err != nil {
		return fsm.GrantResult{}, true, err
	}
	outcome, decided = l.options.State.View().DecidedGrant(ref, info, nonce)
	return outcome, decided, nil
}

// buildCommandSpec returns everything that a wrapper needs to run a target's command, or nil if the replicated state no
// longer has the run, or the step that was granted to the nonce.
func (l *Leader) buildCommandSpec(ref model.TargetRef, nonce model.Nonce) *model.CommandSpec {
	view := l.options.State.View()
	run, job, ok := lookupRunAndJob(view, ref)
	if !ok {
		return nil
	}
	target, ok := targetForWrapper(view, ref, nonce)
	if !ok || (job.Reboot != nil && !isGrantHolder(&target, nonce)) {
		return nil
	}
	if target.Reboot != nil {
		job = jobOfStep(*job, target.Reboot.Step)
	}

	origin, historyID := view.Lineage()
	spec := &model.CommandSpec{
		Ref:             ref,
		Run:             run.ID,
		Job:             run.Job,
		Machine:         target.Machine,
		Command:         script.CommandLine(job.Command, job.Env),
		User:            job.User,
		Cwd:             job.Cwd,
		Env:             commandEnv(run, job),
		Timeout:         job.Timeout,
		SoftTimeout:     job.SoftTimeout,
		KillGrace:       job.KillGrace,
		OutputLimit:     job.OutputLimit,
		WaitForChildren: job.WaitForChildren,
		LogDir:          job.WrapperLogDir,
		LogLevel:        job.WrapperLogLevel,
		Heartbeat:       run.HeartbeatInterval(),
		ExecWithin:      model.GrantTTL(run.LostAfter()),
		Secrets:         job.Secrets,
		Limits:          job.Limits,
		StartKey:        startKey(view, run, &target),
		TickKey:         startSlot(view, run, &target),
		Epoch:           uint64(historyID),
		OriginCluster:   origin,
	}

	// An old wrapper would ignore Function, Secrets and Limits, and simply run Command. If the job uses any of them,
	// Command is replaced by one that fails. A current wrapper runs Function or Script instead.
	if job.Function != "" {
		spec.Function = job.Function
		spec.FailsOnFalse = true
		spec.Command = model.TooOldCommand
	} else if len(spec.Secrets) > 0 || len(spec.Limits) > 0 {
		spec.Script = spec.Command
		spec.Command = model.TooOldCommand
	}

	// The API has checked the values, but the function may have been edited since.
	if err := saltargs.CheckValues(job, run.Parameters); err != nil {
		spec.Function = ""
		spec.Command = "printf '%s\\n' " + plain.ShellQuote("error: nothing was run: "+err.Error()) + "; exit 1"
	}
	return spec
}

// startKey returns the [model.CommandSpec.StartKey] of the command that a target has been granted.
func startKey(view *fsm.View, run *model.Run, target *model.Target) string {
	step := model.StepCommand
	if target.Reboot != nil {
		step = target.Reboot.Step
	}
	if step == model.StepIf || step == model.StepCheck {
		return ""
	}
	// The ID alone would not do: once a run is deleted, a job that starts very often can get its ID again.
	due := cmp.Or(run.Tick, run.PlannedFor, run.ClaimedMillis)
	return fmt.Sprintf("%s %d %q %q %d %d", view.ClusterID(), view.Epoch(), target.Machine, run.ID, due, step)
}

// startSlot returns the [model.CommandSpec.TickKey] of a target. Retries and catch-ups inherit the scheduled time of
// their first run. Each failure that the machine has reported begins a new slot, which either history may take.
func startSlot(view *fsm.View, run *model.Run, target *model.Target) string {
	if target.Reboot != nil && target.Reboot.Step != model.StepCommand {
		return ""
	}
	failures := 0
	for run.Cause == model.CauseRetry || run.Cause == model.CauseCatchUp {
		parent, ok := view.RunByID(run.Parent)
		if !ok || parent.Num >= run.Num {
			return ""
		}
		earlier, _ := view.FindTarget(parent.Num, target.Machine)
		if earlier.State == model.Failed || earlier.State == model.TimedOut {
			failures++
		}
		run = parent
	}
	if run.Tick == 0 && run.PlannedFor == 0 {
		return ""
	}
	origin, _ := view.Lineage()
	return fmt.Sprintf("%s %q %q %d %d %d", origin, target.Machine, run.Job, run.Tick, run.PlannedFor, failures)
}

// commandEnv returns the environment variables for a command. They are the job's variables plus the run's, and the
// run's take precedence. A run has variables if a user set them, or if another run triggered it.
func commandEnv(run *model.Run, job *model.Job) map[string]string {
	variables := run.Variables()
	if len(variables) == 0 {
		return job.Env
	}
	env := make(map[string]string)
	maps.Copy(env, job.Env)
	maps.Copy(env, variables)
	return env
}

// Resume returns a target's state to a wrapper that has reconnected. It waits for a Raft barrier first, so that the
// state is current.
func (l *Leader) Resume(ctx context.Context, req model.ResumeRequest) (model.ResumeResponse, error) {
	// Anyone can send this request, so only the grant holder bypasses the rate limit for barriers.
	barrier := l.sharedBarrier
	staleTarget, _ := l.options.State.View().Target(req.Ref)
	if isGrantHolder(&staleTarget, req.Nonce) {
		barrier = l.options.Barrier
	}
	if err := barrier(ctx); err != nil {
		return model.ResumeResponse{}, err
	}

	target, ok := targetForWrapper(l.options.State.View(), req.Ref, req.Nonce)
	if !ok {
		return model.ResumeResponse{Unknown: true}, nil
	}
	resp := model.ResumeResponse{
		State:      target.State,
		HoldsGrant: isGrantHolder(&target, req.Nonce),
		Done:       target.HasWrapperResult,
		NextSeq:    target.NextSeq,
		Kill:       target.Killing,
	}

	// Only a request from the grant holder (the winner) counts as a sign of life.
	if !resp.HoldsGrant {
		return resp, nil
	}
	l.options.Scheduler.RecordContact(req.Ref)
	resp.Machine = target.Machine
	if target.State == model.Granted {
		resp.Spec = l.buildCommandSpec(req.Ref, req.Nonce)
	}
	return resp, nil
}

// isGrantHolder reports whether the nonce belongs to the wrapper that was given permission to run the target's command.
func isGrantHolder(target *model.Target, nonce model.Nonce) bool {
	return target.HasGrantHolder && target.Nonce == nonce
}

// RefuseLock records that a wrapper did not start its command, because another run holds the job's lock on that
// machine.
func (l *Leader) RefuseLock(ctx context.Context, refusal model.LockRefusal) (struct{}, error) {
	wrapper := &refusal.Wrapper // the wrapper that did not start
	wrapper.PID1Start = ""      // only a grant needs it in the log
	l.options.OnWrapperContact(*wrapper)

	// If the target's start is already decided, there is nothing to record.
	var noNonce model.Nonce // this wrapper does not ask for the grant
	_, decided, err := l.lookupGrantDecision(ctx, refusal.Ref, wrapper, noNonce)
	if err != nil || decided {
		return struct{}{}, err
	}
	_, err = l.propose(ctx, cluster.Normal, &fsm.RefuseLock{Refusal: refusal})
	return struct{}{}, err
}

// Heartbeats records that the wrappers of the given targets are still alive. If one of these targets was assumed lost,
// Heartbeats marks it as running again.
func (l *Leader) Heartbeats(ctx context.Context, refs []model.TargetRef) (struct{}, error) {
	view := l.options.State.View()
	var startedReports []model.Report
	for _, ref := range refs {
		l.options.Scheduler.RecordContact(ref)

		// A target that is wrongly assumed lost would allow overlapping runs. A "started" report corrects that. The
		// wrapper sends its report only once, so repeat it on the wrapper's behalf.
		target, ok := view.Target(ref)
		assumedLost := ok && target.Assumed && !target.Reconnected // Back is set once the assumption has been corrected
		wasRunning := target.HasGrantHolder && target.StartedMillis != 0
		if assumedLost && wasRunning {
			startedReports = append(startedReports, model.Report{
				Ref: ref, Nonce: target.Nonce, Updates: []model.Update{{Kind: model.UpdateStarted}},
			})
		}
	}

	const bytesPerReport = 80
	batches := commit.Split(startedReports, func(model.Report) int { return bytesPerReport })
	for _, batch := range batches {
		if _, err := l.Report(ctx, batch); err != nil {
			return struct{}{}, err
		}
	}
	return struct{}{}, nil
}

// Report commits updates from wrappers, such as output and results.
//
// It postpones some updates if disk space is low, or if a machine sends too many small chunks of output. The response's
// Later field then tells the wrapper to send them again.
func (l *Leader) Report(ctx context.Context, reports []model.Report) ([]model.ReportResponse, error) {
	// The local gateway keeps using its slice until the updates are committed, so modify a copy.
	reports = slices.Clone(reports)

	// Reduce each report to the updates that may be committed now. reports, parts and responses share their indexes.
	parts := make([]committableReportPart, len(reports))
	view := l.options.State.View()
	diskNearlyFull := l.options.RefusesOutput()
	for i := range reports {
		postponedForDisk := false
		if diskNearlyFull {
			reports[i].Updates, postponedForDisk = keepUpdatesBeforeOutput(reports[i].Updates)
		}
		parts[i] = l.throttleReport(view, &reports[i])
		parts[i].postponed = parts[i].postponed || postponedForDisk
		reports[i].Updates = parts[i].updates
	}

	result, err := l.propose(ctx, cluster.Low, &fsm.Report{Reports: reports})
	if err != nil {
		return nil, err
	}

	// Charge the committed chunks to the rate limit, and count each accepted report as a sign of life.
	responses := slices.Clone(result.(fsm.ReportResult).Answers) // the state machine's result is read-only
	for i := range responses {
		responses[i].RetryLater = parts[i].postponed
		if cost := parts[i].cost; cost > 0 {
			l.chunkLimiter.ForceTake(responses[i].Ref, cost)
		}
		if responses[i].Refused == "" {
			l.options.Scheduler.RecordContact(responses[i].Ref)
		}
	}
	return responses, nil
}

// propose commits a command on behalf of a wrapper, and returns the state machine's result.
func (l *Leader) propose(ctx context.Context, prio cluster.Priority, cmd fsm.Command) (any, error) {
	committer := l.options.Committer
	return committer.Propose(ctx, prio, committer.WrapperEnvelope(), cmd)
}

// lookupRunAndJob returns a target's run and the job definition of that run. ok is false if either is no longer in the
// replicated state.
func lookupRunAndJob(view *fsm.View, ref model.TargetRef) (run *model.Run, job *model.Job, ok bool) {
	run, ok = view.Run(ref.Run)
	if ok {
		job, ok = view.Definition(run.Digest)
	}
	return run, job, ok
}
