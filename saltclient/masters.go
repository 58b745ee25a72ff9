package saltclient

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/singleflight"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
	"github.com/syscollective/saltpeter/internal/sys/sets"
)

const (
	// maxMachinesPerListTarget limits how many machine names one Salt publish request may list. For more machines, the
	// client sends several requests with the same job ID, or uses the job's own target expression.
	maxMachinesPerListTarget = 200
	// masterCallTimeout is how long to wait for one master before trying another. A healthy master needs at most 50 ms
	// to respond.
	masterCallTimeout = 5 * time.Second
	// slowMasterMatchWait is how long to wait for the other masters after the first one has answered a query, such as
	// which minions match a target.
	slowMasterMatchWait = 2 * time.Second
	// uncachedMasterMatchWait is how long to wait for a slow master to match a target expression, when no earlier
	// answer from that master is cached. It is longer than the usual wait, because a timeout leaves out any machines
	// that are known only to that master.
	uncachedMasterMatchWait = 4 * time.Second
	// healthCheckInterval is how often each master's health is checked.
	healthCheckInterval = 10 * time.Second
)

// Options configures [Masters]. The fields Masters, Publication and Logger are required.
type Options struct {
	// Masters returns the available masters in order of preference. They are identified by name. The function is called
	// often, so it must be fast.
	Masters func() []Master
	// Publication builds the Salt job that starts the wrappers of a launch. window is how long each wrapper has to
	// start the command. The function need not set the Salt job's Target or ID.
	Publication func(launch *model.Launch, job *model.Job, window time.Duration) (*Publication, error)
	// StandbyPublication builds the Salt job that starts standby wrappers, which connect before a job is due. The
	// wrappers connect at different times within spread. Only [Masters.StartStandby] needs it.
	StandbyPublication func(job *model.Job, spread time.Duration) (*Publication, error)
	// MayCombineLaunches reports whether concurrent launches may be combined into one Salt job. If it is nil, they may
	// not.
	MayCombineLaunches func() bool
	// NewSaltJobID returns a Salt job ID that no launch will ever use. It is needed to query minions, to combine
	// launches into one Salt job, and to start standby wrappers.
	NewSaltJobID func(machines []string) model.LaunchID
	// PingTimeout returns how long a machine may take to reply to a ping. It can only lengthen the wait before a run
	// counts a machine as down. It may be nil.
	PingTimeout func() time.Duration
	// MembersByExpression returns the machines that were part of the last run with the given targets. The second result
	// is ignored. If it is nil, a job has only the machines that the masters match.
	MembersByExpression func(TargetExpression) (members, unmatched []string)
	// LastRunMembers returns the machines of a job's own last run. If it is set, MembersByExpression is used only while
	// a master doesn't answer.
	LastRunMembers func(*model.Job) targeting.Members
	// IsLeader reports whether this node is the leader. Only the leader probes whether minions reply through each
	// master. If IsLeader is nil, Run never probes.
	IsLeader   func() bool
	Limits     Limits
	Logger     *slog.Logger
	Registerer prometheus.Registerer // may be nil; metrics are registered only while Run is running
}

// Masters launches jobs through several Salt masters: the local one, salt-api endpoints and the masters of other nodes.
// It uses the first master that works. A machine that has answered through another master is reached through that one.
//
// The Run method owns the goroutines that monitor the masters. All other methods may be called at any time.
type Masters struct {
	opts Options

	mu          sync.Mutex // guards connections and lastListed
	connections map[string]*masterConnection
	lastListed  []*masterConnection // the connections in order of preference; replaced, never modified

	history     launchRoutingHistory
	matchGroup  singleflight.Group // deduplicates concurrent matches of one expression
	memberGroup singleflight.Group // the same for findMachines
	// refusals holds, for each expression, the minions other than members that said that they don't match it.
	refusals targetMatchCache
	// expansions holds the terms of each expression with nodegroups; see MatchResult.Expanded.
	expansions targetMatchCache
	// unlocated holds the names of the machines whose master is in doubt.
	unlocated sync.Map

	disputes     disputeMemory
	lookupGroup  singleflight.Group // by expression
	searchGroup  singleflight.Group // by expression
	renewalGroup singleflight.Group // by machine
	renewalSlots chan struct{}      // enforces maxRenewals
}

// NewMasters returns a Masters. Call Run to start monitoring the masters.
func NewMasters(opts Options) *Masters {
	opts.Limits = opts.Limits.withDefaults()
	return &Masters{
		opts:         opts,
		connections:  make(map[string]*masterConnection),
		history:      newLaunchHistory(),
		renewalSlots: make(chan struct{}, maxRenewals),
	}
}

// Run monitors the health, accepted keys and minion reachability of every master until ctx is done.
func (m *Masters) Run(ctx context.Context) error {
	if registerer := m.opts.Registerer; registerer != nil {
		metrics := metricsCollector{m}
		if err := registerer.Register(metrics); err != nil {
			return fmt.Errorf("register metrics: %w", err)
		}
		defer registerer.Unregister(metrics)
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { m.watchKeys(ctx) })
	wg.Go(func() { m.runLocateLoop(ctx) })
	wg.Go(func() { m.runMinionProbeLoop(ctx) })

	ticker := time.NewTicker(healthCheckInterval)
	defer ticker.Stop()
	for {
		m.checkHealth(ctx)
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

// checkHealth runs a health check on every master, and logs those that have started or stopped failing.
func (m *Masters) checkHealth(ctx context.Context) {
	m.forEachConnection(func(c *masterConnection) {
		callCtx, cancel := context.WithTimeout(ctx, masterCallTimeout)
		defer cancel()
		health, err := c.getMaster().Health(callCtx)
		if ctx.Err() != nil {
			return // an interrupted check says nothing about the master
		}
		c.recordHealthCheck(health, err)
		if m.opts.IsLeader != nil && !m.opts.IsLeader() {
			c.lastMatches.clear() // they would be outdated when this node leads again
			c.expansions.clear()
			m.expansions.clear()
		}

		state := c.state()
		failing := state.Err != nil
		if changed := c.updateLastLoggedHealth(failing); !changed {
			return // log each change only once
		}
		if failing {
			m.opts.Logger.Warn("salt master is failing", "master", state.Name, "err", state.Err)
		} else {
			m.opts.Logger.Info("salt master works again", "master", state.Name)
		}
	})
}

// States returns the states of all masters in order of preference.
func (m *Masters) States() []MasterState {
	conns := m.allConnections()
	states := make([]MasterState, len(conns))
	for i, c := range conns {
		states[i] = c.state()
	}
	return states
}

// HasMasters reports whether at least one master is configured, whether or not it works.
func (m *Masters) HasMasters() bool { return len(m.opts.Masters()) > 0 }

// allConnections returns a connection for each current master, in order of preference. It discards the connections of
// masters that were removed.
func (m *Masters) allConnections() []*masterConnection {
	masters := m.opts.Masters()
	m.mu.Lock()
	defer m.mu.Unlock()

	current := make(map[string]*masterConnection, len(masters))
	conns := make([]*masterConnection, 0, len(masters))
	for _, master := range masters {
		name := master.Name()
		if current[name] != nil {
			continue
		}
		c := m.connections[name]
		if c == nil {
			c = newMasterConnection(m.opts.Limits)
		}
		isOnlyMaster := len(masters) == 1
		c.setMaster(master, isOnlyMaster)
		current[name] = c
		conns = append(conns, c)
	}
	m.connections = current
	m.lastListed = slices.Clone(conns)
	return conns
}

// lastListedConnections returns the last result of allConnections, which the caller must not modify. It is much cheaper
// than listing the masters again.
func (m *Masters) lastListedConnections() []*masterConnection {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lastListed
}

// connectionsHealthyFirst returns all connections in order of preference, with the failing ones last.
func (m *Masters) connectionsHealthyFirst() []*masterConnection {
	conns := m.allConnections()
	rank := func(c *masterConnection) int {
		if c.isWorking() {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(conns, func(a, b *masterConnection) int {
		return cmp.Compare(rank(a), rank(b))
	})
	return conns
}

var errNoMaster = fmt.Errorf("%w: no Salt master is known: no node runs on one, and no endpoint is given",
	ErrUnreachable)

// Resolve returns the machines that a job's target matches on any master. A non-empty subset restricts the result to
// those machines. If needUp is true, Resolve also pings the machines to find out which are up.
//
// If the target is a list of IDs, the result also includes the IDs that no master has a key for. They count as down.
// It includes the suspects too, which must not start without a ruling (see [Masters.FindSuspects]).
func (m *Masters) Resolve(
	ctx context.Context, job model.Job, subset []string, needUp bool,
) ([]model.ResolvedMachine, error) {
	found, err := m.findMachines(ctx, &job)
	machines := sortUnique(slices.Concat(found.all, found.suspects))
	if err != nil && len(machines) == 0 {
		return nil, err
	}
	if !job.UseWrapper {
		m.suspectNewHolders(jobTargetExpression(&job), found)
	}

	neededCount := job.NumberOfTargets // how many machines must be up; needAllMachines if the job has no limit
	if len(subset) > 0 {
		inSubset := sets.Of(subset)
		machines = slices.DeleteFunc(machines, func(id string) bool { return !inSubset[id] })
		neededCount = needAllMachines
	}

	var up map[string]bool
	if needUp && len(machines) > 0 {
		up, err = m.findUpMachines(ctx, machines, jobTargetExpression(&job), found, neededCount)
		if err != nil {
			return nil, err
		}
		// The ping waits longest for a machine that is just being retired.
		silent := slices.DeleteFunc(slices.Clone(machines), func(id string) bool { return up[id] })
		if m.opts.MembersByExpression != nil && neededCount == needAllMachines {
			departed := m.findDeparted(ctx, jobTargetExpression(&job), silent)
			machines = slices.DeleteFunc(machines, func(id string) bool { return departed[id] != "" })
		}
	}

	resolved := make([]model.ResolvedMachine, len(machines))
	for i, id := range machines {
		resolved[i] = model.ResolvedMachine{Machine: id, Up: up[id]}
	}
	return resolved, nil
}

// sortUnique sorts ids in place and returns them without duplicates.
func sortUnique(ids []string) []string {
	slices.Sort(ids)
	return slices.Compact(ids)
}

// machinesExcept returns a copy of machines without the excluded ones.
func machinesExcept(machines, excluded []string) []string {
	if len(machines) == 0 {
		return nil
	}
	isExcluded := sets.Of(excluded)
	return slices.DeleteFunc(slices.Clone(machines), func(id string) bool { return isExcluded[id] })
}

// machinesAmong returns those of the machines that are also among the others.
func machinesAmong(machines, others []string) []string {
	return machinesExcept(machines, machinesExcept(machines, others))
}
