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
			Sender:   &scriptedSender{errs: []error{errors.New("down"), nil}},
			Composer: newTestComposer("x"),
			Ended:    func() []sinks.Record { return nil },
			Active:   func() []sinks.Record { return []sinks.Record{alertEvent(1, model.AlertFailed, false)} },
		}

		failed := c.Keep(t.Context(), sinks.StatusReporter{})
		between := c.Keep(t.Context(), sinks.StatusReporter{})
		time.Sleep(failed.Again)
		recovered := c.Keep(t.Context(), sinks.StatusReporter{})

		want := sinks.WorkStatus{Again: MinInterval, Problem: "down"}
		if failed != want || between != want || recovered != (sinks.WorkStatus{Again: repeatInterval}) {
			t.Errorf("statuses = %+v, %+v, %+v; want %+v twice, then no problem", failed, between, recovered, want)
		}
	})
}

func TestChannelKeepsFailingAfterItsMessagesExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sender := &scriptedSender{errs: []error{errors.New("down")}}
		c := &Channel{Sender: sender, Composer: newTestComposer("x")}
		reporter := sinks.StatusReporter{Problem: func(string) {}, Refused: func(uint64, string) {}}
		events := []sinks.Record{alertEvent(1, model.AlertFailed, false)}
		time.Sleep(maxEventAge)

		if err := c.Bring(t.Context(), events, reporter); err != nil {
			t.Fatal(err)
		}
		expired := c.Keep(t.Context(), reporter)
		sender.errs = nil
		time.Sleep(expired.Again)
		repaired := c.Keep(t.Context(), reporter)

		last := sender.messages[len(sender.messages)-1]
		if expired.Problem != "down" || repaired.Problem != "" || last.Changes[0].Kind != kindRejected {
			t.Errorf("statuses = %+v, %+v; want a problem until %q is accepted", expired, repaired, last.Title)
		}
	})
}
