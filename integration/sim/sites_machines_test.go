package sim

import (
	"testing"
	"time"
)

// This file checks what the cluster says about its reserve when the links from machines are faulty.

// withBothKindsOfWrappers runs test with waiting wrappers, and with a new wrapper for each run.
func withBothKindsOfWrappers(t *testing.T, test func(*testing.T, *sites)) {
	t.Helper()
	t.Run("waiting wrappers", func(t *testing.T) { withSites(t, "waiting_wrappers: true", test) })
	t.Run("new wrappers", func(t *testing.T) { withNewWrappers(t, test) })
}

func TestMachineThatReachesOneNodeLeavesNoReserve(t *testing.T) {
	withBothKindsOfWrappers(t, func(t *testing.T, s *sites) {
		s.setRoundTrip(220 * time.Millisecond)
		s.refuseOneMachine(s.nodes[0], s.nodes[1])
		if s.canLoseNode() {
			t.Error("a machine reaches only one node, but the cluster says that it can lose one")
		}

		s.net.HealAll()
		s.sleep(machineReportTime)
		if !s.canLoseNode() {
			t.Error("after the repair, the cluster says that it can't lose a node")
		}
	})
}

// The only wrappers are those of long commands, which have reconnected without a new "hello".
func TestMachineIsCheckedAfterReconnecting(t *testing.T) {
	p := newSitesPlan(1)
	p.settings = []string{"waiting_wrappers: false"}
	p.jobs[0].script.duration = time.Hour
	withSitesPlan(t, p, func(t *testing.T, s *sites) {
		s.sleep(2 * tickInterval)
		s.pauseTicks(s.nodes[2])
		for _, n := range s.nodes {
			s.net.Reset(s.machines[0].name, n.name)
		}
		s.sleep(reportTime)

		s.refuseOneMachine(s.nodes[0], s.nodes[1])

		if s.canLoseNode() {
			t.Error("a machine reaches only one node, but the cluster says that it can lose one")
		}
	})
}

// No wrapper connects after the restart, so only earlier reports can decide.
func TestRestartChangesNoVerdictOnMachines(t *testing.T) {
	for name, isBlocked := range map[string]bool{"open ports": false, "blocked ports": true} {
		t.Run(name, func(t *testing.T) {
			withNewWrappers(t, func(t *testing.T, s *sites) {
				if isBlocked {
					s.blockMachines(s.nodes[0], s.nodes[1])
				}
				s.pauseTicks(s.nodes[2])

				for _, n := range s.nodes {
					n.kill(false)
				}
				for _, n := range s.nodes {
					n.start()
				}
				s.sleep(reportTime)

				if canLose := s.canLoseNode(); canLose == isBlocked {
					t.Errorf("the cluster can lose a node: %t, want %t", canLose, !isBlocked)
				}
			})
		})
	}
}

// Machines never reach the third node, which does no harm. No wrapper connects after the outage of the first.
func TestOutageIsNotBlamedOnMachines(t *testing.T) {
	withNewWrappers(t, func(t *testing.T, s *sites) {
		s.blockMachines(s.nodes[2], s.nodes[2])
		s.nodes[0].kill(false)
		s.sleep(5 * time.Minute)
		s.pauseTicks(s.nodes[1])
		s.sleep(time.Minute) // the last wrappers finish their checks

		s.nodes[0].start()
		s.sleep(reportTime)

		if !s.canLoseNode() {
			t.Error("machines reach two nodes, but the cluster says that it can't lose one")
		}
	})
}

func TestMachineWithShortOutagesLeavesReserve(t *testing.T) {
	withBothKindsOfWrappers(t, func(t *testing.T, s *sites) {
		for range 40 {
			for _, n := range s.nodes {
				s.net.RefuseDials(s.machines[0].name, n.name)
			}
			s.sleep(5 * time.Second)
			s.net.HealAll()
			s.sleep(4 * time.Second)
			if !s.canLoseNode() {
				t.Fatal("the cluster says that it can't lose a node")
			}
		}
	})
}
