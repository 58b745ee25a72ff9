package doctor

import (
	"crypto/rand"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// db07 and db19 were in the job's first run. db19 has changed since.
func TestDoctorComparesMinionsWithMasters(t *testing.T) {
	const lost = "warn data: a master lacks usable data on db19"
	tests := []struct {
		name      string
		change    func(*salttest.Minion)
		laterRuns int // without db19
		want      string
	}{
		{"unchanged", func(*salttest.Minion) {}, 0, ""},
		{"new role", func(m *salttest.Minion) { m.Grains = nil }, 1, ""},
		{"new role and off", func(m *salttest.Minion) { m.Grains, m.Down = nil, true }, 1, ""},
		{"retired", func(m *salttest.Minion) { m.NoKey = true }, 1, ""},
		{"lost cache", func(m *salttest.Minion) { m.LoseCache("n-a") }, 0, lost},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := apptest.NewStore(t, nil)
				d, fleet, _ := newDoctor(t, store, []string{"a"}, nil)
				for _, id := range []string{"db07", "db19"} {
					fleet.UpdateMinion(id, func(m *salttest.Minion) { m.Grains = map[string]string{"role": "db"} })
				}
				job := apptest.NewJob("backup")
				job.TargetType = "grain"
				job.Targets = []string{"role:db"}
				store.Activate(job)
				addRun(store, "db07", "db19")
				for range test.laterRuns {
					addRun(store, "db07")
				}
				fleet.UpdateMinion("db19", test.change)

				health, err := d.Diagnose(t.Context(), nil)

				lines := slices.DeleteFunc(checkLines(&health, ""), func(line string) bool {
					return !strings.Contains(line, "db19")
				})
				got := strings.Join(lines, "\n")
				if err != nil || !strings.HasPrefix(got, test.want) || (got == "") != (test.want == "") {
					t.Errorf("findings = %q (%v), want %q", got, err, test.want)
				}
			})
		})
	}
}

func TestDoctorNamesDisputedMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := apptest.NewStore(t, nil)
		d, fleet, _ := newDoctor(t, store, []string{"a"}, nil)
		job := apptest.NewJob("backup")
		job.TargetType = "pillar"
		job.Targets = []string{"role:db"}
		store.Activate(job)
		fleet.UpdateMinion("db19", func(m *salttest.Minion) {
			m.CompilePillar("n-a", salttest.Data{Pillar: map[string]string{"role": "db"}})
			m.Down = true
		})
		d.Salt.Client.RuleOnSuspects(t.Context(), job, []string{"db19"}, targeting.Declined,
			func(string, targeting.Ruling) {})

		health, err := d.Diagnose(t.Context(), []string{"db19"})
		if err != nil {
			t.Fatal(err)
		}

		assertHasPrefixes(t, checkLines(&health, ""),
			"warn targets: at its last check, Salt disagreed on whether job backup runs on db19")
	})
}

// addRun stores a run of the job "backup" that reaches none of its machines, and so ends at once.
func addRun(store *apptest.Store, machines ...string) {
	request := model.StartRequest{Job: "backup", IdempotencyKey: rand.Text()}
	num := store.MustApply(&fsm.StartRun{Request: request}).(fsm.RunStarted).Run
	store.MustApply(&fsm.SetTargets{Run: num, Last: true, Machines: machines, DownIndexes: []int{0, 1}[:len(machines)]})
}
