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
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/salt/match"
	"github.com/syscollective/saltpeter/internal/sys/fileutil"
	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/scheduler"
)

// Options configures a Launcher. All fields are required unless their comment states otherwise.
type Options struct {
	StateBaseDir string                    // parent of the per-cluster state directories; see DefaultStateBaseDir
	ClusterID    string                    // the cluster's UUID
	Machines     func() []string           // returns the simulated machines, in order
	GatewayURLs  func(*model.Job) []string // returns the URLs that the job's wrappers connect to
	// Secrets returns the credentials for a launch. The token lets a wrapper ask to start. The pin identifies the
	// certificate authority that the wrapper should trust.
	Secrets func(model.LaunchID) (token, pin string, err error)
	// MachineKey returns the key with which a machine proves its identity in a launch, and a name for that key.
	// It returns false if this node lacks the launch's cluster key.
	MachineKey func(launch model.LaunchID, machine string) (name string, key ed25519.PrivateKey, ok bool)
	NodeName   string // this node's name, for error messages
	// SecretEnvVars lists the node's environment variables that hold secrets. Wrappers do not inherit them.
	SecretEnvVars []string
}

// Launcher starts wrappers on this host. Its set of simulated machines does not change during its lifetime.
type Launcher struct {
	scheduler.BasicLauncher

	options           Options
	simulatedMachines func() map[string]bool // returns the set of machine names; computed once
	machinesDigest    func() string          // returns a hash of the machine names; computed once
}

// New returns a Launcher with the given options.
func New(options Options) *Launcher {
	return &Launcher{
		options: options,
		simulatedMachines: sync.OnceValue(func() map[string]bool {
			return sets.Of(options.Machines())
		}),
		machinesDigest: sync.OnceValue(func() string {
			names := slices.Sorted(slices.Values(options.Machines()))
			return model.DigestOf([]byte(strings.Join(names, "\n"))).String()
		}),
	}
}

// DefaultStateBaseDir returns the default value of Options.StateBaseDir: the directory in which all wrappers on this
// host keep their state.
func DefaultStateBaseDir() string { return fileutil.StateDir(fileutil.WrapperProgram) }

// Resolve returns the machines that match the job's target expression. A non-empty subset limits the result to those
// machines.
//
// Simulated machines are reported as up. Any other machine that the job lists by name is reported as down, as Salt
// would do. Resolve never pings machines, so it ignores the last argument.
func (l *Launcher) Resolve(
	_ context.Context, job model.Job, subset []string, _ bool,
) ([]model.ResolvedMachine, error) {
	machines, err := match.Machines(l.options.Machines(), job.TargetType, job.Targets)
	if err != nil {
		return nil, err
	}
	simulated := l.simulatedMachines()
	var resolved []model.ResolvedMachine
	for _, m := range machines {
		if len(subset) == 0 || slices.Contains(subset, m) {
			resolved = append(resolved, model.ResolvedMachine{Machine: m, Up: simulated[m]})
		}
	}
	return resolved, nil
}

// PingMachines calls answered for those of the given machines that this host simulates.
func (l *Launcher) PingMachines(_ context.Context, machines []string, answered func(machine string)) error {
	for _, machine := range l.filterSimulatedMachines(machines) {
		answered(machine)
	}
	return nil
}

// filterSimulatedMachines returns a copy of machines with only those that this host simulates.
func (l *Launcher) filterSimulatedMachines(machines []string) []string {
	simulated := l.simulatedMachines()
	return slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return !simulated[m] })
}

// IsPublishReliable reports whether a successful Publish guarantees that all wrappers have started. For this launcher,
// it always does.
func (l *Launcher) IsPublishReliable() bool { return true }

// Publish starts one wrapper for each simulated machine in the launch, and waits until all have detached. window is how
// long each wrapper may keep asking for permission to start the command.
//
// If the wrapper binary is missing or can't be executed, the error is a *model.UnstartedError. Any other error
// describes the first failure and counts the rest.
func (l *Launcher) Publish(
	ctx context.Context, launch *model.Launch, job *model.Job, window time.Duration,
) error {
	return l.startOnSimulatedMachines(ctx, launch.Machines, func(machine string) error {
		return l.startWrapper(ctx, machine, wrapperSpec{job: job, launch: launch, startWindow: window})
	})
}

// StandbyKey returns a key that identifies the job's pool of pre-started wrapper processes. Jobs with the same key
// share one pool. An empty key means that the job can't use one. StandbyKey implements scheduler.StandbyLauncher.
func (l *Launcher) StandbyKey(job *model.Job) string {
	host, err := os.Hostname()
	if err != nil {
		return ""
	}
	// Simulated machines belong to one host, so the key includes the host name. It also includes a hash of the machine
	// names, which keeps launches from going to the wrapper of a removed machine.
	return host + " " + l.options.StateBaseDir + " " + job.WrapperPath + " " + l.machinesDigest()
}

// StartStandby starts wrappers ahead of time on the given machines. It only handles machines that are simulated on this
// host. The wrappers connect at different times within the given duration, and then wait for jobs.
//
// StartStandby implements scheduler.StandbyLauncher.
func (l *Launcher) StartStandby(ctx context.Context, job *model.Job, machines []string, spread time.Duration) error {
	return l.startOnSimulatedMachines(ctx, machines, func(machine string) error {
		return l.startWrapper(ctx, machine, wrapperSpec{job: job, connectSpread: spread})
	})
}
