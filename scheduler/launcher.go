package scheduler

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
)

// A launcher, usually Salt, is how the scheduler reaches machines. It starts a wrapper on each machine, and the wrapper
// connects to the cluster and runs the job's command. A launch is one request to start wrappers on a list of machines.

// Launcher finds the machines that a job runs on, and starts wrappers on them. All methods return when their context is
// done. A launcher that needs only some of them can embed [BasicLauncher].
type Launcher interface {
	StandbyLauncher
	WrapperlessLauncher
	DisputeSettler

	// Resolve returns the machines that the job's target expression matches, which may be none. If subset is not empty,
	// only machines in subset are returned. An invalid expression causes an error with CodeInvalid.
	//
	// If needUp is true, Resolve must also find out which machines are up, and set [model.ResolvedMachine.Up].
	Resolve(ctx context.Context, job model.Job, subset []string, needUp bool) ([]model.ResolvedMachine, error)

	// LastRunMembers returns the machines that the job had last, if the result of Resolve depends on them.
	LastRunMembers(job *model.Job) targeting.Members

	// ExpandedTargets returns a text that changes with the definitions that the job's targets refer to, such as
	// nodegroups, as of the last match.
	ExpandedTargets(job *model.Job) string

	// Publish starts a wrapper on each of the launch's machines, and passes it the launch ID. The window argument is
	// how long the wrapper has to start the command. Publish may be called again with the same ID and fewer machines.
	//
	// It returns a [model.UnreachedError] if it reached only some machines. It returns a [model.UnstartedError]
	// if some machines failed permanently, and a [targeting.UnknownMachinesError] if it doesn't know some of them.
	Publish(ctx context.Context, launch *model.Launch, job *model.Job, window time.Duration) error

	// IsPublishReliable reports whether a successful Publish guarantees that every wrapper was started. If it does not,
	// the scheduler calls Publish again for machines that stay silent. Those machines may have been briefly down, or
	// unreachable over the first connection.
	IsPublishReliable() bool

	// CombinesLaunches reports whether the launcher currently combines simultaneous launches into one request. If it
	// does, the scheduler doesn't limit the number of launches in flight to a machine.
	CombinesLaunches() bool

	// LaunchFailures reports which of the given machines are up, but failed to start a wrapper for this launch. It
	// returns one result per failed machine, with the reason in the Text field.
	LaunchFailures(ctx context.Context, launch model.LaunchID, machines []string) []model.WrapperlessResult

	// PingMachines calls answered for each machine as it responds, from any goroutine. It returns when all have
	// responded or ctx's deadline passes, and makes no call afterwards. An error means that it could not tell which
	// machines are up.
	PingMachines(ctx context.Context, machines []string, answered func(machine string)) error
}

// PingAndWait calls [Launcher.PingMachines], and returns the machines that responded, in the given order.
func PingAndWait(ctx context.Context, launcher Launcher, machines []string) ([]string, error) {
	var mu sync.Mutex // guards isUp
	isUp := make(map[string]bool, len(machines))
	err := launcher.PingMachines(ctx, machines, func(machine string) {
		mu.Lock()
		defer mu.Unlock()
		isUp[machine] = true
	})
	return slices.DeleteFunc(slices.Clone(machines), func(machine string) bool { return !isUp[machine] }), err
}

// errNoLauncher means that commands can't be launched because no launcher is configured.
var errNoLauncher = errors.New("no launcher is set up: see launcher in saltpeter_config")
