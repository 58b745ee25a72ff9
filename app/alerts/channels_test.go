package alerts

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestWatchReportsChannelThatFailsForOneMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, stop := startWatch(t, func() string { return "" })
		defer stop()
		settings := *store.View().Settings()
		settings.Channels = []model.Channel{{Name: "dba"}, {Name: "ops"}}
		encoded, err := json.Marshal(settings)
		if err != nil {
			t.Fatal(err)
		}
		store.MustApply(&fsm.ApplyConfig{ID: "3", Last: true, Settings: encoded})
		since := time.Now().UnixMilli()
		alertsAfter := func(problem string, wait time.Duration) []model.Alert {
			for _, name := range []string{model.ReaderOfChannel("dba"), model.OutputReaderOfChannel("dba")} {
				reader := model.FeedReader{Name: name, Next: 1000, StallReason: problem, StalledMillis: since}
				store.MustApply(&fsm.MoveReader{Reader: reader})
			}
			time.Sleep(wait)
			synctest.Wait()
			return activeClusterAlerts(store.View())
		}

		early := alertsAfter("HTTP 404", 55*time.Second)
		due := alertsAfter("HTTP 404", 10*time.Second)
		repaired := alertsAfter("", 80*time.Second)

		if len(early) != 0 || len(repaired) != 0 {
			t.Errorf("alerts = %+v within a minute and %+v after the repair, want none", early, repaired)
		}
		if len(due) != 1 || due[0].Text != "Delivery to channel dba fails: HTTP 404" {
			t.Errorf("alerts after a minute = %+v, want one about dba", due)
		}
	})
}
