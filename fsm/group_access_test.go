package fsm

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// An actor that is limited to groups can start, kill, pause and set maintenance only for the jobs of those groups. The
// state machine checks this, so it does not matter which node forwards the request.
func TestGroupLimitedActorAffectsOnlyOwnGroups(t *testing.T) {
	h := newHarness(t)
	own, foreign := testJob("own"), testJob("foreign")
	own.Group, foreign.Group = "db", "web"
	own.AllowOverlap, foreign.AllowOverlap = true, true
	h.configure(model.DefaultSettings(), foreign, own)

	ownRun, _ := h.launchRun("own", t0+1, "a")
	foreignRun, _ := h.launchRun("foreign", t0+1, "a")
	window := func(scope model.Scope, name string, pause bool) Command {
		return &SetWindow{Window: model.Window{Scope: scope, Name: name, Pause: pause}}
	}
	env := h.envelope()
	env.Groups = []string{"ops", "db"}

	tests := []struct {
		name         string
		cmd          Command
		wantRejected bool
	}{
		{"start", &StartRun{Request: model.StartRequest{Job: "own", IdempotencyKey: "1"}}, false},
		{"start another's", &StartRun{Request: model.StartRequest{Job: "foreign", IdempotencyKey: "2"}}, true},
		{"kill", &Kill{Run: ownRun.Num}, false},
		{"kill another's", &Kill{Run: foreignRun.Num}, true},
		{"kill a machine of another", &Kill{Run: foreignRun.Num, Machines: []string{"a"}}, true},
		{"pause", window(model.ScopeJob, "own", true), false},
		{"pause another's", window(model.ScopeJob, "foreign", true), true},
		{"resume another's", &LiftWindow{Scope: model.ScopeJob, Name: "foreign", Pause: true}, true},
		{"hold a job", window(model.ScopeJob, "own", false), false},
		{"hold its group", window(model.ScopeGroup, "db", false), false},
		{"hold another group", window(model.ScopeGroup, "web", false), true},
		{"release another group", &LiftWindow{Scope: model.ScopeGroup, Name: "web"}, true},
		{"hold its jobs by a pattern", &SetWindows{
			Windows: []model.Window{{Scope: model.ScopeJob, Name: "ow*", IsPattern: true}},
		}, true},
		{"hold both", &SetWindows{
			Windows: []model.Window{
				{Scope: model.ScopeJob, Name: "own"}, {Scope: model.ScopeGroup, Name: "web"},
			},
		}, true},
		{"hold its own at once", &SetWindows{
			Windows: []model.Window{
				{Scope: model.ScopeJob, Name: "own"}, {Scope: model.ScopeGroup, Name: "db"},
			},
		}, false},
		{"hold a machine", window(model.ScopeMachine, "a", false), true},
		{"release a machine", &LiftWindow{Scope: model.ScopeMachine, Name: "a"}, true},
		{"hold everything", window(model.ScopeAll, "", false), true},
		{"release everything", &LiftWindow{Scope: model.ScopeAll}, true},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h.t = t
			before := len(h.events())
			got := h.applyWith(env, test.cmd)
			r, rejected := got.(*Refusal)
			switch {
			case rejected != test.wantRejected:
				t.Fatalf("command was wrongly accepted or rejected: %+v", got)
			case rejected && (r.Code != model.CodeForbidden ||
				!strings.HasPrefix(r.Message, "tester may act on jobs of the groups ops, db only, and ")):
				t.Errorf("refusal = %s: %s, want CodeForbidden naming the allowed groups", r.Code, r.Message)
			case rejected && len(h.events()) != before:
				t.Error("a rejected command emitted events")
			}

			// An actor without a group limit may apply the same command.
			if r, rejected := h.apply(test.cmd).(*Refusal); test.wantRejected && rejected &&
				r.Code == model.CodeForbidden {
				t.Error(r.Message)
			}

			for _, win := range h.store.View().Windows() {
				h.apply(&LiftWindow{Scope: win.Scope, Name: win.Name, Pause: win.Pause})
			}
		})
	}
	h.t = t
}

func TestPutTokenAllowsGroupsOnlyForOperators(t *testing.T) {
	h := newHarness(t)
	mustReject(t, h.apply(&PutToken{
		Token: model.Token{Name: "x", Role: model.RoleAdmin, Hash: model.Digest{1}, Groups: []string{"db"}},
	}), model.CodeInvalid)
	mustReject(t, h.apply(&PutToken{
		Token: model.Token{
			Name: "x", Role: model.RoleOperator, Hash: model.Digest{1}, Groups: []string{""},
		},
	}), model.CodeInvalid)
	got := h.apply(&PutToken{
		Token: model.Token{
			Name: "x", Role: model.RoleOperator, Hash: model.Digest{1}, Groups: []string{"db"},
		},
	}).(TokenResult).Token
	if got.RoleSpec() != "operator:db" {
		t.Error(got.RoleSpec())
	}
}
