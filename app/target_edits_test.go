package app

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// runJobsOn configures a job for each name and compound expression, and lets them all run twice. They are due together.
func (tc *testCluster) runJobsOn(targetsByJob map[string]string) {
	const period = 10 * time.Minute
	text := "saltpeter_config: {launcher: salt, auth: none}\n"
	for job, targets := range targetsByJob {
		text += fmt.Sprintf("%s: {schedule: '*/10 * * * *', targets: '%s', target_type: compound, "+
			"command: 'true', use_wrapper: false}\n", job, targets)
	}
	for _, name := range nodeNames {
		tc.writeConfig(name, text)
	}
	time.Sleep(time.Until(time.Now().Truncate(period).Add(2*period + period/2)))
}

func (tc *testCluster) assertLastRunHas(job, want string) {
	tc.t.Helper()
	view := tc.leader().state.View()
	status, _ := view.Job(job)
	var machines []string
	view.TargetsOf(status.LastRun.Num, 0, func(t model.Target) bool {
		machines = append(machines, t.Machine)
		return true
	})
	slices.Sort(machines)
	if got := strings.Join(machines, " "); got != want {
		tc.t.Errorf("the last run of %s has %q, want %q", job, got, want)
	}
}

// A silent machine without data leaves an edited job, but stays in another job that has had those targets all along.
func TestEditOfTargetsAffectsOnlyItsOwnJob(t *testing.T) {
	withFleetCluster(t, []string{"a"}, "",
		func(tc *testCluster, fleet *salttest.Fleet, _ map[string]*salttest.FakeMaster) {
			switchOffAndLoseData := func(m *salttest.Minion) { m.Down, m.UncachedOn = true, []string{"n-a"} }
			for id, role := range map[string]string{"db07": "db", "db19": "db", "web-12": "web"} {
				fleet.UpdateMinion(id, func(m *salttest.Minion) { m.Grains = map[string]string{"role": role} })
			}
			fleet.UpdateMinion("db-retired", switchOffAndLoseData)
			tc.runJobsOn(map[string]string{"by-data": "G@role:*", "by-id": "db*", "untouched": "G@role:db"})
			tc.assertLastRunHas("by-id", "db-retired db07 db19")

			fleet.UpdateMinion("web-12", switchOffAndLoseData)
			fleet.UpdateMinion("db19", switchOffAndLoseData)
			const same = "G@role:db"
			tc.runJobsOn(map[string]string{"by-data": same, "by-id": same, "untouched": same, "new": same})

			tc.assertLastRunHas("by-data", "db07")
			tc.assertLastRunHas("by-id", "db07")
			tc.assertLastRunHas("untouched", "db07 db19")
			tc.assertLastRunHas("new", "db07")
		})
}
