package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// plannedAt is the time for which the tests plan their starts: two days after t0.
const plannedAt = t0 + 2*24*3600

// plannedJob returns a job "j" with a parameter V and a notification channel.
func plannedJob() *model.Job {
	j := testJob("j")
	j.Parameters = map[string]string{"V": "[0-9]+"}
	j.Env = map[string]string{"V": "0"}
	j.Notify = []string{"ops"}
	j.MisfireGrace = time.Minute
	return j
}

func newPlanningHarness(t *testing.T) *harness { return newPlanningHarnessWithRules(t, NewestRules()) }

func newPlanningHarnessWithRules(t *testing.T, rules Command) *harness {
	h := newHarnessWithRules(t, rules)
	h.configure(model.DefaultSettings(), plannedJob())
	return h
}

func planCommand(key string, at int64) *StartRun {
	return &StartRun{Request: model.StartRequest{
		Job: "j", IdempotencyKey: key, At: at, Note: "release", Parameters: map[string]string{"V": "14"},
	}}
}

// plan plans a start for plannedAt as the user "ann", who is limited to group "g", and returns its ID.
func (h *harness) plan(key string) string {
	h.t.Helper()
	result := h.applyWith(Envelope{Millis: h.now, Actor: "ann", Groups: []string{"g"}}, planCommand(key, plannedAt))
	mustAccept(h.t, result)
	return result.(RunStarted).RunID
}

// startPlanned proposes the start at the given time, and returns its run, or nil if it has none.
func (h *harness) startPlanned(id string, millis int64) *model.Run {
	h.t.Helper()
	h.now = millis
	mustAccept(h.t, h.applyAsLeader(&StartPlanned{IDs: []string{id}}))
	r, _ := h.store.View().RunByID(id)
	return r
}

// assertDropped checks that the start ended in state for a reason that contains text, and who was notified.
func (h *harness) assertDropped(id, state, text string, channels ...string) {
	h.t.Helper()
	if p, _ := h.store.View().PlannedStart(id); p.State != state || !strings.Contains(p.Text, text) {
		h.t.Errorf("the start is %q: %q, want %q: %q", p.State, p.Text, state, text)
	}
	events := slices.DeleteFunc(h.events(), func(e model.Event) bool {
		return e.Type != model.EventStartDropped || e.Run != id
	})
	if len(events) != 1 || !slices.Equal(events[0].Channels, channels) {
		h.t.Errorf("events = %+v, want one for the channels %q", events, channels)
	}
}

func TestPlannedStartBecomesRunOnlyWhenDue(t *testing.T) {
	h := newPlanningHarness(t)
	id := h.plan("k")
	scheduled := h.runToEnd("j", 0)
	if due, next := h.store.View().DuePlannedStarts(h.now, 10); len(due) > 0 || next != plannedAt*1000 {
		t.Fatalf("due = %q, next = %d, want only the planned time", due, next)
	}

	if h.startPlanned(id, plannedAt*1000-1) != nil {
		t.Fatal("the run was created early")
	}

	edited := plannedJob()
	edited.Command = "new"
	h.configure(model.DefaultSettings(), edited)
	mustAccept(t, h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeJob, Name: "j", Pause: true}}))
	r := h.startPlanned(id, plannedAt*1000)
	if r == nil || r.Num <= scheduled || r.Actor != "ann" || r.Cause != model.CauseManual ||
		r.Parameters["V"] != "14" || r.Note != "release" || r.PlannedMillis != t0*1000 {
		t.Fatalf("run = %+v, want ann's request as the job's newest run", r)
	}
	if def, _ := h.store.View().Definition(r.Digest); def.Command != "new" {
		t.Errorf("the run has the command %q, want the current one", def.Command)
	}

	h.term++
	h.startPlanned(id, h.now+1)
	if h.store.state.LastRun != r.Num || len(h.store.View().PlannedStarts("")) > 0 {
		t.Error("the next leader started it again, or it is still listed")
	}
}

func TestPlannedStartReservesItsID(t *testing.T) {
	h := newPlanningHarness(t)
	first, second := h.plan("k1"), h.plan("k2")
	h.now = plannedAt * 1000
	if tick := h.claim("j", plannedAt).RunID; first == second || tick == first || tick == second {
		t.Errorf("the IDs %s, %s and %s are not distinct", first, second, tick)
	}
}

func TestKeyOfPlannedStartLastsUntilDayAfterIt(t *testing.T) {
	h := newPlanningHarness(t)
	id := h.plan("k")
	assertRepeatAt := func(second int64) {
		t.Helper()
		h.now = second * 1000
		h.apply(&Retain{})
		if got := h.plan("k"); got != id {
			t.Fatalf("the repeated request returned %s, want %s", got, id)
		}
	}
	assertRepeatAt(plannedAt - 1)
	mustReject(t, h.apply(planCommand("k", plannedAt+1)), model.CodeMismatch)
	h.startPlanned(id, plannedAt*1000)
	assertRepeatAt(plannedAt + 23*3600)
	h.now += 2 * 3600_000
	h.apply(&Retain{})
	if h.store.View().HasIdempotencyKey("k") {
		t.Error("the key was not deleted a day after the start")
	}
}

func TestPlannedStartIsSkippedWithReason(t *testing.T) {
	edit := func(change func(*model.Job)) func(*harness) {
		return func(h *harness) {
			j := plannedJob()
			change(j)
			h.configure(model.DefaultSettings(), j)
		}
	}

	tests := []struct {
		text       string
		reason     model.SkipReason
		lateMillis int64
		prevent    func(*harness)
	}{
		{"the job was removed", model.SkipChanged, 0, func(h *harness) {
			h.configure(model.DefaultSettings())
			h.now = plannedAt*1000 - 1
			h.apply(&Retain{})
		}},
		{"moved to group other", model.SkipChanged, 0, edit(func(j *model.Job) { j.Group = "other" })},
		{`V="14" is not allowed`, model.SkipChanged, 0, edit(func(j *model.Job) { j.Parameters["V"] = "0" })},
		{"W", model.SkipChanged, 0, edit(func(j *model.Job) { j.Parameters["W"] = ".+" })},
		{"shadow mode", model.SkipChanged, 0, func(h *harness) {
			settings := model.DefaultSettings()
			settings.Shadow = true
			h.configure(settings, plannedJob())
		}},
		{"misfire_grace", model.SkipMissed, 60_001, func(*harness) {}},
		{"is still running", model.SkipOverlap, 0, func(h *harness) { h.launchRun("j", t0+1, "m") }},
		{"maintenance of", model.SkipMaintenance, 0, func(h *harness) {
			h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeAll}})
		}},
	}

	for _, test := range tests {
		t.Run(test.text, func(t *testing.T) {
			h := newPlanningHarness(t)
			id := h.plan("k")
			test.prevent(h)
			if r := h.startPlanned(id, plannedAt*1000+test.lateMillis); r != nil {
				t.Fatalf("run = %+v, want none", r)
			}

			h.startPlanned(id, h.now)
			h.assertDropped(id, model.StartSkipped, test.text, "ops")
			skips := h.store.View().Skips("j")
			if len(skips) != 1 || skips[0].Reason != test.reason || !strings.Contains(skips[0].Detail, id) {
				t.Fatalf("skips = %+v, want one for %s that names %s", skips, test.reason, id)
			}
			if p, _ := h.store.View().PlannedStart(id); p.Request.Parameters["V"] != "14" {
				t.Errorf("request = %+v, want it kept, so that users can plan it again", p.Request)
			}
			if skips[0].Last != plannedAt {
				t.Errorf("the skip is dated %d, want the planned time %d", skips[0].Last, plannedAt)
			}

			loaded, _, err := readSnapshot(bytes.NewReader(snapshotBytes(t, h.store)), eagerPacking)
			if err != nil || (&View{loaded}).Skips("j")[0].PlannedStart != id {
				t.Errorf("load the snapshot: %v, or its skip doesn't name %s", err, id)
			}

			mustReject(t, h.apply(&CancelPlannedStart{ID: id}), model.CodeConflict)
		})
	}
}

func TestPlannedRunWithoutMachinesIsReported(t *testing.T) {
	for name, end := range map[string]func(h *harness, run uint64){
		"maintenance": func(h *harness, run uint64) {
			h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "m"}})
			h.resolveTo(run, "m")
		},
		"no match": func(h *harness, run uint64) { h.applyAsLeader(&EndRun{Run: run, State: model.RunNoTargets}) },
	} {
		h := newPlanningHarness(t)
		cmd := planCommand("k", plannedAt)
		cmd.Request.Machines = []string{"m"}
		end(h, h.startPlanned(h.apply(cmd).(RunStarted).RunID, plannedAt*1000).Num)
		if events := h.store.View().RecentAlertEvents(); len(events) != 1 || events[0].Type != model.EventStartDropped {
			t.Errorf("%s: notifications = %+v, want one about the dropped start", name, events)
		}
	}
}

func TestPlannedRunThatSkipsSomeMachinesIsReported(t *testing.T) {
	for state, prevent := range map[string]func(h *harness) (matched []string){
		"maintenance": func(h *harness) []string {
			h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "b"}})
			return []string{"a", "b"}
		},
		"overlap": func(h *harness) []string {
			h.launchManually("j", []string{"b"})
			return []string{"a", "b"}
		},
		"unmatched": func(*harness) []string { return []string{"a"} },
	} {
		h := newPlanningHarness(t)
		cmd := planCommand("k", plannedAt)
		if state != "overlap" {
			cmd.Request.Machines = []string{"a", "b"}
		}
		id := h.apply(cmd).(RunStarted).RunID
		matched := prevent(h)
		h.endTargets(h.launchNext(h.resolveTo(h.startPlanned(id, plannedAt*1000).Num, matched...)), 0)
		want := "only on b (" + state + "); the other machines are in run " + id
		if events := h.store.View().RecentAlertEvents(); len(events) != 1 || events[0].Text != want ||
			events[0].Counted == 0 {
			t.Errorf("notifications = %+v, want one with %q", events, want)
		}
	}
}

func TestPlannedRunThatPicksOtherMachinesIsNotReported(t *testing.T) {
	h := newPlanningHarness(t)
	j := plannedJob()
	j.NumberOfTargets = 1
	h.configure(model.DefaultSettings(), j)
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "b"}})
	h.endTargets(h.launchNext(h.resolveTo(h.startPlanned(h.plan("k"), plannedAt*1000).Num, "a", "b")), 0)
	if events := h.store.View().RecentAlertEvents(); len(events) > 0 {
		t.Errorf("notifications = %+v, want none", events)
	}
}

func TestPlannedRunWithoutMachinesIsReportedWhileJobIsFailing(t *testing.T) {
	h := newPlanningHarness(t)
	h.runToEnd("j", 1)
	id := h.plan("k")
	h.applyAsLeader(&EndRun{Run: h.startPlanned(id, plannedAt*1000).Num, State: model.RunNoTargets})
	if events := h.store.View().RecentAlertEvents(); len(events) != 2 || events[1].Run != id {
		t.Errorf("notifications = %+v, want the earlier failure and that of the planned start", events)
	}
}

func TestLatePlannedStartIsCheckedAgainstItsPlannedTime(t *testing.T) {
	const at = plannedAt * 1000
	h := newPlanningHarness(t)
	id := h.plan("k")
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeAll, UntilMillis: at + 5000}})
	h.startPlanned(id, at+20_000)
	h.assertDropped(id, model.StartSkipped, "maintenance of", "ops")

	h = newPlanningHarness(t)
	j := plannedJob()
	j.StartWithin = 5 * time.Second
	h.configure(model.DefaultSettings(), j)
	r := h.startPlanned(h.plan("k"), at+20_000)
	deadline, reason := h.store.View().StartDeadline(r.Num)
	if deadline != at+5000 || !strings.Contains(reason, "no leader was ready") {
		t.Errorf("deadline = %d (%s), want five seconds after the planned time", deadline, reason)
	}
}

func TestPlannedStartRunsLateOrQueued(t *testing.T) {
	h := newPlanningHarness(t)
	if h.startPlanned(h.plan("k"), plannedAt*1000+60_000) == nil {
		t.Error("a start within misfire_grace was skipped")
	}
	h = newPlanningHarness(t)
	j := plannedJob()
	j.OverlapAction = model.QueueWait
	h.configure(model.DefaultSettings(), j)
	h.launchRun("j", t0+1, "m")
	if r := h.startPlanned(h.plan("k"), plannedAt*1000); r == nil || h.store.View().BlockingRun(r.Num) == nil {
		t.Errorf("run = %+v, want one that waits for the unfinished run", r)
	}
}

func TestPlanningIgnoresCurrentMaintenanceAndOverlap(t *testing.T) {
	h := newPlanningHarness(t)
	h.launchRun("j", t0+1, "m")
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeAll}})
	if id := h.plan("k"); id != formatRunID("j", plannedAt) {
		t.Errorf("ID = %s, want one with the planned time", id)
	}
}

func TestPlanningRejectsInvalidTimesAndTooManyStarts(t *testing.T) {
	h := newPlanningHarness(t)
	for _, at := range []int64{-1, t0, t0 + maxPlanAheadSeconds + 1, 1 << 62} {
		mustReject(t, h.apply(planCommand("k", at)), model.CodeInvalid)
	}
	mustReject(t, h.applyWith(Envelope{Millis: h.now, Groups: []string{"other"}}, planCommand("k", plannedAt)),
		model.CodeForbidden)
	var id string
	for i := range maxPlannedStartsPerJob {
		id = h.plan(fmt.Sprint(i))
	}
	mustReject(t, h.apply(planCommand("k", plannedAt)), model.CodeTooMany)
	mustAccept(t, h.apply(&CancelPlannedStart{ID: id}))
	h.plan("k")
}

func TestCanceledPlannedStartNeverRuns(t *testing.T) {
	h := newPlanningHarness(t)
	id := h.plan("k")
	cancel := &CancelPlannedStart{ID: id}
	mustReject(t, h.applyWith(Envelope{Millis: h.now, Groups: []string{"other"}}, cancel), model.CodeForbidden)
	mustAccept(t, h.apply(cancel))
	if h.plan("k") != id {
		t.Error("a repeated request planned the canceled start again")
	}
	other := h.plan("k2")
	mustAccept(t, h.apply(cancel)) // a delayed copy must not hit the new start for the same time
	h.assertDropped(id, model.StartCanceled, "canceled by tester")
	if h.startPlanned(id, plannedAt*1000) != nil || h.startPlanned(other, h.now) == nil {
		t.Error("the canceled start ran, or the other one did not")
	}
	h.apply(&Retain{})
	mustReject(t, h.apply(cancel), model.CodeNotFound)
}

func TestRevokedTokenLosesItsPlannedStarts(t *testing.T) {
	h := newPlanningHarness(t)
	h.startAs(Envelope{Actor: "ann", TokenHash: model.Digest{2}}, planCommand("signed out", plannedAt))
	id := h.startAs(Envelope{Actor: "ann", TokenHash: model.Digest{3}}, planCommand("k", plannedAt))
	putToken(h, "bob", 1)
	putToken(h, "ann", 2)
	h.apply(&RevokeToken{Hash: model.Digest{1}})
	h.apply(&RevokeToken{Hash: model.Digest{2}, KeepStarts: true})
	if len(h.store.View().PlannedStarts("j")) != 2 {
		t.Fatal("another user's token, or signing out, canceled the start")
	}
	putToken(h, "ann", 3)
	h.apply(&RevokeToken{Hash: model.Digest{3}})
	h.assertDropped(id, model.StartCanceled, "the token ann was revoked", "ops")
}

func TestRestoreCancelsPlannedStarts(t *testing.T) {
	h := newPlanningHarness(t)
	inBackup := h.plan("k1")
	parts := h.takeBackup(false)
	later := h.plan("k2")
	mustAccept(t, h.restore("r", parts))
	for _, id := range []string{inBackup, later} {
		h.assertDropped(id, model.StartCanceled, "restored", "ops")
	}
}

func TestPlannedStartsAreListedByJobAndTime(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"), testJob("j_1"))
	for i, job := range []string{"j", "j_1", "j"} {
		mustAccept(t, h.apply(&StartRun{
			Request: model.StartRequest{Job: job, IdempotencyKey: fmt.Sprint(i), At: plannedAt - int64(i)},
		}))
	}
	for job, want := range map[string][]string{"": {"2", "1", "0"}, "j": {"2", "0"}, "j_1": {"1"}} {
		var keys []string
		for _, p := range h.store.View().PlannedStarts(job) {
			keys = append(keys, p.Request.IdempotencyKey)
		}
		if !slices.Equal(keys, want) {
			t.Errorf("starts of %q have the keys %q, want %q", job, keys, want)
		}
	}
}

func TestScanOfPlannedStartsResumesWithinOneSecond(t *testing.T) {
	h := newPlanningHarness(t)
	ids := []string{h.plan("a"), h.plan("b"), h.plan("c"), h.plan("d")}

	var got []string
	h.store.View().ScanPlannedStarts(plannedAt*1000, ids[0], func(p model.PlannedStart) bool {
		got = append(got, p.ID)
		return len(got) < 2
	})

	if want := ids[1:3]; !slices.Equal(got, want) {
		t.Errorf("scanned %q, want %q", got, want)
	}
}
