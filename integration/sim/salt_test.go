package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// fakeSalt is the Salt that the nodes' real clients talk to. The hosts of the first two nodes each have a master.
type fakeSalt struct {
	*salttest.Fleet
	w       *world
	masters []*saltMaster

	// lookupFailures holds the moments at which a single call has failed.
	lookupFailures faultPeriods

	mu       sync.Mutex              // guards the fields below
	facts    map[string][]minionFact // by machine, oldest first
	roles    map[string]string       // what each machine's sources say
	isBroken map[string]bool         // whether each machine's pillar fails to render
	commands []*saltCommand          // of jobs without a wrapper
	calls    int                     // that minions have got
	idleAt   time.Time               // when Salt will have handled them

	outdatedMaster string // its sources have the roles from the beginning
	renewalSteps   int    // that minions have run
}

// saltMaster adds delays and the plan's random faults to a fake master. Only its own node can call it.
type saltMaster struct {
	*salttest.FakeMaster
	node    *node
	outages faultPeriods
}

func newFakeSalt(w *world) *fakeSalt {
	s := &fakeSalt{
		Fleet: salttest.NewFleet(), w: w,
		facts: map[string][]minionFact{}, roles: map[string]string{}, isBroken: map[string]bool{},
	}
	s.OmitsUncached = w.plan.salt.omitsUncached
	for _, n := range w.nodes[:min(len(w.nodes), 2)] {
		n.master = &saltMaster{FakeMaster: s.NewMaster(n.name), node: n}
		s.masters = append(s.masters, n.master)
	}
	for i, name := range w.plan.machines {
		s.roles[name] = s.firstRole(name)
		s.changeMinion(name, func(m *salttest.Minion) {
			m.Sources = func(master string) salttest.Data { return s.sourcesOf(name, master) }
			for _, master := range s.masters {
				m.Masters = append(m.Masters, master.Name())
			}
			s.refresh(name, m)
			if w.plan.salt.usesFailover {
				m.Masters = m.Masters[i%len(m.Masters):][:1]
			}
		})
	}
	s.OnJob(s.receive)
	return s
}

func (s *fakeSalt) firstRole(machine string) string {
	if slices.Contains(s.w.plan.salt.withoutRole, machine) {
		return otherRole
	}
	return wantedRole
}

// queueCalls adds calls of minions to Salt's queue, and returns the time until all are done.
func (s *fakeSalt) queueCalls(count int) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls += count
	backlog := max(time.Until(s.idleAt), 0) + time.Duration(count)*s.w.plan.salt.callCost
	s.idleAt = time.Now().Add(backlog)
	return backlog
}

// awaitCall waits until a minion has run one call. Real minions share the cores, so none of them answers before three
// quarters of the queue's work is done.
func (s *fakeSalt) awaitCall(ctx context.Context) error {
	if s.w.plan.salt.callCost == 0 {
		return nil
	}
	doneAt := time.Now().Add(s.queueCalls(1))
	if err := s.w.sleepContext(ctx, time.Millisecond); err != nil { // the other minions get the same job
		return err
	}
	return s.w.sleepContext(ctx, max(time.Until(doneAt), s.queueCalls(0)*3/4))
}

// Run implements salt.Master.
func (*saltMaster) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// beginCall delays a call, and makes it fail with the given probability.
func (m *saltMaster) beginCall(ctx context.Context, name string, errRate float64) error {
	w := m.node.w
	m.node.gate.wait()
	err := w.sleepContext(ctx, w.randDuration(w.plan.salt.maxDelay)+w.salt.queueCalls(0)/4)
	m.node.gate.wait()
	if err != nil {
		return fmt.Errorf("%w: %w", saltclient.ErrUnreachable, err)
	}
	if w.shouldInjectFault(errRate) {
		w.history.recordFault("salt-"+name+"-error", "on %s", m.Name())
		w.salt.lookupFailures.addAroundNow(time.Millisecond)
		return fmt.Errorf("%w: a simulated failure", saltclient.ErrUnreachable)
	}
	return nil
}

// KeyFingerprints reports keys that never change. The leader then probes the minions, as it does on a real master.
func (m *saltMaster) KeyFingerprints(ctx context.Context, _ string) (saltclient.KeyFingerprints, error) {
	marks := map[string]string{}
	for _, name := range m.node.w.plan.machines {
		marks[name] = name
	}
	_, err := m.Health(ctx)
	return saltclient.KeyFingerprints{ByMinion: marks}, err
}

// Resolve implements saltclient.Master.
func (m *saltMaster) Resolve(ctx context.Context, e saltclient.TargetExpression) (saltclient.MatchResult, error) {
	if err := m.beginCall(ctx, "resolve", m.node.w.plan.salt.resolveErrRate); err != nil {
		return saltclient.MatchResult{}, err
	}
	sleep.For(ctx, m.node.w.plan.salt.matchTime)
	return m.FakeMaster.Resolve(ctx, e)
}

// Ping implements saltclient.Master.
func (m *saltMaster) Ping(ctx context.Context, p saltclient.Ping, answered func(string)) error {
	if err := m.beginCall(ctx, "ping", 0); err != nil {
		return err
	}
	var replies sync.WaitGroup
	defer replies.Wait()
	return m.FakeMaster.Ping(ctx, p, func(minion string) {
		replies.Go(func() {
			if m.node.w.salt.awaitCall(ctx) == nil {
				answered(minion)
			}
		})
	})
}

// Publish implements saltclient.Master. It may fail before or after it sends the job, and minions may miss the job.
func (m *saltMaster) Publish(ctx context.Context, p *saltclient.Publication) ([]string, error) {
	w := m.node.w
	if err := m.beginCall(ctx, "publish", w.plan.salt.publishErrRate); err != nil {
		return nil, err
	}
	w.history.logf("%s publishes %s %s to %v", m.Name(), p.Function, p.ID, p.Target.Text)
	minions, err := m.FakeMaster.Publish(ctx, p)
	if err == nil && w.shouldInjectFault(w.plan.salt.falseErrRate) {
		w.history.recordFault("salt-doubtful", "%s", p.ID)
		w.salt.lookupFailures.addAroundNow(time.Millisecond)
		return nil, fmt.Errorf("%w: a simulated timeout", saltclient.ErrOutcomeUnknown)
	}
	return minions, err
}

// receive runs a job on its minion, possibly late. The minion may also miss its next job, or run a launch twice, as it
// does once it has forgotten the job's ID.
func (s *fakeSalt) receive(job salttest.Job) {
	w := s.w
	faults := &w.plan.salt
	delays := []time.Duration{w.randDuration(faults.maxDelay)}
	if w.shouldInjectFault(faults.lateRate) {
		delays[0] = w.randDuration(faults.maxLateDelay)
		w.history.recordFault("salt-late", "%s for %s by %s", job.ID, job.Minion, delays[0])
	}
	if len(job.Wrappers) > 0 && w.shouldInjectFault(faults.duplicateRate) {
		delays = append(delays, w.randDuration(faults.maxLateDelay))
		w.history.recordFault("salt-twice", "%s for %s after %s", job.ID, job.Minion, delays[1])
	}

	for _, delay := range delays {
		w.wg.Go(func() {
			if w.shouldInjectFault(faults.dropRate) {
				w.history.recordFault("salt-lost", "the next job for %s", job.Minion)
				s.UpdateMinion(job.Minion, func(m *salttest.Minion) { m.MissedJobs = 1 })
			}
			m := w.machineByName(job.Minion)
			boots := w.bootCount(job.Minion)
			if s.awaitCall(w.ctx) != nil || w.sleepContext(w.ctx, delay) != nil {
				return
			}
			m.gate.wait()
			if m.isUp() && w.bootCount(job.Minion) == boots {
				s.runJob(m, job)
			}
		})
	}
}

func (s *fakeSalt) runJob(m *machine, job salttest.Job) {
	switch {
	case job.RenewalStep != nil:
		s.runRenewalStep(m, job)
	case job.Function == "saltutil.find_job":
		reply := saltclient.Return{Success: true, Stdout: "{}"}
		if s.findRunningCommand(job) != nil {
			reply.Stdout = `{"fun": "cmd.run_all"}`
		}
		job.Reply(reply)
	case job.Function == "saltutil.term_job", job.Function == "saltutil.kill_job":
		if command := s.findRunningCommand(job); command != nil {
			command.stop()
		}
		job.Reply(saltclient.Return{Success: true})
	case job.Kwargs["env"] != nil && job.Wrappers == nil:
		s.runWithoutWrapper(m, job)
	default:
		for _, start := range job.Wrappers {
			m.startWrapper(start, nil)
		}
		job.Reply(saltclient.Return{Success: true})
	}
}

func (s *fakeSalt) runRenewalStep(m *machine, job salttest.Job) {
	reloads := strings.Contains(fmt.Sprint(job.Kwargs), "refresh_modules")
	if !reloads && s.w.sleepContext(s.w.ctx, s.w.plan.salt.compileTime) != nil {
		return
	}
	var reply saltclient.Return
	s.changeMinion(m.name, func(minion *salttest.Minion) {
		s.renewalSteps++
		reply = job.RenewalStep(minion)
	})
	if reloads {
		m.reportReload()
	}
	job.Reply(reply)
}

// saltCommand records what a command without a wrapper really did. It is guarded by fakeSalt.mu.
type saltCommand struct {
	run, machine string
	jobID        model.LaunchID
	startedAt    time.Time
	boot         int
	isRunning    bool
	result       *saltclient.Return // nil if it was stopped, or its machine lost power
	stop         context.CancelFunc
}

func (s *fakeSalt) findRunningCommand(job salttest.Job) *saltCommand {
	boot := s.w.bootCount(job.Minion)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.commands {
		if c.isRunning && c.boot == boot && c.machine == job.Minion && c.jobID.String() == job.Kwargs["jid"] {
			return c
		}
	}
	return nil
}

func (s *fakeSalt) runWithoutWrapper(m *machine, job salttest.Job) {
	w := s.w
	text, _ := job.Kwargs["cmd"].(string)
	text, _, _ = strings.Cut(text[strings.Index(text, "sim "):], `"`) // a template may surround it
	script, err := parseScript(text)
	if err != nil {
		w.history.failf("salt", "%s got a wrong command: %v", m.name, err)
		return
	}
	ctx, stop := context.WithCancel(w.ctx)
	defer stop()
	command := &saltCommand{
		run: stringInMap(job.Kwargs["env"], "SP_JOB_INSTANCE_NAME"), machine: m.name, jobID: job.ID,
		startedAt: time.Now(), boot: w.bootCount(m.name), isRunning: true, stop: stop,
	}
	s.mu.Lock()
	s.commands = append(s.commands, command)
	s.mu.Unlock()
	w.history.logf("EXEC %s on %s without a wrapper: %s", command.run, m.name, script)

	result := saltclient.Return{
		Code: script.exitCode, Success: script.exitCode == 0, Stdout: command.run + " " + m.name,
	}
	hasEnded := w.sleepContext(ctx, script.duration) == nil && m.isUp() && w.bootCount(m.name) == command.boot
	s.mu.Lock()
	command.isRunning = false
	if hasEnded {
		command.result = &result
	}
	s.mu.Unlock()
	if hasEnded {
		job.Reply(result)
	}
}

// stringInMap returns a value of a map of strings. The map has another type if a node has forwarded it.
func stringInMap(values any, key string) string {
	if typed, ok := values.(map[string]string); ok {
		return typed[key]
	}
	untyped, _ := values.(map[string]any)
	text, _ := untyped[key].(string)
	return text
}
