package saltclient_test

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// newMasters returns Masters for the given fakes.
func newMasters(fakes ...*salttest.FakeMaster) *saltclient.Masters {
	return saltclient.NewMasters(saltclient.Options{
		Logger: slog.New(slog.DiscardHandler),
		Masters: func() []saltclient.Master {
			var out []saltclient.Master
			for _, f := range fakes {
				out = append(out, f)
			}
			return out
		},
	})
}

func TestMatchMinions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := salttest.NewFleet("a", "b")
		one, two := fleet.NewMaster("one"), fleet.NewMaster("two")
		m := newMasters(one, two)
		list := saltclient.TargetExpression{Type: "list", Text: []string{"b", "a", "ghost"}}
		matches, masterErrs, err := m.MatchMinions(t.Context(), list)
		both := []string{"one", "two"}
		want := []saltclient.MinionMatch{
			{Machine: "a", Masters: both}, {Machine: "b", Masters: both}, {Machine: "ghost"},
		}
		if err != nil || len(masterErrs) > 0 || !reflect.DeepEqual(matches, want) {
			t.Errorf("MatchMinions = %+v, %v, %v, want the expected matches and no errors", matches, masterErrs, err)
		}

		two.InjectFault(salttest.Fault{Ops: []string{"resolve"}, Err: saltclient.ErrDenied})
		matches, masterErrs, err = m.MatchMinions(t.Context(), list)
		if err != nil || len(masterErrs) != 1 || !errors.Is(masterErrs[0], saltclient.ErrDenied) ||
			!slices.Equal(matches[0].Masters, []string{"one"}) {
			t.Errorf("one master denies access: got %+v, %v, %v; want the other's matches and ErrDenied",
				matches, masterErrs, err)
		}
		two.ClearFaults()
		two.InjectFault(salttest.Fault{Ops: []string{"resolve"}, Hang: true})
		start := time.Now()
		if matches, masterErrs, err = m.MatchMinions(t.Context(), list); err != nil || len(masterErrs) != 1 ||
			len(matches) != 3 || time.Since(start) > 3*time.Second {
			t.Errorf("one master hangs: got %+v, %v, %v after %s; want 3 matches, 1 error within 3s",
				matches, masterErrs, err, time.Since(start))
		}
		two.ClearFaults()
		_, _, err = m.MatchMinions(t.Context(), saltclient.TargetExpression{Type: "nodegroup", Text: []string{"none"}})
		if !errors.Is(err, saltclient.ErrInvalidExpression) {
			t.Errorf("unknown nodegroup: error = %v, want ErrExpression", err)
		}
		if _, _, err = newMasters().MatchMinions(t.Context(), list); !errors.Is(err, saltclient.ErrUnreachable) {
			t.Errorf("no masters: error = %v, want ErrUnreachable", err)
		}
	})
}

func TestAcceptedKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := salttest.NewFleet("a")
		one := fleet.NewMaster("one")
		two := fleet.NewMaster("two")
		three := fleet.NewMaster("three")
		m := newMasters(one, two, three)
		two.InjectFault(salttest.Fault{Ops: []string{"key"}, Err: saltclient.ErrNoKey})
		three.InjectFault(salttest.Fault{Ops: []string{"key"}, Err: saltclient.ErrUnreachable})
		keys, masterErrs := m.AcceptedKeys(t.Context(), []string{"a", "ghost"})
		if len(keys) != 1 || len(keys["a"]) != 1 || len(keys["a"]["one"]) == 0 || len(masterErrs) != 1 ||
			!errors.Is(masterErrs[0], saltclient.ErrUnreachable) {
			t.Errorf("keys = %v, errors = %v; want a's key from master one and one ErrUnreachable", keys, masterErrs)
		}
	})
}

// A query reaches each machine once, even one that listens to a single master, and returns when all have replied.
func TestQueryMinions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := salttest.NewFleet("a", "b", "c", "down")
		fleet.UpdateMinion("a", func(m *salttest.Minion) { m.Masters = []string{"one"} })
		fleet.UpdateMinion("b", func(m *salttest.Minion) { m.Masters, m.Delay = []string{"two"}, 3*time.Second })
		fleet.UpdateMinion("down", func(m *salttest.Minion) { m.Down = true })
		fleet.OnExecute(func(minion string, p *saltclient.Publication) saltclient.Return {
			return saltclient.Return{Minion: minion, Success: true, Stdout: p.Function}
		})
		one := fleet.NewMaster("one")
		two := fleet.NewMaster("two")
		dead := fleet.NewMaster("dead")
		dead.InjectFault(salttest.Fault{Err: saltclient.ErrUnreachable})
		m := newMasters(one, two, dead)
		query := func(id model.LaunchID, machines ...string) (map[string]saltclient.Reply, time.Duration, error) {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			start := time.Now()
			got, err := m.QueryMinions(ctx, saltclient.Publication{ID: id, Function: "f"}, machines)
			return got, time.Since(start), err
		}
		got, elapsed, err := query(1, "a", "b", "c")
		if err != nil || len(got) != 3 || got["b"].Stdout != "f" || got["b"].Elapsed < 3*time.Second ||
			got["a"].Elapsed > time.Second || elapsed > 4*time.Second {
			t.Errorf("got %v after %s, %v; want 3 returns within 4s, a within 1s and b after 3s", got, elapsed, err)
		}
		for minion, times := range fleet.Executions(1) {
			if times != 1 {
				t.Errorf("%s executed the query %d times, want 1", minion, times)
			}
		}
		if got, elapsed, err = query(2, "a", "down"); err != nil || len(got) != 1 || elapsed < 20*time.Second {
			t.Errorf("one minion down: got %v after %s, %v; want 1 return after at least 20s", got, elapsed, err)
		}
		one.InjectFault(salttest.Fault{Ops: []string{"publish"}, Err: saltclient.ErrDenied})
		two.InjectFault(salttest.Fault{Ops: []string{"publish"}, Err: saltclient.ErrDenied})
		if _, elapsed, err = query(3, "a"); !errors.Is(err, saltclient.ErrDenied) || elapsed > time.Second {
			t.Errorf("all masters deny access: got %v after %s, want ErrDenied within 1s", err, elapsed)
		}
	})
}
