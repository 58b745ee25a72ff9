package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// putToken creates an operator's token named "ann".
func (h *harness) putToken(hash model.Digest) {
	h.t.Helper()
	mustAccept(h.t, h.apply(&PutToken{Token: model.Token{Name: "ann", Role: model.RoleOperator, Hash: hash}}))
}

// startAs applies a start in the name of caller, and returns the run's ID.
func (h *harness) startAs(caller Envelope, start *StartRun) string {
	h.t.Helper()
	caller.Millis = h.now
	result := h.applyWith(caller, start)
	mustAccept(h.t, result)
	return runIDOf(result)
}

func TestRevokingTokenCancelsOnlyItsOwnStarts(t *testing.T) {
	earlierHash, hash := model.Digest{1}, model.Digest{2}
	tests := []struct {
		name             string
		planned, revoked Command // the rules at each time
		wantOthers       string
	}{
		{"Rules5", &Rules5{}, &Rules5{}, model.StartCanceled},
		{"planned before Rules6", &Rules5{}, NewestRules(), model.StartPlanned},
		{"newest rules", NewestRules(), NewestRules(), model.StartPlanned},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newPlanningHarnessWithRules(t, test.planned)
			h.putToken(earlierHash)
			byEarlierToken := h.startAs(Envelope{Actor: "ann", TokenHash: earlierHash}, planCommand("a", plannedAt))
			h.apply(&RevokeToken{Hash: earlierHash, KeepStarts: true})
			h.now++
			h.putToken(hash)
			byLogin := h.startAs(Envelope{Actor: "ann", Origin: "unix socket"}, planCommand("b", plannedAt))
			byToken := h.startAs(Envelope{Actor: "ann", TokenHash: hash}, planCommand("c", plannedAt))
			if test.revoked.Code() != test.planned.Code() {
				h.apply(test.revoked)
			}

			mustAccept(t, h.apply(&RevokeToken{Hash: hash}))

			for id, want := range map[string]string{
				byEarlierToken: test.wantOthers, byLogin: test.wantOthers, byToken: model.StartCanceled,
			} {
				if p, _ := h.store.View().PlannedStart(id); p.State != want {
					t.Errorf("the start with key %q is %s, want %s", p.Request.IdempotencyKey, p.State, want)
				}
			}
		})
	}
}

func TestRevokingTokenIgnoresOriginOfNewStarts(t *testing.T) {
	hash := model.Digest{1}
	h := newPlanningHarness(t)
	h.putToken(hash)
	byToken := h.startAs(Envelope{Actor: "ann", Origin: "unix socket", TokenHash: hash}, planCommand("a", plannedAt))
	withoutToken := h.startAs(Envelope{Actor: "ann", Origin: "127.0.0.1:1"}, planCommand("b", plannedAt))

	mustAccept(t, h.apply(&RevokeToken{Hash: hash}))

	h.assertDropped(byToken, model.StartCanceled, "the token ann was revoked", "ops")
	if p, _ := h.store.View().PlannedStart(withoutToken); p.State != model.StartPlanned {
		t.Errorf("the start that no token planned is %s, want it planned", p.State)
	}
}

func TestSnapshotKeepsThatNoTokenPlannedStart(t *testing.T) {
	h := newPlanningHarness(t)
	id := h.startAs(Envelope{Actor: "ann"}, planCommand("a", plannedAt))

	s, _, err := readSnapshot(bytes.NewReader(snapshotBytes(t, h.store)), eagerPacking)
	if err != nil {
		t.Fatal(err)
	}

	if p, _ := s.planned.byID.Get(id); p.TokenHash == nil {
		t.Error("the start looks like one from before Rules6")
	}
}

var (
	webTeam = Envelope{Actor: "web", KeyPrefix: "token web "}
	dbTeam  = Envelope{Actor: "db", KeyPrefix: "token db "}
)

// forImmediateAndPlannedStarts runs a test for both kinds of start. The start function returns a request with the key
// "deploy-1" and the given note.
func forImmediateAndPlannedStarts(
	t *testing.T, rules Command, test func(t *testing.T, h *harness, start func(string) *StartRun),
) {
	for name, at := range map[string]int64{"immediate": 0, "planned": plannedAt} {
		t.Run(name, func(t *testing.T) {
			h := newPlanningHarnessWithRules(t, rules)
			overlapping := plannedJob()
			overlapping.AllowOverlap = true
			h.configure(model.DefaultSettings(), overlapping)
			test(t, h, func(note string) *StartRun {
				return &StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "deploy-1", At: at, Note: note}}
			})
		})
	}
}

func (h *harness) assertKeyMismatch(caller Envelope, start *StartRun) {
	h.t.Helper()
	caller.Millis = h.now
	mustReject(h.t, h.applyWith(caller, start), model.CodeMismatch)
}

func TestEachCallerHasItsOwnIdempotencyKeys(t *testing.T) {
	forImmediateAndPlannedStarts(t, NewestRules(), func(t *testing.T, h *harness, start func(string) *StartRun) {
		web := h.startAs(webTeam, start("a"))
		db := h.startAs(dbTeam, start("a"))

		if web == db {
			t.Errorf("both callers got run %s", web)
		}
		if again := h.startAs(webTeam, start("a")); again != web {
			t.Errorf("the repeated request got run %s, want %s", again, web)
		}
		h.assertKeyMismatch(dbTeam, start("b"))
	})
}

func TestIdempotencyKeyFromBeforeRules6StaysValid(t *testing.T) {
	forImmediateAndPlannedStarts(t, &Rules5{}, func(t *testing.T, h *harness, start func(string) *StartRun) {
		web := h.startAs(webTeam, start("a"))
		h.assertKeyMismatch(dbTeam, start("b"))

		h.apply(NewestRules())

		if again := h.startAs(webTeam, start("a")); again != web {
			t.Errorf("the repeated request got run %s, want %s", again, web)
		}
		h.assertKeyMismatch(webTeam, start("b"))
		if db := h.startAs(dbTeam, start("b")); db == web {
			t.Errorf("another caller's request got run %s too", db)
		}
	})
}

func TestCallersKeyExpiresAfterPlannedStartIsCanceled(t *testing.T) {
	h := newPlanningHarness(t)
	id := h.startAs(webTeam, planCommand("k", plannedAt))

	mustAccept(t, h.apply(&CancelPlannedStart{ID: id}))

	if record, _ := h.store.state.startKeys.Get(webTeam.KeyPrefix + "k"); record.Millis != h.now {
		t.Errorf("the key's day begins at %d, want %d", record.Millis, h.now)
	}
}

func TestOneGroupCannotUseUpLimitsOnPlannedStarts(t *testing.T) {
	tests := []struct {
		name             string
		starts, machines int
	}{
		{"starts", maxPlannedStarts, 1},
		{"machines", 100, 10_000},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newPlanningHarnessWithRules(t, &Rules5{})
			other := testJob("other")
			other.Group = "other"
			h.configure(model.DefaultSettings(), plannedJob(), other)
			machines := slices.Repeat([]string{"m"}, test.machines)
			for i := range test.starts {
				h.store.state.planned.put(&plannedStart{
					ID: fmt.Sprint("j_", i), Group: "g", State: model.StartCanceled, EndedMillis: h.now,
					Request: model.StartRequest{Job: "j", Machines: machines}})
			}
			plan := func(job string) any {
				request := model.StartRequest{Job: job, IdempotencyKey: job, At: plannedAt, Machines: []string{"m"}}
				return h.apply(&StartRun{Request: request})
			}
			mustReject(t, plan("other"), model.CodeTooMany)

			h.apply(NewestRules())

			mustAccept(t, plan("other"))
			mustReject(t, plan("j"), model.CodeTooMany)
			h.store.state.planned.remove("j_0")
			mustAccept(t, plan("j"))
		})
	}
}
