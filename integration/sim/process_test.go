package sim

import (
	"context"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/wrapper"
)

// commandScript describes what a simulated command does. It is encoded in the job's command, as in "sim dur=3s out=4000
// code=2 term=ignore".
type commandScript struct {
	duration    time.Duration
	outputBytes int // spread evenly over the duration
	exitCode    int
	// onSIGTERM is the command's reaction to SIGTERM: "exit" exits at once, "slow" exits after 1.5 seconds, and
	// "ignore" keeps running.
	onSIGTERM string
	// step is stepIf, stepReboot or stepCheck for a command under the key "reboot", and otherwise empty.
	step string
}

func (s commandScript) String() string {
	text := fmt.Sprintf("sim dur=%s out=%d code=%d term=%s", s.duration, s.outputBytes, s.exitCode, s.onSIGTERM)
	if s.step != "" {
		text += " step=" + s.step
	}
	return text
}

func parseScript(command string) (s commandScript, err error) {
	fields := strings.Fields(command)
	if len(fields) == 0 || fields[0] != "sim" {
		return s, fmt.Errorf("command %q is no script", command)
	}
	for _, field := range fields[1:] {
		key, value, _ := strings.Cut(field, "=")
		switch key {
		case "dur":
			s.duration, err = time.ParseDuration(value)
		case "out":
			s.outputBytes, err = strconv.Atoi(value)
		case "code":
			s.exitCode, err = strconv.Atoi(value)
		case "term":
			s.onSIGTERM = value
		case "step":
			s.step = value
		default:
			err = fmt.Errorf("unknown key %q", key)
		}
		if err != nil {
			return s, err
		}
	}
	return s, nil
}

// execution records what one simulated command really did. It is guarded by executionLog.mu.
type execution struct {
	run, machine       string
	step               string // see commandScript
	boot               int    // how many times the machine had booted
	wrapperID          int
	startedAt, endedAt time.Time // endedAt is zero while the command runs
	code, signal       int
	endedBy            string // for example "itself", "timeout or kill" or "power"
	output             []byte
	spec               *model.CommandSpec
	orphaned           bool // the command's wrapper was killed
	signals            []receivedSignal
}

type receivedSignal struct {
	sig syscall.Signal
	at  time.Time
}

// executionLog lists the commands that really ran. The simulated commands write it themselves.
type executionLog struct {
	mu    sync.Mutex   // guards the lists and their elements
	execs []*execution // the jobs' own commands
	steps []*execution // the commands under the key "reboot"
}

func (execLog *executionLog) add(e *execution) {
	execLog.mu.Lock()
	defer execLog.mu.Unlock()
	if e.step != "" {
		execLog.steps = append(execLog.steps, e)
		return
	}
	execLog.execs = append(execLog.execs, e)
}

// executor creates simulated processes that follow a commandScript.
type executor struct{ wrapper *wrapperProcess }

// Prepare implements wrapper.Executor.
func (x executor) Prepare(_ context.Context, spec *model.CommandSpec) (wrapper.Process, error) {
	m := x.wrapper.machine
	m.gate.wait()
	if x.wrapper.isKilled() {
		return nil, errProcessDead
	}
	s, err := parseScript(spec.Command)
	if err != nil {
		return nil, err
	}
	p := &commandProcess{
		parent:     x.wrapper,
		spec:       spec,
		script:     m.adaptScript(s),
		done:       make(chan struct{}),
		poweredOff: make(chan struct{}),
		signals:    make(chan syscall.Signal, 16),
	}
	p.outputReader, p.outputWriter = io.Pipe()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pidCounter++
	p.pid = 1000*m.boots + m.pidCounter
	m.procs[p] = true
	return p, nil
}

// commandProcess is a simulated child process of a wrapper. It waits until Exec is called, and then runs the command.
type commandProcess struct {
	parent       *wrapperProcess
	spec         *model.CommandSpec
	script       commandScript
	pid          int
	outputReader *io.PipeReader
	outputWriter *io.PipeWriter

	done         chan struct{} // closed when the process ends
	poweredOff   chan struct{} // closed when the machine loses power
	powerOffOnce sync.Once
	signals      chan syscall.Signal

	mu     sync.Mutex // guards the fields below
	exec   *execution // nil until Exec starts the command
	exited bool
	code   int
	sig    int
}

// PID implements wrapper.Process.
func (p *commandProcess) PID() int { return p.pid }

// StartTime implements wrapper.Process.
func (p *commandProcess) StartTime() uint64 { return uint64(p.pid) }

// Exec implements wrapper.Process. Like the real child process, it checks the deadline just before it starts the
// command.
func (p *commandProcess) Exec(deadline time.Duration) error {
	m := p.parent.machine
	m.w.sleepJitter()
	if m.bootTime() > deadline {
		return wrapper.ErrTooLate
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.exited || p.parent.isKilled() {
		return errProcessDead
	}
	w := m.w
	p.exec = &execution{
		run: p.spec.Run, machine: p.spec.Machine, wrapperID: p.parent.id, startedAt: time.Now(), spec: p.spec,
		step: p.script.step, boot: p.parent.boot,
	}
	w.executions.add(p.exec)
	w.history.logf("EXEC %s on %s by wrapper %d: %s", p.spec.Run, p.spec.Machine, p.parent.id, p.script)
	w.wg.Go(p.runScript)
	if p.script.step == stepReboot {
		w.wg.Go(func() { m.obeyRebootCommand(p.parent.boot) })
	}
	return nil
}

// runScript simulates the command. It writes output until the script ends, a signal stops it, or the machine loses
// power.
func (p *commandProcess) runScript() {
	const step = 250 * time.Millisecond
	hash := fnv.New64a()
	hash.Write([]byte(p.spec.Run + " " + p.spec.Machine))
	rng := rand.New(rand.NewPCG(hash.Sum64(), uint64(p.pid)))
	steps := max(1, int(p.script.duration/step))
	var slowExit <-chan time.Time // set after a SIGTERM if the script exits slowly
	end := time.Now().Add(p.script.duration)
	for i := 0; ; {
		wait := min(step, time.Until(end))
		select {
		case <-time.After(wait):
			i++
			p.writeOutput(rng, p.script.outputBytes*min(i, steps)/steps)
			if !time.Now().Before(end) {
				p.finish("itself", p.script.exitCode, 0)
				return
			}
		case sig := <-p.signals:
			switch {
			case sig == syscall.SIGKILL, sig == syscall.SIGTERM && p.script.onSIGTERM == "exit":
				p.finish("timeout or kill", 128+int(sig), int(sig))
				return
			case sig == syscall.SIGTERM && p.script.onSIGTERM == "slow" && slowExit == nil:
				slowExit = time.After(1500 * time.Millisecond)
			}
		case <-slowExit:
			p.finish("timeout or kill", 128+int(syscall.SIGTERM), int(syscall.SIGTERM))
			return
		case <-p.poweredOff:
			p.finish("power", 0, 0)
			return
		case <-p.parent.machine.w.ctx.Done():
			p.finish("the end of the simulation", 0, 0)
			return
		}
	}
}

// writeOutput writes random bytes until the command has written total bytes in all. The output is discarded if the
// wrapper has stopped reading.
func (p *commandProcess) writeOutput(rng *rand.Rand, total int) {
	execLog := &p.parent.machine.w.executions
	execLog.mu.Lock()
	n := total - len(p.exec.output)
	execLog.mu.Unlock()
	if n <= 0 {
		return
	}
	buf := make([]byte, n)
	for i := range buf {
		buf[i] = byte(rng.Uint32())
	}
	// Record the output before writing it, so that everything the wrapper reads is already in the log.
	execLog.mu.Lock()
	p.exec.output = append(p.exec.output, buf...)
	execLog.mu.Unlock()
	p.outputWriter.Write(buf)
}

func (p *commandProcess) finish(endedBy string, code, sig int) {
	execLog := &p.parent.machine.w.executions
	execLog.mu.Lock()
	p.exec.endedAt = time.Now()
	p.exec.endedBy = endedBy
	p.exec.code = code
	p.exec.signal = sig
	execLog.mu.Unlock()
	p.parent.machine.w.history.logf("END %s on %s by %s, code %d", p.spec.Run, p.spec.Machine, endedBy, code)
	p.outputWriter.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.code, p.sig = code, sig
	p.markExitedLocked()
}

func (p *commandProcess) markExitedLocked() {
	if !p.exited {
		p.exited = true
		close(p.done)
	}
}

func (p *commandProcess) powerOff() {
	p.powerOffOnce.Do(func() { close(p.poweredOff) })
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.exec == nil {
		p.markExitedLocked()
	}
}

// Read implements wrapper.Process.
func (p *commandProcess) Read(b []byte) (int, error) {
	n, err := p.outputReader.Read(b)
	p.parent.machine.gate.wait()
	return n, err
}

// ReadRest implements wrapper.Process.
func (p *commandProcess) ReadRest([]byte) (int, error) { return 0, io.EOF }

// StopReading implements wrapper.Process.
func (p *commandProcess) StopReading() {
	p.parent.machine.gate.wait()
	p.outputReader.Close()
}

// Wait implements wrapper.Process. It returns early if the wrapper is killed.
func (p *commandProcess) Wait() {
	select {
	case <-p.done:
	case <-p.parent.killed:
		p.outputReader.Close()
	}
	p.parent.machine.gate.wait()
}

func (p *commandProcess) DescribeSurvivors() string { return "" }

// Reap implements wrapper.Process.
func (p *commandProcess) Reap() syscall.WaitStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sig != 0 {
		return syscall.WaitStatus(p.sig)
	}
	return syscall.WaitStatus(p.code << 8)
}

// SignalAll implements wrapper.Process.
func (p *commandProcess) SignalAll(sig syscall.Signal) {
	w := p.parent.machine.w
	p.parent.machine.gate.wait()
	if p.parent.isKilled() || w.ctx.Err() != nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.exited || p.exec == nil {
		return
	}
	w.executions.mu.Lock()
	p.exec.signals = append(p.exec.signals, receivedSignal{sig, time.Now()})
	w.executions.mu.Unlock()
	w.history.logf("SIGNAL %v to %s on %s", sig, p.spec.Run, p.spec.Machine)
	select {
	case p.signals <- sig:
	default:
	}
}

// AnyAlive implements wrapper.Process.
func (p *commandProcess) AnyAlive() bool {
	p.parent.machine.gate.wait()
	return p.isAlive()
}

func (p *commandProcess) isAlive() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Close implements wrapper.Process.
func (p *commandProcess) Close() {
	p.outputReader.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.exec == nil {
		p.markExitedLocked()
	}
}
