package app

import (
	"context"
	"encoding/json"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/syscollective/saltpeter/app/configsync"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/scheduler"
)

func TestLogLevelFollowsDebugSetting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newStandaloneApp(t)
		node.app.opts.Level, node.app.scheduler = new(slog.LevelVar), scheduler.New(scheduler.Options{})
		node.app.files = new(configsync.Files)
		ctx, cancel := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer cancel()
		go func() { _ = node.app.changes.Deliver(ctx, node.app.notifyComponents) }()
		for _, debug := range []bool{true, false} {
			settings := model.DefaultSettings()
			settings.Debug = debug
			text, err := json.Marshal(settings)
			if err != nil {
				t.Fatal(err)
			}
			node.MustApply(&fsm.ApplyConfig{ID: string(text), Last: true, Settings: text})
			synctest.Wait()
			if got := node.app.opts.Level.Level() == slog.LevelDebug; got != debug {
				t.Errorf("debug = %t but the log level is %s", debug, node.app.opts.Level)
			}
		}
	})
}
