package rig

import (
	"slices"
	"testing"
	"time"
)

// evidenceWithLostOutput returns valid evidence for a cluster in which ten bytes of the output of run a_10 were deleted
// from all nodes.
func evidenceWithLostOutput() Evidence {
	e := validEvidence()
	key := TargetKey{"a_10", "m1"}
	complete := ExpectedOutput("a_10", "m1", 20)
	e.history.RecordLostOutput(slices.Concat([]byte("head"), complete[5:15], []byte("head of another")))
	e.history.lostFiles[0].deletedAt = *atSecond(26)
	e.deletedBytes = map[TargetKey]int{key: e.countDeletedBytes(&e.runs[0], key, 20)}
	e.gapBytes = map[TargetKey]int{key: 10}
	e.output[key] = slices.Concat(complete[:5], complete[15:])
	return e
}

func TestCheckAcceptsGapsFromDeletedOutput(t *testing.T) {
	e := evidenceWithLostOutput()
	e.jobs[0].OutputBytes = 20
	if n := e.deletedBytes[TargetKey{"a_10", "m1"}]; n != 10 {
		t.Fatalf("deleted bytes = %d, want 10", n)
	}
	e.output[TargetKey{"a_10", "m1"}] = ExpectedOutput("a_10", "m1", 20)[:10]
	e.history.lostFiles = nil
	e.history.RecordLostOutput(ExpectedOutput("a_10", "m1", 20)[10:])
	if violations := Check(e); len(violations) > 0 {
		t.Errorf("violations = %v, want none", violations)
	}
	laterRun := Run{Claimed: atSecond(27)}
	e.history.lostFiles[0].deletedAt = *atSecond(26)
	if n := e.countDeletedBytes(&laterRun, TargetKey{"a_10", "m1"}, 20); n != 0 {
		t.Errorf("deleted bytes of a run claimed after the deletion = %d, want 0", n)
	}
}

// Output may be missing only if the test deleted it and the API reports the gap.
func TestCheckReportsUnexplainedGaps(t *testing.T) {
	key := TargetKey{"a_10", "m1"}
	tests := []struct {
		name    string
		corrupt func(e *Evidence)
	}{
		{"lacking and nothing said", func(e *Evidence) { e.gapBytes = nil }},
		{"more than was taken", func(e *Evidence) { e.output[key], e.gapBytes[key] = e.output[key][:9], 11 }},
		{"too little said", func(e *Evidence) { e.gapBytes[key] = 9 }},
		{"too much said", func(e *Evidence) { e.gapBytes[key] = 11 }},
		{"lacking in one that nobody touched", func(e *Evidence) { e.deletedBytes = nil }},
		{"a wrong byte", func(e *Evidence) { e.output[key][9] ^= 1 }},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			e := evidenceWithLostOutput()
			tt.corrupt(&e)
			violations := Check(e)
			if !slices.ContainsFunc(violations, func(v Violation) bool { return v.Promise == "G3" }) {
				t.Errorf("violations = %v, want one of G3", violations)
			}
		})
	}
}

// evidenceWithRemoval returns valid evidence for a member that was removed at second 12, forgotten at 13 and replaced
// at 16.
func evidenceWithRemoval() Evidence {
	e := validEvidence()
	e.history.removals = []*removal{
		{name: "n2", sentAt: *atSecond(12), forgottenAt: *atSecond(13), replacedAt: *atSecond(16)},
	}
	newEvents := func() []event {
		return []event{
			{Time: *atSecond(1), Actor: "n1", Text: "v1"}, {Time: *atSecond(1), Actor: "n2", Text: "v1"},
			{Time: *atSecond(13), Actor: "n2", Text: nodeForgottenText}, {Time: *atSecond(17), Actor: "n2", Text: "v1"},
		}
	}
	e.nodeEvents = map[string][]event{"n1": newEvents(), "n2": newEvents()}
	return e
}

func TestCheckAcceptsValidRemoval(t *testing.T) {
	if violations := Check(evidenceWithRemoval()); len(violations) > 0 {
		t.Errorf("violations = %v, want none", violations)
	}
}

func TestCheckReportsRemovalViolations(t *testing.T) {
	tests := []struct {
		name    string
		corrupt func(e *Evidence)
	}{
		{"never forgotten", func(e *Evidence) { e.nodeEvents["n2"] = slices.Delete(e.nodeEvents["n2"], 2, 3) }},
		{"forgotten twice", func(e *Evidence) {
			e.nodeEvents["n1"] = append(e.nodeEvents["n1"], event{
				Time: *atSecond(14), Actor: "n2", Text: nodeForgottenText,
			})
		}},
		{"a member is forgotten", func(e *Evidence) {
			e.nodeEvents["n1"] = append(e.nodeEvents["n1"], event{
				Time: *atSecond(14), Actor: "n3", Text: nodeForgottenText,
			})
		}},
		{"it comes back", func(e *Evidence) { e.nodeEvents["n1"][3].Time = atSecond(14).Add(time.Millisecond) }},
		{"it comes back for good", func(e *Evidence) { e.history.removals[0].replacedAt = time.Time{} }},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			e := evidenceWithRemoval()
			tt.corrupt(&e)
			violations := Check(e)
			if !slices.ContainsFunc(violations, func(v Violation) bool { return v.Promise == "members" }) {
				t.Errorf("violations = %v, want a members violation", violations)
			}
		})
	}
}
