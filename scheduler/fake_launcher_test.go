package scheduler

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
)

// fakeLauncher is a launcher with configurable responses. It records its calls in the model's log.
type fakeLauncher struct {
	BasicLauncher

	members map[string][]string // by job, guarded by mu; they match in addition to machines

	isDemoted     atomic.Bool  // machine b has lost its matching grains
	summonDelay   atomic.Int64 // how long StartStandby takes, in nanoseconds
	redefinitions atomic.Int32 // of the nodegroups in all targets

	model        *stateModel
	mu           sync.Mutex
	machines     []string
	down         map[string]bool
	resolveFault string // "" for success, "hang", or an error message
	publishFault string
	pingFault    string
	confirmFault string
	uncertain    bool // whether a successful Publish may have started nothing
	calls        int  // number of calls so far
	onPublish    func(*model.Launch)

	returned map[model.LaunchID][]model.WrapperlessResult
	running  map[string]bool   // machines that report that the command is running
	refusals map[string]string // each machine's reason for not starting a wrapper
}

// LaunchFailures implements Launcher.
func (f *fakeLauncher) LaunchFailures(
	_ context.Context, id model.LaunchID, machines []string,
) (refusals []model.WrapperlessResult) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.refusals != nil {
		f.model.logf("ask %s about %d", strings.Join(slices.Sorted(slices.Values(machines)), " "), id)
	}
	for _, name := range machines {
		if text := f.refusals[name]; text != "" {
			refusals = append(refusals, model.WrapperlessResult{
				Machine: name, Text: text, Unmatched: strings.HasPrefix(text, "its own data"),
			})
		}
	}
	return refusals
}

func (*fakeLauncher) CanExecute() bool { return true }

// Execute fails if publishFault is set. A fault that starts with "unreached" means that the machines were certainly not
// reached. With any other fault, the outcome is unknown.
func (f *fakeLauncher) Execute(
	ctx context.Context, launch *model.Launch, _ *model.Job, until time.Time,
) ([]string, error) {
	err := f.injectFault(ctx, &f.publishFault)
	switch {
	case err != nil && strings.HasPrefix(err.Error(), "unreached"):
		f.model.logf("execute %d on %s: %v", launch.ID, strings.Join(launch.Machines, " "), err)
		return launch.Machines, err
	case err != nil:
		f.model.logf("execute %d on %s: in doubt", launch.ID, strings.Join(launch.Machines, " "))
		return nil, err
	case !time.Now().Before(until):
		return launch.Machines, errors.New("too late")
	}
	f.model.logf("execute %d on %s", launch.ID, strings.Join(launch.Machines, " "))
	return nil, nil
}

func (f *fakeLauncher) FetchResults(
	_ context.Context, launch *model.Launch, _ *model.Job,
) ([]model.WrapperlessResult, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.returned[launch.ID]), nil
}

func (f *fakeLauncher) FindRunning(
	ctx context.Context, _ *model.Launch, machines []string,
) (running []string, err error) {
	if err := f.injectFault(ctx, &f.pingFault); err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range machines {
		if f.running[name] {
			running = append(running, name)
		}
	}
	return running, nil
}

func (f *fakeLauncher) Stop(ctx context.Context, launch *model.Launch, machines []string, hard bool) error {
	if err := f.injectFault(ctx, &f.pingFault); err != nil {
		return err
	}
	f.model.logf("stop %d on %s, hard: %v", launch.ID, strings.Join(machines, " "), hard)
	return nil
}

var errHung = errors.New("hung")

// injectFault returns the error that fault describes. For "hang", it first blocks until ctx is done.
func (f *fakeLauncher) injectFault(ctx context.Context, fault *string) error {
	f.mu.Lock()
	mode := *fault
	f.calls++
	f.mu.Unlock()
	switch mode {
	case "":
		return ctx.Err()
	case "hang":
		<-ctx.Done()
		return fmt.Errorf("%w: %w", errHung, ctx.Err())
	default:
		if text, invalid := strings.CutPrefix(mode, "refused "); invalid {
			return model.Errorf(model.CodeInvalid, "%s", text)
		}
		return errors.New(mode)
	}
}

func (f *fakeLauncher) LastRunMembers(job *model.Job) targeting.Members {
	f.mu.Lock()
	defer f.mu.Unlock()
	return targeting.Members{Current: f.members[job.Name]}
}

func (f *fakeLauncher) Resolve(
	ctx context.Context, job model.Job, subset []string, needUp bool,
) (matched []model.ResolvedMachine, err error) {
	if err := f.injectFault(ctx, &f.resolveFault); err != nil {
		f.model.logf("resolve %s: error", job.Name)
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range slices.Concat(f.machines, f.members[job.Name]) {
		if len(subset) == 0 || slices.Contains(subset, name) {
			matched = append(matched, model.ResolvedMachine{Machine: name, Up: needUp && !f.down[name]})
		}
	}
	return matched, nil
}

func (f *fakeLauncher) Publish(
	ctx context.Context, launch *model.Launch, job *model.Job, window time.Duration,
) error {
	names := strings.Join(launch.Machines, " ")
	if job.Batch.Size > 0 || job.NumberOfTargets > 0 || len(launch.Machines) > 5 {
		names = fmt.Sprintf("%d machines", len(launch.Machines))
	}
	err := f.injectFault(ctx, &f.publishFault)
	// The fault has the form "misses MACHINE REASON".
	if err != nil && strings.HasPrefix(err.Error(), "misses ") {
		name, reason, _ := strings.Cut(strings.TrimPrefix(err.Error(), "misses "), " ")
		f.model.logf("publish %d to %s, but %s", launch.ID, names, name)
		if len(launch.Machines) == 1 { // no machine was reached
			return errors.New(reason)
		}
		return model.UnreachedError{name: reason}
	}
	if err != nil {
		f.model.logf("publish %d to %s: error", launch.ID, names)
		return err
	}
	f.model.logf("publish %d to %s", launch.ID, names)
	if f.onPublish != nil {
		f.onPublish(launch)
	}
	if i := slices.Index(launch.Machines, "stranger"); i >= 0 {
		return targeting.UnknownMachinesError{Unreachable: map[string]string{"stranger": "nobody knows it"}}
	}
	return nil
}

func (f *fakeLauncher) IsPublishReliable() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.uncertain
}

func (f *fakeLauncher) PingMachines(ctx context.Context, machines []string, answered func(string)) error {
	f.model.logf("ping %s", strings.Join(slices.Sorted(slices.Values(machines)), " "))
	if err := f.injectFault(ctx, &f.pingFault); err != nil && !errors.Is(err, errHung) {
		return err
	}
	f.mu.Lock()
	up := slices.DeleteFunc(slices.Clone(machines), func(name string) bool { return f.down[name] })
	f.mu.Unlock()
	for _, name := range up {
		answered(name)
	}
	// A ping to a machine that is down lasts until the timeout.
	if len(up) < len(machines) {
		<-ctx.Done()
	}
	return nil
}
