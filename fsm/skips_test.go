package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// claimLate claims the ticks in the inclusive range as misfires, as a new leader does after an outage.
func (h *harness) claimLate(name string, from, to int64) {
	h.t.Helper()
	status, _ := h.store.View().Job(name)
	cmd := &ClaimRuns{}
	for tick := from; tick <= to; tick++ {
		cmd.Claims = append(cmd.Claims, model.Claim{
			Job: name, Digest: status.Digest, Tick: tick, Cause: model.CauseMisfire,
		})
	}
	h.applyAsLeader(cmd)
}

func (h *harness) skipSummaries(name string) (summaries []string) {
	for _, s := range h.store.View().Skips(name) {
		summaries = append(summaries, fmt.Sprintf("%s %d", s.Reason, s.Count))
	}
	return summaries
}

// runForMillis runs a job's tick on one machine, where the command succeeds after the given time.
func (h *harness) runForMillis(name string, tick, millis int64) {
	h.t.Helper()
	_, launch := h.launchRun(name, tick, "a")
	h.requestGrant(launch, 0, 1)
	h.now += millis
	h.report(targetRef(launch, 0), 1, model.Update{Kind: model.UpdateStarted}, resultUpdate(1, 0))
}

// After an outage, one run catches up, and the other ticks are recorded as missed. They count as overlaps only if the
// command takes longer than the interval between ticks.
func TestTicksDuringOutageAreMissedNotOverlapping(t *testing.T) {
	tests := []struct {
		name            string
		newRules        bool
		durationMillis  int64
		runningAtOutage bool
		want            []string
	}{
		{"a short command", true, 300, false, []string{"missed 19"}},
		{"one that was in progress", true, 300, true, []string{"missed 20"}},
		{"a command that takes longer than the ticks", true, 1500, false, []string{"overlap 19"}},
		{"before all nodes know the difference", false, 300, false, []string{"overlap 19"}},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarnessWithRules(t, noRules)
			h.configure(model.DefaultSettings(), testJob("j"))

			if test.newRules {
				mustAccept(t, h.apply(NewestRules()))
			}
			h.runForMillis("j", t0+1, test.durationMillis)
			last := int64(t0 + 1)
			if test.runningAtOutage {
				last = t0 + 3
				h.launchRun("j", last, "a")
			}
			h.now = (last + 21) * 1000
			h.claimLate("j", last+1, last+20)
			if got := h.skipSummaries("j"); !slices.Equal(got, test.want) {
				t.Errorf("skips = %v, want %v", got, test.want)
			}

			h.now += 1000
			h.claim("j", last+21)
			if h.skipSummaries("j")[len(h.skipSummaries("j"))-1] != "overlap 1" && test.durationMillis < 1000 &&
				test.newRules {
				t.Errorf("skips = %v, want an overlap for the on-time tick during an unfinished run",
					h.skipSummaries("j"))
			}
		})
	}
}

// A command that ends during an outage is recorded as ending after it. That must not make the job look as if it always
// overlaps, because nobody would be notified of the lost starts.
func TestRunThatSpansOutageHidesNoMissedStart(t *testing.T) {
	for rules, want := range map[Command]string{&Rules5{}: "overlap 19", NewestRules(): "missed 19"} {
		h := newHarnessWithRules(t, noRules)
		h.configure(model.DefaultSettings(), testJob("j"))
		mustAccept(t, h.apply(rules))
		h.runForMillis("j", t0+1, 21_000)

		h.claimLate("j", t0+2, t0+21)

		if got := h.skipSummaries("j"); !slices.Equal(got, []string{want}) {
			t.Errorf("%T: skips = %v, want %s", rules, got, want)
		}
	}
}

// Each maintenance window that caused skips gets its own series and its own event. Under the old rules, the series are
// merged.
func TestSkipSeriesAreSplitByReason(t *testing.T) {
	for _, newRules := range []bool{true, false} {
		h := newHarnessWithRules(t, noRules)
		h.configure(model.DefaultSettings(), testJob("j"))

		if newRules {
			mustAccept(t, h.apply(NewestRules()))
		}
		for i, reason := range []string{"new disk", "old kernel"} {
			h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeJob, Name: "j", Reason: reason}})
			for tick := range int64(3) {
				h.now += 1000
				h.claim("j", t0+int64(i)*3+tick+1)
			}
		}
		eventCount := 0
		for _, e := range h.events() {
			eventCount += boolToInt(e.Type == model.EventSkipped)
		}
		want := []string{"maintenance 3", "maintenance 3"}
		if !newRules {
			want = []string{"maintenance 6"}
		}
		if got := h.skipSummaries("j"); !slices.Equal(got, want) || eventCount != len(want) {
			t.Errorf("new rules %t: skips = %v, %d events; want a series and event per window (old rules: 1)",
				newRules, got, eventCount)
		}
	}
}
