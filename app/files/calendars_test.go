package files

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/scheduler"
)

// mondaysOfGo126 is how 3ee0a09, built with Go 1.26, stores the 1,001 Mondays from 2070-01-06.
const mondaysOfGo126 = "mondays(packed:7NQxCgQxCIVhVywsc4QcJUfb3HwR1kYmAxYDU_xfFSYvBoOMAAAAAAAAAC-25nA3_bjp_q455nAz" +
	"3SvWw011r5mZWP_3JTLxvWSONXJdz0W2nov9emdmTjXqnZk51bjp7bJGs1-56-2qxtPv0-334Xlov8_b5qH7Pu154NcEEfkFAAD__w)"

func TestLargeCalendarChangesItsJobOnlyIfDaysDiffer(t *testing.T) {
	for mondays, wantSame := range map[int]bool{1001: true, 1002: false} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			startWithFiles(t, dir, map[string]string{
				"jobs.yaml": "saltpeter_config: {calendars: {mondays: mondays.ics}}\n" +
					"j: {schedule: '@daily', except: mondays, targets: m1, command: x}\n",
				"mondays.ics": fmt.Sprintf("BEGIN:VCALENDAR\nBEGIN:VEVENT\nDTSTART;VALUE=DATE:20700106\n"+
					"RRULE:FREQ=WEEKLY;COUNT=%d\nEND:VEVENT\nEND:VCALENDAR\n", mondays),
			})
			options := &config.Node{ConfigDir: dir + "/config", DataDir: dir}
			node := Open(options, true, slog.New(slog.DiscardHandler), nil)
			files := node.LatestValid()
			stored := *files.Jobs[0]
			stored.Schedule.Except = mondaysOfGo126
			store := apptest.NewStore(t, nil)
			store.Activate(&stored)
			view := store.View()
			node.Definition = view.Definition
			digest := view.Revision().Jobs[0].Digest

			if location := node.JobLocation("j", digest); (location == "jobs.yaml:2") != wantSame {
				t.Errorf("JobLocation = %q, want one: %v", location, wantSame)
			}
			if diff := node.compareWithActive(view.Revision()).diff; (len(diff.Changed) == 0) != wantSame {
				t.Errorf("the files change %v, want no change: %v", diff.Changed, wantSame)
			}
			preview, err := Pusher{Files: node}.previewPush(view, files, api.ConfigPush{})
			if err != nil || (len(preview.Changes.Changed) == 0) != wantSame {
				t.Errorf("preview = %+v, %v; want no changed job: %v", preview.Changes, err, wantSame)
			}

			// The job is due twice before the next leader activates the files.
			time.Sleep(49 * time.Hour)
			roster := commit.NodeDirectory{State: store.Store}
			committer := &commit.Committer{Roster: roster, Members: store, Proposer: store, Wall: time.Now}
			state := func(term uint64) scheduler.ReplicatedState { return committer.Leadership(term) }
			leader := ClusterLeadership{
				Leadership: committer.Leadership(1), Roster: roster, Begins: true,
				Scheduler: scheduler.New(scheduler.Options{State: state, Wall: time.Now}),
			}
			if err := leader.Activate(t.Context(), files, 0, ""); err != nil {
				t.Fatal(err)
			}
			if next := leader.Active().Jobs[0].Digest; (next == digest) != wantSame {
				t.Errorf("the job's digest went from %v to %v, want the same: %v", digest, next, wantSame)
			}
			if skips := store.View().Skips("j"); (len(skips) == 0) != wantSame {
				t.Errorf("skips = %+v, want none: %v", skips, wantSame)
			}
		})
	}
}
