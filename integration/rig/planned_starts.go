package rig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// plannedByMarker follows the ID of a planned start in the detail of its skip.
const plannedByMarker = " was planned by "

// plannedStart is an acknowledged request to start JobManual later.
type plannedStart struct {
	id, key  string
	at       time.Time
	canceled bool // a cancellation was acknowledged
}

// PlanAndCancelStarts plans three starts of JobManual. It keeps the first, cancels the second shortly before it is due,
// and cancels the third an hour early. It returns once none of them is pending, and checks that repeating their
// requests then returns the same IDs.
func (o *Operator) PlanAndCancelStarts(ctx context.Context) error {
	var starts []*plannedStart
	for _, delay := range []time.Duration{2 * time.Second, 2 * time.Second, time.Hour} {
		p, err := o.planStart(ctx, delay)
		if err != nil {
			return err
		}
		starts = append(starts, p)
	}
	if err := errors.Join(o.cancelStart(ctx, starts[1]), o.cancelStart(ctx, starts[2])); err != nil {
		return err
	}
	return Await(ctx, "the planned starts to be decided", func() error {
		for _, p := range starts {
			id, state, err := o.requestPlannedStart(ctx, p)
			if err != nil || id != p.id || state == "planned" {
				return errors.Join(err, fmt.Errorf("repeating the request for %s returns %s (%s)", p.id, id, state))
			}
		}
		return nil
	})
}

// planStart plans a start after at least the given delay. If the cluster is down for so long that it rejects the time
// as past, planStart tries again with a later one.
func (o *Operator) planStart(ctx context.Context, delay time.Duration) (*plannedStart, error) {
	for {
		o.keyCount++
		p := &plannedStart{
			key: fmt.Sprintf("%s-%d", o.KeyPrefix, o.keyCount),
			at:  time.Now().Add(delay + time.Second).Truncate(time.Second),
		}
		var err error
		p.id, _, err = o.requestPlannedStart(ctx, p)
		o.History.mu.Lock()
		if err == nil {
			o.History.plannedStarts = append(o.History.plannedStarts, p)
		} else if isRejection(err) {
			o.History.rejectedKeys[p.key] = true
		}
		o.History.mu.Unlock()
		if !isRejection(err) || time.Now().Before(p.at) {
			return p, err
		}
	}
}

// requestPlannedStart sends the request for p, and returns the start's ID and current state.
func (o *Operator) requestPlannedStart(ctx context.Context, p *plannedStart) (id, state string, err error) {
	body, err := o.Cluster.requestWithRetry(ctx, http.MethodPost, "/jobs/"+JobManual+"/runs",
		map[string]any{"at": p.at.UTC()}, http.Header{"Idempotency-Key": {p.key}})
	if err != nil {
		return "", "", err
	}
	var accepted struct {
		Start struct {
			ID    string `json:"id"`
			State string `json:"state"`
		} `json:"planned_start"`
	}
	err = json.Unmarshal(body, &accepted)
	return accepted.Start.ID, accepted.Start.State, err
}

// cancelStart cancels p. If p has already become a run, the request kills that run instead.
func (o *Operator) cancelStart(ctx context.Context, p *plannedStart) error {
	o.History.mu.Lock()
	o.History.killedRuns[p.id] = true
	o.History.mu.Unlock()
	body, err := o.Cluster.requestWithRetry(ctx, http.MethodPost, "/runs/"+url.PathEscape(p.id)+"/kill", nil, nil)
	if isRejection(err) && time.Now().After(p.at) {
		return nil // the start was skipped, or its run has ended
	}
	if err != nil {
		return err
	}
	var killed struct {
		StartCanceled bool `json:"start_canceled"`
	}
	err = json.Unmarshal(body, &killed)
	o.History.mu.Lock()
	defer o.History.mu.Unlock()
	p.canceled = killed.StartCanceled
	return err
}

// CountPlannedStarts returns how many planned starts have a run, and how many were canceled.
func (e *Evidence) CountPlannedStarts() (ran, canceled int) {
	for _, p := range e.history.plannedStarts {
		if slices.ContainsFunc(e.runs, func(run Run) bool { return run.Key == p.key }) {
			ran++
		}
		if p.canceled {
			canceled++
		}
	}
	return ran, canceled
}

// checkPlannedStarts checks that each acknowledged planned start has exactly one outcome: a run that is not early, a
// skip with a valid reason, or an acknowledged cancellation.
func (c *checker) checkPlannedStarts() {
	for _, p := range c.history.plannedStarts {
		runs := c.checkRunsOfPlannedStart(p)
		skips := 0
		for _, series := range c.skips[JobManual] {
			if !strings.Contains(series.Detail, " "+p.id+plannedByMarker) {
				continue
			}
			skips += series.Count
			if series.First.Before(p.at) || !c.isValidSkipReason(c.jobsByName[JobManual], p.at, series.Reason) {
				c.report("G2", p.at, "planned start %s is skipped (%s) early or without cause", p.id, series.Reason)
			}
		}
		wantOutcomes := 1
		// docs/schedules.md: "spctl jobs planned lists the planned runs, and spctl kill ID cancels one."
		if p.canceled {
			wantOutcomes = 0
		}
		if runs+skips != wantOutcomes {
			c.report("G2", p.at, "planned start %s has %d runs and %d skips; canceled: %t",
				p.id, runs, skips, p.canceled)
		}
	}
}

// checkRunsOfPlannedStart checks that p has at most one run, which has p's ID and is not early. It returns the number
// of runs.
func (c *checker) checkRunsOfPlannedStart(p *plannedStart) (count int) {
	for _, run := range c.runs {
		if run.Key != p.key {
			continue
		}
		count++
		if count > 1 || run.ID != p.id {
			c.report("G1", p.at, "planned start %s has a further run, %s", p.id, run.ID)
		}
		startedAt := *run.Claimed
		for _, target := range c.Targets[run.ID] {
			for _, execution := range c.executions[TargetKey{run.ID, target.Machine}] {
				startedAt = time.Unix(0, min(startedAt.UnixNano(), execution.Start.unixNano))
			}
		}
		if startedAt.Before(p.at) {
			c.report("G2", p.at, "run %s began %s before its planned time", run.ID, p.at.Sub(startedAt))
		}
	}
	return count
}
