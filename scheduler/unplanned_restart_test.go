package scheduler

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A machine with a silent wrapper is probed once it is up again. A new boot ID fails the target, even if it was already
// assumed lost. The old boot ID proves nothing, so the target is assumed lost at the usual time.
func TestRebootEndsSilentTarget(t *testing.T) {
	tests := []struct {
		name       string
		bootID     string
		downtime   time.Duration // measured from the command's start
		checkAfter time.Duration // time by which the target must be in state
		state      model.TargetState
	}{
		{"soon up again", "new", 10 * time.Second, 35 * time.Second, model.Failed},
		{"up when it was lost", "new", 5 * time.Minute, 7 * time.Minute, model.Failed},
		{"a container, or a wrapper that was killed", "old", 0, 61 * time.Second, model.Lost},
		{"down for good", "new", time.Hour, 61 * time.Second, model.Lost},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHarness(t)
				defer h.depose()
				h.launcher.machines = []string{"a"}
				j := newTestJob("j")
				h.model.putJob(j, time.Now().Unix())
				var startedAt time.Time
				h.launcher.onPublish = func(l *model.Launch) {
					info := model.WrapperInfo{Launch: l.ID, Machine: "a", BootID: "old"}
					if !startedAt.IsZero() {
						info.BootID = test.bootID
						h.sched.WrapperConnected(info)
						return
					}
					startedAt = time.Now()
					h.sched.WrapperConnected(info)
					h.model.setTargetState(l.Run, "a", model.Granted)
					h.model.setTargetState(l.Run, "a", model.Started)
					h.model.applyExternal(func() ([]uint64, bool) {
						target := &h.model.runs[l.Run].targets[0]
						target.HasGrantHolder, target.BootID = true, "old"
						h.model.jobs["j"].paused = true
						return []uint64{l.Run}, true
					})

					setDown := func(down bool) {
						h.launcher.mu.Lock()
						defer h.launcher.mu.Unlock()
						h.launcher.down["a"] = down
					}

					setDown(true)
					time.AfterFunc(test.downtime, func() { setDown(false) })
				}

				h.lead()
				time.Sleep(time.Minute + test.checkAfter)

				h.model.mu.Lock()
				defer h.model.mu.Unlock()
				for _, r := range h.model.runs {
					got := r.targets[0]
					if got.State != test.state || (test.state == model.Failed && got.Text != rebootText) {
						t.Errorf("target is %s: %s, want the case's state, with rebootText if failed",
							got.State, got.Text)
					}
				}
			})
		})
	}
}
