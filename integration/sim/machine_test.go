package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/saltclient/salttest"
	"github.com/syscollective/saltpeter/wrapper"
)

var errProcessDead = errors.New("this process is gone")

// machine is a simulated machine with its wrappers, commands, journal and job locks.
type machine struct {
	w    *world
	name string    // also its host name on the network
	gate pauseGate // closed while the machine's wrappers are paused

	mu         sync.Mutex // guards the fields below
	down       bool
	boots      int
	bootedAt   time.Time
	bootTimes  []time.Time // of all boots
	pidCounter int
	journal    map[model.TargetRef]journalRecord
	locks      map[string]*lockHolder
	wrappers   []*wrapperProcess
	procs      map[*commandProcess]bool
}

type journalRecord struct {
	entry  wrapper.Entry
	writer *wrapperProcess
	proc   *commandProcess
}

type lockHolder struct {
	wrapper *wrapperProcess
	run     string
}

func newMachine(w *world, name string) *machine {
	m := &machine{w: w, name: name}
	m.boot()
	return m
}

// boot starts the machine with no processes, no locks and an empty journal.
func (m *machine) boot() {
	m.w.salt.setPower(m.name, true)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.boots++
	m.down, m.bootedAt = false, time.Now()
	m.bootTimes = append(m.bootTimes, m.bootedAt)
	m.journal = map[model.TargetRef]journalRecord{}
	m.locks = map[string]*lockHolder{}
	m.procs = map[*commandProcess]bool{}
	m.wrappers = nil
}

// bootTime returns the machine's CLOCK_BOOTTIME. It blocks while the machine is paused.
func (m *machine) bootTime() time.Duration {
	m.gate.wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Since(m.bootedAt) + time.Hour
}

func (m *machine) isUp() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.down
}

// reboot kills every process on the machine, and boots the machine again after downtime. It does nothing if the machine
// is already down.
func (m *machine) reboot(downtime time.Duration) {
	if m.powerOff() {
		m.w.sleep(downtime)
		m.boot()
	}
}

// powerOff kills every process on the machine, which stays down until boot is called. It reports whether the machine
// was up.
func (m *machine) powerOff() (wasUp bool) {
	m.mu.Lock()
	wasUp = !m.down
	m.down = true
	wrappers, procs := m.wrappers, maps.Clone(m.procs)
	m.mu.Unlock()
	m.w.salt.setPower(m.name, false)
	m.w.net.Crash(m.name)
	m.gate.open()
	m.w.net.Resume(m.name)
	for p := range procs {
		p.powerOff()
	}
	for _, p := range wrappers {
		m.w.markOrphans(p)
		p.kill()
	}
	return wasUp
}

// wrapperProcess is a simulated sp_wrapper process.
type wrapperProcess struct {
	machine  *machine
	id       int
	boot     int // how many times the machine had booted
	cancel   context.CancelFunc
	stop     chan os.Signal // nil unless this is a standby wrapper
	reloaded chan struct{}  // receives the minion's reloads
	killed   chan struct{}  // closed when the process is killed
	killOnce sync.Once
	exited   atomic.Bool

	mu    sync.Mutex // guards links
	links []*link
}

func (p *wrapperProcess) isKilled() bool {
	select {
	case <-p.killed:
		return true
	default:
		return false
	}
}

// kill simulates kill -9. The wrapper's connections break, but its commands keep running.
func (p *wrapperProcess) kill() {
	p.killOnce.Do(func() { close(p.killed) })
	p.mu.Lock()
	links := p.links
	p.mu.Unlock()
	for _, l := range links {
		l.conn.CloseNow()
	}
	p.cancel()
}

// startWrapper starts a wrapper and returns its process, or nil if it could not be started. If ready is not nil, it is
// closed once a standby wrapper is waiting for launches.
func (m *machine) startWrapper(start salttest.WrapperStart, ready chan struct{}) *wrapperProcess {
	opts := &wrapper.Options{
		Launch: start.Launch, Token: start.Token, URLs: start.URLs, StartWindow: cmp.Or(start.Window, time.Minute),
		IsStandby: start.Launch == "", StandbyKey: start.Place, MaxDialDelay: start.Spread,
	}
	if only := m.w.onlyLaunchNode.Load(); only != nil {
		opts.URLs = []string{"wss://" + only.addr("8889")}
	}
	if !opts.IsStandby {
		return m.startSession(opts, nil)
	}
	start.Spread = 0
	return m.startSession(opts, &fakeHandover{m: m, successor: start, ready: ready})
}

// stopStandbyWrappers asks the machine's standby wrappers to exit. Otherwise they would keep running for minutes.
func (m *machine) stopStandbyWrappers() {
	for _, p := range m.runningWrappers() {
		if p.stop == nil {
			continue
		}
		select {
		case p.stop <- os.Interrupt:
		default:
		}
	}
}

// reportReload notifies the machine's wrappers that its minion has reloaded its data.
func (m *machine) reportReload() {
	for _, p := range m.runningWrappers() {
		sleep.NotifyNonBlocking(p.reloaded)
	}
}

// fakeHandover implements wrapper.Handover, which lets a standby wrapper start its own replacement.
type fakeHandover struct {
	m         *machine
	successor salttest.WrapperStart
	ready     chan struct{}
	once      sync.Once
}

// IsBinaryReplaced implements wrapper.Handover. It reports a new binary at random, in one of 50 calls.
func (h *fakeHandover) IsBinaryReplaced() bool {
	return !h.m.w.plan.keepsWrapperBinary && h.m.w.randIntN(50) == 0
}

// NotifyReady implements wrapper.Handover.
func (h *fakeHandover) NotifyReady() {
	if h.ready != nil {
		h.once.Do(func() { close(h.ready) })
	}
}

// Start implements wrapper.Handover.
func (h *fakeHandover) Start(ctx context.Context) error {
	ready := make(chan struct{})
	p := h.m.startWrapper(h.successor, ready)
	if p == nil {
		return errProcessDead
	}
	select {
	case <-ready:
		return nil
	case <-p.killed:
		return errProcessDead
	case <-time.After(time.Minute):
		return errProcessDead
	case <-ctx.Done():
		return ctx.Err()
	}
}

// startSession runs a wrapper session in a new goroutine and returns its process. It returns nil if the machine is down
// or the simulation has ended.
func (m *machine) startSession(opts *wrapper.Options, handover wrapper.Handover) *wrapperProcess {
	w := m.w
	m.gate.wait()
	m.mu.Lock()
	if m.down || w.ctx.Err() != nil {
		m.mu.Unlock()
		return nil
	}
	ctx, cancel := context.WithCancel(w.ctx)
	p := &wrapperProcess{machine: m, id: int(w.lastWrapperID.Add(1)), cancel: cancel, killed: make(chan struct{})}
	p.reloaded = make(chan struct{}, 1)
	if opts.IsStandby {
		p.stop = make(chan os.Signal, 1)
	}
	m.wrappers = append(m.wrappers, p)
	p.boot = m.boots
	m.mu.Unlock()
	opts.Machine = m.name
	opts.Cluster = clusterID
	opts.Pin = w.keyring.GatewayCAPin()
	opts.URLs = slices.Clone(opts.URLs)
	for i := range opts.URLs {
		opts.URLs[i] += "/v1/wrapper"
	}
	session := wrapper.NewSession(opts, wrapper.Dependencies{
		Dialer: dialer{p}, Locker: locker{p}, Journal: journal{p}, Executor: executor{p}, TimeSinceBoot: m.bootTime,
		CreateTemp: func() (*os.File, error) {
			return nil, errors.New("no disk here")
		}, Handover: handover, Stop: p.stop,
		MinionReloaded: p.reloaded,
	}, m.hostInfo(p.boot), w.wrapperLogger(m.name, p.id))
	w.wg.Go(func() {
		defer cancel()
		err := session.Run(ctx)
		p.exited.Store(true)
		if !p.isKilled() && w.ctx.Err() == nil {
			w.history.logf("wrapper %d on %s ended (%v)", p.id, m.name, err)
		}
	})
	return p
}

// hostInfo describes the machine after the given number of boots. A container keeps its boot ID, and a kernel always
// starts PID 1 at the same time.
func (m *machine) hostInfo(boot int) wrapper.HostInfo {
	if m.traits().isContainer {
		return wrapper.HostInfo{
			BootID: "shared", InitStartTime: strconv.Itoa(boot), Host: m.name, WrapperVersion: "sim",
		}
	}
	return wrapper.HostInfo{
		BootID: fmt.Sprintf("%s-boot-%d", m.name, boot), InitStartTime: "1", Host: m.name, WrapperVersion: "sim",
	}
}

// runningWrappers returns the wrappers that have neither exited nor been killed.
func (m *machine) runningWrappers() []*wrapperProcess {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []*wrapperProcess
	for _, p := range m.wrappers {
		if !p.exited.Load() && !p.isKilled() {
			out = append(out, p)
		}
	}
	return out
}

// locker simulates the kernel's file locks. A lock is released when the wrapper that holds it is killed.
type locker struct{ wrapper *wrapperProcess }

// Acquire implements wrapper.Locker.
func (l locker) Acquire(ctx context.Context, req wrapper.LockRequest) (func(), error) {
	for deadline := time.Now().Add(5 * time.Second); ; {
		l.wrapper.machine.gate.wait()
		if l.wrapper.isKilled() {
			return nil, errProcessDead
		}
		holder := l.tryLock(req)
		switch {
		case holder == nil:
			return func() { l.release(req.Job) }, nil
		case holder.run == req.Run:
			return nil, wrapper.ErrSameRun
		case time.Now().After(deadline):
			return nil, &wrapper.HeldError{Job: req.Job, PID: holder.wrapper.id}
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// tryLock acquires the job's lock and returns nil, or returns the current holder if the lock is taken.
func (l locker) tryLock(req wrapper.LockRequest) *lockHolder {
	m := l.wrapper.machine
	m.mu.Lock()
	defer m.mu.Unlock()
	if h := m.locks[req.Job]; h != nil && !h.wrapper.isKilled() {
		return h
	}
	m.locks[req.Job] = &lockHolder{l.wrapper, req.Run}
	return nil
}

func (l locker) release(job string) {
	m := l.wrapper.machine
	m.mu.Lock()
	defer m.mu.Unlock()
	if h := m.locks[job]; h != nil && h.wrapper == l.wrapper {
		delete(m.locks, job)
	}
}

// journal is one wrapper's handle on its machine's in-memory journal.
type journal struct{ wrapper *wrapperProcess }

func targetRefOf(entry wrapper.Entry) model.TargetRef {
	return model.TargetRef{Run: entry.RunNum, Target: entry.Target}
}

// Write implements wrapper.Journal.
func (j journal) Write(entry wrapper.Entry) error {
	m := j.wrapper.machine
	m.gate.wait()
	m.w.sleepJitter()
	if j.wrapper.isKilled() {
		return errProcessDead
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	rec := journalRecord{entry: entry, writer: j.wrapper}
	for proc := range m.procs {
		if proc.pid == entry.PID {
			rec.proc = proc
		}
	}
	m.journal[targetRefOf(entry)] = rec
	return nil
}

// Remove implements wrapper.Journal.
func (j journal) Remove(entry wrapper.Entry) error {
	m := j.wrapper.machine
	m.gate.wait()
	if j.wrapper.isKilled() {
		return errProcessDead
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.journal, targetRefOf(entry))
	return nil
}

// Orphans implements wrapper.Journal.
func (j journal) Orphans() ([]wrapper.Entry, error) {
	m := j.wrapper.machine
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []wrapper.Entry
	for ref, rec := range m.journal {
		if !rec.writer.isKilled() && !rec.writer.exited.Load() {
			continue
		}
		if rec.proc != nil && rec.proc.isAlive() {
			out = append(out, rec.entry)
		} else {
			delete(m.journal, ref)
		}
	}
	return out, nil
}
