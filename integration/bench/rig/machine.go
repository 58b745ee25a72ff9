package rig

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/wrapper"
)

// commandFormat describes a command that sleeps for some seconds, and then prints some bytes. A machine treats any
// other command like "true".
const commandFormat = "sleep %d; head -c %d log"

// Command returns a command that the machines of a fleet understand.
func Command(seconds, outputBytes int) string {
	return fmt.Sprintf(commandFormat, seconds, outputBytes)
}

// machine simulates the locks, the journal and the processes of one machine.
type machine struct {
	fleet *fleetRole
	key   func() ed25519.PrivateKey
	isOff atomic.Bool       // it sends nothing, and leaves its connections open
	seen  map[string]bool   // the IDs of its launches and runs
	locks map[string]string // the run that holds each job's lock
}

func (f *fleetRole) machineNamed(name string) *machine {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.machines[name] == nil {
		key := sync.OnceValue(func() ed25519.PrivateKey {
			key, _ := f.keyring.MachineKey("", f.spec.Cluster, name)
			return key
		})
		f.machines[name] = &machine{fleet: f, key: key, seen: map[string]bool{}, locks: map[string]string{}}
	}
	return f.machines[name]
}

// hasSeen reports whether it was called with this ID before.
func (m *machine) hasSeen(id string) bool {
	m.fleet.mu.Lock()
	defer m.fleet.mu.Unlock()
	wasSeen := m.seen[id]
	m.seen[id] = true
	return wasSeen
}

func (*machine) Write(wrapper.Entry) error         { return nil }
func (*machine) Remove(wrapper.Entry) error        { return nil }
func (*machine) Orphans() ([]wrapper.Entry, error) { return nil, nil }

func (m *machine) Acquire(_ context.Context, req wrapper.LockRequest) (func(), error) {
	m.fleet.mu.Lock()
	defer m.fleet.mu.Unlock()
	switch m.locks[req.Job] {
	case req.Run:
		return nil, wrapper.ErrSameRun
	case "":
		m.locks[req.Job] = req.Run
		return func() {
			m.fleet.mu.Lock()
			defer m.fleet.mu.Unlock()
			delete(m.locks, req.Job)
		}, nil
	default:
		return nil, &wrapper.HeldError{Job: req.Job, PID: 1}
	}
}

func (m *machine) Prepare(_ context.Context, spec *model.CommandSpec) (wrapper.Process, error) {
	p := &process{machine: m, spec: spec}
	p.ctx, p.end = context.WithCancel(context.Background())
	_, _ = fmt.Sscanf(spec.Command, commandFormat, &p.seconds, &p.bytesLeft)
	if rand.IntN(100) < m.fleet.spec.FailurePercent {
		p.bytesLeft += 700
		p.lastLine = "\nerror: no space left on the disk of " + spec.Machine + "\n"
		p.status.Store(1 << 8) // exit code 1
	}
	return p, nil
}

// process implements wrapper.Process. The command makes progress while its output is read.
type process struct {
	machine            *machine
	spec               *model.CommandSpec
	seconds, bytesLeft int
	lastLine           string
	status             atomic.Uint32   // a syscall.WaitStatus
	ctx                context.Context //nolint:containedctx // ends with the process
	end                context.CancelFunc
}

func (p *process) Exec(deadline time.Duration) error {
	f := p.machine.fleet
	if f.timeSinceBoot() > deadline {
		return wrapper.ErrTooLate
	}
	if p.machine.hasSeen(p.spec.Run) {
		f.count(Duplicates, 1)
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts[Commands]++
	if tick, err := strconv.ParseInt(strings.TrimPrefix(p.spec.Run, p.spec.Job+"_"), 10, 64); err == nil {
		f.delays[p.spec.Job] = append(f.delays[p.spec.Job], time.Since(time.Unix(tick, 0)))
	}
	return nil
}

func (p *process) Read(b []byte) (n int, err error) {
	if p.seconds > 0 {
		sleep.For(p.ctx, time.Duration(p.seconds)*time.Second)
		p.seconds = 0
	}
	switch {
	case !p.AnyAlive() || p.bytesLeft+len(p.lastLine) == 0:
		p.end()
		return 0, io.EOF
	case p.bytesLeft > 0:
		n = copy(b, randomChunk(min(len(b), p.bytesLeft), false))
		p.bytesLeft -= n
	default:
		n = copy(b, p.lastLine)
		p.lastLine = p.lastLine[n:]
	}
	return n, nil
}

func (p *process) SignalAll(sig syscall.Signal) {
	p.status.Store(uint32(sig))
	p.end()
}

func (*process) PID() int                     { return 1 }
func (*process) StartTime() uint64            { return 1 }
func (*process) ReadRest([]byte) (int, error) { return 0, io.EOF }
func (*process) StopReading()                 {}
func (p *process) Wait()                      { <-p.ctx.Done() }
func (p *process) AnyAlive() bool             { return p.ctx.Err() == nil }
func (p *process) DescribeSurvivors() string  { return "" }
func (p *process) Reap() syscall.WaitStatus   { return syscall.WaitStatus(p.status.Load()) }
func (p *process) Close()                     { p.end() }
