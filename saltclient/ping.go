package saltclient

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// A ping finds out which machines are up. A minion may listen to only one of several masters, so a ping has two stages.
// First, each machine is pinged through one master: the one that is known to reach it, or else the first that works.
// Machines that stay silent are then pinged through all masters.

const (
	// pingFallbackDelay is the wait before an unanswered ping is repeated through all masters. The first attempt uses
	// only one master per machine.
	pingFallbackDelay       = 2 * time.Second
	urgentPingFallbackDelay = 500 * time.Millisecond
	// recentReplyAge is how long Salt counts as busy with a ping after each reply.
	recentReplyAge = time.Second
	// maxSmallPingSize is the number of machines above which Salt also counts as busy before the first reply.
	maxSmallPingSize = 16
	// pingTimeout is the total time that a run waits for its machines to reply to a ping, unless Options.PingTimeout is
	// longer. It starts after the masters have said which machines match the job's target.
	pingTimeout = 15 * time.Second
	// pingIdleDivisor keeps a machine that is down from delaying a run by the whole timeout. Once one machine has
	// replied, the run waits only this fraction of the timeout for each further reply.
	pingIdleDivisor = 3
	pingIdleTimeout = pingTimeout / pingIdleDivisor
)

// needAllMachines is the value of a job's NumberOfTargets if the job runs on all matching machines.
const needAllMachines = 0

// PingMachines pings machines, and calls answered for each one as it replies. It returns when all machines have
// replied, or at ctx's deadline. An error means that no master completed the ping.
func (m *Masters) PingMachines(ctx context.Context, machines []string, answered func(machine string)) error {
	up, err := m.ping(ctx, machines, pingOptions{onReply: answered})
	if err == nil {
		m.history.recordMissedPings(machines, up)
	}
	return err
}

// RefreshRoutes finds out which master each machine listens to, if there are several. Call it before [Masters.Execute].
func (m *Masters) RefreshRoutes(ctx context.Context, machines []string) {
	if len(m.allConnections()) < 2 {
		return
	}
	if up, err := m.locate(ctx, machines, pingOptions{isUrgent: true}); err == nil {
		m.history.recordMissedPings(machines, up)
	}
}

// locate returns the machines that answer. The others keep their last master.
func (m *Masters) locate(ctx context.Context, machines []string, opts pingOptions) ([]string, error) {
	if len(machines) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, m.pingTimeout())
	defer cancel()
	opts.idleTimeout = m.pingTimeout() / pingIdleDivisor
	return m.ping(ctx, machines, opts)
}

func (m *Masters) pingTimeout() time.Duration {
	if m.opts.PingTimeout == nil {
		return pingTimeout
	}
	return max(pingTimeout, m.opts.PingTimeout())
}

// findUpMachines pings the given machines, and returns the set of those that are considered up.
//
// The target argument is the job's target expression, and found holds the facts about its machines. neededCount is
// how many machines the job needs, or needAllMachines.
func (m *Masters) findUpMachines(
	ctx context.Context, machines []string, target TargetExpression, found jobMachines, neededCount int,
) (map[string]bool, error) {
	timeout := m.pingTimeout()
	needsAll := neededCount == needAllMachines
	opts := pingOptions{filter: m.pingFilter(target), idleTimeout: timeout / pingIdleDivisor}
	if needsAll && target.dependsOnMinionData() {
		// A machine whose own data does not match must not count as down. It reports the mismatch at launch.
		opts.filter = TargetExpression{}
	}

	start := time.Now()
	pingCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	answered, err := m.ping(pingCtx, machines, opts)
	if err != nil {
		return nil, err
	}

	// If the caller's deadline cut the ping short, fail. A machine that had no time to reply must not count as down.
	deadline, hasDeadline := ctx.Deadline()
	if hasDeadline && time.Until(deadline) <= 0 {
		return nil, fmt.Errorf("ping minions: %w", context.DeadlineExceeded)
	}
	if needsAll {
		m.history.recordMissedPings(machines, answered)
	}
	if len(answered) < neededCount {
		unconfirmed := machinesExcept(machines, answered)
		for _, id := range unconfirmed {
			// Without a cached match it may have had no ping, except the short one for newcomers.
			if f := found.facts[id]; f.id == unknown && f.cache != yes {
				m.history.forgetMissedPing(id)
			}
		}
		matching, declining := m.askUnconfirmed(ctx, target, unconfirmed, shortageWait)
		answered = append(answered, matching...)
		m.disputes.suspect(target, declining) // they aren't down
	}
	up := sets.Of(answered)
	hasWorkingMaster := found.keys.minionsOnWorkingMasters()

	// A busy minion replies late, but a recent wrapper connection for another launch also proves that it is up.
	mustConfirm := opts.filter.dependsOnMinionData()
	for _, id := range machines {
		if !mustConfirm && m.history.wrapperSeenSince(id, start.Add(-pingIdleTimeout)) {
			up[id] = true
		}
	}

	// A machine can't be pinged if all its masters are failing. Count such machines as up while the job needs more
	// machines. The run then waits for a master to recover.
	for _, id := range machines {
		needsMore := needsAll || len(up) < neededCount
		if needsMore && !hasWorkingMaster[id] {
			up[id] = true
		}
	}
	return up, nil
}

// pingOptions holds the optional settings of a ping.
type pingOptions struct {
	// filter is an expression that a machine must match in order to reply. It is ignored if its Type is empty.
	filter TargetExpression
	// idleTimeout ends the ping if this much time passes after a reply without another one. Zero means no limit.
	idleTimeout time.Duration
	// isUrgent shortens the wait before silent machines are pinged through all masters.
	isUrgent bool
	// onReply is called once for each machine that replies. It may be nil.
	onReply func(machine string)
}

// ping pings machines, and returns those that reply. An error means that no master completed the ping.
func (m *Masters) ping(ctx context.Context, machines []string, opts pingOptions) ([]string, error) {
	conns := m.connectionsHealthyFirst()
	if len(conns) == 0 {
		return nil, errNoMaster
	}
	// The collector cancels ctx once all machines have replied, or the idle timeout has passed.
	ctx, cancel := context.WithCancel(ctx)
	collector := &pingCollector{
		pingOptions: opts,
		total:       len(machines),
		cancel:      cancel,
		history:     &m.history,
		up:          make(map[string]bool, len(machines)),
	}

	// Ping each machine through the one master that is most likely to reach it.
	const firstAttempt = 0
	var wg sync.WaitGroup
	for c, group := range groupMachinesByConnection(m.preferredMasterLookup(conns), conns, firstAttempt, machines) {
		wg.Go(func() { collector.pingViaMaster(ctx, c, group) })
	}

	// After a delay, ping the machines that have not replied again, this time through every master.
	if len(conns) > 1 {
		delay := pingFallbackDelay
		if opts.isUrgent {
			delay = urgentPingFallbackDelay
		}
		wg.Go(func() {
			deadline, _ := ctx.Deadline()
			halfTime := time.Now().Add(time.Until(deadline) / 2)
			sleep.For(ctx, delay)
			// A repeat would slow a busy Salt further.
			for ctx.Err() == nil && !opts.isUrgent && time.Until(halfTime) > 0 && collector.isSaltBusy() {
				sleep.For(ctx, min(recentReplyAge, time.Until(halfTime)))
			}
			if ctx.Err() != nil {
				return
			}
			unanswered := collector.unanswered(machines)
			collector.resetIdleTimer() // machines that are only reached now get as much time as the others had
			for _, c := range conns {
				wg.Go(func() { collector.pingViaMaster(ctx, c, unanswered) })
			}
		})
	}

	wg.Wait()
	cancel()
	return collector.respondingMachines(machines)
}
