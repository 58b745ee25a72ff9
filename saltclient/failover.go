package saltclient

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// A master may be down, or may not know a machine. So a Salt job is sent in up to one attempt per master. In each
// attempt, every machine that is still unreached is assigned to its next master. A machine starts with its preferred
// master, if a ping has shown which master it listens to.

// recipientGroup is a group of machines that one Salt job is meant to reach, with the Salt target that selects them.
type recipientGroup struct {
	target   TargetExpression
	machines []string
}

// sendFunc publishes a Salt job to one group of machines through one master, and returns the machines that it did not
// reach. mastersLeft is the number of masters still to try, including this one.
type sendFunc func(c *masterConnection, mastersLeft int, group recipientGroup) (unreached []string, err error)

// sendWithFailover sends a Salt job to machines, and tries one master after another until each machine is reached. It
// returns the machines that were never reached, and all errors.
//
// The split function divides one master's machines into groups. The send function is called for all groups
// concurrently.
func (m *Masters) sendWithFailover(
	ctx context.Context, conns []*masterConnection, machines []string,
	split func(machines []string) []recipientGroup, send sendFunc,
) (unreached []string, errs []error) {
	unreached = machines
	preferred := m.preferredMasterLookup(conns)
	var mu sync.Mutex // guards unreached and errs

	for attempt := range len(conns) {
		if len(unreached) == 0 || ctx.Err() != nil {
			break
		}
		machinesByConn := groupMachinesByConnection(preferred, conns, attempt, unreached)
		mastersLeft := len(conns) - attempt

		// The machines that this attempt misses are the input of the next attempt.
		unreached = nil
		var wg sync.WaitGroup
		for c, connMachines := range machinesByConn {
			for _, group := range split(connMachines) {
				wg.Go(func() {
					missed, err := send(c, mastersLeft, group)
					mu.Lock()
					defer mu.Unlock()
					unreached = append(unreached, missed...)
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

// preferredMasterLookup returns a function that looks up which Salt master a machine listens to. The function returns
// the master's name, or "" if the master is unknown or failing.
func (m *Masters) preferredMasterLookup(conns []*masterConnection) func(machine string) string {
	working := make(map[string]bool, len(conns))
	for _, c := range conns {
		working[c.getMaster().Name()] = c.isWorking()
	}
	return func(machine string) string {
		if preferred := m.history.preferredMaster(machine); working[preferred] {
			return preferred
		}
		return ""
	}
}

// groupMachinesByConnection chooses a Salt master connection for each machine, and groups the machines by that
// connection. The choice depends on the attempt number, which starts at 0.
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

// connectionForAttempt returns the connection to use in the given attempt, counted from 0. The preferred master is
// tried first, if there is one. The other masters follow in the order of conns. For example, if conns is A, B, C, D and
// C is preferred, the attempts use C, A, B, D.
func connectionForAttempt(conns []*masterConnection, preferredMaster string, attempt int) *masterConnection {
	preferredIndex := slices.IndexFunc(conns, func(c *masterConnection) bool {
		return c.getMaster().Name() == preferredMaster
	})
	switch {
	case preferredIndex < 0:
		return conns[attempt]
	case attempt == 0:
		return conns[preferredIndex]
	case attempt <= preferredIndex:
		return conns[attempt-1] // the masters before the preferred one are tried one attempt later
	default:
		return conns[attempt]
	}
}

// sendThroughAllMasters is like sendWithFailover, but uses all working masters at once. A minion that listens to
// several of them runs the Salt job only once.
func (m *Masters) sendThroughAllMasters(
	ctx context.Context, conns []*masterConnection, machines []string,
	split func(machines []string) []recipientGroup, send sendFunc,
) (unreached []string, errs []error) {
	unreached = machines
	var failing []*masterConnection
	var mu sync.Mutex // guards unreached and errs
	var wg sync.WaitGroup
	for _, c := range conns {
		if !c.isWorking() {
			failing = append(failing, c)
			continue
		}
		wg.Go(func() {
			missed, masterErrs := m.sendWithFailover(ctx, []*masterConnection{c}, machines, split, send)
			mu.Lock()
			defer mu.Unlock()
			unreached = machinesAmong(unreached, missed)
			errs = append(errs, masterErrs...)
		})
	}
	wg.Wait()

	unreached, moreErrs := m.sendWithFailover(ctx, failing, unreached, split, send)
	return unreached, append(errs, moreErrs...)
}

// locateInterval is how often the node looks for machines whose master is in doubt.
const locateInterval = time.Second

// runLocateLoop pings the machines in m.unlocated until ctx is done, so that their next launch needs no repeat.
func (m *Masters) runLocateLoop(ctx context.Context) {
	for sleep.For(ctx, locateInterval) {
		var machines []string
		for machine := range m.unlocated.Range {
			m.unlocated.Delete(machine)
			machines = append(machines, machine.(string))
		}
		_, _ = m.locate(ctx, machines, pingOptions{})
	}
}
