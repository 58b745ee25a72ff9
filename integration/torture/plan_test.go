package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// The same seed must produce the same plan. In any two rounds, each kind of fault must hit the leader once and a
// follower once.
func TestPlanIsRepeatableAndCoversBothRoles(t *testing.T) {
	first := newPlan(5)
	sameSeed := newPlan(5)
	otherSeed := newPlan(6)
	differs := false
	for range 10 {
		roles := map[faultKind]int{}
		for range 2 * len(faultKinds) {
			f := first.next()
			if g := sameSeed.next(); f != g {
				t.Fatalf("the same seed produced different faults: %+v and %+v", f, g)
			}
			differs = differs || f != otherSeed.next()
			if f.onLeader {
				roles[f.kind]++
			} else {
				roles[f.kind] += 100
			}
			isTooLong := f.kind == faultShortFreeze && f.duration > 9*time.Second
			isTooShort := f.kind == faultLongFreeze && f.duration < 12*time.Second
			if isTooLong || isTooShort {
				t.Errorf("%s lasts %s, want it clearly on its side of the 10 s watchdog timeout", f.kind, f.duration)
			}
		}
		for _, kind := range faultKinds {
			if roles[kind] != 101 {
				t.Errorf("%s: role count = %d, want 101 (once in each role)", kind, roles[kind])
			}
		}
	}
	if !differs {
		t.Error("a different seed produced the same plan")
	}
}

// A violation is attributed to the fault during which it occurred. A node's log errors are expected while it has a disk
// fault.
func TestViolationAttributionAndReport(t *testing.T) {
	at := func(s int) time.Time { return time.Unix(1_700_000_000+int64(s), 0) }
	results := []*faultResult{
		{kind: faultKill, onLeader: true, node: "n1", injected: true, from: at(10), to: at(12)},
		{kind: faultDiskFull, node: "n2", injected: true, from: at(20), to: at(25)},
	}
	for _, c := range []struct {
		v    rig.Violation
		want bool
	}{
		{rig.Violation{At: at(22), Text: "n2: level=ERROR"}, true},
		{rig.Violation{At: at(22), Text: "n1: level=ERROR"}, false},
		{rig.Violation{At: at(30), Text: "n2: level=ERROR"}, false},
		{rig.Violation{At: at(11), Text: "n1: level=ERROR"}, false},
	} {
		if got := isExpectedLogError(results, c.v); got != c.want {
			t.Errorf("isExpectedLogError(%+v) = %v, want the opposite", c.v, got)
		}
	}
	attributeViolations(results, []rig.Violation{
		{Promise: "G1", At: at(5)}, {Promise: "G2", At: at(15)},
		{Promise: "G3", At: at(21)}, {Promise: "G4", At: at(40)},
	})
	if a, b := len(results[0].violations), len(results[1].violations); a != 2 || b != 2 {
		t.Errorf("attributed violations = %d and %d, want 2 and 2", a, b)
	}
	results[1].injected = false
	var table strings.Builder
	if failures := printReport(&table, options{seed: 7}, results); failures != 5 {
		t.Errorf("failures = %d, want 5: %s", failures, table.String())
	}
	if !slices.ContainsFunc(strings.Split(table.String(), "\n"), func(l string) bool {
		return strings.Contains(l, "disk full") && strings.Contains(l, "0 of 1")
	}) {
		t.Errorf("the report does not show the fault that was not injected:\n%s", table.String())
	}
}
