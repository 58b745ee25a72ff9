package scheduler

import (
	"context"
	"errors"
	"time"

	"github.com/syscollective/saltpeter"
)

// Launcher resolves target expressions and starts wrappers on machines. All methods return when their context is done.
type Launcher interface {
	// Resolve returns the machines that the job's target expression matches. A non-empty subset restricts the result to
	// those machines. [saltpeter.ResolvedMachine.Up] has to be accurate only if needUp is true. An empty result without
	// an error means that no machine matches. An invalid expression causes an error with CodeInvalid.
	Resolve(ctx context.Context, job saltpeter.Job, subset []string, needUp bool) ([]saltpeter.ResolvedMachine, error)
	// Publish starts wrappers on the launch's machines under the launch's ID, and passes them the start window. It may
	// be called again with the same ID and fewer machines.
	//
	// It returns a [saltpeter.UnreachedError] if it reached only some machines, and a [saltpeter.UnstartedError] if
	// some machines certainly can't start a wrapper.
	Publish(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, window time.Duration) error
	// Certain reports whether a successful Publish guarantees that every wrapper was started. If it does not, Publish
	// is repeated for machines that stay silent, because they may have been briefly down or not reachable through the
	// connection that was used.
	Certain() bool
	// Ping pings the machines until all have responded or ctx's deadline passes, and returns those that responded. An
	// error means that it is unknown which machines are up.
	Ping(ctx context.Context, machines []string) (answered []string, err error)
}

// UnknownMachinesError is returned by [Launcher.Publish] if the launcher does not know some of the machines. Those
// machines can never be reached. The launch was sent to all the others.
type UnknownMachinesError interface {
	error
	// Unknown maps each unknown machine to an explanation.
	Unknown() map[string]string
}

// StreamingPinger is implemented by launchers that can report each ping response as it arrives.
type StreamingPinger interface {
	// PingEach is like [Launcher.Ping], but invokes the callback for each machine that responds. It may do so from any
	// goroutine, but not after it has returned.
	PingEach(ctx context.Context, machines []string, answered func(machine string)) error
}

// LaunchErrorSource is implemented by launchers that can explain why a machine is up but did not start a wrapper.
type LaunchErrorSource interface {
	// Refused returns the responses of the machines that did not start a wrapper for launch. The Text field of each
	// response holds the reason.
	Refused(ctx context.Context, launch saltpeter.LaunchID, machines []string) []saltpeter.WrapperlessResult
}

// BatchLauncher is implemented by launchers that can combine launches that are published at the same time.
type BatchLauncher interface {
	// Gathers reports whether launches are currently being combined. If so, they don't need to wait for each other.
	Gathers() bool
}

// errNoLauncher is used in place of a launcher's error when no launcher is configured.
var errNoLauncher = errors.New("no launcher is set up: see launcher in saltpeter_config")
