package sim

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
)

const operatorHost = "op"

// operator simulates users who call the API of any node.
type operator struct {
	w     *world
	token string // names the operator; may be empty

	mu         sync.Mutex // guards the fields below
	lastID     int
	runIDByKey map[string]string // acknowledged starts, by idempotency key
	acked      []ackedWrite

	plannedStarts []*plannedStart
}

// ackedWrite is a write that the API acknowledged. Its match function recognizes the write's log entry.
type ackedWrite struct {
	description string
	match       func(*committedEntry) bool
}

func newOperator(w *world) *operator { return &operator{w: w, runIDByKey: map[string]string{}} }

// withClient calls f with an API client that connects only to n.
func (o *operator) withClient(
	n *node, timeout time.Duration, f func(ctx context.Context, c *client.Client) error,
) error {
	host := o.w.net.Host(operatorHost)
	c, err := client.New(client.Config{
		Addrs: []client.Addr{{URL: "http://" + n.addr("8888")}},
		Token: o.token, AllowTokenOverHTTP: true,
		Dial: func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) },
	})
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(o.w.ctx, timeout)
	defer cancel()
	return f(ctx, c)
}

func (o *operator) randomNode() *node { return o.w.nodes[o.w.randIntN(len(o.w.nodes))] }

// randomRunningNode returns a random node that has a process. It loops forever if all nodes are down.
func (o *operator) randomRunningNode() *node {
	for {
		if n := o.randomNode(); n.proc.Load() != nil {
			return n
		}
	}
}

func (o *operator) nextID() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lastID++
	return o.lastID
}

// perform carries out the operator action that ev describes.
func (o *operator) perform(ev event) {
	switch ev.kind {
	case "start":
		o.startJob(ev)
	case "plan":
		o.planAndMaybeCancel(ev)
	case "kill-run":
		o.killRun(ev)
	case "maintenance":
		o.runMaintenance(ev)
	case "pause-job":
		o.pauseAndResumeJob(ev)
	}
}

const requestTimeout = 20 * time.Second

func (o *operator) pickJobName(ev event) string {
	return o.w.plan.jobs[ev.choice1%uint64(len(o.w.plan.jobs))].name
}

func (o *operator) startJob(ev event) { o.startJobVia(ev, o.randomNode) }

// startJobVia starts a manual run of the job that ev selects. It sends each request to the node that pickNode returns.
func (o *operator) startJobVia(ev event, pickNode func() *node) {
	key := fmt.Sprintf("key-%d", o.nextID())
	job := o.pickJobName(ev)
	var subset []string
	if ev.choice2%5 == 0 {
		subset = o.w.plan.machines[:1]
	}
	// Repeating the request must return the same run.
	for attempt := range 1 + int(ev.choice2%2) {
		n := pickNode()
		o.w.history.recordFault("start", "%s with %s on %s", job, key, n.name)
		var run api.Run
		err := o.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
			resp, err := c.Start(ctx, client.Start{Job: job, IdempotencyKey: key, Machines: subset})
			run = resp.Value
			return err
		})
		if err != nil {
			o.w.history.logf("start %s: %v", key, err)
			continue
		}
		o.mu.Lock()
		if previousID, ok := o.runIDByKey[key]; ok && previousID != run.ID {
			o.w.history.failf("G6", "%s gave run %s and then %s", key, previousID, run.ID)
		}
		o.runIDByKey[key] = run.ID
		o.mu.Unlock()
		o.w.history.logf("start %s on %s gave %s", key, n.name, run.ID)
		o.recordAckedWrite(fmt.Sprintf("start %s", key), matchStart(key))
		if attempt == 0 {
			o.checkRunVisible(run.ID)
		}
	}
}

// checkRunVisible checks that a random node knows a run whose start was acknowledged.
func (o *operator) checkRunVisible(id string) {
	n := o.randomNode()
	err := o.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
		_, err := c.Run(ctx, id)
		return err
	})
	if err != nil && isNotFound(err) {
		o.w.history.failf("G6", "run %s was acknowledged, and %s does not know it: %v", id, n.name, err)
	}
}

func (o *operator) killRun(ev event) {
	var running []api.Run
	n := o.randomNode()
	err := o.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
		list, err := c.Runs(ctx, url.Values{"state": {"running"}}, 20)
		running = list.Items
		return err
	})
	if err != nil || len(running) == 0 {
		return
	}
	run := running[ev.choice1%uint64(len(running))]
	var machines []string
	if ev.choice2%3 == 0 {
		machines = []string{o.w.plan.machines[ev.choice2/3%uint64(len(o.w.plan.machines))]}
	}
	o.w.history.recordFault("kill-run", "%s %v on %s", run.ID, machines, n.name)
	err = o.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
		_, err := c.Kill(ctx, run.ID, machines)
		return err
	})
	o.w.history.logf("kill %s: %v", run.ID, err)
	if err == nil {
		o.recordAckedWrite("kill "+run.ID, matchKill(run.Num))
	}
}

var releaseHint = regexp.MustCompile(`release it: spctl kill (\S+) -m ([\w.-]+)`)

// releaseLostHolders follows the advice of each run that waits for the slot of a lost machine. A wrapper that has died
// never reports, so its slot would stay taken until the timeout.
func (o *operator) releaseLostHolders() {
	_ = o.withClient(o.randomNode(), requestTimeout, func(ctx context.Context, c *client.Client) error {
		running, err := c.Runs(ctx, url.Values{"state": {"running"}}, 100)
		for i := range running.Items {
			detail, _ := c.RunDetail(ctx, running.Items[i].ID)
			for _, hint := range releaseHint.FindAllStringSubmatch(detail.Value.WaitsFor, -1) {
				_, err := c.Kill(ctx, hint[1], hint[2:])
				o.w.history.countEvent("slot-released")
				o.w.history.logf("kill %s on %s to release its slot: %v", hint[1], hint[2], err)
			}
		}
		return err
	})
}

func (o *operator) runMaintenance(ev event) {
	scope, name := "all", ""
	switch ev.choice1 % 4 {
	case 1:
		scope, name = "job", o.pickJobName(ev)
	case 2:
		scope, name = "machine", o.w.plan.machines[ev.choice2%uint64(len(o.w.plan.machines))]
	case 3:
		scope, name = "group", "jobs"
	}
	span := client.WindowOptions{Reason: fmt.Sprintf("window-%d", o.nextID())}
	if ev.choice2%2 == 0 {
		span.For = ev.duration
	}
	if !o.startMaintenance(scope, name, span) {
		return
	}
	o.w.sleepUnlessFaultsStop(ev.duration)
	o.endMaintenance(scope, name)
}

func (o *operator) startMaintenance(scope, name string, span client.WindowOptions) bool {
	n := o.randomNode()
	o.w.history.recordFault("maintenance", "on %s %s (%s) on %s", scope, name, span.Reason, n.name)
	err := o.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
		_, err := c.MaintenanceOn(ctx, scope, name, span)
		return err
	})
	o.w.history.logf("%s: %v", span.Reason, err)
	if err == nil {
		o.recordAckedWrite(span.Reason, matchWindow(span.Reason))
	}
	return err == nil
}

func (o *operator) endMaintenance(scope, name string) bool {
	n := o.randomNode()
	err := o.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
		_, err := c.MaintenanceOff(ctx, scope, name, false)
		return err
	})
	o.w.history.logf("maintenance off %s %s on %s: %v", scope, name, n.name, err)
	return err == nil
}

func (o *operator) pauseAndResumeJob(ev event) {
	name, reason := o.pickJobName(ev), fmt.Sprintf("window-%d", o.nextID())
	n := o.randomNode()
	o.w.history.recordFault("pause-job", "%s (%s) on %s", name, reason, n.name)
	err := o.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
		_, err := c.Pause(ctx, name, client.WindowOptions{Reason: reason})
		return err
	})
	o.w.history.logf("%s: %v", reason, err)
	if err != nil {
		return
	}
	o.recordAckedWrite(reason, matchWindow(reason))
	o.w.sleepUnlessFaultsStop(ev.duration)
	err = o.withClient(o.randomNode(), requestTimeout, func(ctx context.Context, c *client.Client) error {
		_, err := c.Resume(ctx, name, false)
		return err
	})
	o.w.history.logf("resume %s: %v", name, err)
}

// recordAckedWrite records an acknowledged write and checks that it is committed. It then starts a strong read on every
// node, which must return at least the index of the write's entry (G6).
func (o *operator) recordAckedWrite(description string, match func(*committedEntry) bool) {
	o.mu.Lock()
	o.acked = append(o.acked, ackedWrite{description, match})
	o.mu.Unlock()
	index, ok := o.w.commits.findIndex(match)
	if !ok {
		o.w.history.failf("G6", "%s was acknowledged and is not committed", description)
		return
	}
	o.w.readers.raiseMinIndex(index, description)
	for _, n := range o.w.nodes {
		o.w.wg.Go(func() { o.w.readers.checkStrongRead(n) })
	}
}
