package scheduler

import (
	"context"
	"errors"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A launcher, usually Salt, is how the scheduler reaches machines. It starts a wrapper on each machine, and the wrapper
// connects to the cluster and runs the job's command. A launch is one request to start wrappers on a list of machines.
//
// Every launcher implements Launcher. It can offer more by implementing the optional interfaces below.

// Launcher finds the machines that a job runs on, and starts wrappers on them. All methods return when their context is
// done.
type Launcher interface {
	// Resolve returns the machines that the job's target expression matches, which may be none. If subset is not empty,
	// only machines in subset are returned. An invalid expression causes an error with CodeInvalid.
	//
	// If needUp is true, Resolve must also find out which machines are up, and set [model.ResolvedMachine.Up].
	Resolve(ctx context.Context, job model.Job, subset []string, needUp bool) ([]model.ResolvedMachine, error)

	// Publish starts a wrapper on each of the launch's machines, and passes it the launch ID. The window argument is
	// how long the wrapper has to start the command. Publish may be called again with the same ID and fewer machines.
	//
	// It returns a [model.UnreachedError] if it reached only some machines. It returns a [model.UnstartedError]
	// if some machines failed permanently.
	Publish(ctx context.Context, launch *model.Launch, job *model.Job, window time.Duration) error

	// Certain reports whether a successful Publish guarantees that every wrapper was started. If it does not, the
	// scheduler calls Publish again for machines that stay silent. Those machines may have been briefly down, or
	// unreachable over the first connection.
	Certain() bool

	// Ping pings the machines and returns those that responded. It waits until all have responded or ctx's deadline
	// passes. An error means that it could not tell which machines are up.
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
	// Refused reports which of the given machines failed to start a wrapper for this launch. It returns one result per
	// failed machine, with the reason in the Text field.
	Refused(ctx context.Context, launch model.LaunchID, machines []string) []model.WrapperlessResult
}

// BatchLauncher is implemented by launchers that can combine simultaneous launches into one request.
type BatchLauncher interface {
	// Gathers reports whether the launcher currently combines simultaneous launches into one request. If it does, the
	// scheduler doesn't limit the number of launches in flight to a machine.
	Gathers() bool
}

// errNoLauncher means that commands can't be launched because no launcher is configured.
var errNoLauncher = errors.New("no launcher is set up: see launcher in saltpeter_config")
