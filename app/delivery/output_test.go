package delivery

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/output"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks/notify"
)

// The receiver never answers the message with output. A later failure must reach it nevertheless.
func TestOutputDoesNotDelayFailureOnSameChannel(t *testing.T) {
	received := make(chan notify.Change, 16)
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var m notify.Message
		if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
			t.Error(err)
			return
		}
		received <- m.Changes[0]
		if m.Changes[0].Kind == "output" {
			<-t.Context().Done()
		}
	}))
	t.Cleanup(s.Close)
	store := apptest.NewStore(t, nil)
	job := apptest.NewJob("j")
	job.Description = "Lists full disks."
	job.Notify = []string{"ops"}
	job.NotifyOutput = job.Notify
	activateJobWithWebhook(t, store, job, s.URL)
	store.MustApply(&fsm.Report{Reports: []model.Report{{
		Ref: store.StartGrantedRun("j"), Nonce: model.Nonce{1}, Updates: []model.Update{
			{Kind: model.UpdateOutput, Seq: 1, Data: []byte("/var 98%\n")}, {Kind: model.UpdateResult, Seq: 2},
		},
	}}})

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- newPollingForwarder(store).Lead(ctx, make(proposalQueue)) }()
	if got := <-received; got.Output != "m:\n  /var 98%" || got.Description != job.Description {
		t.Errorf("first change = %+v, want the output and the description", got)
	}
	run := store.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k2"}}).(fsm.RunStarted)
	store.MustApply(&fsm.EndRun{Run: run.Run, State: model.RunLaunchFailed, Text: "Salt is down"})
	store.MustApply(&fsm.ReportProblems{Jobs: []fsm.JobReport{{Job: "j"}}})
	if got := <-received; got.Title != "j failed" || got.Description != job.Description {
		t.Errorf("second change = %+v, want the failure and the description", got)
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// activateJobWithWebhook activates a configuration with one job and the channel "ops", and returns its settings.
func activateJobWithWebhook(t *testing.T, store *apptest.Store, job *model.Job, url string) (settings []byte) {
	t.Helper()
	enc, err := job.Encode()
	if err != nil {
		t.Fatal(err)
	}
	channelSettings := model.DefaultSettings()
	channelSettings.Channels = []model.Channel{{Name: "ops", Kind: model.ChannelWebhook, URLs: []string{url}}}
	settings, err = json.Marshal(channelSettings)
	if err != nil {
		t.Fatal(err)
	}
	store.MustApply(&fsm.PutDefinitions{Encoded: [][]byte{enc}})
	store.MustApply(&fsm.ApplyConfig{
		ID:       "1",
		Last:     true,
		Settings: settings,
		Jobs:     []model.JobDigest{{Name: job.Name, Digest: model.DigestOf(enc)}},
	})
	return settings
}

func newPollingForwarder(store *apptest.Store) *EventForwarder {
	return &EventForwarder{
		ClusterID: "c",
		NodeName:  "n",
		State:     store.Store,
		Feed:      pollingFeed{output.NewFeed(store.Store, commit.NewStateChangeNotifier())},
		Log:       slog.New(slog.DiscardHandler),
		Outputs:   output.NewStore(store.Store, nil, commit.NewStateChangeNotifier()),
		PageURL:   func(string, string) string { return "" },
	}
}
