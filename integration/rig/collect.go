package rig

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// WaitIdle waits until all runs have finished.
func (c *Cluster) WaitIdle(ctx context.Context, timeout time.Duration) error {
	return WaitFor(ctx, timeout, "everything to come to rest", func() error {
		b, err := c.requestAnyNode(ctx, http.MethodGet, "/runs?state=unfinished&limit=5", nil, nil)
		if err != nil {
			return err
		}
		var p page[Run]
		if err := json.Unmarshal(b, &p); err != nil {
			return err
		}
		if len(p.Items) > 0 {
			return fmt.Errorf("%s is %s", p.Items[0].ID, p.Items[0].State)
		}
		return nil
	})
}

// Collect reads the replicated state and the execution logs. finalWindow is the maintenance window that ended the test.
func (c *Cluster) Collect(ctx context.Context, history *History, finalWindow *MaintenanceWindow) (Evidence, error) {
	e := Evidence{
		jobs:        c.jobs,
		history:     history,
		finalWindow: finalWindow,
		Targets:     map[string][]Target{},
		skips:       map[string][]skipSeries{},
		output:      map[TargetKey][]byte{},
	}
	if c.ExecJob != nil {
		e.jobs = append(slices.Clip(e.jobs), c.ExecJob)
	}
	var err error
	if e.executions, err = ReadExecutions(c.ExecutionLogDir()); err != nil {
		return e, err
	}
	if e.runs, err = List[Run](ctx, c, "/runs"); err != nil {
		return e, err
	}
	for _, job := range c.jobs {
		if e.skips[job.Name], err = List[skipSeries](ctx, c, "/jobs/"+job.Name+"/skips"); err != nil {
			return e, err
		}
	}
	return e, errors.Join(
		c.collectTargets(ctx, &e), c.collectGaps(ctx, &e), c.collectNodeEvents(ctx, &e), c.collectRunEvents(ctx, &e),
	)
}

// CollectFinished reads the finished runs, with their targets and output, and merges them into the given evidence.
func (c *Cluster) CollectFinished(ctx context.Context, into *Evidence) error {
	current := Evidence{Targets: map[string][]Target{}, output: map[TargetKey][]byte{}}
	runs, err := List[Run](ctx, c, "/runs")
	if err != nil {
		return err
	}
	for _, run := range runs {
		if run.Ended != nil {
			current.runs = append(current.runs, run)
		}
	}
	if err := c.collectTargets(ctx, &current); err != nil {
		return err
	}
	current.Merge(into)
	*into = current
	return nil
}

// Merge copies the runs that e does not have from other, with their targets and output. If other's output was allowed
// to expire, Merge also copies the targets whose output has been deleted since.
func (e *Evidence) Merge(other *Evidence) {
	e.OutputExpiresUntil = other.OutputExpiresUntil
	known := make(map[string]bool)
	for _, run := range e.runs {
		known[run.ID] = true
	}
	for _, run := range other.runs {
		if known[run.ID] {
			if !other.OutputExpiresUntil.IsZero() {
				e.mergeExpiredOutput(other, run.ID)
			}
			continue
		}
		e.runs = append(e.runs, run)
		e.Targets[run.ID] = other.Targets[run.ID]
		for _, t := range e.Targets[run.ID] {
			k := TargetKey{run.ID, t.Machine}
			e.output[k] = other.output[k]
		}
	}
}

// mergeExpiredOutput puts back the output that a run had in the earlier evidence, where all of it has been deleted.
func (e *Evidence) mergeExpiredOutput(earlier *Evidence, run string) {
	for i, before := range earlier.Targets[run] {
		if now := &e.Targets[run][i]; now.Stored == 0 && now.LeftOut == before.LeftOut+before.Stored {
			now.Stored = before.Stored
			now.LeftOut = before.LeftOut
			key := TargetKey{run, now.Machine}
			e.output[key] = earlier.output[key]
		}
	}
}

// collectTargets reads the targets and output of all runs in e. It spreads the requests over all nodes.
func (c *Cluster) collectTargets(ctx context.Context, e *Evidence) error {
	targets := make([][]Target, len(e.runs))
	outputs := make([]map[TargetKey][]byte, len(e.runs))
	var nextNode atomic.Uint32
	read := func(path string) (body []byte, err error) {
		n := c.Nodes[int(nextNode.Add(1))%len(c.Nodes)]
		// An election may interrupt the request. No other node may answer in its place.
		waitErr := Await(ctx, "an answer from "+n.Name, func() error {
			if body, err = n.request(ctx, http.MethodGet, path, nil, nil); isRejection(err) {
				return nil
			}
			return err
		})
		return body, cmp.Or(waitErr, err)
	}
	group := new(errgroup.Group)
	group.SetLimit(8)
	for i := range e.runs {
		group.Go(func() error {
			path := "/runs/" + url.PathEscape(e.runs[i].ID) + "/machines"
			body, err := read(path)
			if err != nil {
				return err
			}
			var targetPage page[Target]
			if err := json.Unmarshal(body, &targetPage); err != nil {
				return err
			}
			targets[i] = targetPage.Items
			outputs[i] = map[TargetKey][]byte{}
			for _, target := range targetPage.Items {
				output, err := read(path + "/" + target.Machine + "/output?format=raw")
				if err != nil {
					return err
				}
				outputs[i][TargetKey{e.runs[i].ID, target.Machine}] = output
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return fmt.Errorf("read machines and outputs: %w", err)
	}
	for i := range e.runs {
		e.Targets[e.runs[i].ID] = targets[i]
		maps.Copy(e.output, outputs[i])
	}
	return nil
}
