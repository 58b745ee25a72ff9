package configsync

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/scheduler"
)

// mondaysOfGo126 is how 3ee0a09, built with Go 1.26, stores the 1,001 Mondays from 2070-01-06.
const mondaysOfGo126 = "mondays(packed:7NQxCgQxCIVhVywsc4QcJUfb3HwR1kYmAxYDU_xfFSYvBoOMAAAAAAAAAC-25nA3_bjp_q455nAz" +
	"3SvWw011r5mZWP_3JTLxvWSONXJdz0W2nov9emdmTjXqnZk51bjp7bJGs1-56-2qxtPv0-334Xlov8_b5qH7Pu154NcEEfkFAAD__w)"

// upgradedNode has the files of a job "j" that skips some Mondays. Its active definition of j has mondaysOfGo126.
type upgradedNode struct {
	*Files
	store  *apptest.Store
	digest model.Digest // of the active definition
	texts  map[string]string
}

// forSameAndOtherDays runs check with the stored Mondays in the files, and with one more.
func forSameAndOtherDays(t *testing.T, check func(t *testing.T, n upgradedNode, wantSame bool)) {
	for _, mondays := range []int{1001, 1002} {
		t.Run(fmt.Sprint(mondays), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { check(t, newUpgradedNode(t, mondays), mondays == 1001) })
		})
	}
}

func newUpgradedNode(t *testing.T, mondays int) upgradedNode {
	dir := t.TempDir()
	texts := map[string]string{
		"jobs.yaml": "saltpeter_config: {calendars: {mondays: mondays.ics}}\n" +
			"j: {schedule: '@daily', except: mondays, targets: m1, command: x}\n",
		"mondays.ics": fmt.Sprintf("BEGIN:VCALENDAR\nBEGIN:VEVENT\nDTSTART;VALUE=DATE:20700106\n"+
			"RRULE:FREQ=WEEKLY;COUNT=%d\nEND:VEVENT\nEND:VCALENDAR\n", mondays),
	}
	startWithFiles(t, dir, texts)
	open := func() *Files {
		return Open(&config.Node{ConfigDir: dir + "/config", DataDir: dir}, true, slog.New(slog.DiscardHandler), nil)
	}
	stored := *open().LatestValid().Jobs[0]
	stored.Schedule.Except = mondaysOfGo126
	store := apptest.NewStore(t, nil)
	store.Activate(&stored)

	time.Sleep(49 * time.Hour) // the job is due twice while the node is down
	files := open()
	files.Definition = func(d model.Digest) (*model.Job, bool) { return store.View().Definition(d) }
	return upgradedNode{files, store, store.View().Revision().Jobs[0].Digest, texts}
}

func TestLargeCalendarChangesFilesOnlyIfDaysDiffer(t *testing.T) {
	forSameAndOtherDays(t, func(t *testing.T, n upgradedNode, wantSame bool) {
		diff := n.compareWithActive(n.store.View().Revision()).diff

		if (len(diff.Changed) == 0) != wantSame {
			t.Errorf("the files change %v, want no change: %v", diff.Changed, wantSame)
		}
		if location := n.JobLocation("j", n.digest); (location == "jobs.yaml:2") != wantSame {
			t.Errorf("JobLocation = %q, want one: %v", location, wantSame)
		}
	})
}

// caughtUpCluster passes every barrier.
type caughtUpCluster struct{ peer.Cluster }

func (caughtUpCluster) Barrier(context.Context) (uint64, error) { return 0, nil }

func TestLargeCalendarChangesPushedJobOnlyIfDaysDiffer(t *testing.T) {
	forSameAndOtherDays(t, func(t *testing.T, n upgradedNode, wantSame bool) {
		peers := peer.NewClient(caughtUpCluster{}, func() error { return nil })
		pusher := Pusher{Files: n.Files, Peers: peers, State: n.store.Store}
		req := api.ConfigPush{DryRun: true}
		for name, text := range n.texts {
			req.Files = append(req.Files, api.ConfigFile{Name: name, Text: text})
		}

		preview, err := pusher.Push(t.Context(), model.Actor{}, req)

		if err != nil || (len(preview.Changes.Changed) == 0) != wantSame {
			t.Errorf("preview = %+v, %v; want no changed job: %v", preview.Changes, err, wantSame)
		}
	})
}

func TestLargeCalendarSkipsOverdueStartsOnlyIfDaysDiffer(t *testing.T) {
	forSameAndOtherDays(t, func(t *testing.T, n upgradedNode, wantSame bool) {
		roster := commit.NodeDirectory{State: n.store.Store}
		committer := &commit.Committer{Roster: roster, Members: n.store, Proposer: n.store, Wall: time.Now}
		state := func(term uint64) scheduler.ReplicatedState { return committer.Leadership(term) }
		leader := ClusterLeadership{
			Leadership: committer.Leadership(1), Roster: roster, Members: n.store.Members, IsTermStarting: true,
			OwnRecord: func() fsm.NodeRecord { return fsm.NodeRecord{ID: "n1"} },
			Scheduler: scheduler.New(scheduler.Options{State: state, WallClock: time.Now}),
		}

		n.ActivateAtStartup(t.Context(), leader)

		if active := leader.ActiveRevision(); active.Number != 2 || (active.Jobs[0].Digest == n.digest) != wantSame {
			t.Errorf("revision %d has %v, want revision 2, and %v: %v", active.Number, active.Jobs, n.digest, wantSame)
		}
		if skips := n.store.View().Skips("j"); (len(skips) == 0) != wantSame {
			t.Errorf("skips = %+v, want none: %v", skips, wantSame)
		}
	})
}
