package fsm

import (
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestAlertAboutChannelGoesToOtherChannels(t *testing.T) {
	tests := []struct {
		name    string
		rules   Command
		notify  []string
		failing []string // the alert is about the first
		want    []string
	}{
		{"a job's channel", NewestRules(), []string{"ops"}, []string{"dba"}, []string{"ops"}},
		{"one of the cluster's", NewestRules(), []string{"chat", "ops"}, []string{"ops"}, []string{"chat"}},
		{"the cluster's only one", NewestRules(), []string{"ops"}, []string{"ops"}, []string{"chat", "dba"}},
		{"all of the cluster's", NewestRules(), []string{"chat", "ops"}, []string{"ops", "chat"},
			[]string{"chat", "dba"}},
		{"older rules", &Rules5{}, []string{"chat", "ops"}, []string{"ops"}, []string{"chat", "ops"}},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarnessWithRules(t, test.rules)
			settings := settingsWithWebhooks("chat", "dba", "ops")
			settings.Notify = test.notify
			h.configure(settings)
			for _, name := range test.failing {
				mustAccept(t, h.apply(&MoveReader{Reader: model.FeedReader{
					Name: model.ReaderOfChannel(name), Next: h.store.View().NextEventSeq(), StallReason: "down",
				}}))
			}
			alert := model.Alert{Kind: model.AlertChannel, Name: test.failing[0]}

			mustAccept(t, h.apply(&SetAlerts{Alerts: []model.Alert{alert}}))

			if got := h.store.View().RecentAlertEvents(); len(got) != 1 || !slices.Equal(got[0].Channels, test.want) {
				t.Errorf("events = %+v, want one for %v", got, test.want)
			}
		})
	}
}
