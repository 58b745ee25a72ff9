// Package local implements a [Launcher] that simulates machines on this host. It starts sp_wrapper locally, once per
// machine, as Salt would on real machines. It is meant for demos, tests and single hosts, and is used only if the
// configuration has "launcher: local".
//
// Each simulated machine has an Ed25519 key in place of a Salt key, and a state directory for its lock, journal and
// spool. The directory is under <base>/<cluster>/, outside any node's data directory.
//
// No goroutine outlives the call that started it. Wrappers detach and keep running when the node exits.
package local

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/bounded"
	"github.com/syscollective/saltpeter/internal/fileutil"
	"github.com/syscollective/saltpeter/internal/match"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/internal/wire"
)

// maxConcurrentStarts limits how many wrappers are being started at once. Each uses a few milliseconds of CPU before it
// detaches.
const maxConcurrentStarts = 8

// wrapperStartSemaphore enforces maxConcurrentStarts across all launches. Without it, a node that catches up on missed
// runs would start hundreds of wrappers at once. The wrappers would compete for the CPU until they time out, and then
// be started again.
var wrapperStartSemaphore = make(chan struct{}, maxConcurrentStarts)

// Options configures a Launcher. All fields are required unless their comment states otherwise.
type Options struct {
	Base     string                        // parent of the per-cluster state directories; see DefaultStateBaseDir
	Cluster  string                        // the cluster's UUID
	Machines func() []string               // returns the simulated machines, in order
	URLs     func(*saltpeter.Job) []string // returns the gateways that the job's wrappers dial
	// Secrets returns the credentials for a launch: its start token and the pin of the wrapper CA.
	Secrets func(saltpeter.LaunchID) (token, pin string, err error)
	// Key returns the key with which a machine proves its identity in a launch, and a name for that key. If this
	// function is nil or returns false, the Launcher generates a key, which nodes on other hosts cannot verify.
	Key  func(launch saltpeter.LaunchID, machine string) (name string, key ed25519.PrivateKey, ok bool)
	Node string // this node's name, for error messages
	// Withhold lists the node's environment variables that hold secrets. Wrappers do not inherit them.
	Withhold []string
}

// Launcher starts wrappers on this host. Its set of simulated machines does not change during its lifetime.
type Launcher struct {
	options           Options
	simulatedMachines func() map[string]bool
	machinesDigest    func() string // changes if a machine is added or removed
}

// New returns a Launcher with the given options.
func New(options Options) *Launcher {
	return &Launcher{
		options: options,
		simulatedMachines: sync.OnceValue(func() map[string]bool {
			simulated := map[string]bool{}
			for _, m := range options.Machines() {
				simulated[m] = true
			}
			return simulated
		}),
		machinesDigest: sync.OnceValue(func() string {
			names := slices.Sorted(slices.Values(options.Machines()))
			return saltpeter.DigestOf([]byte(strings.Join(names, "\n"))).String()
		}),
	}
}

// DefaultStateBaseDir returns the default value of Options.Base: the directory in which all wrappers on this host keep
// their state.
func DefaultStateBaseDir() string { return fileutil.StateDir(fileutil.WrapperProgram) }

// Resolve returns the machines that match the job's targets. A non-empty subset restricts the result to the machines
// that it lists. Simulated machines are reported as up. If the job's targets list other machines by name, those are
// included and reported as down, as with Salt.
func (l *Launcher) Resolve(
	_ context.Context, job saltpeter.Job, subset []string, _ bool,
) ([]saltpeter.ResolvedMachine, error) {
	machines, err := match.Machines(l.options.Machines(), job.TargetType, job.Targets)
	if err != nil {
		return nil, err
	}
	simulated := l.simulatedMachines()
	var resolved []saltpeter.ResolvedMachine
	for _, m := range machines {
		if len(subset) == 0 || slices.Contains(subset, m) {
			resolved = append(resolved, saltpeter.ResolvedMachine{Machine: m, Up: simulated[m]})
		}
	}
	return resolved, nil
}

// Ping returns those of the given machines that this host simulates.
func (l *Launcher) Ping(_ context.Context, machines []string) ([]string, error) {
	simulated := l.simulatedMachines()
	return slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return !simulated[m] }), nil
}

// Certain reports whether a successful Publish guarantees that all wrappers have started. For this launcher, it always
// does.
func (l *Launcher) Certain() bool { return true }

// Publish starts one wrapper for each simulated machine in the launch, and waits until all have detached. The error
// describes the first failure and counts the others. It is a *saltpeter.UnstartedError if the wrapper binary is missing
// or cannot be executed.
func (l *Launcher) Publish(
	ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, window time.Duration,
) error {
	return l.startOnSimulatedMachines(ctx, launch.Machines, func(machine string) error {
		return l.startWrapper(ctx, launch, job, machine, window)
	})
}

// startOnSimulatedMachines calls startFunc for each of the given machines that this host simulates. If the wrapper
// binary is unusable, it tries once more after reinstallDelay.
func (l *Launcher) startOnSimulatedMachines(
	ctx context.Context, machines []string, startFunc func(machine string) error,
) error {
	simulated := l.simulatedMachines()
	selected := slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return !simulated[m] })
	permanent, transient := startConcurrently(selected, startFunc)
	if len(permanent) > 0 && sleep.For(ctx, reinstallDelay) {
		stillPermanent, moreTransient := startConcurrently(slices.Collect(maps.Keys(permanent)), startFunc)
		permanent = stillPermanent
		transient = append(transient, moreTransient...)
	}
	if len(permanent) == 0 {
		return summarizeErrors(transient)
	}
	return &saltpeter.UnstartedError{Why: permanent, Rest: summarizeErrors(transient)}
}

// reinstallDelay is how long the wrapper binary may be missing while a new version is being installed.
const reinstallDelay = 300 * time.Millisecond

// startConcurrently calls startFunc for all machines concurrently. It returns the reasons for permanent failures, keyed
// by machine, and the errors of all other failures.
func startConcurrently(
	machines []string, startFunc func(machine string) error,
) (permanent map[string]string, transient []error) {
	errs := make([]error, len(machines))
	var g errgroup.Group
	g.SetLimit(maxConcurrentStarts)
	for i, m := range machines {
		g.Go(func() error {
			errs[i] = startFunc(m)
			return nil
		})
	}
	_ = g.Wait() // the errors are collected in errs
	permanent = map[string]string{}
	for i, err := range errs {
		if _, ok := errors.AsType[*unusableWrapperError](err); ok {
			permanent[machines[i]] = err.Error()
		} else if err != nil {
			transient = append(transient, err)
		}
	}
	return permanent, transient
}

// summarizeErrors returns the first error with a count of the others, or nil if errs is empty. The message must stay
// short, because it is stored for every machine of the launch.
func summarizeErrors(errs []error) error {
	switch len(errs) {
	case 0:
		return nil
	case 1:
		return errs[0]
	}
	return fmt.Errorf("%w (and %d more failed)", errs[0], len(errs)-1)
}

// Place returns a key for sharing standby (pre-started) wrappers: jobs with the same key use the same wrappers. It
// implements scheduler.Prestarter.
//
// The key includes the host name, because simulated machines belong to one host. The key also changes whenever the set
// of machines changes. This keeps launches from going to the wrapper of a removed machine.
func (l *Launcher) Place(job *saltpeter.Job) string {
	host, err := os.Hostname()
	if err != nil {
		return ""
	}
	return host + " " + l.options.Base + " " + job.WrapperPath + " " + l.machinesDigest()
}

// Judged reports whether the job's target expression depends on data that each machine must check itself, such as
// Salt's grains or pillar. It returns false, because simulated machines are matched only by name. It implements
// scheduler.Prestarter.
func (l *Launcher) Judged(*saltpeter.Job) bool { return false }

// Judge returns the machines whose own data (Salt's grains or pillar) matches the job's target expression. It returns
// all the given machines, because simulated machines have no such data to check. It implements scheduler.Prestarter.
func (l *Launcher) Judge(_ context.Context, _ *saltpeter.Job, machines []string) ([]string, error) {
	return machines, nil
}

// Summon starts a standby wrapper, which waits for future launches, for each of the given machines that this host
// simulates. The wrappers connect at different times within the duration spread. It implements scheduler.Prestarter.
func (l *Launcher) Summon(ctx context.Context, job *saltpeter.Job, machines []string, spread time.Duration) error {
	return l.startOnSimulatedMachines(ctx, machines, func(machine string) error {
		return l.startWrapper(ctx, nil, job, machine, spread)
	})
}

// startWrapper starts a wrapper for a simulated machine, and waits until the wrapper detaches. The window argument is
// how long the wrapper may keep asking for permission to start the command.
//
// If launch is nil, it starts a standby wrapper, which waits for future launches. The window is then the maximum delay
// before that wrapper connects.
func (l *Launcher) startWrapper(
	ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, machine string, window time.Duration,
) error {
	select {
	case wrapperStartSemaphore <- struct{}{}:
		defer func() { <-wrapperStartSemaphore }()
	case <-ctx.Done():
		return ctx.Err()
	}
	id := saltpeter.LaunchIDAt(time.Now())
	if launch != nil {
		id = launch.ID
	}
	paths, err := l.prepareMachine(id, machine)
	if err != nil {
		return fmt.Errorf("prepare machine %s: %w", machine, err)
	}
	token, pin, err := l.options.Secrets(id)
	if err != nil {
		return err
	}
	subcommand := []string{"wait"}
	modeFlags := []string{"--pin", pin, "--place", l.Place(job), "--spread", window.String()}
	if launch != nil {
		subcommand = []string{"launch", "--id", id.String()}
		modeFlags = []string{"--token", token, "--pin", pin, "--window", window.String()}
	}
	args := slices.Concat(
		subcommand,
		[]string{
			"--machine", machine, "--cluster", l.options.Cluster, "--urls", strings.Join(l.options.URLs(job), ","),
		},
		modeFlags,
		[]string{"--identity", wire.ProofFileKey, "--key", paths.keyFile, "--state", paths.stateDir},
	)
	out, err := bounded.CombinedOutput(l.wrapperCommand(ctx, job.WrapperPath, args))
	if err == nil {
		return nil
	}
	if unusableErr := l.asUnusableWrapperError(job.WrapperPath, err); unusableErr != nil {
		return unusableErr
	}
	return fmt.Errorf("start %s on %s: %w%s", job.WrapperPath, machine, err, formatOutputForError(out))
}

// wrapperCommand returns a command that runs the wrapper binary with the environment and working directory of a
// simulated machine.
func (l *Launcher) wrapperCommand(ctx context.Context, path string, args []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, findWrapper(path), args...)
	cmd.Env = wrapperEnv(os.Environ(), l.options.Withhold)
	cmd.Dir = "/"
	return cmd
}

// findWrapper returns the location of a job's wrapper binary. A custom path is returned unchanged. For a standard
// install path, it searches both standard locations, and then the directory of the running executable.
func findWrapper(path string) string {
	first, second := saltpeter.WrapperSearchPaths(path)
	candidates := []string{first, second}
	if self, err := os.Executable(); err == nil && first != second {
		candidates = append(candidates, filepath.Join(filepath.Dir(self), "sp_wrapper"))
	}
	for _, candidate := range candidates {
		if _, err := os.Stat(candidate); !errors.Is(err, fs.ErrNotExist) {
			return candidate
		}
	}
	return second
}

// wrapperEnv returns the environment for a wrapper: a copy of environ without the variables listed in secretNames, and
// without the variables that configure the node itself.
func wrapperEnv(environ, secretNames []string) []string {
	return slices.DeleteFunc(slices.Clone(environ), func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return slices.Contains(secretNames, name) || strings.HasPrefix(kv, "SALTPETER_") ||
			strings.HasPrefix(kv, "SPCTL_") || strings.HasPrefix(kv, "NOTIFY_SOCKET=") ||
			strings.HasPrefix(kv, "WATCHDOG_")
	})
}

func formatOutputForError(out []byte) string {
	text := strings.TrimSpace(string(out))
	if text == "" {
		return ""
	}
	if len(text) > 500 {
		text = text[:500] + "…"
	}
	return ": " + text
}
