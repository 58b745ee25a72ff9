package scheduler

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

var rewrite = flag.Bool("rewrite", false, "write what the scenarios give into their files")

// TestScenarios runs each file in testdata/lead in its own synctest bubble. A file consists of blocks. Each block has
// commands, a "----" line, and the expected log of the model and the launcher. Log times are in seconds since midnight
// UTC on 2000-01-01. The commands are:
//
//	job NAME [OPTION…]                  activate a job as of now; the options are direct, sec=, hour=,
//	                                    grace=, number=, batch=, timeout= and splay=
//	drop|pause|resume NAME              delete, pause or resume a job; resume moves its high-water mark
//	set KEY=DURATION…                   change the settings lost, window, silence, ping or retry
//	machines|down|maintenance NAME…     set the machines that exist, are down, or are under maintenance
//	launcher none|local|lossy           select no launcher, a certain launcher, or an uncertain launcher
//	resolve|publish|ping FAULT          set a launcher method's result: ok, hang, ERROR or refused ERROR
//	lead, depose                        begin or end a term
//	advance DURATION                    let time pass
//	freeze DURATION                     let time pass while this process is suspended
//	jump DURATION                       make the wall clock jump
//	clock alone|agreed|none             set the result of comparing clocks with the other nodes
//	clock apart DURATION                make the wall clock differ from the majority
//	running NAME…                       set the machines that are running a command without a wrapper
//	return LAUNCH NAME CODE BYTES       deliver the result of a command without a wrapper
//	hello LAUNCH NAME…                  connect wrappers
//	heartbeat RUN NAME…                 send heartbeats
//	back RUN NAME…                      reconnect grant holders that were assumed lost
//	result RUN NAME…                    send the results of reconnected grant holders
//	STATE RUN NAME…                     move targets to granted, started, ok or failed; * selects all
//	again RUN DURATION                  schedule a retry of a run
//	kill RUN, config, status            kill a run, apply a configuration, or log the scheduler's status
func TestScenarios(t *testing.T) {
	files, err := filepath.Glob("testdata/lead/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scenarios: %v", err)
	}

	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			data, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var got string
			synctest.Test(t, func(t *testing.T) { got = runScenario(t, string(data)) })
			if *rewrite {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			if got != string(data) {
				t.Errorf("%s differs (see it with -rewrite):\n%s", file, formatFirstDiff(string(data), got))
			}
		})
	}
}

// formatFirstDiff returns the lines of want and got around their first difference.
func formatFirstDiff(want, got string) string {
	wantLines, gotLines := strings.Split(want, "\n"), strings.Split(got, "\n")
	i := 0
	for i < len(wantLines) && i < len(gotLines) && wantLines[i] == gotLines[i] {
		i++
	}
	excerpt := func(lines []string) string {
		return strings.Join(lines[max(0, min(i-3, len(lines))):min(i+5, len(lines))], "\n")
	}
	return fmt.Sprintf("line %d\n--- want\n%s\n--- got\n%s", i+1, excerpt(wantLines), excerpt(gotLines))
}

// runScenario runs the commands in text, and returns the scenario with its actual output.
func runScenario(t *testing.T, text string) string {
	h := newHarness(t)
	defer h.depose()
	var out strings.Builder
	for block := range strings.SplitSeq(strings.TrimSpace(text), "\n\n") {
		commands, _, _ := strings.Cut(block, "\n----")
		out.WriteString(commands + "\n----\n")
		for line := range strings.Lines(commands) {
			if fields := strings.Fields(line); len(fields) > 0 && !strings.HasPrefix(fields[0], "#") {
				if err := h.runCommand(fields); err != nil {
					t.Fatalf("%s: %v", strings.TrimSpace(line), err)
				}
				synctest.Wait()
			}
		}
		for _, line := range h.model.drainLog() {
			out.WriteString(line + "\n")
		}
		out.WriteString("\n")
	}
	return strings.TrimRight(out.String(), "\n") + "\n"
}

// harness connects a Scheduler to a model, a fake launcher and a fake wall clock.
type harness struct {
	t           *testing.T
	model       *stateModel
	launcher    *fakeLauncher
	sched       *Scheduler
	noLauncher  atomic.Bool // simulates that no launcher is configured
	cancel      context.CancelFunc
	wg          sync.WaitGroup
	clockMu     sync.Mutex // guards clockOffset and agreed
	clockOffset time.Duration
	agreed      func() (time.Duration, bool, error)
}

func newHarness(t *testing.T) *harness {
	h := &harness{t: t, agreed: func() (time.Duration, bool, error) { return 0, true, nil }}
	h.model = newModel(h.wall)
	h.launcher = &fakeLauncher{model: h.model, machines: []string{"a", "b"}, down: map[string]bool{}}
	h.sched = New(Options{
		State: func(term uint64) ReplicatedState { return memoryState{h.model, term} },
		Launcher: func(*model.Settings) Launcher {
			if h.noLauncher.Load() {
				return nil
			}
			return h.launcher
		},
		Clocks: h, WallClock: h.wall,
	})
	h.model.onChange = h.sched.NotifyStateChanged
	return h
}

func (h *harness) wall() time.Time {
	h.clockMu.Lock()
	defer h.clockMu.Unlock()
	return time.Now().Add(h.clockOffset)
}

func (h *harness) OffsetFromMajority(context.Context) (time.Duration, bool, error) {
	h.clockMu.Lock()
	defer h.clockMu.Unlock()
	return h.agreed()
}

func (h *harness) lead() {
	h.model.mu.Lock()
	h.model.term++
	term := h.model.term
	h.model.mu.Unlock()
	ctx, cancel := context.WithCancel(h.t.Context())
	h.cancel = cancel
	h.wg.Go(func() {
		if err := h.sched.Lead(ctx, term); err != nil {
			h.model.logf("lead ended: %v", err)
		}
	})
}

func (h *harness) depose() {
	if h.cancel != nil {
		h.cancel()
	}
	h.wg.Wait()
}

func (h *harness) runCommand(fields []string) error {
	args := fields[1:]
	switch fields[0] {
	case "job":
		return h.addJob(args)
	case "drop", "pause", "resume":
		return h.changeJob(fields[0], args[0])
	case "set":
		return h.changeSettings(args)
	case "machines", "down", "maintenance", "running":
		h.setMachines(fields[0], args)
	case "return":
		return h.addReturn(args)
	case "refuses":
		h.launcher.mu.Lock()
		defer h.launcher.mu.Unlock()
		h.launcher.refusals = map[string]string{args[0]: strings.Join(args[1:], " ")}
	case "launcher":
		h.noLauncher.Store(args[0] == "none")
		h.launcher.mu.Lock()
		h.launcher.uncertain = args[0] == "lossy"
		h.launcher.mu.Unlock()
	case "resolve":
		h.setFault(&h.launcher.resolveFault, args)
	case "publish":
		h.setFault(&h.launcher.publishFault, args)
	case "ping":
		h.setFault(&h.launcher.pingFault, args)
	case "lead":
		h.lead()
	case "depose":
		h.depose()
	case "config":
		h.applyConfig()
	case "status":
		status := h.sched.Status()
		h.model.logf("leading=%v jobs=%d unfinished=%d watched=%d alarm=%q",
			status.Leading, status.Jobs, status.UnfinishedRuns, status.WatchedTargets, status.PauseReason)
	case "advance", "freeze", "jump", "clock":
		return h.runTimeCommand(fields[0], args)
	default:
		return h.runEventCommand(fields)
	}
	return nil
}

func (h *harness) setMachines(command string, list []string) {
	set := make(map[string]bool)
	for _, name := range list {
		set[name] = true
	}
	h.launcher.mu.Lock()
	defer h.launcher.mu.Unlock()
	h.model.mu.Lock()
	defer h.model.mu.Unlock()
	switch command {
	case "machines":
		h.launcher.machines = list
	case "down":
		h.launcher.down = set
	case "running":
		h.launcher.running = set
	case "maintenance":
		h.model.maintenance = set
	}
}

// addReturn adds a machine's result to the fake launcher. The result is either an exit code and an output size, or
// "declined" and a reason.
func (h *harness) addReturn(args []string) error {
	id, err := strconv.Atoi(args[0])
	ret := model.WrapperlessResult{
		Machine: args[1], Declined: args[2] == "declined", Text: strings.Join(args[3:], " "),
	}
	if !ret.Declined {
		var size int
		var codeErr, sizeErr error
		ret.Code, codeErr = strconv.Atoi(args[2])
		size, sizeErr = strconv.Atoi(args[3])
		ret.Output, ret.Text = make([]byte, size), ""
		err = errors.Join(err, codeErr, sizeErr)
	}
	h.launcher.mu.Lock()
	defer h.launcher.mu.Unlock()
	if h.launcher.returned == nil {
		h.launcher.returned = make(map[model.LaunchID][]model.WrapperlessResult)
	}
	h.launcher.returned[model.LaunchID(id)] = append(h.launcher.returned[model.LaunchID(id)], ret)
	return err
}

func (h *harness) setFault(fault *string, args []string) {
	h.launcher.mu.Lock()
	defer h.launcher.mu.Unlock()
	*fault = strings.Join(args, " ")
	if *fault == "ok" {
		*fault = ""
	}
}

// newTestJob returns a job with default settings that runs on all machines every minute.
func newTestJob(name string) *model.Job {
	return &model.Job{
		Name:         name,
		Schedule:     model.Schedule{Sec: "0", Min: "*", Hour: "*", Dom: "*", Mon: "*", Dow: "*", Year: "*"},
		Targets:      []string{"*"},
		TargetType:   "glob",
		UseWrapper:   true,
		StartMode:    model.StartClaim,
		MisfireGrace: time.Minute,
	}
}

func (h *harness) addJob(args []string) (err error) {
	j := newTestJob(args[0])
	for _, option := range args[1:] {
		key, value, _ := strings.Cut(option, "=")
		switch key {
		case "sec":
			j.Schedule.Sec = value
		case "hour": // makes the job run once a day
			j.Schedule.Min, j.Schedule.Hour = "0", value
		case "grace":
			j.MisfireGrace, err = time.ParseDuration(value)
		case "number":
			j.NumberOfTargets, err = strconv.Atoi(value)
		case "batch":
			j.Batch.Size, err = strconv.Atoi(value)
		case "direct":
			j.UseWrapper = false
			j.StartMode = model.StartDirect
			j.OutputLimit = 100_000
			j.KillGrace = 10 * time.Second
		case "splay":
			j.Splay, err = time.ParseDuration(value)
		case "timeout":
			j.Timeout, err = time.ParseDuration(value)
		default:
			err = errors.New("unknown option " + option)
		}
	}
	h.model.putJob(j, h.wall().Unix())
	h.sched.NotifyStateChanged(nil, true)
	return err
}

func (h *harness) changeJob(command, name string) error {
	h.model.applyExternal(func() ([]uint64, bool) {
		switch j := h.model.jobs[name]; command {
		case "drop":
			delete(h.model.jobs, name)
		default:
			j.paused = command == "pause"
			if command == "resume" {
				j.mark = max(j.mark, h.wall().Unix())
			}
		}
		return nil, true
	})
	return nil
}

func (h *harness) changeSettings(options []string) error {
	h.model.mu.Lock()
	defer h.model.mu.Unlock()
	settings := &h.model.settings
	keys := map[string]*time.Duration{
		"lost":    &settings.LostAfter,
		"window":  &settings.StartWindow,
		"silence": &settings.SilenceToPing,
		"ping":    &settings.PingTimeout,
		"retry":   &settings.ResolveRetry,
	}
	for _, option := range options {
		key, value, _ := strings.Cut(option, "=")
		d, err := time.ParseDuration(value)
		if err != nil || keys[key] == nil {
			return fmt.Errorf("set %s: %w", option, err)
		}
		*keys[key] = d
	}
	return nil
}

func (h *harness) applyConfig() {
	h.wg.Go(func() {
		if err := h.sched.ApplyConfig(h.t.Context(), nil); err != nil {
			h.model.logf("config: %v", err)
		}
	})
}

func (h *harness) runTimeCommand(command string, args []string) error {
	var d time.Duration
	var err error
	if last := args[len(args)-1]; command != "clock" || args[0] == "apart" {
		if d, err = time.ParseDuration(last); err != nil {
			return err
		}
	}
	switch command {
	case "advance":
		time.Sleep(d)
	case "freeze":
		gate := make(chan struct{})
		h.model.mu.Lock()
		h.model.gate = gate
		h.model.mu.Unlock()
		time.Sleep(d)
		close(gate)
	case "jump":
		h.clockMu.Lock()
		defer h.clockMu.Unlock()
		h.clockOffset += d
	case "clock":
		h.clockMu.Lock()
		defer h.clockMu.Unlock()
		errs := map[string]error{
			"alone": nil, "agreed": nil, "apart": nil, "none": errors.New("2 of 3 nodes do not answer"),
		}
		h.agreed = func() (time.Duration, bool, error) { return d, args[0] == "alone", errs[args[0]] }
	}
	return nil
}

// runEventCommand runs a scenario command that simulates an action of a wrapper or a user.
func (h *harness) runEventCommand(fields []string) error {
	num, err := strconv.ParseUint(fields[1], 10, 64)
	if err != nil {
		return err
	}
	switch fields[0] {
	case "kill":
		h.model.kill(num, fields[2:]...)
		return nil
	case "again":
		delay, err := time.ParseDuration(fields[2])
		h.model.mu.Lock()
		defer h.model.mu.Unlock()
		h.model.retries[num] = h.wall().Add(delay).UnixMilli()
		return err
	}
	for _, name := range fields[2:] {
		switch fields[0] {
		case "hello":
			h.sched.WrapperConnected(model.WrapperInfo{Launch: model.LaunchID(num), Machine: name})
		case "heartbeat":
			h.sendHeartbeat(num, name)
		case "result":
			h.model.confirmResult(num, name)
		case "back":
			for _, ref := range h.model.reconnect(num, name) {
				h.sched.RecordContact(ref)
			}
		default:
			state, ok := model.ParseTargetState(fields[0])
			if !ok {
				return errors.New("unknown command")
			}
			moved := h.model.setTargetState(num, name, state)
			if len(moved) == 0 {
				return fmt.Errorf("no target %s of run %d can become %s", name, num, state)
			}
			for _, ref := range moved {
				h.sched.RecordContact(ref)
			}
		}
	}
	return nil
}

func (h *harness) sendHeartbeat(num uint64, name string) {
	modelView{h.model}.TargetsOf(num, 0, func(t model.Target) bool {
		if t.Machine == name {
			h.sched.RecordContact(t.Ref)
		}
		return true
	})
}

// machineNames returns n distinct machine names.
func machineNames(n int) []string {
	all := make([]string, n)
	for i := range all {
		all[i] = fmt.Sprintf("m%05d", i)
	}
	return slices.Clip(all)
}
