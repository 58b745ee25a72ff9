package saltclient_test

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

func (s *site) countPublishes() (count int) {
	for _, master := range s.masters {
		count += master.(*salttest.FakeMaster).CallCount("publish")
	}
	return count
}

func TestMatchWithoutSuspectCallsNoMinion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "db1", "db2")

		s.assertMachines("G@role:db", "db1 db2")
		s.PrepareRulings(t.Context(), compoundJob("G@role:db"))

		if count := s.countPublishes(); count > 0 {
			t.Errorf("%d jobs were published", count)
		}
	})
}

func TestSearchForHoldersSlowsDownWhileMasterStaysDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "db1", "db2")
		working := s.masters[0].(*salttest.FakeMaster)
		s.masters[1].(*salttest.FakeMaster).InjectFault(salttest.Fault{Err: saltclient.ErrUnreachable})
		countSearches := func(period time.Duration) int {
			before := working.CallCount("publish")
			for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(10 * time.Second) {
				s.assertMachines("G@role:db", "db1 db2")
				s.SearchForUnmatchedSuspects(t.Context(), compoundJob("G@role:db"))
			}
			return working.CallCount("publish") - before
		}

		early, late := countSearches(10*time.Minute), countSearches(3*time.Hour)

		if early < 10 || early > 21 || late < 2 || late > 3 {
			t.Errorf("%d searches in the first ten minutes, and %d in the next three hours", early, late)
		}
	})
}

func TestDisputeIsShownWithTheTargets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		role := salttest.Data{Pillar: map[string]string{"role": "db"}}
		s.UpdateMinion("web", func(m *salttest.Minion) {
			m.Sources = func(string) salttest.Data { return role }
			m.CompilePillar("one", role)
		})
		s.assertMachines("I@role:db", "web")

		matches, _, _, err := s.ExplainMatch(t.Context(), compoundJob("I@role:db"))

		const want = "its minion says no, the master one says yes, the master two says yes"
		if err != nil || len(matches) != 1 || !strings.Contains(matches[0].Conflict, want) {
			t.Errorf("matches = %+v (%v), want a conflict with %q", matches, err, want)
		}
	})
}

func TestDeclineOfMinionThatCannotBeAskedFailsUnlessMastersRefuseIt(t *testing.T) {
	wantStates := map[string]model.TargetState{"db1": model.NotStarted, "web": model.Unmatched}
	for machine, want := range wantStates {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			listMasters := func() []saltclient.Master { return s.masters }
			masters := saltclient.NewMasters(saltclient.Options{Masters: listMasters})
			var got targeting.Ruling

			masters.RuleOnSuspects(t.Context(), compoundJob("G@role:db"), []string{machine}, targeting.Declined,
				func(_ string, ruling targeting.Ruling) { got = ruling })

			if suspects := masters.FindSuspects(compoundJob("G@role:db"), []string{machine}); len(suspects) > 0 {
				t.Errorf("%s gets no launch with which it could show a refresh", machine)
			}
			if got.State != want || s.countPublishes() > 0 {
				t.Errorf("%s: ruling = %+v after %d jobs, want %s after none", machine, got, s.countPublishes(), want)
			}
		})
	}
}

// settleAll returns the ruling on each suspect of the role db, and how long it took.
func (s *site) settleAll(machines ...string) (rulings map[string]targeting.Ruling, took map[string]time.Duration) {
	job, start := compoundJob("G@role:db"), time.Now()
	s.Resolve(s.t.Context(), *job, nil, false)
	rulings, took = map[string]targeting.Ruling{}, map[string]time.Duration{}
	var mu sync.Mutex
	s.RuleOnSuspects(s.t.Context(), job, s.FindSuspects(job, machines), targeting.FoundByMatch,
		func(machine string, ruling targeting.Ruling) {
			mu.Lock()
			defer mu.Unlock()
			rulings[machine], took[machine] = ruling, time.Since(start)
		})
	return rulings, took
}

// useOnlyFirstMaster leaves the second master a standby's old data.
func useOnlyFirstMaster(old salttest.Data) func(*salttest.Minion) {
	return func(m *salttest.Minion) {
		m.Masters = []string{"one"}
		m.CompilePillar("two", old)
	}
}

func TestSilentSuspectDelaysNoOtherAndIsNotUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.UpdateMinion("db1", useOnlyFirstMaster(salttest.Data{}))
		s.UpdateMinion("db2", useOnlyFirstMaster(salttest.Data{}))
		s.settleAll("db1", "db2")
		s.UpdateMinion("db2", func(m *salttest.Minion) { m.Down = true })
		time.Sleep(time.Hour)

		rulings, took := s.settleAll("db1", "db2")

		if rulings["db1"].State != model.Launched || took["db1"] > 2*time.Second || !rulings["db2"].IsSilent {
			t.Errorf("rulings = %+v after %v, want db1 within 2 s, and db2 silent", rulings, took)
		}
	})
}

func TestFormerHolderThatIsOffStaysOutWhileItsMasterIsPatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.UpdateMinion("web", useOnlyFirstMaster(salttest.Data{Grains: map[string]string{"role": "db"}}))
		s.assertMachines("G@role:db", "db1 db2")
		s.UpdateMinion("web", func(m *salttest.Minion) { m.Down = true })
		active := s.masters[0]

		s.masters[0] = deadMaster{active}
		during, _ := s.settleAll("web")
		s.masters[0] = active
		s.DiagnoseMasters(t.Context(), false)

		if during["web"].State != model.Unmatched {
			t.Errorf("ruling = %+v, want the machine out", during["web"])
		}
		s.assertMachines("G@role:db", "db1 db2")
	})
}
