package saltclient

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// A minion forks and spends 0.2 s on every Salt job, regardless of its content. So launches that arrive while a publish
// is in progress are collected, and then sent together in one Salt job, called a bundle. A launch that arrives alone is
// not delayed.
//
// Each master has its own queue of waiting launches. One goroutine empties the queue, and exits when nothing is left.

const (
	// maxMachinesPerBundledLaunch limits which launches can join a bundle. A launch with more machines gets its own
	// Salt job, because bundling it would save little.
	maxMachinesPerBundledLaunch = 16
	// maxBundleBytes limits the size of a bundle. Large bundles are costly, because every minion includes the whole
	// command line in its response.
	maxBundleBytes = 32 << 10
	// maxBundleMachines limits the number of machines in a bundle.
	maxBundleMachines = 200
	// maxBundleOutputBytes limits how much of a minion's output is read for a bundle. A bundle is one Salt job that
	// carries several launches.
	maxBundleOutputBytes = 64 << 10
)

// pendingLaunch is a launch that is waiting in a launchBatcher to be published.
type pendingLaunch struct {
	publication Publication
	machines    []string
	failing     <-chan struct{} // see failoverSignal

	done     chan struct{} // closed once the fields below are set
	expected []string      // minions that the master listed as recipients
	err      error
}

// launchBatcher collects the launches that are waiting to be published through one master.
type launchBatcher struct {
	mu      sync.Mutex // guards the fields below
	pending []*pendingLaunch
	running bool // a goroutine is publishing the pending launches
}

// publishBatched publishes a launch through one master, together with the other launches that are waiting for that
// master. It blocks until the launch has been published, and returns the minions that the master listed as recipients.
func (m *Masters) publishBatched(ctx context.Context, c *masterConnection, launch *pendingLaunch) ([]string, error) {
	launch.failing = c.failoverSignal()
	batcher := &c.batcher
	batcher.mu.Lock()
	batcher.pending = append(batcher.pending, launch)
	needsStart := !batcher.running
	batcher.running = true
	batcher.mu.Unlock()

	if needsStart {
		// The goroutine serves all waiting callers, so it must survive this one. It exits when no launch is left.
		go m.publishPendingLaunches(context.WithoutCancel(ctx), c)
	}

	select {
	case <-launch.done:
		return launch.expected, launch.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: wait for %s: %w", ErrOutcomeUnknown, c.getMaster().Name(), ctx.Err())
	}
}

// publishPendingLaunches publishes the pending launches of a connection until there are none left.
func (m *Masters) publishPendingLaunches(ctx context.Context, c *masterConnection) {
	batcher := &c.batcher
	for {
		batcher.mu.Lock()
		launches := batcher.pending
		batcher.pending = nil
		batcher.running = len(launches) > 0
		batcher.mu.Unlock()
		if len(launches) == 0 {
			return
		}

		// Launches that arrive during these publishes are collected for the next iteration.
		var wg sync.WaitGroup
		for _, bundle := range groupLaunchesIntoBundles(releaseForFailover(c, launches)) {
			wg.Go(func() { m.publishLaunchBundle(ctx, c, bundle) })
		}
		wg.Wait()
	}
}

// releaseForFailover ends the launches during whose wait the master started failing, and returns the others.
func releaseForFailover(c *masterConnection, launches []*pendingLaunch) (rest []*pendingLaunch) {
	for _, launch := range launches {
		select {
		case <-launch.failing:
			launch.err = c.waitError(errMasterFailed)
			close(launch.done)
		default:
			rest = append(rest, launch)
		}
	}
	return rest
}

// groupLaunchesIntoBundles divides launches into bundles. The launches in a bundle have the same wrapper settings, and
// together stay within the size limits.
func groupLaunchesIntoBundles(launches []*pendingLaunch) (bundles [][]*pendingLaunch) {
	// openBundle tracks the size of a bundle that can still take more launches.
	type openBundle struct {
		index    int // position in bundles
		bytes    int
		machines map[string]bool
	}
	openByKey := make(map[string]openBundle)

	for _, launch := range launches {
		key := launch.publication.payload.bundleGroupingKey()
		size := launch.bytesInBundle()

		open, exists := openByKey[key]
		hasRoom := open.bytes+size <= maxBundleBytes && len(open.machines)+len(launch.machines) <= maxBundleMachines
		if !exists || !hasRoom {
			open = openBundle{index: len(bundles), machines: make(map[string]bool)}
			bundles = append(bundles, nil)
		}

		bundles[open.index] = append(bundles[open.index], launch)
		open.bytes += size
		for _, id := range launch.machines {
			open.machines[id] = true
		}
		openByKey[key] = open
	}
	return bundles
}

// bytesInBundle estimates how many bytes the launch adds to the command line of a bundle.
func (l *pendingLaunch) bytesInBundle() int {
	// The command line contains each machine's ID, and the word "launchID:token" once per machine.
	payload := l.publication.payload
	wordBytes := len(payload.id) + len(":") + len(payload.token) + len(" ")
	size := 0
	for _, id := range l.machines {
		size += len(id) + wordBytes
	}
	return size
}

// publishLaunchBundle publishes several launches as one bundle, and wakes the callers that wait for them.
// A single launch is published unchanged, under its own ID.
func (m *Masters) publishLaunchBundle(ctx context.Context, c *masterConnection, launches []*pendingLaunch) {
	// This includes the wait for the load limits. Only the call's own timeout marks the master as failing.
	ctx, cancel := context.WithTimeout(ctx, 2*masterCallTimeout)
	defer cancel()

	p := launches[0].publication
	isBundle := len(launches) > 1
	if isBundle {
		var machines []string
		for _, launch := range launches {
			machines = append(machines, launch.machines...)
		}
		machines = sortUnique(machines)
		p = Publication{
			ID:       m.opts.NewSaltJobID(machines), // a Salt job ID that no launch uses
			Target:   TargetExpression{Type: "list", Text: machines},
			Function: "cmd.run_all",
			Kwargs:   cmdRunAllKwargs(multiLaunchCommandTemplate(launches), wrapperStartTimeout),
		}
		if slices.ContainsFunc(launches, func(l *pendingLaunch) bool { return l.publication.OutputLimit > 0 }) {
			p.OutputLimit = maxBundleOutputBytes
		}
	}

	expected, err := c.publish(ctx, &p)
	for _, launch := range launches {
		// Remember the bundle's job ID, because minions report failures under it.
		if isBundle && !isDefinitelyNotPublished(err) {
			m.history.recordLaunchInBundle(launch.publication.ID, p.ID)
		}
		launch.expected, launch.err = expected, err
		close(launch.done)
	}
}

// bundleGroupingKey returns a key for grouping launches. Launches with equal keys can share a bundle.
func (p *launchPayload) bundleGroupingKey() string {
	fields := []string{p.wrapperPath, p.cluster, p.pin, p.window.String(), p.identity, strings.Join(p.urls, ",")}
	return strings.Join(fields, "\x00")
}

// CombinesLaunches reports whether concurrent launches may be combined into one Salt job. It implements
// scheduler.Launcher.
func (m *Masters) CombinesLaunches() bool {
	return m.opts.MayCombineLaunches != nil && m.opts.MayCombineLaunches()
}
