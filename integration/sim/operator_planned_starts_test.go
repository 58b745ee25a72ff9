package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/fsm"
)

// plannedStart is a request to start a job later, with the responses that the operator got. The operator's mutex guards
// id and canceled.
type plannedStart struct {
	job, key string
	at       time.Time
	id       string // empty until the request is acknowledged
	canceled bool   // the API has acknowledged a cancellation
}

// newPlannedStart returns a request for the given time, which must be a whole second. It doesn't send the request.
func (o *operator) newPlannedStart(job string, at time.Time) *plannedStart {
	p := &plannedStart{job: job, key: fmt.Sprintf("planned-%d", o.nextID()), at: at}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.plannedStarts = append(o.plannedStarts, p)
	return p
}

// planAndMaybeCancel plans a start for the end of ev. It may cancel the start, either early or just when it is due, and
// it repeats the request after that time.
func (o *operator) planAndMaybeCancel(ev event) {
	p := o.newPlannedStart(o.pickJobName(ev), time.Now().Add(ev.duration).Round(time.Second))
	acknowledged := o.requestPlannedStart(p)
	if !acknowledged {
		acknowledged = o.requestPlannedStart(p)
	}
	if !acknowledged {
		return
	}
	switch ev.choice2 % 4 {
	case 0:
		o.cancelPlannedStart(p)
		o.cancelPlannedStart(p)
	case 1:
		o.w.sleep(time.Until(p.at) - o.w.randDuration(4*o.w.plan.maxNetworkDelay))
		o.cancelPlannedStart(p)
	}
	o.w.sleep(time.Until(p.at) + time.Second)
	o.requestPlannedStart(p)
}

// requestPlannedStart sends p to a random node, and reports whether it was acknowledged. Each response must have the
// same ID.
func (o *operator) requestPlannedStart(p *plannedStart) bool {
	n := o.randomNode()
	o.w.history.recordFault("plan", "%s for %s with %s on %s", p.job, o.w.history.formatTime(p.at), p.key, n.name)
	var got api.PlannedManualStart
	err := o.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
		resp, err := c.PlanStart(ctx, client.Start{Job: p.job, IdempotencyKey: p.key}, p.at)
		got = resp.Value.PlannedStart
		return err
	})
	o.w.history.logf("plan %s: %s %s %v", p.key, got.ID, got.State, err)
	if err != nil {
		return false
	}
	o.mu.Lock()
	if p.id != "" && p.id != got.ID {
		o.w.history.failf("G1", "%s gave the planned start %s and then %s", p.key, p.id, got.ID)
	}
	p.id = got.ID
	o.mu.Unlock()
	o.recordAckedWrite("plan "+p.key, matchStart(p.key))
	return true
}

// cancelPlannedStart asks a random node to cancel p, which must have been acknowledged. It reports whether the start is
// canceled. If the start has become a run, the request kills that run instead.
func (o *operator) cancelPlannedStart(p *plannedStart) bool {
	n := o.randomNode()
	o.w.history.recordFault("cancel", "%s on %s", p.id, n.name)
	var got api.Killed
	err := o.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
		resp, err := c.Kill(ctx, p.id, nil)
		got = resp.Value
		return err
	})
	o.w.history.logf("cancel %s: %+v %v", p.id, got, err)
	if isNotFound(err) {
		o.w.history.failf("G6", "%s was acknowledged, and %s does not know it: %v", p.id, n.name, err)
	}
	if err != nil || !got.StartCanceled {
		return false
	}
	o.mu.Lock()
	p.canceled = true
	o.mu.Unlock()
	o.recordAckedWrite("cancel "+p.id, matchCommand(func(c *fsm.CancelPlannedStart) bool { return c.ID == p.id }))
	return true
}
