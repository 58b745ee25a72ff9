package fsm

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"testing"
)

// checkRefusalChangedNothing compares the states before and after the refused command c.
func checkRefusalChangedNothing(t testingT, before, after *state, c Command) {
	t.Helper()
	// Even a refused command activates the rules that it belongs to.
	want := new(*before).immutableCopy()
	want.gen = after.gen + 1
	want.Index = after.Index
	want.raiseHighestCommandCode(after.HighestCode)

	switch c.(type) {
	case *RunCommand:
		return // it stores its job and definition before it checks the limits
	case *Restore, *RestorePart: // they may discard the upload in progress
		want.restoreDraft = after.restoreDraft
	}
	if !bytes.Equal(stateBytes(t, want), stateBytes(t, after)) {
		t.Fatalf("%T %+v was refused, but changed the state", c, c)
	}
}

// derivedFields returns the contents of those fields of s that apply updates, and that other code rebuilds from a
// snapshot. The state's hash doesn't cover them.
func derivedFields(s *state) map[string]any {
	return map[string]any{
		"limits":          s.limits,
		"activeLimits":    s.activeLimits,
		"dependents":      s.dependents,
		"unfinished":      s.unfinished.Keys(),
		"lostHolderRuns":  s.lostHolderRuns.Keys(),
		"reconnectedRuns": s.reconnectedRuns.Keys(),
		"activeRuns":      s.activeRuns.Items(),
		"assumedRuns":     s.assumedRuns.Items(),
		"retriesByTime":   s.retriesByTime.Items(),
		"retriesByJob":    s.retriesByJob.Items(),
		"openFailures":    s.openFailures.Items(),
		"unreportedJobs":  s.unreportedJobs.Keys(),
		"awaited":         s.awaited.Items(),
		"overfullJobs":    s.overfullJobs.Keys(),
		"removedJobs":     s.removedJobs.Keys(),
		"startKeysByTime": s.startKeysByTime.Items(),
		"targetCount":     s.targetCount,
		"emptyRuns":       s.emptyRuns,
		"namedMachines":   s.namedMachines,
		"outputBytes":     s.outputBytes,
		"usage":           []any{treeContents(s.usage.inUse), s.usage.queues.Items()},
		"windows":         windowIndexes(&s.windows),
		"planned": []any{
			s.planned.pending.Items(), s.planned.ended.Items(), s.planned.machines, treeContents(s.planned.byGroup),
		},
	}
}

// uncomparedFields lists the other fields of state.
var uncomparedFields = []string{
	// Each node has its own.
	"gen",
	// Snapshots hold these as they are.
	"clusterMetadata", "revision", "settingsJSON", "configDraft", "startKeys", "restoreDraft", "lastRestore", "nodes",
	"tokens",
	// These have indexes that depend on the node's pace, so checkConsistent recomputes them.
	"definitions", "jobs", "runs",
}

func treeContents[V any](tree orderedMap[string, V]) []any { return []any{tree.Keys(), tree.Values()} }

func windowIndexes(set *windowSet) (contents []any) {
	for _, scope := range set.byScope.Items() {
		for _, window := range scope.windows {
			contents = append(contents, scope.scope, scope.name, *window)
		}
	}
	for _, window := range set.patterns {
		contents = append(contents, *window)
	}
	return append(contents, set.lastOffMillis)
}

// checkEqualsReloadedState checks that a node which restarted now would have the same indexes as s.
func checkEqualsReloadedState(t testingT, s *state) {
	t.Helper()
	loader := newSnapshotLoader(noPacking)
	reader := newRecordReader(stateBytes(t, s))
	for kind, body := reader.readRecord(); reader.err == nil; kind, body = reader.readRecord() {
		if err := loader.loadRecord(kind, body); err != nil {
			t.Fatalf("reload the state: %v", err)
		}
	}
	if err := loader.finish(); err != nil {
		t.Fatalf("reload the state: %v", err)
	}

	reloaded := derivedFields(loader.s)
	for name, running := range derivedFields(s) {
		// Printing hides the difference between nil and empty.
		if !reflect.DeepEqual(running, reloaded[name]) && fmt.Sprint(running) != fmt.Sprint(reloaded[name]) {
			t.Fatalf("%s = %+v, but %+v after a restart", name, running, reloaded[name])
		}
	}
}

func TestEveryFieldOfStateIsComparedOrListed(t *testing.T) {
	compared := derivedFields(newState(noPacking))

	for field := range reflect.TypeFor[state]().Fields() {
		if _, isCompared := compared[field.Name]; isCompared == slices.Contains(uncomparedFields, field.Name) {
			t.Errorf("state.%s must be in either derivedFields or uncomparedFields", field.Name)
		}
	}
}
