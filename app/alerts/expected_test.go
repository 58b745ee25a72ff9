package alerts

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// beginReboot lets a job reboot a machine, and returns the number of its run.
func beginReboot(store *apptest.Store, machine, host string) uint64 {
	run := store.MustApply(&fsm.StartRun{Request: model.StartRequest{
		Job: "patch", IdempotencyKey: "k",
	}}).(fsm.RunStarted).Run
	store.MustApply(&fsm.SetTargets{Run: run, ListID: "1", Last: true, Machines: []string{machine}})
	launch := store.MustApply(&fsm.LaunchBatch{Run: run}).(fsm.BatchLaunched).Launch
	ref := model.TargetRef{Run: run}
	wrapper := model.WrapperInfo{Launch: launch.ID, Machine: machine, Host: host, PID1Start: "1"}
	for _, nonce := range []model.Nonce{{1}, {2}} {
		store.MustApply(&fsm.StartTarget{Request: model.GrantRequest{Ref: ref, Nonce: nonce, Wrapper: wrapper}})
		result := []model.Update{{Kind: model.UpdateResult, Seq: 1}}
		store.MustApply(&fsm.Report{Reports: []model.Report{{Ref: ref, Nonce: nonce, Updates: result}}})
	}
	return run
}

func TestNodeIsNotMissedWhileItsHostReboots(t *testing.T) {
	missed := []string{"node[ops]", "quorum[ops]"}
	for name, test := range map[string]struct {
		machine, host      string
		during, afterwards []string
	}{
		"by its name":         {"n1", "other", nil, missed},
		"by its host name":    {"salt-1.example.org", "host-n1", nil, missed},
		"another node's host": {"n2", "host-n1", missed, nil},
		"an ordinary machine": {"web-1", "web-1", missed, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				patch := apptest.NewJob("patch")
				patch.Reboot = &model.Reboot{Command: "go down"}
				r := newLeaderRig(t, patch)
				status := api.Cluster{Leader: "n3", Voters: 3}
				for _, node := range []string{"n1", "n2", "n3"} {
					r.store.MustApply(&fsm.SetNode{Node: fsm.NodeRecord{ID: node, Name: node, Host: "host-" + node}})
					status.Members = append(status.Members, api.ClusterMember{ID: node, Name: node})
				}
				status.Members[0].State = "unreachable"
				r.Cluster = func(context.Context) (api.Cluster, map[string]health.HostReport) { return status, nil }
				run := beginReboot(r.store, test.machine, test.host)

				r.lead()

				r.expect(15*time.Minute, test.during...)
				end := model.TargetEnd{From: model.Started, State: model.Failed, Step: model.StepBoot}
				r.store.MustApply(&fsm.EndTargets{Run: run, Ends: []model.TargetEnd{end}})
				r.expect(2*time.Minute, test.afterwards...)
			})
		})
	}
}

func TestFailedMasterIsReportedUnlessItsNodeIs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLeaderRig(t)
		r.Masters = func(context.Context) []api.SaltMaster {
			return []api.SaltMaster{{Name: "n1", Problem: "n1: no answer"}, {Name: "n2"}}
		}
		r.isSilent.Store(true)
		r.lead()
		r.expect(time.Hour, "node[ops]")

		r.isSilent.Store(false)

		time.Sleep(time.Hour)
		if active := activeClusterAlerts(r.State.View()); len(active) != 1 || active[0].Name != "Salt master n1" {
			t.Errorf("alerts = %+v, want only the master's", active)
		}
	})
}

func TestRebootHidesNothingThatItsNodeReports(t *testing.T) {
	healthy := health.HostReport{DiskFree: 50, DiskTotal: 100}
	tests := []struct {
		name   string
		change func(*api.ClusterMember, *health.HostReport)
		want   string
	}{
		{"files", func(_ *api.ClusterMember, h *health.HostReport) { h.ConfigErrors = 1 }, "config[ops]"},
		{"disk", func(_ *api.ClusterMember, h *health.HostReport) { h.DiskFree = 0 }, "disk[ops]"},
		{"certificate", func(_ *api.ClusterMember, h *health.HostReport) {
			h.CertificateFault = "old"
		}, "certificate[ops]"},
		{"key", func(m *api.ClusterMember, _ *health.HostReport) {
			m.State, m.Problem = "unreachable", "x"
		}, "node[ops]"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				patch := apptest.NewJob("patch")
				patch.Reboot = &model.Reboot{Command: "go down"}
				r := newLeaderRig(t, patch)
				r.store.MustApply(&fsm.SetNode{Node: fsm.NodeRecord{ID: "n1", Name: "n1"}})
				status := api.Cluster{Members: []api.ClusterMember{{ID: "n1", Name: "n1"}}}
				host := healthy
				test.change(&status.Members[0], &host)
				r.Cluster = func(context.Context) (api.Cluster, map[string]health.HostReport) {
					return status, map[string]health.HostReport{"n1": host}
				}
				beginReboot(r.store, "n1", "n1")

				r.lead()

				r.expect(2*time.Minute, test.want)
			})
		})
	}
}
