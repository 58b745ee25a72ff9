package ingest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/ratelimit"
)

// Scheduler is the part of the scheduler that tracks signs of life from the wrappers that run commands.
type Scheduler interface {
	// Contact records a sign of life from the target's wrapper.
	Contact(ref saltpeter.TargetRef)
	// Doubts reports whether the wrapper that was allowed to start the target has gone silent on a machine that may
	// have rebooted.
	Doubts(ref saltpeter.TargetRef) bool
}

// Options configures a Leader.
type Options struct {
	State     *fsm.Store
	Committer *commit.Committer
	Barrier   func(context.Context) error // blocks until State includes all acknowledged writes
	Scheduler Scheduler
	Launched  func(saltpeter.WrapperInfo) // called whenever a launched wrapper makes contact
	DiskShort func() bool                 // reports whether disk space is too low to accept output
}

// Leader handles the requests that the gateways of all nodes forward to the cluster's leader.
type Leader struct {
	options Options
	// sharedBarrier is the barrier for requests that do not appear to change anything. See SharedBarrier.
	sharedBarrier func(context.Context) error
	// chunkLimiter limits the rate of small output chunks per target.
	chunkLimiter *ratelimit.RateLimiter[saltpeter.TargetRef]
}

// NewLeader returns a Leader with the given options.
func NewLeader(options Options) *Leader {
	return &Leader{
		options:       options,
		sharedBarrier: SharedBarrier(options.Barrier),
		chunkLimiter:  ratelimit.New[saltpeter.TargetRef](chunkInterval, chunkBurst),
	}
}

// Hello tells a newly connected wrapper which runs were launched on its machine.
//
// This node's state may be stale. So before answering "not found", Hello waits for a Raft barrier and looks again.
// Returning stale runs is harmless, because the wrapper still needs the leader's permission to start each one.
func (l *Leader) Hello(ctx context.Context, info saltpeter.WrapperInfo) ([]saltpeter.LaunchedRun, error) {
	l.options.Launched(info)
	view := l.options.State.View()
	targets := view.TargetsOfLaunchOnMachine(info.Launch, info.Machine)
	if len(targets) == 0 {
		if err := l.sharedBarrier(ctx); err != nil {
			return nil, err
		}
		view = l.options.State.View()
		targets = view.TargetsOfLaunchOnMachine(info.Launch, info.Machine)
		if len(targets) == 0 {
			return nil, saltpeter.Errorf(saltpeter.CodeNotFound, "there is no launch %s for machine %q",
				info.Launch, info.Machine)
		}
	}
	runs := make([]saltpeter.LaunchedRun, 0, len(targets))
	for _, target := range targets {
		run, job, ok := lookupRunAndJob(view, target.Ref)
		if !ok {
			continue
		}
		var delay time.Duration
		if run.Splay == nil { // if run.Splay is set, the splay delay has already passed before the launch
			delay = max(l.remainingDelaySinceLaunch(&target, job.SplayDelay(target.Machine)), 0)
		}
		runs = append(runs, saltpeter.LaunchedRun{
			Ref:          target.Ref,
			Run:          run.ID,
			Job:          run.Job,
			Lockfile:     job.Lockfile,
			AllowOverlap: job.AllowOverlap,
			State:        target.State,
			Heartbeat:    run.HeartbeatInterval(),
			StartWindow:  delay + view.Settings().StartWindow,
			After:        delay,
		})
	}
	return runs, nil
}

// lookupRunAndJob returns a target's run and the job definition of that run. ok is false if either is no longer in the
// replicated state.
func lookupRunAndJob(view *fsm.View, ref saltpeter.TargetRef) (run *saltpeter.Run, job *saltpeter.Job, ok bool) {
	run, ok = view.Run(ref.Run)
	if ok {
		job, ok = view.Definition(run.Digest)
	}
	return run, job, ok
}

// Start decides whether a wrapper may start its command. If so, the response includes the command to run.
//
// Start normally commits the request to the Raft log. If the replicated state already determines the answer, Start only
// waits for a Raft barrier.
func (l *Leader) Start(ctx context.Context, req saltpeter.GrantRequest) (saltpeter.GrantResponse, error) {
	// A granted target's silence is measured from its request, so record the contact before the commit. A request for
	// another machine's target does not count as contact.
	target, ok := l.options.State.View().Target(req.Ref)
	if ok && target.Launch == req.Sight.Launch && target.Machine == req.Sight.Machine {
		l.options.Launched(req.Sight)
		if target.State == saltpeter.Launched || target.Nonce == req.Nonce {
			l.options.Scheduler.Contact(req.Ref)
		}
		if delay := l.remainingSplayDelay(&target); delay > 0 {
			return saltpeter.GrantResponse{After: delay}, nil
		}
	}
	outcome, decided, err := l.lookupGrantDecision(ctx, req.Ref, &req.Sight, req.Nonce)
	if err != nil {
		return saltpeter.GrantResponse{}, err
	}
	if !decided {
		committer := l.options.Committer
		result, err := committer.Propose(ctx, cluster.High, committer.WrapperEnvelope(), &fsm.StartTarget{Ask: req})
		if err != nil {
			return saltpeter.GrantResponse{}, err
		}
		outcome = result.(fsm.GrantResult)
	}
	resp := saltpeter.GrantResponse{Granted: outcome.Granted, Refusal: outcome.Refusal, Kill: outcome.Kill}
	if outcome.Granted {
		resp.Spec = l.buildCommandSpec(req.Ref)
		if resp.Spec == nil {
			return resp, fmt.Errorf("spec of granted target %+v is gone", req.Ref)
		}
	}
	return resp, nil
}

// lookupGrantDecision tries to answer a wrapper's start request without a commit. decided is false if a commit is
// needed. An answer from the replicated state waits for a Raft barrier.
//
// One case is refused at once: another wrapper already has the permission, but has stopped responding. The machine may
// have rebooted. A commit would mistake the two wrappers for two hosts with the same machine name.
func (l *Leader) lookupGrantDecision(
	ctx context.Context, ref saltpeter.TargetRef, info *saltpeter.WrapperInfo, nonce saltpeter.Nonce,
) (outcome fsm.GrantResult, decided bool, err error) {
	target, _ := l.options.State.View().Target(ref)
	if l.options.Scheduler.Doubts(ref) && target.Nonce != nonce {
		return fsm.GrantResult{Refusal: "another wrapper was granted this start and is not responding"}, true, nil
	}
	_, decided = l.options.State.View().DecidedGrant(ref, info, nonce)
	if !decided {
		return fsm.GrantResult{}, false, nil
	}
	if err := l.sharedBarrier(ctx); err != nil {
		return fsm.GrantResult{}, true, err
	}
	outcome, decided = l.options.State.View().DecidedGrant(ref, info, nonce)
	return outcome, decided, nil
}

// remainingDelaySinceLaunch returns how much is left of a delay that began when the target was launched. The result
// never exceeds the full delay, even if the clock was set back.
func (l *Leader) remainingDelaySinceLaunch(target *saltpeter.Target, delay time.Duration) time.Duration {
	return delay - time.Duration(max(l.options.Committer.WrapperEnvelope().Millis-target.LaunchedMillis,
		0))*time.Millisecond
}

// maxOldWrapperDelay is the longest start delay (splay) that the leader can impose on an old wrapper. Old wrappers
// don't delay the start themselves, and they stop asking for permission after this time.
const maxOldWrapperDelay = 14 * time.Minute

// remainingSplayDelay returns how much is left of the target's splay, a per-machine delay before the command starts.
//
// Old wrappers don't apply the splay themselves, so the leader tells them to ask again later. These wrappers give up
// after maxOldWrapperDelay. A longer splay is scaled down to fit that limit.
func (l *Leader) remainingSplayDelay(target *saltpeter.Target) time.Duration {
	run, job, ok := lookupRunAndJob(l.options.State.View(), target.Ref)
	if !ok || target.State != saltpeter.Launched || job.Splay == 0 || run.Splay != nil {
		return 0
	}
	delay := job.SplayDelay(target.Machine)
	if job.Splay > maxOldWrapperDelay {
		delay = time.Duration(delay.Seconds() / job.Splay.Seconds() * float64(maxOldWrapperDelay))
	}
	return l.remainingDelaySinceLaunch(target, delay)
}

// buildCommandSpec returns everything that a wrapper needs to run a target's command, or nil if the replicated state no
// longer has the run.
func (l *Leader) buildCommandSpec(ref saltpeter.TargetRef) *saltpeter.CommandSpec {
	view := l.options.State.View()
	run, job, ok := lookupRunAndJob(view, ref)
	if !ok {
		return nil
	}
	target, ok := view.Target(ref)
	if !ok {
		return nil
	}
	spec := &saltpeter.CommandSpec{
		Ref:             ref,
		Run:             run.ID,
		Job:             run.Job,
		Machine:         target.Machine,
		Command:         job.Command,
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
		ExecWithin:      saltpeter.GrantTTL(run.LostAfter()),
		Secrets:         job.Secrets,
		Limits:          job.Limits,
	}
	// An older wrapper would ignore the function, secrets and limits, so it gets a command that fails instead.
	if job.Function != "" {
		spec.Function = job.Function
		spec.Command = saltpeter.TooOldCommand
	} else if len(spec.Secrets)+len(spec.Limits) > 0 {
		spec.Script = spec.Command
		spec.Command = saltpeter.TooOldCommand
	}
	return spec
}

// commandEnv returns the environment variables for a command: the job's, overridden by the run's. A run's variables are
// set by a user, or identify the upstream run that triggered it.
func commandEnv(run *saltpeter.Run, job *saltpeter.Job) map[string]string {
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
func (l *Leader) Resume(ctx context.Context, req saltpeter.ResumeRequest) (saltpeter.ResumeResponse, error) {
	barrier := l.sharedBarrier
	if target, _ := l.options.State.View().Target(req.Ref); target.Won && target.Nonce == req.Nonce {
		barrier = l.options.Barrier
	}
	if err := barrier(ctx); err != nil {
		return saltpeter.ResumeResponse{}, err
	}
	target, ok := l.options.State.View().Target(req.Ref)
	if !ok {
		return saltpeter.ResumeResponse{Unknown: true}, nil
	}
	resp := saltpeter.ResumeResponse{
		State:  target.State,
		Winner: target.Won && target.Nonce == req.Nonce,
		Done:   target.Done,
		Next:   target.NextSeq,
		Kill:   target.Killing,
	}
	// Anyone can send a resume, so it is not a sign of life unless it comes from the grant holder.
	if !resp.Winner {
		return resp, nil
	}
	l.options.Scheduler.Contact(req.Ref)
	if target.State == saltpeter.Granted {
		resp.Spec = l.buildCommandSpec(req.Ref)
	}
	return resp, nil
}

// RefuseLock records that a wrapper did not start its command, because another run holds the job's lock on that
// machine.
func (l *Leader) RefuseLock(ctx context.Context, refusal saltpeter.LockRefusal) (struct{}, error) {
	l.options.Launched(refusal.Sight)
	_, decided, err := l.lookupGrantDecision(ctx, refusal.Ref, &refusal.Sight, saltpeter.Nonce{})
	if err == nil && !decided {
		_, err = l.options.Committer.Propose(ctx, cluster.Normal, l.options.Committer.WrapperEnvelope(),
			&fsm.RefuseLock{Refusal: refusal})
	}
	return struct{}{}, err
}

// Heartbeats records that the wrappers of the given targets are still alive.
//
// A target may have been assumed lost. It must then be marked as running again, to prevent overlapping runs. That takes
// a "started" report, which a wrapper sends only once. So Heartbeats commits the report itself.
func (l *Leader) Heartbeats(ctx context.Context, refs []saltpeter.TargetRef) (struct{}, error) {
	view := l.options.State.View()
	var reconnected []saltpeter.Report
	for _, ref := range refs {
		l.options.Scheduler.Contact(ref)
		target, ok := view.Target(ref)
		if ok && target.Presumed && target.Won && !target.Back && target.StartedMillis != 0 {
			reconnected = append(reconnected, saltpeter.Report{
				Ref: ref, Nonce: target.Nonce, Updates: []saltpeter.Update{{Kind: saltpeter.UpdateStarted}},
			})
		}
	}
	for _, part := range commit.Split(reconnected, func(saltpeter.Report) int { return 80 }) {
		if _, err := l.Report(ctx, part); err != nil {
			return struct{}{}, err
		}
	}
	return struct{}{}, nil
}

// Report commits updates, such as output and results, from the wrappers that run commands.
//
// It may postpone some updates. It then sets the response's Later field, and the wrapper resends them. If disk space is
// low, it postpones the first update that carries output and those that follow it. If a machine sends too many small
// chunks of output, it postpones the chunks that exceed the rate limit.
func (l *Leader) Report(ctx context.Context, reports []saltpeter.Report) ([]saltpeter.ReportResponse, error) {
	// The local gateway keeps using its slice until the updates are committed, so modify a copy.
	reports = slices.Clone(reports)
	admitted := make([]throttledReport, len(reports))
	view := l.options.State.View()
	diskShort := l.options.DiskShort()
	for i := range reports {
		deferred := false
		if diskShort {
			reports[i].Updates, deferred = keepUpdatesBeforeOutput(reports[i].Updates)
		}
		admitted[i] = l.throttleReport(view, &reports[i])
		admitted[i].deferred = admitted[i].deferred || deferred
		reports[i].Updates = admitted[i].updates
	}
	result, err := l.options.Committer.Propose(ctx, cluster.Low, l.options.Committer.WrapperEnvelope(),
		&fsm.Report{Reports: reports})
	if err != nil {
		return nil, err
	}
	responses := slices.Clone(result.(fsm.ReportResult).Answers) // the state machine's result is read-only
	for i := range responses {
		responses[i].Later = admitted[i].deferred
		if cost := admitted[i].cost; cost > 0 {
			l.chunkLimiter.ForceTake(responses[i].Ref, cost)
		}
		if responses[i].Refused == "" {
			l.options.Scheduler.Contact(responses[i].Ref)
		}
	}
	return responses, nil
}

// keepUpdatesBeforeOutput cuts the list before the first update with output, and reports whether there was one. The
// wrapper resends the dropped updates later. Updates without a sequence number are never resent, so they are always
// kept.
func keepUpdatesBeforeOutput(updates []saltpeter.Update) (kept []saltpeter.Update, deferred bool) {
	for i := range updates {
		deferred = deferred || len(updates[i].Data) > 0
		if !deferred || updates[i].Seq == 0 {
			kept = append(kept, updates[i])
		}
	}
	return kept, deferred
}
