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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/fileutil"
	"github.com/syscollective/saltpeter/internal/match"
)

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
	return l.keepSimulated(machines), nil
}

// keepSimulated returns a copy of machines with only those that this host simulates.
func (l *Launcher) keepSimulated(machines []string) []string {
	simulated := l.simulatedMachines()
	return slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return !simulated[m] })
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
		return l.startWrapper(ctx, machine, wrapperSpec{job: job, launch: launch, startWindow: window})
	})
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
		return l.startWrapper(ctx, machine, wrapperSpec{job: job, connectSpread: spread})
	})
}
