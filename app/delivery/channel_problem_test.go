package delivery

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// firstCursorSaved runs a leader until it saves a reader's cursor, and returns that cursor.
func firstCursorSaved(t *testing.T, store *apptest.Store) model.FeedReader {
	ctx, cancel := context.WithCancel(t.Context())
	proposed := make(proposalQueue)
	done := make(chan error, 1)
	go func() { done <- newPollingForwarder(store).Lead(ctx, proposed) }()

	command := <-proposed
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
	return command.(*fsm.MoveReader).Reader
}

func TestChannelThatCannotBeOpenedHasProblem(t *testing.T) {
	store := apptest.NewStore(t, nil)
	settings := model.DefaultSettings()
	access := model.DestinationAuth{CAFile: filepath.Join(t.TempDir(), "missing")}
	settings.Channels = []model.Channel{{Name: "ops", Kind: model.ChannelWebhook, Access: access}}
	activateSettings(t, store, &settings)

	got := firstCursorSaved(t, store)

	if !strings.HasPrefix(got.StallReason, "read ca_file: ") || got.StalledMillis == 0 {
		t.Errorf("cursor = %+v, want a problem with ca_file, and its start", got)
	}
}

func TestNewLeaderClearsProblemOfChannelWithNothingToSend(t *testing.T) {
	store := apptest.NewStore(t, nil)
	settings := model.DefaultSettings()
	settings.Channels = []model.Channel{{Name: "am", Kind: model.ChannelAlertmanager}}
	activateSettings(t, store, &settings)
	cursor := store.View().FeedReaders()[0]
	cursor.StallReason = "down"
	store.MustApply(&fsm.MoveReader{Reader: cursor})

	got := firstCursorSaved(t, store)

	if got.StallReason != "" {
		t.Errorf("cursor = %+v, want no problem", got)
	}
}
