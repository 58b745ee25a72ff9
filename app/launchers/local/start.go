package local

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/bounded"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/wire"
)

// maxConcurrentStarts limits how many wrappers are started at the same time. Each wrapper uses a few milliseconds of
// CPU before it moves to the background.
const maxConcurrentStarts = 8

// wrapperStartSemaphore enforces maxConcurrentStarts across all launches. Without it, a node that catches up on missed
// runs would start hundreds of wrappers at once. The wrappers would compete for the CPU until they time out, and then
// be started again.
var wrapperStartSemaphore = make(chan struct{}, maxConcurrentStarts)

// reinstallDelay is how long to wait before trying again if the wrapper binary is missing or can't be executed. A new
// version may be in the middle of being installed.
const reinstallDelay = 300 * time.Millisecond

// startOnSimulatedMachines calls startFunc for each of the given machines that this host simulates. It combines all
// failures into one error.
func (l *Launcher) startOnSimulatedMachines(
	ctx context.Context, machines []string, startFunc func(machine string) error,
) error {
	permanent, transient := startConcurrently(l.filterSimulatedMachines(machines), startFunc)

	// A permanent failure means that the wrapper binary is unusable. It may just be in the middle of an upgrade, so try
	// those machines once more.
	if len(permanent) > 0 && sleep.For(ctx, reinstallDelay) {
		failedMachines := slices.Collect(maps.Keys(permanent))
		stillPermanent, moreTransient := startConcurrently(failedMachines, startFunc)
		permanent = stillPermanent
		transient = append(transient, moreTransient...)
	}
	if len(permanent) == 0 {
		return summarizeErrors(transient)
	}
	return &model.UnstartedError{Reasons: permanent, TemporaryErr: summarizeErrors(transient)}
}

// startConcurrently calls startFunc for all machines concurrently, and returns the failures. A failure is permanent if
// the wrapper binary is unusable, and transient in all other cases. The permanent failures are keyed by machine name.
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

// summarizeErrors returns the first error with a count of the others, or nil if errs is empty. It keeps the message
// short, because the message is stored for every machine of a launch.
func summarizeErrors(errs []error) error {
	switch len(errs) {
	case 0:
		return nil
	case 1:
		return errs[0]
	}
	return fmt.Errorf("%w (and %d more failed)", errs[0], len(errs)-1)
}

// wrapperSpec describes a wrapper to start. The wrapper either runs one launch, or is a standby wrapper, which waits
// for future launches.
type wrapperSpec struct {
	job *model.Job
	// launch is the launch to run, or nil for a standby wrapper.
	launch *model.Launch
	// startWindow is how long the wrapper of a launch may keep asking for permission to start the command.
	startWindow time.Duration
	// connectSpread is the longest time that a standby wrapper may wait before it connects.
	connectSpread time.Duration
}

// startWrapper starts a wrapper for a simulated machine, and waits until the wrapper detaches.
func (l *Launcher) startWrapper(ctx context.Context, machine string, spec wrapperSpec) error {
	select {
	case wrapperStartSemaphore <- struct{}{}:
		defer func() { <-wrapperStartSemaphore }()
	case <-ctx.Done():
		return ctx.Err()
	}

	args, err := l.prepareWrapperArgs(machine, spec)
	if err != nil {
		return err
	}

	path := spec.job.WrapperPath
	out, err := bounded.CombinedOutput(l.wrapperCommand(ctx, path, args))
	if err == nil {
		return nil
	}
	if unusableErr := l.asUnusableWrapperError(path, err); unusableErr != nil {
		return unusableErr
	}
	return fmt.Errorf("start %s on %s: %w%s", path, machine, err, formatOutputForError(out))
}

// prepareWrapperArgs creates the files that a wrapper needs on the simulated machine, and returns the wrapper's
// command-line arguments.
func (l *Launcher) prepareWrapperArgs(machine string, spec wrapperSpec) ([]string, error) {
	// Keys and credentials depend on a launch ID. A standby wrapper has no launch, so it uses a new ID.
	id := model.LaunchIDAt(time.Now())
	if spec.launch != nil {
		id = spec.launch.ID
	}
	paths, err := l.prepareMachine(id, machine)
	if err != nil {
		return nil, fmt.Errorf("prepare machine %s: %w", machine, err)
	}
	// The token lets the wrapper ask to start. The pin identifies the certificate authority that it should trust.
	token, pin, err := l.options.Secrets(id)
	if err != nil {
		return nil, err
	}

	var subcommand, modeFlags []string
	if spec.launch != nil {
		subcommand = []string{"launch", "--id", id.String()}
		modeFlags = []string{"--token", token, "--pin", pin, "--window", spec.startWindow.String()}
	} else {
		// A standby wrapper gets only the jobs that have the same --place key.
		subcommand = []string{"wait"}
		modeFlags = []string{"--pin", pin, "--place", l.StandbyKey(spec.job), "--spread", spec.connectSpread.String()}
	}
	urls := strings.Join(l.options.GatewayURLs(spec.job), ",")
	connectionFlags := []string{"--machine", machine, "--cluster", l.options.ClusterID, "--urls", urls}
	fileFlags := []string{"--identity", wire.ProofFileKey, "--key", paths.keyFile, "--state", paths.stateDir}
	return slices.Concat(subcommand, connectionFlags, modeFlags, fileFlags), nil
}

// formatOutputForError returns the beginning of a wrapper's output, as a suffix for an error message.
func formatOutputForError(out []byte) string {
	const maxBytes = 500
	text := strings.TrimSpace(string(out))
	if text == "" {
		return ""
	}
	if len(text) > maxBytes {
		text = text[:maxBytes] + "…"
	}
	return ": " + text
}
