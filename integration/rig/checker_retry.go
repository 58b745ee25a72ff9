package rig

import (
	"slices"
	"strings"
)

// checkRetries checks that a run that failed was tried again, once and where it failed, or that it says why not.
func (c *checker) checkRetries(j *Job) {
	again := make(map[string][]*Run)
	for i := range c.runs {
		if r := &c.runs[i]; r.Job == j.Name && r.Cause == "retry" {
			again[r.Parent] = append(again[r.Parent], r)
		}
	}
	for i := range c.runs {
		r := &c.runs[i]
		if r.Job != j.Name || c.spanned[r.ID] {
			continue
		}
		if len(again[r.ID]) > 1 {
			c.report("retry", *r.Claimed, "run %s was tried again %d times", r.ID, len(again[r.ID]))
		}
		var failed []string
		for _, t := range c.Targets[r.ID] {
			if !t.Presumed && slices.Contains([]string{"failed", "timeout", "not-started", "unreachable"}, t.State) {
				failed = append(failed, t.Machine)
			}
		}
		if r.State == "failed" && r.KilledBy == "" && r.Retry.Number < j.Retries && len(failed) > 0 &&
			len(again[r.ID]) == 0 && r.Retry.Next == "" && r.Retry.Dropped == "" && r.Retry.At == nil { // a run that was taken down early may not name the next one yet
			c.report("retry", *r.Claimed, "run %s failed on %v, is not tried again and does not say why", r.ID, failed)
		}
		for _, next := range again[r.ID] {
			for _, t := range c.Targets[next.ID] {
				if !slices.Contains(failed, t.Machine) {
					c.report("retry", *next.Claimed, "run %s tries %s again, where run %s did not fail for sure", next.ID, t.Machine, r.ID)
				}
			}
		}
	}
}

// retryHadToSkip reports whether r is a retry whose machine was under maintenance, or taken by another run of the job.
// Such a machine keeps its failure, so it ends as not-started.
func (c *checker) retryHadToSkip(r *Run, t *Target) bool {
	if r.Cause != "retry" {
		return false
	}
	isNamed := func(other Run) bool {
		return other.Job == r.Job && other.ID != r.ID && slices.Contains(strings.Fields(t.Text), other.ID)
	}
	return c.machineCovered(t.Machine, r) || slices.ContainsFunc(c.runs, isNamed)
}

// checkAfter checks that each success of the job that another comes after started that one, once, or that there is a record that says why not.
func (c *checker) checkAfter(j *Job) {
	if j.After == "" {
		return
	}
	started := make(map[string]int)
	for i := range c.runs {
		if r := &c.runs[i]; r.Job == j.Name && r.Cause == "after" {
			started[r.Parent]++
		}
	}
	for _, sk := range c.skips[j.Name] {
		if _, run, ok := strings.Cut(sk.Detail, "; due after "); ok {
			started[run]++
		}
	}
	for i := range c.runs {
		r := &c.runs[i]
		if r.Job != j.After || c.spanned[r.ID] || len(r.Subset) > 0 {
			continue
		}
		if n := started[r.ID]; n > 1 || n == 0 && r.State == "ok" && !c.late(r) {
			c.report("after", *r.Claimed, "run %s is %s, and %s was started or skipped %d times for it", r.ID, r.State, j.Name, n)
		}
	}
}

// late reports whether a run may be ok only since a lost machine spoke again: the next run may have decided by then.
func (c *checker) late(r *Run) bool {
	return slices.ContainsFunc(c.Targets[r.ID], func(t Target) bool { return t.Replaced })
}
