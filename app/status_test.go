package app

import (
	"testing"
	"time"
)

// Every node reports the same disk and schedule information for the cluster.
func TestClusterStatusIncludesDisksAndSchedules(t *testing.T) {
	withTickingCluster(t, func(tc *testCluster) {
		for name, a := range tc.nodes {
			got, err := a.members.Cluster(tc.t.Context())
			if err != nil || got.LeaderTenureMillis == nil || *got.LeaderTenureMillis < 1000 || got.Schedules == nil {
				t.Fatalf("%s: cluster = %+v, %v, want schedules and at least 1s of leadership", name, got, err)
			}
			schedules := got.Schedules
			if schedules.Jobs != 1 || schedules.Next == nil || schedules.NextJob != "tick" ||
				time.Until(schedules.Next.Time()).Abs() > 2*time.Second || schedules.LagMillis != nil ||
				schedules.Missed != 0 {
				t.Errorf("%s: schedules = %+v, want job tick due within 2s, no lag, none missed", name, schedules)
			}
			for _, m := range got.Members {
				if m.DiskUsed == nil || *m.DiskUsed < 0 || *m.DiskUsed > 100 || m.Wrappers == nil || *m.Wrappers != 0 {
					t.Errorf("%s: member = %+v, want disk usage of 0 to 100 and 0 wrappers", name, m)
				}
			}
		}
	})
}
