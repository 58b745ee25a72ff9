package salttest

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
)

func TestFakeContract(t *testing.T) {
	RunContract(t, func(t *testing.T, check func(*testing.T, *Subject)) {
		for _, omitsUncached := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) { check(t, newFakeSubject(omitsUncached)) })
		}
	})
}

func newFakeSubject(omitsUncached bool) *Subject {
	oddID := "Büro 1,'x'$(y)"
	fleet := NewFleet("a1", "a2", oddID, "down")
	fleet.OmitsUncached = omitsUncached
	fleet.UpdateMinion("down", func(m *Minion) { m.Down = true })
	fleet.UpdateMinion("a1", func(m *Minion) { m.Grains, m.Delay = map[string]string{"role": "web"}, time.Second })
	fleet.UpdateMinion("a2", func(m *Minion) { m.Pillar = map[string]string{"tier": "front"} })
	fleet.UpdateMinion("stranger", func(m *Minion) { m.NoKey = true })
	fleet.SetNodegroup("web", "a1", "down")
	fleet.OnExecute(func(minion string, p *saltclient.Publication) saltclient.Return {
		switch p.Function {
		case "fails":
			return saltclient.Return{Code: 7, Stdout: "out", Stderr: "err"}
		case "refused":
			return saltclient.Return{Code: 1, SaltError: "'refused' is not available."}
		}
		return saltclient.Return{Success: true}
	})
	m := fleet.NewMaster("m1")
	jobNamed := func(fun string) func() (string, map[string]any) {
		return func() (string, map[string]any) { return fun, nil }
	}
	fault := func(name string, injected Fault) SubjectFault {
		return SubjectFault{name, func(*testing.T) { m.InjectFault(injected) }, func(*testing.T) { m.ClearFaults() }}
	}
	return &Subject{
		Master: m, Up: []string{"a1", "a2", oddID}, Down: "down", Timeout: 20 * time.Second,
		Matches: []Match{
			{saltclient.TargetExpression{Type: "pcre", Text: []string{"a[12]|down"}}, []string{"a1", "a2", "down"}},
			{saltclient.TargetExpression{Type: "grain", Text: []string{"role:web"}}, []string{"a1"}},
			{saltclient.TargetExpression{Type: "pillar", Text: []string{"tier:front"}}, []string{"a2"}},
			{saltclient.TargetExpression{Type: "nodegroup", Text: []string{"web"}}, []string{"a1", "down"}},
			{saltclient.TargetExpression{Type: "compound", Text: []string{"a*"}}, []string{"a1", "a2"}},
		},
		InvalidExpressions: []saltclient.TargetExpression{
			{Type: "nodegroup", Text: []string{"nope"}},
			{Type: "pcre", Text: []string{"("}},
			{Type: "compound", Text: []string{"( and"}},
			{Type: "range", Text: []string{"%x"}},
		},
		CountedJob: func(model.LaunchID) (string, map[string]any) { return "count", nil },
		Executions: func(_ *testing.T, id model.LaunchID) map[string]int { return fleet.Executions(id) },
		LoseCache:  func(*testing.T) { fleet.UpdateMinion("a1", func(m *Minion) { m.UncachedOn = []string{"m1"} }) },
		BreakCachedPillar: func(*testing.T) {
			broken := Data{Pillar: map[string]string{"_errors": "x"}}
			fleet.UpdateMinion("a1", func(m *Minion) { m.CachedOn = map[string]Data{"m1": broken} })
		},
		OmitsUncached: omitsUncached,
		FailingJob:    jobNamed("fails"), RejectedJob: jobNamed("refused"),
		Faults: []SubjectFault{
			fault("dead", Fault{Err: saltclient.ErrUnreachable}), fault("hangs", Fault{Hang: true}),
			fault("500 after 9 s", Fault{Delay: 9 * time.Second, Err: saltclient.ErrOutcomeUnknown}),
		},
	}
}

func countedPublication(id model.LaunchID, minions ...string) *saltclient.Publication {
	return &saltclient.Publication{ID: id, Target: listExpr(minions...), Function: "count"}
}

// Like real Salt, the fake runs a job ID again once the minion has forgotten it. Callers must cope with that.
func TestFakeJobDeduplication(t *testing.T) {
	fleet := NewFleet("a", "b")
	m1, m2 := fleet.NewMaster("m1"), fleet.NewMaster("m2")
	publish := func(m *FakeMaster, id model.LaunchID, minions ...string) {
		t.Helper()
		if _, err := m.Publish(t.Context(), countedPublication(id, minions...)); err != nil {
			t.Fatal(err)
		}
	}
	publish(m1, 1, "a", "b")
	publish(m2, 1, "a", "b")
	if got := fleet.Executions(1); got["a"] != 1 || got["b"] != 1 {
		t.Errorf("executions after publishing on two masters = %v, want one each", got)
	}
	if got, _ := m2.Returns(t.Context(), 1, []string{"a", "b"}, outputLimit); len(got) != 0 {
		t.Errorf("returns on the second master = %v, want none", got)
	}
	fleet.Restart("a")
	publish(m1, 1, "a", "b")
	if got := fleet.Executions(1); got["a"] != 2 || got["b"] != 1 {
		t.Errorf("executions after a restart = %v, want a twice and b once", got)
	}
	for i := range model.LaunchID(maxRecentJobs) {
		publish(m1, 100+i, "b")
	}
	publish(m1, 1, "b")
	if got := fleet.Executions(1); got["b"] != 2 {
		t.Errorf("executions after %d other jobs = %v, want b twice", maxRecentJobs, got)
	}
	fleet.UpdateMinion("b", func(m *Minion) { m.Masters = []string{"m2"} })
	publish(m1, 2, "b")
	if got := fleet.Executions(2); len(got) != 0 {
		t.Errorf("executions via an unconnected master = %v, want none", got)
	}
}

func TestFakeFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := NewFleet("a", "b")
		m := fleet.NewMaster("m1")
		m.InjectFault(Fault{
			Ops:       []string{"publish"},
			Calls:     1,
			Delay:     9 * time.Second,
			Err:       saltclient.ErrOutcomeUnknown,
			Delivered: true,
		})
		start := time.Now()
		_, err := m.Publish(t.Context(), countedPublication(1, "a"))
		if !errors.Is(err, saltclient.ErrOutcomeUnknown) || time.Since(start) != 9*time.Second ||
			fleet.Executions(1)["a"] != 1 {
			t.Errorf("err = %v after %s, executions %v, want ErrOutcomeUnknown after 9s and one execution",
				err, time.Since(start), fleet.Executions(1))
		}
		if got, err := m.Publish(t.Context(), countedPublication(2, "a")); err != nil || len(got) != 1 {
			t.Errorf("Publish after the fault = %v, %v, want one minion", got, err)
		}
		m.InjectFault(Fault{EmptyResponse: true})
		if got, err := m.Publish(t.Context(), countedPublication(3, "a")); err != nil || len(got) != 0 ||
			len(fleet.Executions(3)) != 0 {
			t.Errorf("Publish = %v, %v, want no minions and no executions", got, err)
		}
		m.ClearFaults()
		fleet.UpdateMinion("a", func(m *Minion) { m.Silent = true })
		fleet.UpdateMinion("b", func(m *Minion) { m.DuplicateReplies, m.Delay = true, 2*time.Second })
		if _, err := m.Publish(t.Context(), countedPublication(4, "a", "b")); err != nil {
			t.Fatal(err)
		}
		if got, _ := m.Returns(t.Context(), 4, []string{"a", "b"}, outputLimit); len(got) != 0 {
			t.Errorf("returns before the delay = %v, want none", got)
		}
		time.Sleep(2 * time.Second)
		if got, _ := m.Returns(t.Context(), 4, []string{"a", "b"}, outputLimit); len(got) != 1 ||
			got[0].Minion != "b" || fleet.Executions(4)["a"] != 1 {
			t.Errorf("returns = %v, executions = %v, want only b's return although a executed",
				got, fleet.Executions(4))
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		var replies []string
		err = m.Ping(ctx, saltclient.Ping{Minions: []string{"a", "b"}}, func(m string) { replies = append(replies, m) })
		if err != nil || len(replies) != 2 {
			t.Errorf("Ping = %v, %v, want 2 replies", replies, err)
		}
		if m.CallCount("publish") != 4 || m.CallCount("ping") != 1 {
			t.Errorf("got %d publishes and %d pings, want 4 and 1", m.CallCount("publish"), m.CallCount("ping"))
		}
	})
}
