package notify

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/sinks"
)

var errFiltered = &Refusal{Err: errors.New("554 message content rejected"), Content: true}

// failures returns count failures of different jobs. The names of those at the given indexes contain "EICAR".
func failures(count int, filtered ...uint64) []sinks.Record {
	events := make([]sinks.Record, count)
	for i := range events {
		events[i] = event(uint64(i), saltpeter.AlertFailed, false)
		events[i].Job = fmt.Sprint("job-", i)
	}
	for _, i := range filtered {
		events[i].Job += "-EICAR"
	}
	return events
}

// filteringReceiver returns a receiver that answers err to messages that contain "EICAR". It appends the job of every
// change that it accepts to jobs.
func filteringReceiver(err error, jobs *[]string) *picky {
	return &picky{takes: func(m *Message) error {
		if body, _ := encode(m); strings.Contains(string(body), "EICAR") {
			return err
		}
		for _, c := range m.Changes {
			if c.Job != "" {
				*jobs = append(*jobs, c.Job)
			}
		}
		return nil
	}}
}

// deliver returns the numbers of the events that the channel dropped.
func deliver(t *testing.T, c *Channel, events []sinks.Record) (dropped []uint64) {
	t.Helper()
	report := sinks.StatusReporter{
		Problem: func(string) {},
		Refused: func(event uint64, _ string) { dropped = append(dropped, event) },
	}
	if err := c.Bring(t.Context(), events, report); err != nil {
		t.Fatal(err)
	}
	return dropped
}

func unfilteredJobs(events []sinks.Record) (jobs []string) {
	for i := range events {
		if !strings.Contains(events[i].Job, "EICAR") {
			jobs = append(jobs, events[i].Job)
		}
	}
	return jobs
}

func TestDeliveryDropsOnlyRefusedChanges(t *testing.T) {
	for name, test := range map[string]struct {
		count    int
		filtered []uint64
		err      error
		notices  int
	}{
		"in the middle":          {3, []uint64{1}, errFiltered, 1},
		"first and last":         {7, []uint64{0, 6}, errFiltered, 1},
		"all":                    {3, []uint64{0, 1, 2}, errFiltered, 1},
		"beyond the short forms": {1000, []uint64{777}, errFiltered, 1},
		"status 403":             {8, []uint64{2}, &Refusal{Err: errors.New("answers 403")}, 2},
		"connection reset":       {8, []uint64{2}, errors.New("connection reset"), 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var jobs []string
				events, to := failures(test.count, test.filtered...), filteringReceiver(test.err, &jobs)
				dropped := deliver(t, &Channel{Sender: to, Composer: composer("x")}, events)
				if !slices.Equal(dropped, test.filtered) || !slices.Equal(jobs, unfilteredJobs(events)) {
					t.Errorf("dropped %v, delivered %v", dropped, jobs)
				}
				if n := strings.Count(strings.Join(to.got, "\n"), "could not deliver"); n != test.notices {
					t.Errorf("%d notices, want %d", n, test.notices)
				}
			})
		})
	}
}

func TestDeliveryKeepsOutputOfOtherChanges(t *testing.T) {
	events := failures(3)
	to := &picky{takes: func(m *Message) error {
		if slices.ContainsFunc(m.Changes, func(c Change) bool { return c.Job == "job-1" && c.Output != "" }) {
			return errFiltered
		}
		return nil
	}}
	dropped := deliver(t, &Channel{Sender: to, Composer: composer("disk full")}, events)
	text := strings.Join(to.texts, "\n")
	if len(dropped) > 0 || !strings.Contains(text, "job-1 failed") || strings.Count(text, "disk full") != 2 {
		t.Errorf("dropped %v, delivered:\n%s", dropped, text)
	}
}

func TestDeliveryWaitsForOutageDuringSplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var jobs []string
		events, filter := failures(8, 0), filteringReceiver(errFiltered, &jobs)
		began := time.Now()
		to := &picky{takes: func(m *Message) error {
			if len(filter.got) > 0 && time.Since(began) < time.Hour { // after the notice
				return errors.New("connection refused")
			}
			return filter.Send(t.Context(), m)
		}}
		dropped := deliver(t, &Channel{Sender: to, Composer: composer("x")}, events)
		if !slices.Equal(dropped, []uint64{0}) || !slices.Equal(jobs, unfilteredJobs(events)) {
			t.Errorf("dropped %v, delivered %v", dropped, jobs)
		}
	})
}

func TestDeliveryLimitsSplits(t *testing.T) {
	to := &picky{takes: func(m *Message) error {
		if len(m.Text) > 100 {
			return errFiltered
		}
		return nil
	}}
	dropped := deliver(t, &Channel{Sender: to, Composer: composer("x")}, failures(1000))
	named := strings.Count(strings.Join(to.got, "\n"), "job-")
	if len(to.got) != maxSplits+1 || named+len(dropped) != 1000 {
		t.Errorf("%d messages name %d jobs, and %d are reported as refused", len(to.got), named, len(dropped))
	}
}

func TestRefusedAlertDoesNotBlockOtherAlerts(t *testing.T) {
	var jobs []string
	events := failures(30, 4)
	c := &Channel{
		Sender: filteringReceiver(errFiltered, &jobs), Composer: composer("x"),
		Active: func() []sinks.Record { return events }, Ended: func() []sinks.Record { return nil },
	}
	dropped := deliver(t, c, events)
	c.Keep(t.Context(), sinks.StatusReporter{})
	if !slices.Equal(dropped, []uint64{4}) || !slices.Equal(jobs, slices.Repeat(unfilteredJobs(events), 2)) {
		t.Errorf("dropped %v, delivered and repeated %v", dropped, jobs)
	}
}
