package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// settingsWithWebhooks returns the default settings with a webhook channel for each name.
func settingsWithWebhooks(names ...string) model.Settings {
	settings := model.DefaultSettings()
	for _, name := range names {
		settings.Channels = append(settings.Channels, model.Channel{Name: name, Kind: model.ChannelWebhook})
	}
	return settings
}

func jobWithOutputChannels(channels ...string) *model.Job {
	j := testJob("j")
	j.NotifyOutput = channels
	return j
}

func newHarnessWithOutputJob(t *testing.T) *harness {
	h := newHarness(t)
	h.configure(settingsWithWebhooks("chat", "ops"), jobWithOutputChannels("ops"))
	return h
}

// endTargetWithOutput makes a target print a line and exit with code.
func (h *harness) endTargetWithOutput(launch *model.Launch, target, code int) {
	h.t.Helper()
	h.requestGrant(launch, target, byte(target+1))
	h.report(targetRef(launch, target), byte(target+1), outputUpdate(1, "report\n"), resultUpdate(2, code))
}

// assertOutputEvents compares the output events in the change feed with want. Each has the form "RUN.TARGET xCOUNT
// [CHANNELS]", followed by the machine of a late result.
func (h *harness) assertOutputEvents(want ...string) {
	h.t.Helper()
	var got []string
	for _, e := range h.events() {
		if e.Type != model.EventOutput {
			continue
		}
		text := fmt.Sprintf("%d.%d x%d %v", e.Ref.Run, e.Ref.Target, cmp.Or(e.Counted, e.OKCount), e.Channels)
		if e.IsLateResult {
			text += " " + e.Machine
		}
		got = append(got, text)
	}
	if !slices.Equal(got, want) {
		h.t.Fatalf("output events = %q, want %q", got, want)
	}
}

func TestOutputEventCountsMachinesWithOutput(t *testing.T) {
	h := newHarnessWithOutputJob(t)
	_, silent := h.launchRun("j", h.now/1000+1, "a")
	h.endTargets(silent, 0)
	_, launch := h.launchRun("j", h.now/1000+1, "a", "b", "c", "d")
	h.endTargets(launch, 0)
	h.endTargetWithOutput(launch, 1, 1)
	h.endTargetWithOutput(launch, 2, 0)
	h.assertOutputEvents()
	h.endTargetWithOutput(launch, 3, 0)
	h.endTargetWithOutput(launch, 3, 0) // a repeated report
	h.assertOutputEvents("2.1 x3 [ops]")
}

func TestOutputEventOfRetryCoversOnlyItsOwnMachines(t *testing.T) {
	h := newHarness(t)
	j := jobWithOutputChannels("ops")
	j.Retry = model.Retry{Times: 1, Delay: time.Second}
	h.configure(settingsWithWebhooks("ops"), j)
	_, launch := h.launchRun("j", h.now/1000+1, "a", "b", "c")
	for target, code := range []int{0, 1, 0} {
		h.endTargetWithOutput(launch, target, code)
	}
	h.now += 2000
	_, retry := h.launchRetry(launch.Run)
	h.endTargetWithOutput(retry, 0, 0)
	h.assertOutputEvents("1.0 x3 [ops]", "2.0 x1 [ops]")
}

func TestLateResultGetsItsOwnOutputEvent(t *testing.T) {
	h := newHarnessWithOutputJob(t)
	_, launch := h.launchRun("j", h.now/1000+1, "during", "after", "failed", "timely")
	h.endTargets(launch, asLost, asLost, asLost)
	h.endTargetWithOutput(launch, 0, 0)
	h.endTargetWithOutput(launch, 3, 0)
	h.endTargetWithOutput(launch, 1, 0)
	h.endTargetWithOutput(launch, 1, 0) // a repeated report
	h.endTargetWithOutput(launch, 2, 1)
	h.assertOutputEvents("1.0 x1 [ops] during", "1.3 x1 [ops]", "1.1 x1 [ops] after", "1.2 x1 [ops] failed")
}

func TestKilledRunAnnouncesOutputOfSuccessfulMachines(t *testing.T) {
	h := newHarnessWithOutputJob(t)
	_, launch := h.launchRun("j", h.now/1000+1, "a", "b")
	h.endTargetWithOutput(launch, 0, 0)
	mustAccept(t, h.apply(&Kill{Run: launch.Run}))
	h.apply(&Kill{Run: launch.Run})
	h.assertOutputEvents("1.0 x1 [ops]")
}

func TestRestoreDoesNotAnnounceOutputAgain(t *testing.T) {
	h := newHarnessWithOutputJob(t)
	_, launch := h.launchRun("j", h.now/1000+1, "a", "b")
	h.endTargetWithOutput(launch, 0, 0)
	parts := h.takeBackup(true)
	h.endTargetWithOutput(launch, 1, 0)
	mustAccept(t, h.restore("r", parts))
	h.assertOutputEvents("1.0 x2 [ops]")
}

func TestOutputEventUsesCurrentChannels(t *testing.T) {
	for name, test := range map[string]struct {
		settings model.Settings
		jobs     []*model.Job
		want     []string
	}{
		"edited job": {
			settingsWithWebhooks("chat", "ops"), []*model.Job{jobWithOutputChannels("chat")},
			[]string{"1.0 x1 [chat]"},
		},
		"removed key":             {settingsWithWebhooks("ops"), []*model.Job{testJob("j")}, nil},
		"removed job":             {settingsWithWebhooks("ops"), nil, []string{"1.0 x1 [ops]"}},
		"removed job and channel": {settingsWithWebhooks("chat"), nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHarnessWithOutputJob(t)
			_, launch := h.launchRun("j", h.now/1000+1, "a")
			h.configure(test.settings, test.jobs...)
			h.endTargetWithOutput(launch, 0, 0)
			h.assertOutputEvents(test.want...)
		})
	}
}

func TestOutputReaderLastsFromFirstOutputUntilChannelIsRemoved(t *testing.T) {
	h := newHarnessWithOutputJob(t)
	cursor := func() uint64 {
		if i, found := h.store.state.findFeedReader(model.OutputReaderOfChannel("ops")); found {
			return h.store.state.Readers[i].Next
		}
		return 0
	}
	_, launch := h.launchRun("j", h.now/1000+1, "a")
	h.endTargetWithOutput(launch, 0, 0)
	h.configure(settingsWithWebhooks("ops"))
	if want := h.store.View().RecentAlertEvents()[0].Seq; cursor() != want {
		t.Errorf("cursor = %d, want it at the output event %d", cursor(), want)
	}
	h.configure(settingsWithWebhooks("chat"))
	if cursor() != 0 {
		t.Error("the reader outlasted its channel")
	}
}

func TestOutputEventsKeepAlertsInRecentNotifications(t *testing.T) {
	h := newHarness(t)
	h.skipChecks = true
	h.configure(settingsWithWebhooks("ops"), notifyingJob("failing", 0, "ops"), jobWithOutputChannels("ops"))
	h.runToEnd("failing", 1)
	for _, wantOutputs := range []int{maxPendingOutputEvents, maxRecentOutputEvents} {
		for range 2 * minAlertEvents {
			_, launch := h.launchRun("j", h.now/1000+1, "a")
			h.endTargetWithOutput(launch, 0, 0)
			if wantOutputs == maxRecentOutputEvents { // the receiver works again
				i, _ := h.store.state.findFeedReader(model.OutputReaderOfChannel("ops"))
				h.store.state.Readers[i].Next = h.store.View().NextEventSeq()
			}
		}
		recent := h.store.View().RecentAlertEvents()
		if len(recent) != 1+wantOutputs || recent[0].Type != model.EventAlertRaised {
			t.Errorf("%d recent notifications, beginning with %+v; want the alert and %d about output",
				len(recent), recent[0], wantOutputs)
		}
	}
}
