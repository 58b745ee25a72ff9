//go:build system

package form

import (
	"context"
	"net/url"
	"os"
	"syscall"
	"testing"
	"time"
)

// TestFilesThatChangeWhileAllAreStopped: a job that was deleted starts no more, and neither does one at times that it has no more. Each of these times has a record
// that says why. What was due of a job that stayed is caught up.
func TestFilesThatChangeWhileAllAreStopped(t *testing.T) {
	for name, count := range map[string]int{"one node": 1, "three nodes": 3} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			const each = ", targets: m1, command: 'true', allow_overlap: 'i know what i am doing!'}\n"
			r.addJob("gone: {schedule: '* * * * * *'" + each + "moved: {schedule: '* * * * * *'" + each)
			var join []string
			if count == 1 {
				r.start(1)
			} else {
				r.form()
				join = []string{r.addr(1), r.addr(2), r.addr(3)}
			}
			newest := func(job string) time.Time {
				var at time.Time
				r.until("a run of "+job, func(ctx context.Context) (bool, error) {
					list, err := r.nodes[1].Runs(ctx, url.Values{"job": {job}}, 1)
					if err != nil || len(list.Items) == 0 {
						return false, err
					}
					at = list.Items[0].Scheduled.Time()
					return true, nil
				})
				return at
			}
			newest("gone")
			newest("moved")
			for i := count; i >= 1; i-- {
				r.stop(i, syscall.SIGTERM)
			}
			stopped := time.Now()
			if err := os.WriteFile(r.dir+"/config/more.yaml", []byte("moved: {schedule: '0 0 1 1 *'"+each), 0o644); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Until(stopped.Truncate(time.Second).Add(3 * time.Second))) // two scheduled times are missed
			for i := 1; i <= count; i++ {
				r.start(i, join...)
			}
			started := time.Now()
			r.until("the job that stayed", func(context.Context) (bool, error) { return newest("tick").After(started.Add(time.Second)), nil })
			for _, job := range []string{"gone", "moved"} {
				last := newest(job)
				if last.After(stopped) {
					t.Errorf("%s was started for %s, and the files changed at %s", job, last, stopped)
				}
				skips, err := r.nodes[1].Skips(t.Context(), job, 10)
				if err != nil {
					t.Fatal(err)
				}
				if s := skips.Items; len(s) != 1 || s[0].Reason != "changed" || !s[0].First.Time().Equal(last.Add(time.Second)) || s[0].Last.Time().Before(stopped.Add(time.Second)) {
					t.Errorf("%s ran last at %s, and then there is: %+v", job, last, s)
				}
			}
			list, err := r.nodes[1].Runs(t.Context(), url.Values{"job": {"tick"}}, 100)
			if err != nil {
				t.Fatal(err)
			}
			caught := 0
			for _, run := range list.Items {
				if at := run.Scheduled.Time(); at.After(stopped) && at.Before(started) {
					caught++
				}
			}
			if caught == 0 {
				t.Error("nothing was caught up of the job that stayed")
			}
		})
	}
}
