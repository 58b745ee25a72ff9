package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// logLinesWith returns the lines of the model's log that contain text.
func (h *harness) logLinesWith(text string) []string {
	h.model.mu.Lock()
	defer h.model.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(h.model.log), func(line string) bool { return !strings.Contains(line, text) })
}

func TestCatchUpPingsEachMachineOncePerRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		var machines []string
		for i := range 600 {
			machines = append(machines, fmt.Sprintf("m%03d", i))
			h.launcher.down[machines[i]] = true
		}
		h.model.awaited = map[string][]string{"all": machines, "some": machines[:2], "other": machines[2:4]}
		h.lead()
		time.Sleep(catchUpInterval - time.Second)
		pings := h.logLinesWith(" ping ")
		if len(pings) != 2 || strings.Count(pings[0], " m") != 500 || strings.Count(pings[1], " m") != 100 {
			t.Fatalf("one round had %d pings, want one of 500 machines and one of 100", len(pings))
		}
		time.Sleep(time.Hour)
		if proposals := h.logLinesWith("catch up"); len(proposals) > 0 {
			t.Fatalf("proposals = %q, want none while no machine answers", proposals)
		}

		h.launcher.mu.Lock()
		h.launcher.down["m000"], h.launcher.down["m599"] = false, false
		h.launcher.mu.Unlock()
		time.Sleep(time.Minute + time.Second)
		got := strings.Join(h.logLinesWith("catch up"), "\n")
		if strings.Count(got, "m000") != 2 || strings.Count(got, "m599") != 1 || strings.Contains(got, "other") {
			t.Errorf("proposals:\n%s\nwant m000 for both of its jobs, and m599 for one", got)
		}
	})
}

func TestExcludedDayPostponesCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		const zoneName = "Pacific/Kiritimati"
		zone := time.FixedZone(zoneName, 14*60*60)
		year, month, day := h.wall().In(zone).Date()
		nextMidnight := time.Date(year, month, day+1, 0, 0, 0, 0, zone)
		j := newTestJob("patch")
		j.Schedule.Year = "2098" // the cron fields don't match the excluded day
		j.Schedule.Timezone = zoneName
		j.Schedule.Except = h.wall().In(zone).Format(time.DateOnly)
		h.model.putJob(j, h.wall().Unix())
		h.model.awaited = map[string][]string{"patch": {"a"}}
		h.lead()

		time.Sleep(nextMidnight.Sub(h.wall()) - time.Second)
		onExcludedDay := h.logLinesWith("catch up")
		time.Sleep(catchUpInterval + 2*time.Second)
		afterwards := h.logLinesWith("catch up")

		if len(onExcludedDay) != 0 || len(afterwards) != 1 {
			t.Errorf("proposals = %q on that day and %q afterwards, want none and one", onExcludedDay, afterwards)
		}
	})
}

func TestWrapperThatGoesSilentBeforeItsGrantIsUnreachableWithCatchUp(t *testing.T) {
	for catchUp, want := range map[time.Duration]string{0: "end 1 a 254", time.Hour: "end 1 a 255"} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t)
			defer h.depose()
			h.launcher.machines = []string{"a"}
			j := newTestJob("j")
			j.CatchUp = catchUp
			h.model.putJob(j, time.Now().Unix())
			h.launcher.onPublish = func(l *model.Launch) {
				h.sched.WrapperConnected(model.WrapperInfo{Launch: l.ID, Machine: "a"})
			}
			h.lead()
			time.Sleep(3 * time.Minute)
			if got := h.logLinesWith("end 1 "); len(got) != 1 || !strings.Contains(got[0], want) {
				t.Errorf("catch_up %s: outcomes = %q, want %q", catchUp, got, want)
			}
		})
	}
}

func TestPlannedStartIsProposedAtItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		h.model.planned["j_1"] = h.wall().Add(90500 * time.Millisecond).UnixMilli()
		h.lead()
		time.Sleep(2 * time.Minute)
		if got, want := h.logLinesWith("planned"), []string{"+90.500s start planned j_1"}; !slices.Equal(got, want) {
			t.Errorf("log = %q, want %q", got, want)
		}
	})
}
