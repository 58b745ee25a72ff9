package alerts

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// leaderRig is a single node whose cluster alerts go to "ops". Its job "j" notifies "dba", and must end in a second.
type leaderRig struct {
	Watcher
	t                    *testing.T
	store                *apptest.Store
	isDiskFull, isSilent atomic.Bool
	checked              int
}

func newLeaderRig(t *testing.T, others ...*model.Job) *leaderRig {
	job := apptest.NewJob("j")
	job.Notify = []string{"dba"}
	job.FinishWithin = time.Second
	noProblem := func() string { return "" }
	store, stop := startWatch(t, noProblem, append([]*model.Job{job}, others...)...)
	stop()

	r := &leaderRig{t: t, store: store, State: store.Store, Wall: time.Now, SaltFault: noProblem}
	r.HasHadSuspect = func(uint64) bool { return false }
	r.RefusesOutput = r.isDiskFull.Load
	r.Cluster = func(context.Context) (api.Cluster, map[string]health.HostReport) {
		host := health.HostReport{DiskFree: 50, DiskTotal: 100}
		if r.isDiskFull.Load() {
			host.DiskFree = 0
		}
		status := api.Cluster{Members: []api.ClusterMember{{ID: "1", Name: "n1"}}}
		if r.isSilent.Load() {
			status.Members[0].State = "unreachable"
			return status, nil
		}
		return status, map[string]health.HostReport{"1": host}
	}
	return r
}

func (r *leaderRig) lead() { go r.Lead(r.t.Context(), storeProposer{r.store}) }

// expect lets time pass, and checks the kinds and channels of the messages sent meanwhile.
func (r *leaderRig) expect(d time.Duration, want ...string) {
	r.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	if reports := DueReports(r.store.View(), time.Now()); reports != nil {
		r.store.MustApply(reports)
	}

	var got []string
	for _, e := range r.store.View().RecentAlertEvents()[r.checked:] {
		got = append(got, fmt.Sprint(e.State, e.Channels))
	}
	r.checked += len(got)
	if !slices.Equal(got, want) {
		r.t.Fatalf("messages = %q, want %q", got, want)
	}
}

// grant lets the command of run 1 start on one of its machines.
func (r *leaderRig) grant(target int) {
	t, _ := r.store.View().Target(model.TargetRef{Run: 1, Target: uint32(target)})
	wrapper := model.WrapperInfo{Launch: t.Launch, Machine: t.Machine}
	request := model.GrantRequest{Ref: t.Ref, Nonce: model.Nonce{1}, Wrapper: wrapper}
	r.store.MustApply(&fsm.StartTarget{Request: request})
}

// blockStarts lets three starts of the job become due.
func (r *leaderRig) blockStarts(job string) {
	status, _ := r.store.View().Job(job)
	for range minBlockedStarts {
		time.Sleep(time.Second)
		claim := model.Claim{Job: job, Digest: status.Digest, Tick: time.Now().Unix(), Cause: model.CauseTick}
		r.store.MustApply(&fsm.ClaimRuns{Claims: []model.Claim{claim}})
	}
}

func TestNewLeaderHoldsBackRunOnlyWhileResultMayWait(t *testing.T) {
	const atOnce, afterWait = time.Second, 40 * time.Second
	tests := []struct {
		name string
		term uint64 // the run begins in term 1
		// commands has a letter for each machine: r is confirmed as running, s is silent, and n is granted only after
		// the takeover.
		commands              string
		lateAfter, hangsAfter time.Duration
	}{
		{"silent wrapper", 2, "s", afterWait, afterWait},
		{"running command", 2, "r", atOnce, atOnce},
		{"running command and silent wrapper", 2, "rs", atOnce, afterWait},
		{"running command and new command", 2, "rn", atOnce, atOnce},
		{"only a new command", 2, "n", atOnce, afterWait},
		{"nothing launched", 2, "", atOnce, atOnce},
		{"own run", 1, "s", checkInterval, checkInterval},
	}
	for _, tt := range tests {
		check := func(t *testing.T, job string, after time.Duration, want string) {
			frequent := apptest.NewJob("sync")
			frequent.Notify = []string{"dba"}
			r := newLeaderRig(t, frequent)
			r.Term = tt.term
			r.IsRunning = func(ref model.TargetRef) bool { return tt.commands[ref.Target] != 's' }
			r.store.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: job, IdempotencyKey: "k"}})
			if machines := []string{"m1", "m2"}[:len(tt.commands)]; len(machines) > 0 {
				r.store.MustApply(&fsm.SetTargets{Run: 1, Last: true, Machines: machines, Launch: true})
			}
			for i := range strings.TrimSuffix(tt.commands, "n") {
				r.grant(i)
			}
			if job == frequent.Name {
				r.blockStarts(job)
			}

			r.lead()
			time.Sleep(time.Millisecond)
			if i := strings.Index(tt.commands, "n"); i >= 0 {
				r.grant(i)
			}

			r.expect(after - 2*time.Millisecond)
			r.expect(time.Millisecond, want)
		}
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { check(t, "j", tt.lateAfter, "late[dba]") })
			synctest.Test(t, func(t *testing.T) { check(t, "sync", tt.hangsAfter, "missed[dba]") })
		})
	}
}

func TestFullDiskIsReportedInPlaceOfTheRunsThatItDelays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLeaderRig(t)
		r.lead()

		r.isDiskFull.Store(true)
		r.expect(time.Minute)
		r.expect(10*time.Second, "disk[ops]")

		r.store.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}})
		r.expect(time.Hour, "disk[dba]")

		r.isDiskFull.Store(false)
		r.expect(30 * time.Second)
		r.expect(time.Minute, "disk[ops dba]", "late[dba]")
	})
}

func TestNewLeaderCountsWhatItSawAsFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLeaderRig(t)
		r.isDiskFull.Store(true)
		r.CauseSince = func(model.Alert) time.Time { return time.Now().Add(-time.Minute) }

		r.lead()

		r.expect(checkInterval, "disk[ops]")
	})
}

func TestAddedChannelGetsOpenAlertAboutCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLeaderRig(t)
		r.isDiskFull.Store(true)
		r.lead()
		r.expect(2*time.Minute, "disk[ops]")
		settings := *r.store.View().Settings()
		settings.Notify = []string{"ops", "phone"}
		encoded, err := json.Marshal(settings)
		if err != nil {
			t.Fatal(err)
		}

		r.store.MustApply(&fsm.ApplyConfig{ID: "3", Last: true, Settings: encoded})

		r.expect(time.Hour, "disk[phone]")
	})
}

func TestNodeThatStopsAnsweringKeepsItsAlerts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLeaderRig(t)
		r.isDiskFull.Store(true)
		r.lead()
		r.expect(2*time.Minute, "disk[ops]")

		r.isSilent.Store(true)

		r.expect(time.Hour, "node[ops]")
	})
}

func TestShortOutagesOfDifferentNodesDoNotAddUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLeaderRig(t)
		var down atomic.Int32
		r.Cluster = func(context.Context) (api.Cluster, map[string]health.HostReport) {
			member := api.ClusterMember{Name: fmt.Sprint("n", down.Load()), State: "unreachable"}
			return api.Cluster{Leader: "leader", Voters: 3, Members: []api.ClusterMember{member}}, nil
		}
		r.lead()

		for node := range int32(3) {
			down.Store(node)
			r.expect(45 * time.Second)
		}

		r.expect(30*time.Second, "node[ops]", "quorum[ops]")
	})
}
