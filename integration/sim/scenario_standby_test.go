package sim

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/client"
)

// The machine's second start comes 5m03s after its first, when an idle wrapper would just have exited.
func TestStandbyWrapperWaitsForStartThatIsDue(t *testing.T) {
	first, second := manualJob("first", commandScript{}), manualJob("second", commandScript{})
	first.seconds = "30"
	second.seconds = "33"
	p := newScenarioPlan(3, []testJob{first, second})
	p.keepsWrapperBinary = true
	runScenarioPlan(t, p, func(t *testing.T, w *world) {
		m := w.machineByName("m1")
		w.operator.startMaintenance("job", "second", client.WindowOptions{For: 5 * time.Minute})
		w.waitFor(time.Minute, "the first start", func() bool { return w.countStarts("m1") == 1 })
		w.operator.startMaintenance("job", "first", client.WindowOptions{For: time.Hour})

		w.waitFor(6*time.Minute, "the second start", func() bool { return w.countStarts("m1") == 2 })

		m.mu.Lock()
		defer m.mu.Unlock()
		if len(m.wrappers) != 1 {
			t.Errorf("the machine has started %d wrappers, want 1", len(m.wrappers))
		}
	})
}
