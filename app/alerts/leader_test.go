package alerts

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/fsm"
)

// leaderRig is a single node whose cluster alerts go to "ops". Its job "j" notifies "dba", and must end in a second.
type leaderRig struct {
	Watcher
	t                    *testing.T
	store                *apptest.Store
	isDiskFull, isSilent atomic.Bool
	checked              int
}

func newLeaderRig(t *testing.T, others ...*saltpeter.Job) *leaderRig {
	job := apptest.NewJob("j")
	job.Notify = []string{"dba"}
	job.FinishWithin = time.Second
	noProblem := func() string { return "" }
	store, stop := startWatch(t, noProblem, append([]*saltpeter.Job{job}, others...)...)
	stop()

	r := &leaderRig{t: t, store: store, Watcher: Watcher{State: store.Store, Wall: time.Now, Salt: noProblem}}
	r.RefusesOutput = r.isDiskFull.Load
	r.ConfirmedRuns = func() map[uint64]bool { return nil }
	r.Cluster = func(context.Context) (api.Cluster, map[string]health.HostReport) {
		host := health.HostReport{DiskFree: 50, DiskAll: 100}
		if r.isDiskFull.Load() {
			host.DiskFree = 0
		}
		status := api.Cluster{Members: []api.ClusterMember{{Member: api.Member{ID: "1", Name: "n1"}}}}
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
	for _, e := range r.store.View().Told()[r.checked:] {
		got = append(got, fmt.Sprint(e.State, e.Channels))
	}
	r.checked += len(got)
	if !slices.Equal(got, want) {
		r.t.Fatalf("messages = %q, want %q", got, want)
	}
}

func TestNewLeaderHoldsBackRunOnlyWhileResultMayWait(t *testing.T) {
	tests := []struct {
		name                    string
		term                    uint64 // the run begins in term 1
		isLaunched, isConfirmed bool
		lateAfter               time.Duration
	}{
		{name: "silent wrapper", term: 2, isLaunched: true, lateAfter: 40 * time.Second},
		{name: "running command", term: 2, isLaunched: true, isConfirmed: true, lateAfter: time.Second},
		{name: "no command yet", term: 2, lateAfter: time.Second},
		{name: "own run", term: 1, isLaunched: true, lateAfter: checkInterval},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newLeaderRig(t)
				r.store.MustApply(&fsm.StartRun{Request: saltpeter.StartRequest{Job: "j", Key: "k"}})
				if tt.isLaunched {
					r.store.MustApply(&fsm.SetTargets{Run: 1, Last: true, Machines: []string{"m1"}, Launch: true})
				}
				r.Term = tt.term
				r.ConfirmedRuns = func() map[uint64]bool { return map[uint64]bool{1: tt.isConfirmed} }

				r.lead()

				r.expect(tt.lateAfter - time.Millisecond)
				r.expect(time.Millisecond, "late[dba]")
			})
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

		r.store.MustApply(&fsm.StartRun{Request: saltpeter.StartRequest{Job: "j", Key: "k"}})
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
		r.ProblemSince = func(saltpeter.Alert) time.Time { return time.Now().Add(-time.Minute) }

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
