package saltclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// QueryMinions polls the masters for results at an interval that doubles from the minimum to the maximum. It backs off
// because every poll through salt-api starts a process on the master.
const (
	minReturnPollInterval = 250 * time.Millisecond
	maxReturnPollInterval = 2 * time.Second
)

// maxMinionReplyBytes limits the output that QueryMinions fetches from each machine. For comparison, the output of
// "sp_wrapper check" is about 16 KiB with 64 gateways.
const maxMinionReplyBytes = 64 << 10

// MinionMatch is a machine that matches a target expression.
type MinionMatch struct {
	Machine string
	// Masters lists the masters that match the machine and have accepted its key, sorted by name. It is empty if no
	// master has accepted the key.
	Masters []string
}

// MatchMinions returns the machines that an expression matches, sorted by name, each with the masters that know it. It
// contacts no minion. The errors of individual masters are returned in masterErrs. The call as a whole fails only if no
// master responded or ctx is done.
func (m *Masters) MatchMinions(
	ctx context.Context, e TargetExpression,
) (matches []MinionMatch, masterErrs []error, err error) {
	conns := m.connectionsHealthyFirst()
	if len(conns) == 0 {
		return nil, nil, errNoMaster
	}
	replies, failures, err := resolveOnMasters(ctx, conns, slowMasterMatchWait, e, (*masterConnection).resolveTarget)
	switch {
	case err != nil:
		return nil, nil, err
	case len(replies) == 0:
		return nil, nil, joinReplyErrors(failures)
	}
	for _, failure := range failures {
		masterErrs = append(masterErrs, failure.err)
	}
	mastersByMachine := map[string][]string{}
	for _, reply := range replies {
		for _, id := range reply.value.Missing {
			if _, listed := mastersByMachine[id]; !listed {
				mastersByMachine[id] = nil
			}
		}
		for _, id := range reply.value.Minions {
			mastersByMachine[id] = append(mastersByMachine[id], reply.conn.getMaster().Name())
		}
	}
	for _, id := range slices.Sorted(maps.Keys(mastersByMachine)) {
		matches = append(matches, MinionMatch{Machine: id, Masters: sortUnique(mastersByMachine[id])})
	}
	return matches, masterErrs, nil
}

// DiagnoseMasters checks the health of every master and returns their states. It also tries the queries that launches
// need, because a healthy master may still deny them. If checkKeys is true, it tries to read a minion key too, because
// verifying a wrapper's identity requires that.
func (m *Masters) DiagnoseMasters(ctx context.Context, checkKeys bool) []MasterState {
	m.checkHealth(ctx)
	states := m.States()
	checkPermissions := func(ctx context.Context, master Master) (struct{}, error) {
		_, err := master.Resolve(ctx, noMinionTarget)
		if err == nil {
			_, err = master.Returns(ctx, saltpeter.LaunchIDAt(time.Now()), noMinionTarget.Text, 1)
		}
		if err == nil && checkKeys {
			_, err = readKeys(ctx, master, []string{"saltpeter-nobody"}) // a missing key is not an error
		}
		return struct{}{}, err
	}
	for _, reply := range queryAllMasters(ctx, m.allConnections(), masterCallTimeout, checkPermissions) {
		i := slices.IndexFunc(states, func(s MasterState) bool { return s.Name == reply.conn.getMaster().Name() })
		if reply.err != nil && i >= 0 && states[i].Err == nil {
			states[i].Failing = reply.err.Error()
			states[i].Err = reply.err
		}
	}
	return states
}

// AcceptedKeys returns the accepted keys of machines, indexed by machine and then by master name. masterErrs holds the
// errors of the masters that failed. A missing key is not an error.
func (m *Masters) AcceptedKeys(
	ctx context.Context, machines []string,
) (keys map[string]map[string][]byte, masterErrs []error) {
	keys = make(map[string]map[string][]byte, len(machines))
	read := func(ctx context.Context, master Master) (map[string][]byte, error) {
		return readKeys(ctx, master, machines)
	}
	for _, reply := range queryAllMasters(ctx, m.connectionsHealthyFirst(), slowMasterMatchWait, read) {
		for machine, key := range reply.value {
			if keys[machine] == nil {
				keys[machine] = make(map[string][]byte)
			}
			keys[machine][reply.conn.getMaster().Name()] = key
		}
		if reply.err != nil {
			masterErrs = append(masterErrs, reply.err)
		}
	}
	return keys, masterErrs
}

// Refused returns an error result for each of the given machines that failed to start the launch's wrapper. It covers
// only the failures that have reached a master so far. It implements scheduler.LaunchErrorSource.
func (m *Masters) Refused(
	ctx context.Context, launch saltpeter.LaunchID, machines []string,
) (failures []saltpeter.WrapperlessResult) {
	reported := make(map[string]bool)
	addFailure := func(r *Return) {
		if r == nil || reported[r.Minion] {
			return
		}
		if r.Code == 0 && r.Refused == "" {
			return
		}
		reported[r.Minion] = true
		failures = append(failures, saltpeter.WrapperlessResult{
			Machine:   r.Minion,
			Declined:  true,
			Unmatched: r.isTargetMismatch(),
			Text:      r.Minion + " started no wrapper: " + r.errorText(),
		})
	}
	forEachReturn := func(id saltpeter.LaunchID, outputLimit int, visit func(r *Return)) {
		fetch := func(ctx context.Context, master Master) ([]Return, error) {
			return master.Returns(ctx, id, machines, outputLimit)
		}
		for _, reply := range queryAllMasters(ctx, m.connectionsHealthyFirst(), slowMasterMatchWait, fetch) {
			for i := range reply.value {
				visit(&reply.value[i])
			}
		}
	}
	_, bundleIDs := m.history.mastersAndBundleIDs(launch)
	for _, id := range bundleIDs {
		forEachReturn(id, maxBundleOutputBytes, func(r *Return) { addFailure(r.extractLaunchFailure(launch)) })
	}
	if len(failures) == 0 { // the launch may also have been published on its own
		forEachReturn(launch, maxErrorTextBytes, addFailure)
	}
	return failures
}

// errorText returns the minion's error message as one line. If the message suggests a command such as "salt MINION
// ...", the placeholder MINION is replaced with the minion's ID.
func (r *Return) errorText() string {
	if r.IsWindowsShellMissing() {
		return windowsHint
	}
	text := summarizeError(cmp.Or(r.Refused, r.Stderr+r.Stdout, fmt.Sprintf("exit code %d", r.Code)))
	return strings.ReplaceAll(text, "salt MINION ", "salt "+shellQuote(r.Minion)+" ")
}

// forEachConnection calls f for all connections concurrently, and waits for the calls to return.
func (m *Masters) forEachConnection(f func(*masterConnection)) {
	var wg sync.WaitGroup
	for _, c := range m.allConnections() {
		wg.Go(func() { f(c) })
	}
	wg.Wait()
}

// Reply is a machine's result from Masters.QueryMinions, with the time that it took to arrive.
type Reply struct {
	Return
	After time.Duration // time from the request until a poll found the return
}

// QueryMinions publishes the Salt job p to the given machines, and returns their replies by machine once all have
// replied or ctx is done. An error means that p could not be published to some of the machines.
//
// It publishes through every master, because machines may listen to different ones. That is safe because a minion runs
// a duplicate job only once.
func (m *Masters) QueryMinions(ctx context.Context, p Publication, machines []string) (map[string]Reply, error) {
	p.Output = maxMinionReplyBytes
	lists := slices.Collect(slices.Chunk(machines, maxMachinesPerListTarget))
	collector := minionReturnCollector{
		publication: p, lists: lists, published: make([]bool, len(lists)), start: time.Now(),
		pending: slices.Clone(machines), replies: make(map[string]Reply, len(machines)),
	}
	collector.ctx, collector.cancel = context.WithCancel(ctx)
	defer collector.cancel()
	m.forEachConnection(collector.publishAndPollMaster)
	if slices.Contains(collector.published, false) {
		return nil, errors.Join(append(collector.errs, errNoMasterAccepted)...)
	}
	return collector.replies, nil
}

// errNoMasterAccepted is returned by QueryMinions when no master accepted the publication for some of the machines.
var errNoMasterAccepted = errors.New("no master accepted the request")

// minionReturnCollector publishes a query through several masters and collects the returns for one call to
// QueryMinions.
type minionReturnCollector struct {
	ctx         context.Context //nolint:containedctx // scoped to one call; canceled once all machines have returned
	cancel      context.CancelFunc
	publication Publication
	lists       [][]string // the machines, split into target lists
	start       time.Time

	mu        sync.Mutex // guards the fields below
	pending   []string   // machines that have not returned yet
	replies   map[string]Reply
	published []bool // for each list, whether a master accepted it
	errs      []error
}

// publishAndPollMaster publishes the query to all machines through one master, and then polls that master for results
// until the collector's context is done.
func (rc *minionReturnCollector) publishAndPollMaster(c *masterConnection) {
	var wg sync.WaitGroup
	var accepted atomic.Bool
	// Publish concurrently, so that every list is sent even if little time is left.
	for i := range rc.lists {
		wg.Go(func() {
			if rc.publishToMachineList(c, i) {
				accepted.Store(true)
			}
		})
	}
	wg.Wait()
	if !accepted.Load() {
		return
	}
	interval := minReturnPollInterval
	for sleep.For(rc.ctx, interval) {
		interval = min(2*interval, maxReturnPollInterval)
		returns, _ := queryMaster(rc.ctx, c, masterCallTimeout, func(ctx context.Context, m Master) ([]Return, error) {
			return m.Returns(ctx, rc.publication.ID, rc.pendingMachines(), rc.publication.Output)
		})
		rc.addReturns(returns) // errors are ignored, because the next poll retries
	}
}

// publishToMachineList publishes the query to the machines in rc.lists[index] through one master. It returns true if
// the publish succeeded or its outcome is unknown.
func (rc *minionReturnCollector) publishToMachineList(c *masterConnection, index int) bool {
	p := rc.publication
	p.Target = TargetExpression{Type: "list", Text: rc.lists[index]}
	_, err := c.publish(rc.ctx, &p)
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if err != nil {
		rc.errs = append(rc.errs, err)
	}
	// A publish with an unknown outcome may have been delivered, so its returns are worth polling for.
	accepted := err == nil || errors.Is(err, ErrOutcomeUnknown)
	rc.published[index] = rc.published[index] || accepted
	return accepted
}

func (rc *minionReturnCollector) pendingMachines() []string {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return slices.Clone(rc.pending)
}

// addReturns records the machines' results, and cancels the collector's context once all machines have answered.
func (rc *minionReturnCollector) addReturns(returns []Return) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	for _, r := range returns {
		if _, known := rc.replies[r.Minion]; !known {
			rc.replies[r.Minion] = Reply{r, time.Since(rc.start)}
		}
	}
	rc.pending = slices.DeleteFunc(rc.pending, func(m string) bool { _, known := rc.replies[m]; return known })
	if len(rc.pending) == 0 {
		rc.cancel()
	}
}
