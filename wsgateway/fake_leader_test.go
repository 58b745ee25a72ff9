package wsgateway

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

var errNoLeader = errors.New("no leader")

// fakeLeader is an in-memory Leader that several gateways can share. It follows the rules of the real leader, can
// inject faults, and fails the test if a gateway forwards a gap.
type fakeLeader struct {
	t testing.TB

	mu sync.Mutex
	// fault, if set, runs in every call and may delay it. It decides whether the call commits and whether the caller
	// gets the response.
	fault        func(op string) (commits, responds bool)
	beforeCommit func() // if set, every Report call runs it before committing
	allowGaps    bool   // a gap in the sequence numbers does not fail the test

	targets    map[model.TargetRef]*fakeTarget
	heartbeats map[model.TargetRef]int
	running    []model.TargetRef // as ConfirmRunning got them
	calls      map[string]int
	updates    int
	locks      []model.LockRefusal
	hellos     []model.WrapperInfo
}

type fakeTarget struct {
	launch      model.LaunchID
	machine     string
	state       model.TargetState
	nonce       model.Nonce
	next        uint64
	data        bytes.Buffer
	skipped     uint64
	done        bool
	started     bool
	kill        bool
	result      model.Update
	remarks     []string
	deleted     bool   // the replicated state no longer has the target
	seqLimit    uint64 // updates with this sequence number or higher are not accepted; 0 means no limit
	deferOutput bool   // responses have RetryLater set
}

func newFakeLeader(t testing.TB) *fakeLeader {
	return &fakeLeader{
		t:          t,
		targets:    map[model.TargetRef]*fakeTarget{},
		heartbeats: map[model.TargetRef]int{},
		calls:      map[string]int{},
	}
}

// addTarget adds a target in the Launched state.
func (l *fakeLeader) addTarget(ref model.TargetRef, launch model.LaunchID, machine string) *fakeTarget {
	target := &fakeTarget{launch: launch, machine: machine, state: model.Launched, next: 1}
	l.mu.Lock()
	l.targets[ref] = target
	l.mu.Unlock()
	return target
}

func newFakeLeaderWithTarget(t testing.TB) *fakeLeader {
	leader := newFakeLeader(t)
	leader.addTarget(testRef, testLaunch, "web-1")
	return leader
}

func (l *fakeLeader) beginCall(op string) (commits, responds bool) {
	l.mu.Lock()
	l.calls[op]++
	fault := l.fault
	l.mu.Unlock()
	if fault == nil {
		return true, true
	}
	return fault(op)
}

func (l *fakeLeader) setFault(f func(string) (bool, bool)) { l.mu.Lock(); l.fault = f; l.mu.Unlock() }
func (l *fakeLeader) setBeforeCommit(f func())             { l.mu.Lock(); l.beforeCommit = f; l.mu.Unlock() }
func (l *fakeLeader) setAllowGaps(allow bool)              { l.mu.Lock(); l.allowGaps = allow; l.mu.Unlock() }

func (l *fakeLeader) heartbeatCount(ref model.TargetRef) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.heartbeats[ref]
}

func (l *fakeLeader) callCount(op string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.calls[op]
}

func (l *fakeLeader) Hello(_ context.Context, info model.WrapperInfo) ([]model.LaunchedRun, error) {
	if commits, responds := l.beginCall("hello"); !commits || !responds {
		return nil, errNoLeader
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hellos = append(l.hellos, info)
	var runs []model.LaunchedRun
	for ref, target := range l.targets {
		if target.launch == info.Launch && target.machine == info.Machine {
			runs = append(runs, model.LaunchedRun{
				Ref:         ref,
				Run:         "job_1",
				Job:         "job",
				State:       target.state,
				Heartbeat:   5 * time.Second,
				StartWindow: time.Minute,
			})
		}
	}
	if len(runs) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "no such launch")
	}
	return runs, nil
}

func (l *fakeLeader) Start(_ context.Context, req model.GrantRequest) (model.GrantResponse, error) {
	commits, responds := l.beginCall("start")
	l.mu.Lock()
	defer l.mu.Unlock()
	var resp model.GrantResponse
	if commits {
		resp = l.applyStart(req)
	}
	if !commits || !responds {
		return model.GrantResponse{}, errNoLeader
	}
	return resp, nil
}

func (l *fakeLeader) applyStart(req model.GrantRequest) model.GrantResponse {
	target := l.targets[req.Ref]
	switch {
	case target == nil || target.deleted:
		return model.GrantResponse{Refusal: "no such target"}
	case target.state == model.Launched && !target.kill:
		target.state, target.nonce = model.Granted, req.Nonce
	case target.state == model.Granted && target.nonce == req.Nonce:
		// The grant holder repeated its request, and gets the grant again.
	default:
		return model.GrantResponse{Refusal: "the target is " + target.state.String()}
	}
	return model.GrantResponse{
		Granted: true,
		Kill:    target.kill,
		Spec:    &model.CommandSpec{Ref: req.Ref, Run: "job_1", Job: "job", Command: "true"},
	}
}

func (l *fakeLeader) Resume(_ context.Context, req model.ResumeRequest) (model.ResumeResponse, error) {
	if commits, responds := l.beginCall("resume"); !commits || !responds {
		return model.ResumeResponse{}, errNoLeader
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	target := l.targets[req.Ref]
	if target == nil || target.deleted {
		return model.ResumeResponse{Unknown: true}, nil
	}
	resp := model.ResumeResponse{State: target.state, Done: target.done}
	if target.state >= model.Granted && target.nonce == req.Nonce {
		resp.HoldsGrant = true
		resp.Machine = target.machine
		resp.NextSeq = target.next
		resp.Kill = target.kill
		if target.state == model.Granted {
			resp.Spec = &model.CommandSpec{Ref: req.Ref, Run: "job_1", Job: "job", Command: "true"}
		}
	}
	return resp, nil
}

// Report applies the reports, unless an injected fault prevents the commit. A fault can also drop the response.
func (l *fakeLeader) Report(_ context.Context, reports []model.Report) ([]model.ReportResponse, error) {
	l.mu.Lock()
	beforeCommit := l.beforeCommit
	l.mu.Unlock()
	if beforeCommit != nil {
		beforeCommit()
	}
	commits, responds := l.beginCall("report")
	l.mu.Lock()
	defer l.mu.Unlock()
	responses := make([]model.ReportResponse, len(reports))
	if commits {
		for i := range reports {
			responses[i] = l.applyReport(&reports[i])
		}
	}
	if !commits || !responds {
		return nil, errNoLeader
	}
	return responses, nil
}

func (l *fakeLeader) applyReport(report *model.Report) model.ReportResponse {
	resp := model.ReportResponse{Ref: report.Ref}
	target := l.targets[report.Ref]
	switch {
	case target == nil || target.deleted:
		resp.Refused = "unknown run"
		return resp
	case !target.done && (target.nonce != report.Nonce || target.nonce == model.Nonce{}):
		resp.Refused = "not the winner"
		return resp
	}
	for i := range report.Updates {
		if target.done {
			break
		}
		l.applyUpdate(target, &report.Updates[i])
	}
	if target.done {
		target.nonce = model.Nonce{} // a finished target has no grant holder
	}
	resp.RetryLater = target.deferOutput
	resp.NextSeq = target.next
	resp.Started = target.started
	resp.Done = target.done
	resp.Kill = target.kill && !target.done
	return resp
}

func (l *fakeLeader) applyUpdate(target *fakeTarget, update *model.Update) {
	l.updates++
	if hasSequenceNumber(update.Kind) {
		if update.Seq > target.next && !l.allowGaps {
			l.t.Errorf("update %d was forwarded after a gap, want %d", update.Seq, target.next)
		}
		if update.Seq != target.next || (target.seqLimit > 0 && update.Seq >= target.seqLimit) {
			return
		}
		target.next = nextSeqAfterUpdate(update)
	}
	if target.state == model.Granted && (update.Kind == model.UpdateStarted || hasSequenceNumber(update.Kind)) {
		target.state, target.started = model.Started, true
	}
	switch update.Kind {
	case model.UpdateOutput:
		target.data.Write(update.Data)
	case model.UpdateSkip:
		target.skipped += update.SkippedBytes
	case model.UpdateResult:
		target.done = true
		target.result = *update
		target.state = model.OK
	case model.UpdateDeclined:
		target.done = true
		target.result = *update
		target.state = model.NotStarted
	case model.UpdateRemark:
		target.remarks = append(target.remarks, update.Text)
	}
}

func (l *fakeLeader) ReportLockRefusal(_ context.Context, refusal model.LockRefusal) error {
	if commits, responds := l.beginCall("lock"); !commits || !responds {
		return errNoLeader
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.locks = append(l.locks, refusal)
	return nil
}

func (l *fakeLeader) ReportHeartbeats(_ context.Context, refs []model.TargetRef) error {
	if commits, responds := l.beginCall("heard"); !commits || !responds {
		return errNoLeader
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, ref := range refs {
		l.heartbeats[ref]++
	}
	return nil
}

func (l *fakeLeader) ConfirmRunning(_ context.Context, refs []model.TargetRef) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running = append(l.running, refs...)
	return nil
}

// nextSeq returns the sequence number that the fake leader expects next for ref.
func (l *fakeLeader) nextSeq(ref model.TargetRef) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.targets[ref].next
}

// withTarget calls f with the target's state while holding the lock.
func (l *fakeLeader) withTarget(ref model.TargetRef, f func(*fakeTarget)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(l.targets[ref])
}

// randomFaults returns a seeded fault function that injects failed calls, commits whose response is lost, delays, and
// periods without a leader.
func randomFaults(seed uint64) func(string) (bool, bool) {
	var mu sync.Mutex
	rng := rand.New(rand.NewPCG(seed, 1))
	var downUntil time.Time
	return func(string) (commits, responds bool) {
		mu.Lock()
		roll, delay := rng.IntN(100), time.Duration(rng.IntN(20))*time.Millisecond
		if roll == 0 {
			downUntil = time.Now().Add(time.Duration(rng.IntN(1500)) * time.Millisecond)
		}
		noLeader := time.Now().Before(downUntil)
		mu.Unlock()
		time.Sleep(delay)
		switch {
		case noLeader, roll < 8:
			return false, false
		case roll < 20:
			return true, false
		}
		return true, true
	}
}

// mismatchingLeader is a fakeLeader that returns too many responses from Report while mismatch is set.
type mismatchingLeader struct {
	*fakeLeader
	mu       sync.Mutex
	mismatch bool
}

func (m *mismatchingLeader) setMismatch(mismatch bool) {
	m.mu.Lock()
	m.mismatch = mismatch
	m.mu.Unlock()
}

func (m *mismatchingLeader) Report(
	ctx context.Context, reports []model.Report,
) ([]model.ReportResponse, error) {
	m.mu.Lock()
	mismatch := m.mismatch
	m.mu.Unlock()
	responses, err := m.fakeLeader.Report(ctx, reports)
	if mismatch && err == nil {
		return append(responses, responses...), nil
	}
	return responses, err
}

// checkingLeader wraps the Leader of one gateway, and fails the test if the gateway's Report calls exceed the limits on
// size or concurrency.
type checkingLeader struct {
	Leader
	t testing.TB

	mu          sync.Mutex
	inFlight    map[model.TargetRef]int
	activeCalls int
}

func (c *checkingLeader) Report(ctx context.Context, reports []model.Report) ([]model.ReportResponse, error) {
	c.beginReport(reports)
	defer c.endReport(reports)
	return c.Leader.Report(ctx, reports)
}

func (c *checkingLeader) beginReport(reports []model.Report) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.activeCalls++
	if c.activeCalls > maxConcurrentReports {
		c.t.Errorf("%d Report calls in flight, want at most maxConcurrentReports", c.activeCalls)
	}
	updates, size := 0, int64(0)
	for i := range reports {
		// A target can be in two calls: one with the last updates of a closed session, and one from the next session.
		c.inFlight[reports[i].Ref]++
		if c.inFlight[reports[i].Ref] > 2 {
			c.t.Errorf("target %v is in more than 2 concurrent Report calls", reports[i].Ref)
		}
		updates += len(reports[i].Updates)
		size += reportOverhead
		for j := range reports[i].Updates {
			size += updateSize(&reports[i].Updates[j])
		}
	}
	if updates > 1024 || size > 192<<10 || updates == 0 {
		c.t.Errorf("Report call has %d updates and %d bytes, want 1 to 1024 and at most 192 KiB", updates, size)
	}
}

func (c *checkingLeader) endReport(reports []model.Report) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.activeCalls--
	for i := range reports {
		c.inFlight[reports[i].Ref]--
	}
}
