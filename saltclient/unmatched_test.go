package saltclient_test

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// A master treats minions without cached data as matched. Those whose own data does not match must start nothing,
// whether they are reached by a list, by the expression, by a repeated publish or without the wrapper.
func TestOnlyMatchedMinionsStart(t *testing.T) {
	for _, matched := range []int{1, 300} {
		for _, module := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d, module %v", matched, module), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { checkOnlyMatchedMinionsStart(t, matched, module) })
			})
		}
	}
}

func checkOnlyMatchedMinionsStart(t *testing.T, matched int, module bool) {
	fleet, want := salttest.NewFleet(), []string{}
	for i := range matched {
		want = append(want, fmt.Sprintf("db%03d", i))
		fleet.UpdateMinion(want[i], func(m *salttest.Minion) { m.Grains = map[string]string{"role": "db"} })
	}
	fleet.UpdateMinion("web", func(m *salttest.Minion) { m.UncachedOn = []string{"two"} })
	one, two := fleet.NewMaster("one"), fleet.NewMaster("two")
	starter := saltclient.PublicationBuilder{
		Cluster:       "c",
		UseSaltModule: module,
		IdentityMode:  func() string { return model.IdentityToken },
		URLs:          func(*model.Job) []string { return []string{"wss://h:1"} },
		Secrets:       func(model.LaunchID) (string, string, error) { return "t", "p", nil },
	}
	m := saltclient.NewMasters(saltclient.Options{
		Masters:     func() []saltclient.Master { return []saltclient.Master{one, two} },
		Publication: starter.Publication,
		Logger:      slog.New(slog.DiscardHandler),
	})
	job := &model.Job{TargetType: "grain", Targets: []string{"role:db"}, WrapperPath: "/w", Command: "true"}
	found, err := m.Resolve(t.Context(), *job, nil, false)
	if err != nil || len(found) != matched+1 {
		t.Fatalf("Resolve found %d, %v, want the matching minions plus the uncached one", len(found), err)
	}
	// A run on all machines keeps the unmatched ones, so that it can report why they did not start. A run on a fixed
	// number of machines wants only those that match.
	for wanted, wantUp := range []int{matched + 1, matched} {
		job := *job
		job.NumberOfTargets = wanted
		found, err := m.Resolve(t.Context(), job, nil, true)
		down := slices.DeleteFunc(found, func(r model.ResolvedMachine) bool { return r.Up })
		if err != nil || len(down) != matched+1-wantUp {
			t.Errorf("NumberOfTargets %d: down = %v, err = %v, want web down only if a number is set",
				wanted, down, err)
		}
	}
	launch := &model.Launch{ID: model.LaunchIDAt(time.Now()), AllMatched: true}
	for _, f := range found {
		launch.Machines = append(launch.Machines, f.Machine)
	}
	assertExecutions := func(id model.LaunchID) {
		t.Helper()
		if got := fleet.Executions(id); len(got) != matched || got["web"] > 0 {
			t.Errorf("%d minions executed the job, web %d times, want only the matching ones", len(got), got["web"])
		}
	}
	if err := m.Publish(t.Context(), launch, job, time.Minute); err != nil {
		t.Fatal(err)
	}
	assertExecutions(launch.ID)
	failures := m.LaunchFailures(t.Context(), launch.ID, []string{"web", "db000"})
	if len(failures) != 1 || !failures[0].Unmatched ||
		!strings.HasPrefix(failures[0].Text, "web started no wrapper: ") ||
		!strings.Contains(failures[0].Text, "does not match") ||
		strings.Contains(failures[0].Text, "MINION") {
		t.Errorf("failures = %+v, want only web, reported as unmatched", failures)
	}
	fleet.Restart("web")
	retry := &model.Launch{ID: launch.ID, Machines: []string{"web"}}
	if err := m.Publish(t.Context(), retry, job, time.Minute); err != nil {
		t.Fatal(err)
	}
	assertExecutions(launch.ID)

	launch.ID++
	if unreached, err := m.Execute(t.Context(), launch, job, time.Now().Add(time.Second)); err != nil ||
		len(unreached) > 0 {
		t.Fatal(unreached, err)
	}
	assertExecutions(launch.ID)
	returned, err := m.FetchResults(t.Context(), launch, job)
	i := slices.IndexFunc(returned, func(r model.WrapperlessResult) bool { return r.Machine == "web" })
	if err != nil || i < 0 || !returned[i].Declined || !returned[i].Unmatched || returned[i].Text == "" {
		t.Errorf("web is at index %d of %d results, err = %v, want it declined as unmatched", i, len(returned), err)
	}
}
