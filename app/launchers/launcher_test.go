package launchers

import (
	"errors"
	"testing"

	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/scheduler"
)

// Job definitions that were activated earlier may still require the wrapper of the Python Saltpeter.
func TestResolveRejectsDirectStart(t *testing.T) {
	job := model.Job{UseWrapper: true, StartMode: model.StartDirect}
	_, err := saltLauncher{}.Resolve(t.Context(), job, nil, false)
	if !errors.Is(err, errDirectStartUnsupported) {
		t.Error(err)
	}
}

// A host that simulates thousands of machines must not rebuild their list for every run.
func TestLocalLauncherIsCachedPerSettings(t *testing.T) {
	c := &Connections{opts: Options{Node: &config.Node{}}}
	settings := &model.Settings{Launcher: model.LauncherLocal, LocalMinions: []string{"a"}}
	if c.Launcher(settings) != c.Launcher(settings) {
		t.Error("the launcher was rebuilt for the same settings")
	}
	for _, machine := range []string{"b", "a"} {
		settings := &model.Settings{Launcher: model.LauncherLocal, LocalMinions: []string{machine}}
		up, err := scheduler.PingAndWait(t.Context(), c.Launcher(settings), []string{"a", "b"})
		if err != nil || len(up) != 1 || up[0] != machine {
			t.Errorf("Ping = %v, %v, want only %s", up, err, machine)
		}
	}
}
