package notify

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/sinks"
)

var errFiltered = &RejectionError{Err: errors.New("554 message content rejected"), IsAboutContent: true}

// failureEvents returns count failures of different jobs. The job names at the given indexes contain "EICAR".
func failureEvents(count int, filtered ...uint64) []sinks.Record {
	events := make([]sinks.Record, count)
	for i := range events {
		events[i] = alertEvent(uint64(i), model.AlertFailed, false)
		events[i].Job = fmt.Sprint("job-", i)
	}
	for _, i := range filtered {
		events[i].Job += "-EICAR"
	}
	return events
}

// filteringReceiver returns a receiver that rejects messages containing "EICAR" with err. It appends the job of every
// accepted change to jobs.
func filteringReceiver(err error, jobs *[]string) *selectiveSender {
	return &selectiveSender{check: func(m *Message) error {
		if body, _ := plain.JSONLine(m); strings.Contains(string(body), "EICAR") {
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

// mustDeliver delivers events through c, and returns the sequence numbers of those that c dropped.
func mustDeliver(t *testing.T, c *Channel, events []sinks.Record) (dropped []uint64) {
	t.Helper()
	reporter := sinks.StatusReporter{
		OnBlocked:  func(string) {},
		OnRejected: func(event uint64, _ string) { dropped = append(dropped, event) },
	}
	if err := c.Deliver(t.Context(), events, reporter); err != nil {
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

func TestDeliveryDropsOnlyRejectedChanges(t *testing.T) {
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
		"status 403":             {8, []uint64{2}, &RejectionError{Err: errors.New("answers 403")}, 2},
		"connection reset":       {8, []uint64{2}, errors.New("connection reset"), 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var jobs []string
				events, receiver := failureEvents(test.count, test.filtered...), filteringReceiver(test.err, &jobs)
				dropped := mustDeliver(t, &Channel{Sender: receiver, Composer: newTestComposer("x")}, events)
				if !slices.Equal(dropped, test.filtered) || !slices.Equal(jobs, unfilteredJobs(events)) {
					t.Errorf("dropped %v, delivered %v, want only the filtered changes dropped", dropped, jobs)
				}
				if n := strings.Count(strings.Join(receiver.titles, "\n"), "could not deliver"); n != test.notices {
					t.Errorf("%d notices, want %d", n, test.notices)
				}
			})
		})
	}
}

func TestDeliveryKeepsOutputOfOtherChanges(t *testing.T) {
	events := failureEvents(3)
	receiver := &selectiveSender{check: func(m *Message) error {
		if slices.ContainsFunc(m.Changes, func(c Change) bool { return c.Job == "job-1" && c.Output != "" }) {
			return errFiltered
		}
		return nil
	}}
	dropped := mustDeliver(t, &Channel{Sender: receiver, Composer: newTestComposer("disk full")}, events)
	text := strings.Join(receiver.texts, "\n")
	if len(dropped) > 0 || !strings.Contains(text, "job-1 failed") || strings.Count(text, "  disk full") != 2 {
		t.Errorf("dropped %v, want none, and the other changes to keep their output:\n%s", dropped, text)
	}
}

func TestDeliveryWaitsForOutageDuringSplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var jobs []string
		events, filter := failureEvents(8, 0), filteringReceiver(errFiltered, &jobs)
		start := time.Now()
		receiver := &selectiveSender{check: func(m *Message) error {
			if len(filter.titles) > 0 && time.Since(start) < time.Hour { // the outage starts after the notice
				return errors.New("connection refused")
			}
			return filter.Send(t.Context(), m)
		}}
		dropped := mustDeliver(t, &Channel{Sender: receiver, Composer: newTestComposer("x")}, events)
		if !slices.Equal(dropped, []uint64{0}) || !slices.Equal(jobs, unfilteredJobs(events)) {
			t.Errorf("dropped %v, delivered %v, want only event 0 dropped", dropped, jobs)
		}
	})
}

func TestDeliveryLimitsSplits(t *testing.T) {
	receiver := &selectiveSender{check: func(m *Message) error {
		if len(m.Text) > 100 {
			return errFiltered
		}
		return nil
	}}
	dropped := mustDeliver(t, &Channel{Sender: receiver, Composer: newTestComposer("x")}, failureEvents(1000))
	named := strings.Count("\n"+strings.Join(receiver.titles, "\n"), "\njob-")
	if len(receiver.titles) != maxSplits+1 || named+len(dropped) != 1000 {
		t.Errorf("%d messages name %d jobs, %d dropped, want maxSplits+1 messages and 1000 in total",
			len(receiver.titles), named, len(dropped))
	}
}

func TestRejectedAlertDoesNotBlockOtherAlerts(t *testing.T) {
	var jobs []string
	events := failureEvents(30, 4)
	c := &Channel{
		Sender: filteringReceiver(errFiltered, &jobs), Composer: newTestComposer("x"),
		OpenAlerts: func() []sinks.Record { return events }, ResolvedAlerts: func() []sinks.Record { return nil },
	}
	dropped := mustDeliver(t, c, events)
	c.DoDueWork(t.Context(), sinks.StatusReporter{})
	if !slices.Equal(dropped, []uint64{4}) || !slices.Equal(jobs, slices.Repeat(unfilteredJobs(events), 2)) {
		t.Errorf("dropped %v, delivered %v, want event 4 dropped and the others sent twice", dropped, jobs)
	}
}

// failingReceiver returns a receiver that fails with err on the attempts for which fails is true, counted from 1.
func failingReceiver(err error, fails func(attempt int) bool) *selectiveSender {
	receiver := &selectiveSender{}
	receiver.check = func(*Message) error {
		if fails(receiver.attempts) {
			return err
		}
		return nil
	}
	return receiver
}

func statusError(status int) error {
	return checkResponse(httptest.NewRequest(http.MethodPost, "/", nil), &http.Response{StatusCode: status}, nil)
}

func TestShortOutageLeavesMessageIntact(t *testing.T) {
	for name, test := range map[string]struct {
		err        error
		outputOnly bool
	}{
		"alert, 502":         {statusError(http.StatusBadGateway), false},
		"alert, 503":         {statusError(http.StatusServiceUnavailable), false},
		"alert, 504":         {statusError(http.StatusGatewayTimeout), false},
		"output, 500":        {statusError(http.StatusInternalServerError), true},
		"output, 503":        {statusError(http.StatusServiceUnavailable), true},
		"output, greylisted": {&RejectionError{Err: errors.New("451 try again later")}, true},
		"output, no answer":  {errors.New("connection reset"), true},
	} {
		for failures := range 16 {
			synctest.Test(t, func(t *testing.T) {
				_, composer := newFakeRun("report\n")
				events := failureEvents(1)
				if test.outputOnly {
					events = []sinks.Record{outputEvent(1, 1)}
				}
				receiver := failingReceiver(test.err, func(attempt int) bool { return attempt <= failures })
				mustDeliver(t, &Channel{Sender: receiver, Composer: composer, OutputOnly: test.outputOnly}, events)
				if !slices.Equal(receiver.texts, []string{composer.compose(events).Text}) {
					t.Errorf("%s, %d failures: delivered %q, want one full message", name, failures, receiver.texts)
				}
			})
		}
	}
}

// After a long outage, the receiver accepts the notice and then fails again for a few minutes.
func TestOutageAfterNoticeLeavesOutputIntact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, composer := newFakeRun("report\n")
		var noticeTime time.Time
		receiver := &selectiveSender{check: func(m *Message) error {
			if strings.HasSuffix(m.ID, "-refused") {
				noticeTime = time.Now()
				return nil
			}
			if noticeTime.IsZero() || time.Since(noticeTime) < 5*time.Minute {
				return statusError(http.StatusServiceUnavailable)
			}
			return nil
		}}
		events := []sinks.Record{outputEvent(1, 1)}
		dropped := mustDeliver(t, &Channel{Sender: receiver, Composer: composer, OutputOnly: true}, events)
		if len(dropped) > 0 || receiver.texts[len(receiver.texts)-1] != composer.compose(events).Text {
			t.Errorf("dropped %v, delivered %q, want the full message", dropped, receiver.texts)
		}
	})
}

func TestMessageThatAlwaysLooksLikeOutageIsDroppedWithinAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var jobs []string
		events := failureEvents(100, 2)
		receiver := filteringReceiver(statusError(http.StatusBadGateway), &jobs)
		start := time.Now()
		dropped := mustDeliver(t, &Channel{Sender: receiver, Composer: newTestComposer("x")}, events)
		if !slices.Equal(dropped, []uint64{2}) || len(jobs) != 99 || time.Since(start) > time.Hour {
			t.Errorf("dropped %v and delivered %d after %s, want only event 2 dropped",
				dropped, len(jobs), time.Since(start))
		}
	})
}
