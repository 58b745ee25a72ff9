package saltclient

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

// Certain always returns false, which means that a successful Publish does not guarantee that all wrappers have
// started. A minion misses the launch if it is down or listens to another master.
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
	return m.publishToAllMachines(ctx, p, launch, job)
}

// publishToAllMachines sends a publication to all machines of a launch.
func (m *Masters) publishToAllMachines(
	ctx context.Context, p *Publication, launch *saltpeter.Launch, job *saltpeter.Job,
) error {
	conns := m.connectionsUntriedFirst(launch.ID)
	if len(conns) == 0 {
		return errNoMaster
	}
	split := func(machines []string) []recipientGroup { return splitIntoRecipientGroups(launch, job, machines) }
	send := func(c *masterConnection, _ int, part recipientGroup) ([]string, error) {
		return m.publishToGroup(ctx, c, *p, part)
	}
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

// newUnreachedError returns an error that makes the scheduler publish to the given machines again. It is for machines
// that no working master knows. Each machine's reason is a summary of errs. The result is nil if the list of machines
// is empty.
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

// connectionsUntriedFirst returns the master connections in order of preference, except that masters that have already
// published the launch come last.
func (m *Masters) connectionsUntriedFirst(id saltpeter.LaunchID) []*masterConnection {
	conns := m.connectionsHealthyFirst()
	used, _ := m.history.mastersAndBundleIDs(id)
	wasUsed := func(c *masterConnection) bool { return slices.Contains(used, c.getMaster().Name()) }
	unusedConns := slices.DeleteFunc(slices.Clone(conns), wasUsed)
	usedConns := slices.DeleteFunc(conns, func(c *masterConnection) bool { return !wasUsed(c) })
	return slices.Concat(unusedConns, usedConns)
}

// preferredMasterLookup returns a function that maps a machine to the name of the master that it listens to. The
// function returns "" if that master is unknown or failing.
func (m *Masters) preferredMasterLookup(conns []*masterConnection) func(machine string) string {
	working := make(map[string]bool, len(conns))
	for _, c := range conns {
		working[c.getMaster().Name()] = c.healthSortKey() == 0
	}
	return func(machine string) string {
		if preferred := m.history.preferredMaster(machine); working[preferred] {
			return preferred
		}
		return ""
	}
}

// groupMachinesByConnection groups machines by the master connection to use in the given attempt, counted from 0.
func groupMachinesByConnection(
	preferred func(machine string) string, conns []*masterConnection, attempt int, machines []string,
) map[*masterConnection][]string {
	groups := make(map[*masterConnection][]string, 1)
	for _, machine := range machines {
		c := connectionForAttempt(conns, preferred(machine), attempt)
		groups[c] = append(groups[c], machine)
	}
	return groups
}

// connectionForAttempt returns the master connection to use in the given attempt. Attempt 0 uses the preferred master,
// if there is one. Later attempts use the remaining connections in order.
func connectionForAttempt(conns []*masterConnection, preferredMaster string, attempt int) *masterConnection {
	index := slices.IndexFunc(conns, func(c *masterConnection) bool { return c.getMaster().Name() == preferredMaster })
	switch {
	case index <= 0 || attempt > index:
		return conns[attempt]
	case attempt == 0:
		return conns[index]
	default:
		return conns[attempt-1]
	}
}

// sendWithFailover sends a Salt job to machines. If a machine is not reached through one master, it tries the next
// master. It returns the machines that were never reached, and all errors.
//
// Each attempt uses two callbacks:
//   - split divides one master's machines into groups.
//   - send publishes to one group, and returns the unreached machines. Calls run concurrently. mastersLeft counts the
//     masters still to try, including the current one.
func (m *Masters) sendWithFailover(
	ctx context.Context, conns []*masterConnection, machines []string, split func(machines []string) []recipientGroup,
	send func(c *masterConnection, mastersLeft int, part recipientGroup) ([]string, error),
) (unreached []string, errs []error) {
	unreached = machines
	preferred := m.preferredMasterLookup(conns)
	var mu sync.Mutex // guards unreached and errs
	for round := 0; round < len(conns) && len(unreached) > 0 && ctx.Err() == nil; round++ {
		groups := groupMachinesByConnection(preferred, conns, round, unreached)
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

// recipientGroup is a group of machines that one Salt job is meant to reach, with the Salt target that selects them.
type recipientGroup struct {
	target   TargetExpression
	machines []string
}

// splitIntoRecipientGroups splits machines into groups that are published to separately. A group normally lists at most
// maxMachinesPerListTarget machines by name.
//
// If a large launch covers all of the job's machines, it can use one group with the job's own target expression. The
// expression may match extra machines by now. This is harmless, because extra machines get no permission to start the
// command.
func splitIntoRecipientGroups(launch *saltpeter.Launch, job *saltpeter.Job, machines []string) []recipientGroup {
	target := jobTargetExpression(job)
	if launch.AllMatched && len(machines) > maxMachinesPerListTarget && target.isSentToMinionsUnexpanded() {
		return []recipientGroup{{target, machines}}
	}
	var out []recipientGroup
	for list := range slices.Chunk(machines, maxMachinesPerListTarget) {
		out = append(out, recipientGroup{target.saltTargetForMinions(list), list})
	}
	return out
}

// publishToGroup sends a publication to one group of machines through one master, and returns the machines that the
// master did not list as recipients.
func (m *Masters) publishToGroup(
	ctx context.Context, c *masterConnection, p Publication, group recipientGroup,
) ([]string, error) {
	p.Target = group.target
	var expected []string
	var err error
	canBundle := p.payload != nil && group.target.Type == "list" &&
		len(group.machines) <= maxMachinesPerBundledLaunch &&
		m.Gathers()
	// A launch that was already sent in a bundle is retried on its own.
	_, bundleIDs := m.history.mastersAndBundleIDs(p.ID)
	if canBundle && len(bundleIDs) == 0 {
		launch := &pendingLaunch{publication: p, machines: group.machines, done: make(chan struct{})}
		expected, err = m.publishBatched(ctx, c, launch)
	} else {
		expected, err = c.publish(ctx, &p)
	}
	if err != nil {
		return group.machines, err
	}
	known := stringSet(expected)
	var reached, missing []string
	for _, id := range group.machines {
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
