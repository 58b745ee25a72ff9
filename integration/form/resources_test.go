//go:build system

package form

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/client"
)

// TestLimitsOutliveTheirNodes: a leader is killed, then all nodes are stopped, while commands wait for places. There are never more at once than places,
// and each scheduled time has one run or a record of why it has none. No start that waits is lost, and none comes twice.
func TestLimitsOutliveTheirNodes(t *testing.T) {
	r := newRig(t)
	r.checkResourceLimit(func(leader int, awaitCommands func(int)) {
		r.stop(leader, syscall.SIGKILL)
		awaitCommands(20)
		all := []string{r.addr(1), r.addr(2), r.addr(3)}
		r.start(leader, all...)
		r.healthy(leader)
		for i := 1; i <= 3; i++ {
			r.stop(i, syscall.SIGTERM)
		}
		for i := 1; i <= 3; i++ {
			r.start(i, all...)
		}
		r.healthy(1)
		awaitCommands(35)
	})
}

// checkResourceLimit forms a cluster whose jobs queue for a resource, calls disturb while they do, and checks the limit
// and every start. awaitCommands waits until so many commands have begun in all.
func (r *formed) checkResourceLimit(disturb func(leader int, awaitCommands func(int))) {
	t := r.t
	marks := r.dir + "/marks"
	names := []string{"slow", "wide", "queue", "last"}
	jobs := "saltpeter_config: {resources: {db: 2}}\n"
	for i, targets := range []string{"m1", "m1,m2,m3,m4,m5,m6", "m2", "m3,m4"} {
		jobs += fmt.Sprintf("%s:\n  schedule: '*/%d * * * * *'\n  targets: '%s'\n  target_type: list\n  uses: db\n  overlap: wait\n"+
			"  command: 'echo begin $SP_JOB_INSTANCE $SP_MACHINE_ID >> %s; sleep 0.%d; echo end $SP_JOB_INSTANCE $SP_MACHINE_ID >> %s'\n", names[i], 3+i, targets, marks, 4+i, marks)
	}
	r.addJob(jobs)
	r.Played = 6
	if err := r.WriteConfig(); err != nil {
		t.Fatal(err)
	}
	leader := r.form()
	began := func(n int) {
		r.until(fmt.Sprint(n, " commands"), func(context.Context) (bool, error) {
			text, err := os.ReadFile(marks)
			return strings.Count(string(text), "begin") >= n, err
		})
	}
	began(10)
	disturb(leader, began)
	if _, err := r.nodes[1].MaintenanceOn(t.Context(), "all", "", client.Span{Reason: "the end"}); err != nil {
		t.Fatal(err)
	}
	r.until("the end of all runs", func(ctx context.Context) (bool, error) {
		got, err := r.nodes[1].Status(ctx)
		return err == nil && got.Value.Runs.Unfinished == 0, err
	})

	text, err := os.ReadFile(marks)
	if err != nil {
		t.Fatal(err)
	}
	seen, now, most := map[string]int{}, 0, 0
	for line := range strings.Lines(string(text)) {
		seen[strings.TrimSpace(line)]++
		if strings.HasPrefix(line, "begin") {
			now++
		} else {
			now--
		}
		most = max(most, now)
	}
	if most != 2 {
		t.Errorf("up to %d commands ran at once, of two that may:\n%s", most, text)
	}
	ended := 0
	for i, job := range names {
		ended += r.eachOnce(job, int64(3+i), seen)
	}
	if t.Logf("%d commands, %d at once", ended, most); ended != len(seen)/2 {
		t.Errorf("%d commands ended in %d lines:\n%s", ended, len(seen), text)
	}
}

// eachOnce holds each scheduled time of a job to one run or a reason for none, and each machine that is ok to one command. It gives how many there were.
func (r *formed) eachOnce(job string, step int64, seen map[string]int) (ended int) {
	r.t.Helper()
	runs, err := r.nodes[2].Runs(r.t.Context(), url.Values{"job": {job}}, 1000)
	if err != nil {
		r.t.Fatal(err)
	}
	skips, err := r.nodes[2].Skips(r.t.Context(), job, 1000)
	if err != nil {
		r.t.Fatal(err)
	}
	times := map[int64]int{}
	first := runs.Items[len(runs.Items)-1].Scheduled.Time().Unix()
	last := runs.Items[0].Scheduled.Time().Unix()
	for _, run := range runs.Items {
		times[run.Scheduled.Time().Unix()]++
		got, err := r.nodes[2].Machines(r.t.Context(), run.ID, nil, 100)
		if err != nil {
			r.t.Fatal(err)
		}
		for _, m := range got.Items {
			id := run.ID + " " + m.Machine
			switch {
			case m.State == "ok" && seen["begin "+id] == 1 && seen["end "+id] == 1:
				ended++
			case m.State != "maintenance" || seen["begin "+id] != 0:
				r.t.Errorf("%s is %s, and its command began %d times", id, m.State, seen["begin "+id])
			}
		}
	}
	for at := first; at <= last; at += step {
		for _, s := range skips.Items {
			if s.First.Time().Unix() <= at && at <= s.Last.Time().Unix() {
				times[at]++
			}
		}
		if times[at] != 1 {
			r.t.Errorf("%s has %d runs and skips for %s", job, times[at], time.Unix(at, 0).UTC())
		}
	}
	return ended
}
