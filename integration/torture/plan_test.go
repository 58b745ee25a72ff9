package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// A seed repeats the plan, each round has every kind, and in two rounds each kind comes to a leader and to a follower.
func TestPlan(t *testing.T) {
	one, same, other := newPlan(5), newPlan(5), newPlan(6)
	differs := false
	for range 10 {
		roles := map[kind]int{}
		for range 2 * len(kinds) {
			f := one.next()
			if g := same.next(); f != g {
				t.Fatalf("one seed gives %+v and %+v", f, g)
			}
			differs = differs || f != other.next()
			if f.leader {
				roles[f.kind]++
			} else {
				roles[f.kind] += 100
			}
			if f.kind == frozen && f.length > 9*time.Second || f.kind == frozenLong && f.length < 12*time.Second {
				t.Errorf("%s for %s, the watchdog waits 10 s", f.kind, f.length)
			}
		}
		for _, k := range kinds {
			if roles[k] != 101 {
				t.Errorf("%s: %d", k, roles[k])
			}
		}
	}
	if !differs {
		t.Error("another seed gives the same plan")
	}
}

// A violation is charged to the fault during which it occurred.
// Log errors are excused while that node has a disk fault.
func TestChargeAndExcuse(t *testing.T) {
	at := func(s int) time.Time { return time.Unix(1_700_000_000+int64(s), 0) }
	results := []*result{
		{fault: fault{kind: killed, leader: true}, node: "n1", hit: true, from: at(10), to: at(12)},
		{fault: fault{kind: full}, node: "n2", hit: true, from: at(20), to: at(25)},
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
		if got := excused(results, c.v); got != c.want {
			t.Errorf("%+v: excused %v", c.v, got)
		}
	}
	charge(results, []rig.Violation{
		{Promise: "G1", At: at(5)}, {Promise: "G2", At: at(15)},
		{Promise: "G3", At: at(21)}, {Promise: "G4", At: at(40)},
	})
	if a, b := len(results[0].broken), len(results[1].broken); a != 2 || b != 2 {
		t.Errorf("charged %d and %d", a, b)
	}
	results[1].hit = false
	var table strings.Builder
	if bad := report(&table, settings{seed: 7}, results); bad != 5 {
		t.Errorf("%d broken: %s", bad, table.String())
	}
	if !slices.ContainsFunc(strings.Split(table.String(), "\n"), func(l string) bool {
		return strings.Contains(l, "disk full") && strings.Contains(l, "0 of 1")
	}) {
		t.Errorf("the fault that was not done is not shown:\n%s", table.String())
	}
}
