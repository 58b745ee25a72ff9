package fsm

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
)

// An actor that is limited to groups can start, kill, pause and set maintenance only for the jobs of those groups. The
// state machine checks this, so it does not matter which node forwards the request.
func TestGroupLimitedActorAffectsOnlyOwnGroups(t *testing.T) {
	h := newHarness(t)
	own, foreign := testJob("own"), testJob("foreign")
	own.Group, foreign.Group = "db", "web"
	own.AllowOverlap, foreign.AllowOverlap = true, true
	h.configure(saltpeter.DefaultSettings(), foreign, own)

	ownRun, _ := h.launchRun("own", t0+1, "a")
	foreignRun, _ := h.launchRun("foreign", t0+1, "a")
	window := func(scope saltpeter.Scope, name string, pause bool) Command {
		return &SetWindow{Window: saltpeter.Window{Scope: scope, Name: name, Pause: pause}}
	}
	env := h.envelope()
	env.Groups = []string{"ops", "db"}

	tests := []struct {
		name         string
		cmd          Command
		wantRejected bool
	}{
		{"start", &StartRun{Request: saltpeter.StartRequest{Job: "own", Key: "1"}}, false},
		{"start another's", &StartRun{Request: saltpeter.StartRequest{Job: "foreign", Key: "2"}}, true},
		{"kill", &Kill{Run: ownRun.Num}, false},
		{"kill another's", &Kill{Run: foreignRun.Num}, true},
		{"kill a machine of another", &Kill{Run: foreignRun.Num, Machines: []string{"a"}}, true},
		{"pause", window(saltpeter.ScopeJob, "own", true), false},
		{"pause another's", window(saltpeter.ScopeJob, "foreign", true), true},
		{"resume another's", &LiftWindow{Scope: saltpeter.ScopeJob, Name: "foreign", Pause: true}, true},
		{"hold a job", window(saltpeter.ScopeJob, "own", false), false},
		{"hold its group", window(saltpeter.ScopeGroup, "db", false), false},
		{"hold another group", window(saltpeter.ScopeGroup, "web", false), true},
		{"release another group", &LiftWindow{Scope: saltpeter.ScopeGroup, Name: "web"}, true},
		{"hold its jobs by a pattern", &SetWindows{
			Windows: []saltpeter.Window{{Scope: saltpeter.ScopeJob, Name: "ow*", Pattern: true}},
		}, true},
		{"hold both", &SetWindows{
			Windows: []saltpeter.Window{
				{Scope: saltpeter.ScopeJob, Name: "own"}, {Scope: saltpeter.ScopeGroup, Name: "web"},
			},
		}, true},
		{"hold its own at once", &SetWindows{
			Windows: []saltpeter.Window{
				{Scope: saltpeter.ScopeJob, Name: "own"}, {Scope: saltpeter.ScopeGroup, Name: "db"},
			},
		}, false},
		{"hold a machine", window(saltpeter.ScopeMachine, "a", false), true},
		{"release a machine", &LiftWindow{Scope: saltpeter.ScopeMachine, Name: "a"}, true},
		{"hold everything", window(saltpeter.ScopeAll, "", false), true},
		{"release everything", &LiftWindow{Scope: saltpeter.ScopeAll}, true},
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
			case rejected && (r.Code != saltpeter.CodeForbidden ||
				!strings.HasPrefix(r.Message, "tester may act on jobs of the groups ops, db only, and ")):
				t.Errorf("refusal = %s: %s, want CodeForbidden naming the allowed groups", r.Code, r.Message)
			case rejected && len(h.events()) != before:
				t.Error("a rejected command emitted events")
			}

			// An actor without a group limit may apply the same command.
			if r, rejected := h.apply(test.cmd).(*Refusal); test.wantRejected && rejected &&
				r.Code == saltpeter.CodeForbidden {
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
		Token: saltpeter.Token{Name: "x", Role: saltpeter.RoleAdmin, Hash: saltpeter.Digest{1}, Groups: []string{"db"}},
	}), saltpeter.CodeInvalid)
	mustReject(t, h.apply(&PutToken{
		Token: saltpeter.Token{
			Name: "x", Role: saltpeter.RoleOperator, Hash: saltpeter.Digest{1}, Groups: []string{""},
		},
	}), saltpeter.CodeInvalid)
	got := h.apply(&PutToken{
		Token: saltpeter.Token{
			Name: "x", Role: saltpeter.RoleOperator, Hash: saltpeter.Digest{1}, Groups: []string{"db"},
		},
	}).(TokenResult).Token
	if got.RoleSpec() != "operator:db" {
		t.Error(got.RoleSpec())
	}
}
