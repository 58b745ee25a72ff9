package scheduler

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter"
)

// A machine whose wrapper is silent is asked who it is once it is up again. With a new boot id its command has ended, before it counts as lost or
// after that; with the old one nothing is known, and it is lost when it would have been.
func TestMachinesThatWereRestarted(t *testing.T) {
	for _, c := range []struct {
		name  string
		boot  string
		down  time.Duration // since the start
		at    time.Duration // by when it is known
		state saltpeter.TargetState
	}{
		{"soon up again", "new", 10 * time.Second, 35 * time.Second, saltpeter.Failed},
		{"up when it was lost", "new", 5 * time.Minute, 7 * time.Minute, saltpeter.Failed},
		{"a container, or a wrapper that was killed", "old", 0, 61 * time.Second, saltpeter.Lost},
		{"down for good", "new", time.Hour, 61 * time.Second, saltpeter.Lost},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStage(t)
				defer s.depose()
				s.f.machines = []string{"a"}
				j := testJob("j")
				s.m.put(j, time.Now().Unix())
				var began time.Time
				s.f.started = func(l *saltpeter.Launch) {
					sight := saltpeter.WrapperInfo{Launch: l.ID, Machine: "a", BootID: "old"}
					if !began.IsZero() {
						sight.BootID = c.boot
						s.sched.Came(sight)
						return
					}
					began = time.Now()
					s.sched.Came(sight)
					s.m.set(l.Run, "a", saltpeter.Granted)
					s.m.set(l.Run, "a", saltpeter.Started)
					s.m.change(func() ([]uint64, bool) {
						target := &s.m.runs[l.Run].targets[0]
						target.Won, target.BootID = true, "old"
						s.m.jobs["j"].paused = true
						return []uint64{l.Run}, true
					})
					turn := func(down bool) {
						s.f.mu.Lock()
						defer s.f.mu.Unlock()
						s.f.down["a"] = down
					}
					turn(true)
					time.AfterFunc(c.down, func() { turn(false) })
				}
				s.lead()
				time.Sleep(time.Minute + c.at)
				s.m.mu.Lock()
				defer s.m.mu.Unlock()
				for _, r := range s.m.runs {
					if got := r.targets[0]; got.State != c.state || c.state == saltpeter.Failed && got.Text != restartText {
						t.Errorf("%s: %s", got.State, got.Text)
					}
				}
			})
		})
	}
}
