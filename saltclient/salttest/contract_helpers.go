package salttest

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
)

// lastID is the last ID that nextLaunchID returned.
var lastID atomic.Int64

// nextLaunchID returns a new ID that is based on the clock, and is greater than all earlier ones.
func nextLaunchID() model.LaunchID {
	for {
		last := lastID.Load()
		next := max(last+1, int64(model.LaunchIDAt(time.Now())))
		if lastID.CompareAndSwap(last, next) {
			return model.LaunchID(next)
		}
	}
}

func listExpr(ids ...string) saltclient.TargetExpression {
	return saltclient.TargetExpression{Type: "list", Text: ids}
}

func globExpr(text string) saltclient.TargetExpression {
	return saltclient.TargetExpression{Type: "glob", Text: []string{text}}
}

// globForMinion returns a glob that matches the minion id. It replaces commas with wildcards, because Salt 3008 treats
// a comma as a separator between globs.
func globForMinion(id string) saltclient.TargetExpression {
	return globExpr(strings.ReplaceAll(id, ",", "?"))
}

// allMinions returns the minions that the master has accepted, whether they are running or not, sorted.
func (s *Subject) allMinions() []string {
	out := slices.Clone(s.Up)
	if s.Down != "" {
		out = append(out, s.Down)
	}
	slices.Sort(out)
	return out
}

func (s *Subject) timeoutContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), s.Timeout)
	t.Cleanup(cancel)
	return ctx
}

// countedPublication returns a test job that targets e and counts its own executions. Call s.Executions to get the
// count for each minion.
func (s *Subject) countedPublication(id model.LaunchID, e saltclient.TargetExpression) *saltclient.Publication {
	fun, kwargs := s.CountedJob(id)
	return &saltclient.Publication{ID: id, Target: e, Function: fun, Kwargs: kwargs, OutputLimit: outputLimit}
}

// mustPublish sends a test job (see s.CountedJob) to the minions that match the given expression. The test fails unless
// the master reports exactly the wanted minions as recipients.
func (s *Subject) mustPublish(t *testing.T, id model.LaunchID, e saltclient.TargetExpression, want ...string) {
	t.Helper()
	p := s.countedPublication(id, e)
	got, err := s.Master.Publish(s.timeoutContext(t), p)
	if err != nil || !equalUnordered(got, want) {
		t.Fatalf("publish to %v: got %q, %v, want %q", e, got, err, want)
	}
}

// waitForReturns waits until the Salt job has results from all of the given minions, and from no others. It returns the
// results by minion.
func (s *Subject) waitForReturns(t *testing.T, id model.LaunchID, minions ...string) map[string]saltclient.Return {
	t.Helper()
	ctx := s.timeoutContext(t)
	for {
		// Ask about every minion, and about one that doesn't exist, to catch unexpected results.
		got, err := s.Master.Returns(ctx, id, append(s.allMinions(), "nobody"), outputLimit)
		byMinion := make(map[string]saltclient.Return)
		for _, r := range got {
			byMinion[r.Minion] = r
		}
		if err == nil && equalUnordered(slices.Collect(maps.Keys(byMinion)), minions) {
			return byMinion
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			t.Fatalf("returns of %s: got %+v, %v, want %q", id, got, err, minions)
		}
	}
}

// waitForExecutions waits until each of the given minions has run the job once, and no other minion has run it.
func (s *Subject) waitForExecutions(t *testing.T, id model.LaunchID, minions ...string) {
	t.Helper()
	want := make(map[string]int)
	for _, m := range minions {
		want[m] = 1
	}
	deadline := time.Now().Add(s.Timeout)
	for {
		got := s.Executions(t, id)
		if maps.Equal(got, want) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("executions of %s: got %v, want one by each of %q", id, got, minions)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func equalUnordered(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// waitForRecovery waits until the master passes a health check again after the named fault.
func (s *Subject) waitForRecovery(t *testing.T, faultName string) {
	t.Helper()
	deadline := time.Now().Add(4 * s.Timeout)
	for {
		_, err := s.Master.Health(s.timeoutContext(t))
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: the master did not recover: %v", faultName, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// ping returns the minions that reply within timeout.
func (s *Subject) ping(t *testing.T, timeout time.Duration, minions ...string) (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	up := make(map[string]bool)
	err := s.Master.Ping(ctx, saltclient.Ping{Minions: minions}, func(m string) { up[m] = true })
	return up, err
}
