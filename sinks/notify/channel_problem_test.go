package notify

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
)

func TestFailedResendIsProblemUntilOneSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Channel{
			Sender:         &scriptedSender{errs: []error{errors.New("down"), nil}},
			Composer:       newTestComposer("x"),
			ResolvedAlerts: func() []sinks.Record { return nil },
			OpenAlerts:     func() []sinks.Record { return []sinks.Record{alertEvent(1, model.AlertFailed, false)} },
		}

		failed := c.DoDueWork(t.Context(), sinks.StatusReporter{})
		between := c.DoDueWork(t.Context(), sinks.StatusReporter{})
		time.Sleep(failed.NextDelay)
		recovered := c.DoDueWork(t.Context(), sinks.StatusReporter{})

		want := sinks.PendingWork{NextDelay: MinInterval, Warning: "down"}
		if failed != want || between != want || recovered != (sinks.PendingWork{NextDelay: repeatInterval}) {
			t.Errorf("statuses = %+v, %+v, %+v; want %+v twice, then no problem", failed, between, recovered, want)
		}
	})
}

func TestChannelKeepsFailingAfterItsMessagesExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sender := &scriptedSender{errs: []error{errors.New("down")}}
		c := &Channel{Sender: sender, Composer: newTestComposer("x")}
		reporter := sinks.StatusReporter{OnBlocked: func(string) {}, OnRejected: func(uint64, string) {}}
		events := []sinks.Record{alertEvent(1, model.AlertFailed, false)}
		time.Sleep(maxEventAge)

		if err := c.Deliver(t.Context(), events, reporter); err != nil {
			t.Fatal(err)
		}
		expired := c.DoDueWork(t.Context(), reporter)
		sender.errs = nil
		time.Sleep(expired.NextDelay)
		repaired := c.DoDueWork(t.Context(), reporter)

		last := sender.messages[len(sender.messages)-1]
		if expired.Warning != "down" || repaired.Warning != "" || last.Changes[0].Kind != kindRejected {
			t.Errorf("statuses = %+v, %+v; want a problem until %q is accepted", expired, repaired, last.Title)
		}
	})
}
