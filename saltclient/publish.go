package saltclient

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

// Certain always returns false, because a successful Publish does not guarantee that the wrappers started. A minion
// that is down, or that listens to another master, misses the launch.
func (m *Masters) Certain() bool { return false }

// WrapperConnected records that the wrapper of a launch has connected from machine.
func (m *Masters) WrapperConnected(id saltpeter.LaunchID, machine string) {
	m.history.recordWrapperConnected(id, machine)
}

// Publish starts the wrappers of a launch on its machines, using the launch ID as the job ID. Each machine is reached
// through one master that knows it. If that master fails, Publish tries the next one. A repeated call for the same
// launch prefers the masters that have not published it yet.
func (m *Masters) Publish(
	ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, window time.Duration,
) error {
	p, err := m.opts.Publication(launch, job, window)
	if err != nil {
		return err
	}
	p.ID = launch.ID
	return m.publishAll(ctx, p, launch, job)
}

// publishAll publishes p to all machines of a launch.
func (m *Masters) publishAll(ctx context.Context, p *Publication, launch *saltpeter.Launch, job *saltpeter.Job) error {
	conns := m.connectionsForLaunch(launch.ID)
	if len(conns) == 0 {
		return errNoMaster
	}
	split := func(machines []string) []targetPart { return splitTargets(launch, job, machines) }
	send := func(c *connection, _ int, part targetPart) ([]string, error) { return m.publishPart(ctx, c, *p, part) }
	remaining, errs := m.sendWithFailover(ctx, conns, launch.Machines, split, send)
	if len(remaining) > 0 && len(errs) == 0 && job.TargetType == "list" && ctx.Err() == nil {
		return m.checkMissingKeys(ctx, remaining)
	}
	if len(errs) == 0 && len(remaining) == 0 {
		return m.checkRenamedMinions(launch.Machines)
	}
	if len(remaining) == len(launch.Machines) || len(errs) == 0 {
		return errors.Join(errs...)
	}
	return newUnreachedError(remaining, errs)
}

// newUnreachedError returns a saltpeter.UnreachedError error for machines that no working master knows, with errs as
// the reason. The scheduler then publishes to these machines again. The result is nil if machines is empty.
func newUnreachedError(machines []string, errs []error) error {
	if len(machines) == 0 {
		return nil
	}
	reasons := make(saltpeter.UnreachedError, len(machines))
	text := summarizeError(errors.Join(errs...).Error())
	for _, id := range machines {
		reasons[id] = text
	}
	return reasons
}

// connectionsForLaunch returns the ranked connections, starting with those that have not published the launch yet.
func (m *Masters) connectionsForLaunch(id saltpeter.LaunchID) []*connection {
	conns := m.rankedConnections()
	used, _ := m.history.publishedVia(id)
	wasUsed := func(c *connection) bool { return slices.Contains(used, c.getMaster().Name()) }
	unusedConns := slices.DeleteFunc(slices.Clone(conns), wasUsed)
	usedConns := slices.DeleteFunc(conns, func(c *connection) bool { return !wasUsed(c) })
	return slices.Concat(unusedConns, usedConns)
}

// preferredMasters returns a function that maps a machine to the name of the master that it listens to. The function
// returns "" if that master is unknown or failing.
func (m *Masters) preferredMasters(conns []*connection) func(machine string) string {
	working := make(map[string]bool, len(conns))
	for _, c := range conns {
		working[c.getMaster().Name()] = c.failureRank() == 0
	}
	return func(machine string) string {
		if preferred := m.history.preferredMaster(machine); working[preferred] {
			return preferred
		}
		return ""
	}
}

// assignConnections groups machines by the connection to try in the given round.
func assignConnections(
	preferred func(machine string) string, conns []*connection, round int, machines []string,
) map[*connection][]string {
	groups := make(map[*connection][]string, 1)
	for _, machine := range machines {
		c := connectionForRound(conns, preferred(machine), round)
		groups[c] = append(groups[c], machine)
	}
	return groups
}

// connectionForRound returns the connection to try in the given round. Round 0 uses the master named preferred, if
// there is one. Later rounds use the remaining connections in order.
func connectionForRound(conns []*connection, preferred string, round int) *connection {
	index := slices.IndexFunc(conns, func(c *connection) bool { return c.getMaster().Name() == preferred })
	switch {
	case index <= 0 || round > index:
		return conns[round]
	case round == 0:
		return conns[index]
	default:
		return conns[round-1]
	}
}

// sendWithFailover calls send to reach each machine through one master, and retries the unreached machines through the
// next master in each further round. split divides a master's machines into parts, which are sent concurrently.
// mastersLeft includes the current master. sendWithFailover returns the machines that were never reached, and all
// errors.
func (m *Masters) sendWithFailover(
	ctx context.Context, conns []*connection, machines []string, split func(machines []string) []targetPart,
	send func(c *connection, mastersLeft int, part targetPart) ([]string, error),
) (unreached []string, errs []error) {
	unreached = machines
	preferred := m.preferredMasters(conns)
	var mu sync.Mutex // guards unreached and errs
	for round := 0; round < len(conns) && len(unreached) > 0 && ctx.Err() == nil; round++ {
		groups := assignConnections(preferred, conns, round, unreached)
		unreached = nil
		var wg sync.WaitGroup
		for c, group := range groups {
			for _, part := range split(group) {
				wg.Go(func() {
					missing, err := send(c, len(conns)-round, part)
					mu.Lock()
					defer mu.Unlock()
					unreached = append(unreached, missing...)
					if err != nil {
						errs = append(errs, err)
					}
				})
			}
		}
		wg.Wait()
	}
	return unreached, errs
}

// targetPart is the target of one publication, with the machines that it is meant to reach.
type targetPart struct {
	target   Expression
	machines []string
}

// splitTargets splits machines into lists of at most maxListSize. If the launch covers all matches of the job's
// expression and one list is not enough, it uses the expression itself. The expression may match more machines by now,
// but that is harmless because a command runs only with a grant.
func splitTargets(launch *saltpeter.Launch, job *saltpeter.Job, machines []string) []targetPart {
	target := expressionOf(job)
	if launch.AllMatched && len(machines) > maxListSize && target.isSentVerbatim() {
		return []targetPart{{target, machines}}
	}
	var out []targetPart
	for list := range slices.Chunk(machines, maxListSize) {
		out = append(out, targetPart{target.launchTarget(list), list})
	}
	return out
}

// publishPart publishes p to one part through one master, and returns the machines that the master did not list as
// recipients.
func (m *Masters) publishPart(ctx context.Context, c *connection, p Publication, part targetPart) ([]string, error) {
	p.Target = part.target
	var expected []string
	var err error
	canBundle := p.payload != nil && part.target.Type == "list" && len(part.machines) <= maxMachinesToBundle &&
		m.Gathers()
	// A launch that was already sent in a bundle is retried on its own.
	_, bundleIDs := m.history.publishedVia(p.ID)
	if canBundle && len(bundleIDs) == 0 {
		launch := &pendingLaunch{publication: p, machines: part.machines, done: make(chan struct{})}
		expected, err = m.publishBatched(ctx, c, launch)
	} else {
		expected, err = c.publish(ctx, &p)
	}
	if err != nil {
		return part.machines, err
	}
	known := setOf(expected)
	var reached, missing []string
	for _, id := range part.machines {
		if known[id] {
			reached = append(reached, id)
		} else {
			missing = append(missing, id)
		}
	}
	m.history.recordPublish(p.ID, c.getMaster().Name(), reached)
	return missing, nil
}

// size estimates the size of p on the master's publish bus, in bytes.
func (p *Publication) size() int {
	n := 256
	for _, t := range p.Target.Text {
		n += len(t) + 4
	}
	for k, v := range p.Kwargs {
		n += len(k) + 4
		if s, ok := v.(string); ok {
			n += len(s)
		}
	}
	return n
}
