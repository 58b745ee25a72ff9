package saltclient

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// This file runs a short Salt job on minions, such as a check of the wrapper, and waits for their replies. It is not
// known which master a minion listens to, so the job is published through all masters, and all of them are polled for
// results. That is safe, because a minion runs a job only once, however often it receives the job's ID.

const (
	// minReturnPollInterval is the wait before QueryMinions first polls a master for results. The wait doubles after
	// each slow poll, because every poll through salt-api starts a process on the master.
	minReturnPollInterval = 250 * time.Millisecond
	// maxReturnPollInterval is the longest wait between two polls of a master for results.
	maxReturnPollInterval = 2 * time.Second
)

// maxMinionReplyBytes limits the output that QueryMinions fetches from each machine. For comparison, the output of
// "sp_wrapper check" is about 16 KiB with 64 gateways.
const maxMinionReplyBytes = 64 << 10

// errNoMasterAccepted is returned by QueryMinions when no master accepted the publication for some of the machines.
var errNoMasterAccepted = errors.New("no master accepted the request")

// Reply is a machine's result from Masters.QueryMinions, with the time that it took to arrive.
type Reply struct {
	Return
	Elapsed time.Duration // time from the request until a poll found the return
}

// QueryMinions runs the Salt job p on the given machines. It returns their replies by machine, once all have replied or
// ctx is done. An error means that p could not be published to some of the machines.
func (m *Masters) QueryMinions(ctx context.Context, p Publication, machines []string) (map[string]Reply, error) {
	return m.queryEachMinion(ctx, p, machines, func(Return) {})
}

// queryEachMinion is like QueryMinions, but also calls onReply for each reply, one at a time.
func (m *Masters) queryEachMinion(
	ctx context.Context, p Publication, machines []string, onReply func(Return),
) (map[string]Reply, error) {
	collector := newMinionReturnCollector(ctx, p, machines, onReply)
	defer collector.cancel()

	m.forEachConnection(collector.publishAndPollMaster) // runs the calls concurrently, and waits for them
	if slices.Contains(collector.published, false) {
		return nil, errors.Join(append(collector.errs, errNoMasterAccepted)...)
	}
	return collector.replies, nil
}

// newMinionReturnCollector lists the machines as p's target, unless p has one. The caller must call cancel.
func newMinionReturnCollector(
	ctx context.Context, p Publication, machines []string, onReply func(Return),
) *minionReturnCollector {
	p.OutputLimit = maxMinionReplyBytes
	targets := []TargetExpression{p.Target}
	if p.Target.Type == "" {
		targets = nil
		for list := range slices.Chunk(machines, maxMachinesPerListTarget) {
			targets = append(targets, TargetExpression{Type: "list", Text: list})
		}
	}
	collector := &minionReturnCollector{
		publication: p,
		onReply:     onReply,
		targets:     targets,
		published:   make([]bool, len(targets)),
		start:       time.Now(),
		pending:     slices.Clone(machines),
		replies:     make(map[string]Reply, len(machines)),
	}
	collector.ctx, collector.cancel = context.WithCancel(ctx)
	return collector
}

// minionReturnCollector holds the state of one call to QueryMinions. One goroutine per master publishes the Salt job
// and adds the minions' results.
type minionReturnCollector struct {
	ctx         context.Context //nolint:containedctx // scoped to one call; canceled once all machines have returned
	cancel      context.CancelFunc
	publication Publication
	onReply     func(Return)
	targets     []TargetExpression // together they select the machines
	start       time.Time

	mu        sync.Mutex // guards the fields below
	pending   []string   // machines that have not returned yet
	replies   map[string]Reply
	published []bool // for each target, whether a master accepted it
	errs      []error
}

// publishAndPollMaster publishes the Salt job to all machines through one master, and then polls that master for
// results. It returns once all machines have replied or the query is canceled.
func (rc *minionReturnCollector) publishAndPollMaster(c *masterConnection) {
	var wg sync.WaitGroup
	var accepted atomic.Bool
	// Publish concurrently, so that every target is sent even if little time is left.
	for i := range rc.targets {
		wg.Go(func() {
			if rc.publishToTarget(c, i) {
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
		polledAt := time.Now()
		returns, _ := queryMaster(rc.ctx, c, masterCallTimeout, func(ctx context.Context, m Master) ([]Return, error) {
			return m.Returns(ctx, rc.publication.ID, rc.pendingMachines(), rc.publication.OutputLimit)
		})
		rc.addReturns(returns) // errors are ignored, because the next poll retries
		interval = min(2*interval, maxReturnPollInterval, minReturnPollInterval+10*time.Since(polledAt))
	}
}

// publishToTarget publishes the Salt job to rc.targets[index], through the master c. It returns true if the
// master accepted the job, or if the outcome is unknown.
func (rc *minionReturnCollector) publishToTarget(c *masterConnection, index int) (accepted bool) {
	p := rc.publication
	p.Target = rc.targets[index]
	_, err := c.publish(rc.ctx, &p)

	rc.mu.Lock()
	defer rc.mu.Unlock()
	if err != nil {
		rc.errs = append(rc.errs, err)
	}
	// A publish with an unknown outcome may have been delivered, so its returns are worth polling for.
	accepted = err == nil || errors.Is(err, ErrOutcomeUnknown)
	if accepted {
		rc.published[index] = true
	}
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
			rc.replies[r.Minion] = Reply{Return: r, Elapsed: time.Since(rc.start)}
			rc.onReply(r)
		}
	}
	rc.pending = slices.DeleteFunc(rc.pending, func(machine string) bool {
		_, replied := rc.replies[machine]
		return replied
	})
	if len(rc.pending) == 0 {
		rc.cancel()
	}
}
