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

// Scheduler is what is told of signs of life.
type Scheduler interface {
	Contact(ref saltpeter.TargetRef)
	Doubts(ref saltpeter.TargetRef) bool // the winner is silent, and its machine may have been restarted
}

// Options are what a Leader is made of.
type Options struct {
	State     *fsm.Store
	Committer *commit.Committer
	Barrier   func(context.Context) error // after it the replicated state is as new as what was acknowledged
	Scheduler Scheduler
	Launched  func(saltpeter.WrapperInfo) // told of each sign that a launch's wrapper gives
	DiskShort func() bool                 // output must wait
}

// Leader takes what the gateways of all nodes pass on to the one that leads.
type Leader struct {
	o        Options
	together func(context.Context) error                 // the barrier of those who ask in vain, as it seems
	pieces   *ratelimit.RateLimiter[saltpeter.TargetRef] // holds small pieces of output to their pace
}

// NewLeader gives that of a node.
func NewLeader(o Options) *Leader {
	return &Leader{o: o, together: SharedBarrier(o.Barrier), pieces: ratelimit.New[saltpeter.TargetRef](pieceEvery, pieceBurst)}
}

// Hello tells a wrapper its runs of a launch. That there is none is said only after a barrier; to name one needs none,
// since only a committed grant executes anything.
func (l *Leader) Hello(ctx context.Context, s saltpeter.WrapperInfo) ([]saltpeter.LaunchedRun, error) {
	l.o.Launched(s)
	v := l.o.State.View()
	targets := v.LaunchedOn(s.Launch, s.Machine)
	if len(targets) == 0 {
		if err := l.together(ctx); err != nil {
			return nil, err
		}
		v = l.o.State.View()
		if targets = v.LaunchedOn(s.Launch, s.Machine); len(targets) == 0 {
			return nil, saltpeter.Errorf(saltpeter.CodeNotFound, "there is no launch %s for machine %q", s.Launch, s.Machine)
		}
	}
	out := make([]saltpeter.LaunchedRun, 0, len(targets))
	for _, t := range targets {
		r, def, ok := runOf(v, t.Ref)
		if !ok {
			continue
		}
		var after time.Duration
		if r.Splay == nil { // otherwise the delay was before the launch
			after = max(l.until(&t, def.Moment(t.Machine)), 0)
		}
		out = append(out, saltpeter.LaunchedRun{Ref: t.Ref, Run: r.ID, Job: r.Job, Lockfile: def.Lockfile, AllowOverlap: def.AllowOverlap,
			State: t.State, Heartbeat: r.Heartbeat(), StartWindow: after + v.Settings().StartWindow, After: after})
	}
	return out, nil
}

// runOf gives a target's run and the definition that this has, if the replicated state still has both.
func runOf(v *fsm.View, ref saltpeter.TargetRef) (r *saltpeter.Run, def *saltpeter.Job, ok bool) {
	if r, ok = v.Run(ref.Run); ok {
		def, ok = v.Definition(r.Digest)
	}
	return r, def, ok
}

// Start commits a start claim; the grant brings the spec. One that changes nothing is answered after a barrier.
func (l *Leader) Start(ctx context.Context, s saltpeter.GrantRequest) (saltpeter.GrantResponse, error) {
	// What is granted is watched from the ask on, so it is noted before; of a target that is not this machine's it says nothing.
	if t, ok := l.o.State.View().Target(s.Ref); ok && t.Launch == s.Sight.Launch && t.Machine == s.Sight.Machine {
		l.o.Launched(s.Sight)
		if t.State == saltpeter.Launched || t.Nonce == s.Nonce {
			l.o.Scheduler.Contact(s.Ref)
		}
		if after := l.early(&t); after > 0 {
			return saltpeter.GrantResponse{After: after}, nil
		}
	}
	asked, settled, err := l.settled(ctx, s.Ref, &s.Sight, s.Nonce)
	if err == nil && !settled {
		var got any
		if got, err = l.o.Committer.Propose(ctx, cluster.High, l.o.Committer.WrapperEnv(), &fsm.StartTarget{Ask: s}); err == nil {
			asked = got.(fsm.TargetAsked)
		}
	}
	if err != nil {
		return saltpeter.GrantResponse{}, err
	}
	ans := saltpeter.GrantResponse{Granted: asked.Granted, Refusal: asked.Refusal, Kill: asked.Kill}
	if asked.Granted {
		if ans.Spec = l.spec(s.Ref); ans.Spec == nil {
			return ans, fmt.Errorf("spec of granted target %+v is gone", s.Ref)
		}
	}
	return ans, nil
}

// settled answers what would change nothing, after a barrier. A machine that may have been restarted is no second one.
func (l *Leader) settled(ctx context.Context, ref saltpeter.TargetRef, seen *saltpeter.WrapperInfo, nonce saltpeter.Nonce) (ans fsm.TargetAsked, settled bool, err error) {
	if t, _ := l.o.State.View().Target(ref); l.o.Scheduler.Doubts(ref) && t.Nonce != nonce {
		return fsm.TargetAsked{Refusal: "another wrapper was granted this start, and is silent"}, true, nil
	}
	if _, settled = l.o.State.View().Settled(ref, seen, nonce); settled {
		if err = l.together(ctx); err == nil {
			ans, settled = l.o.State.View().Settled(ref, seen, nonce)
		}
	}
	return ans, settled, err
}

// until gives how long it is until a moment after a machine's launch. A clock that was set back makes it no longer.
func (l *Leader) until(t *saltpeter.Target, moment time.Duration) time.Duration {
	return moment - time.Duration(max(l.o.Committer.WrapperEnv().Millis-t.LaunchedMillis, 0))*time.Millisecond
}

// patience is for how long wrappers ask that know nothing of splay.
const patience = 14 * time.Minute

// early gives how much too early a machine asks to start. Only a wrapper does that which is older than splay: it is held off, and where it would
// give up before its moment, all moments come sooner in the same proportion.
func (l *Leader) early(t *saltpeter.Target) time.Duration {
	r, def, ok := runOf(l.o.State.View(), t.Ref)
	if !ok || t.State != saltpeter.Launched || def.Splay == 0 || r.Splay != nil {
		return 0
	}
	moment := def.Moment(t.Machine)
	if def.Splay > patience {
		moment = time.Duration(moment.Seconds() / def.Splay.Seconds() * float64(patience))
	}
	return l.until(t, moment)
}

// spec gives what a wrapper needs to execute a target, nil if the replicated state has lost it.
func (l *Leader) spec(ref saltpeter.TargetRef) *saltpeter.Spec {
	v := l.o.State.View()
	r, def, ok := runOf(v, ref)
	if !ok {
		return nil
	}
	t, ok := v.Target(ref)
	if !ok {
		return nil
	}
	spec := &saltpeter.Spec{
		Ref: ref, Run: r.ID, Job: r.Job, Machine: t.Machine, Command: def.Command, User: def.User, Cwd: def.Cwd, Env: environment(r, def),
		Timeout: def.Timeout, SoftTimeout: def.SoftTimeout, KillGrace: def.KillGrace, OutputLimit: def.OutputLimit,
		WaitForChildren: def.WaitForChildren, LogDir: def.WrapperLogDir, LogLevel: def.WrapperLogLevel,
		Heartbeat: r.Heartbeat(), ExecWithin: saltpeter.GrantLimit(r.LostAfter()),
		Secrets: def.Secrets, Limits: def.Limits,
	}
	if len(spec.Secrets)+len(spec.Limits) > 0 { // an older wrapper would run the command without them
		spec.Script, spec.Command = spec.Command, saltpeter.TooOldCommand
	}
	return spec
}

// environment gives a command its job's variables, with what a person has set for this run, and the run after which it comes.
func environment(r *saltpeter.Run, def *saltpeter.Job) map[string]string {
	variables := r.Variables()
	if len(variables) == 0 {
		return def.Env
	}
	env := make(map[string]string)
	maps.Copy(env, def.Env)
	maps.Copy(env, variables)
	return env
}

// Resume tells a wrapper that comes back where it stands, after a barrier.
func (l *Leader) Resume(ctx context.Context, r saltpeter.ResumeRequest) (saltpeter.ResumeResponse, error) {
	barrier := l.together
	if t, _ := l.o.State.View().Target(r.Ref); t.Won && t.Nonce == r.Nonce {
		barrier = l.o.Barrier
	}
	if err := barrier(ctx); err != nil {
		return saltpeter.ResumeResponse{}, err
	}
	t, ok := l.o.State.View().Target(r.Ref)
	if !ok {
		return saltpeter.ResumeResponse{Unknown: true}, nil
	}
	ans := saltpeter.ResumeResponse{State: t.State, Winner: t.Won && t.Nonce == r.Nonce, Done: t.Done, Next: t.NextSeq, Kill: t.Killing}
	if !ans.Winner { // anybody may have asked: that is no sign of the target
		return ans, nil
	}
	l.o.Scheduler.Contact(r.Ref)
	if t.State == saltpeter.Granted {
		ans.Spec = l.spec(r.Ref)
	}
	return ans, nil
}

// RefuseLock commits that the lock of a job is taken on a machine.
func (l *Leader) RefuseLock(ctx context.Context, r saltpeter.LockRefusal) (struct{}, error) {
	l.o.Launched(r.Sight)
	_, settled, err := l.settled(ctx, r.Ref, &r.Sight, saltpeter.Nonce{})
	if err == nil && !settled {
		_, err = l.o.Committer.Propose(ctx, cluster.Normal, l.o.Committer.WrapperEnv(), &fsm.RefuseLock{Refusal: r})
	}
	return struct{}{}, err
}

// Heartbeats takes winners' heartbeats. Nobody who has said "started" says it again: of one that was taken for lost meanwhile the
// heartbeat says that it is back, and counts for overlap.
func (l *Leader) Heartbeats(ctx context.Context, refs []saltpeter.TargetRef) (struct{}, error) {
	v := l.o.State.View()
	var back []saltpeter.Report
	for _, ref := range refs {
		l.o.Scheduler.Contact(ref)
		if t, ok := v.Target(ref); ok && t.Presumed && t.Won && !t.Back && t.StartedMillis != 0 {
			back = append(back, saltpeter.Report{Ref: ref, Nonce: t.Nonce, Updates: []saltpeter.Update{{Kind: saltpeter.UpdateStarted}}})
		}
	}
	for _, part := range commit.Split(back, func(saltpeter.Report) int { return 80 }) {
		if _, err := l.Report(ctx, part); err != nil {
			return struct{}{}, err
		}
	}
	return struct{}{}, nil
}

// Report commits what winners say. On a disk that is short of room numbered words are taken up to the first output, and of a machine that sends
// more small pieces than any should, as many as fit its pace; the answer says so, and the rest comes again.
func (l *Leader) Report(ctx context.Context, reports []saltpeter.Report) ([]saltpeter.ReportResponse, error) {
	reports = slices.Clone(reports) // the gateway on this node keeps its own until they are taken
	taken, v, short := make([]admitted, len(reports)), l.o.State.View(), l.o.DiskShort()
	for i := range reports {
		rest := false
		if short {
			reports[i].Updates, rest = withoutOutput(reports[i].Updates)
		}
		taken[i] = l.admit(v, &reports[i])
		taken[i].later = taken[i].later || rest
		reports[i].Updates = taken[i].updates
	}
	got, err := l.o.Committer.Propose(ctx, cluster.Low, l.o.Committer.WrapperEnv(), &fsm.Report{Reports: reports})
	if err != nil {
		return nil, err
	}
	answers := slices.Clone(got.(fsm.Reported).Answers) // the state machine's answer is read-only
	for i := range answers {
		answers[i].Later = taken[i].later
		if cost := taken[i].cost; cost > 0 {
			l.pieces.Spend(answers[i].Ref, cost)
		}
		if answers[i].Refused == "" {
			l.o.Scheduler.Contact(answers[i].Ref)
		}
	}
	return answers, nil
}

// withoutOutput gives the words before the first that holds output, and those without a number behind it, which are told once; later says
// whether any were left out.
func withoutOutput(words []saltpeter.Update) (kept []saltpeter.Update, later bool) {
	for i := range words {
		later = later || len(words[i].Data) > 0
		if !later || words[i].Seq == 0 {
			kept = append(kept, words[i])
		}
	}
	return kept, later
}
