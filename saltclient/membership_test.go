package saltclient_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/optional"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// site is a fleet with the masters "one" and "two", as a leader sees it that has just taken over. The minions db1 and
// db2 have the role db, and web has none.
type site struct {
	*salttest.Fleet
	*saltclient.Masters
	t                 *testing.T
	masters           []saltclient.Master
	members           []string // of the last run
	membersBeforeEdit []string
	otherJobsMembers  []string
	picked            []string // by the last run of a job with number_of_targets
	unreached         []string // before the edit
	targetsBeforeEdit string
	lastID            atomic.Int64
}

func newSite(t *testing.T, members ...string) *site {
	s := &site{Fleet: salttest.NewFleet("web"), t: t, members: members}
	for _, id := range []string{"db1", "db2"} {
		s.UpdateMinion(id, func(m *salttest.Minion) { m.Grains = map[string]string{"role": "db"} })
	}
	s.masters = []saltclient.Master{s.NewMaster("one"), s.NewMaster("two")}
	s.replaceLeader()
	return s
}

func (s *site) nextID([]string) saltpeter.LaunchID { return saltpeter.LaunchID(1000 + s.lastID.Add(1)) }

func (s *site) replaceLeader() {
	builder := saltclient.PublicationBuilder{
		Cluster:  "c",
		Identity: func() string { return saltpeter.IdentityToken },
		URLs:     func(*saltpeter.Job) []string { return []string{"wss://h:1"} },
		Secrets:  func(saltpeter.LaunchID) (string, string, error) { return "t", "p", nil },
	}
	s.Masters = saltclient.NewMasters(saltclient.Options{
		Masters: func() []saltclient.Master { return s.masters },
		LastRun: func(saltclient.TargetExpression) (_, _ []string) { return s.otherJobsMembers, nil },
		Members: func(*saltpeter.Job) optional.Members {
			return optional.Members{
				Current: s.members, Former: s.membersBeforeEdit, Unreached: s.unreached,
				FormerJob: compoundJob(s.targetsBeforeEdit), Picked: s.picked,
			}
		},
		Publication: builder.Publication,
		QuestionID:  s.nextID,
		Logger:      slog.New(slog.DiscardHandler),
	})
}

func compoundJob(targets string) *saltpeter.Job {
	return &saltpeter.Job{TargetType: "compound", Targets: []string{targets}, Command: "true", WrapperPath: "/w"}
}

func (s *site) assertMachines(targets, want string) {
	s.t.Helper()
	found, err := s.Resolve(s.t.Context(), *compoundJob(targets), nil, false)
	var names []string
	for _, machine := range found {
		names = append(names, machine.Machine)
	}
	if got := strings.Join(names, " "); got != want || err != nil {
		s.t.Errorf("%s has the machines %q (%v), want %q", targets, got, err, want)
	}

	shown, _, _ := s.MatchLikeRun(s.t.Context(), saltclient.TargetExpression{Type: "compound", Text: []string{targets}})
	if !slices.EqualFunc(shown, names, func(m saltclient.MinionMatch, id string) bool { return m.Machine == id }) {
		s.t.Errorf("users are shown %v, but a run has %q", shown, names)
	}
}

func TestMissingKnowledgeMakesNoMachineJoinOrLeave(t *testing.T) {
	both := []string{"one", "two"}
	pending := saltclient.KeyStatus{Pending: true}
	noPillar := saltclient.KeyStatus{NoPillar: true}
	const member, newcomer = true, false
	tests := []struct {
		name, targets string
		wasMember     bool
		db2           salttest.Minion
		want          string
	}{
		{"member without data", "G@role:db", member, salttest.Minion{UncachedOn: both}, "db1 db2"},
		{"silent member without data", "G@role:db", member, salttest.Minion{UncachedOn: both, Down: true}, "db1 db2"},
		{"newcomer without data", "G@role:db", newcomer, salttest.Minion{UncachedOn: both}, "db1 db2"},
		{"silent newcomer", "G@role:db", newcomer, salttest.Minion{UncachedOn: both, Down: true}, "db1"},
		{"negated term", "db* and not ( G@a:b or I@c:d )", newcomer, salttest.Minion{UncachedOn: both}, "db1 db2"},
		{"excluded by its ID", "G@role:db and not db2", newcomer, salttest.Minion{UncachedOn: both}, "db1"},
		{"included by its ID", "G@role:db or db*", newcomer, salttest.Minion{UncachedOn: both, Down: true}, "db1 db2"},
		{"another master has data", "G@role:db", newcomer, salttest.Minion{UncachedOn: both[:1]}, "db1"},
		{"that data may be old", "G@role:db", member, salttest.Minion{UncachedOn: both[:1], Down: true}, "db1 db2"},
		{"no pillar", "db1 or I@a:b", member, salttest.Minion{KeyStatus: noPillar}, "db1 db2"},
		{"newcomer without pillar", "db1 or I@a:b", newcomer, salttest.Minion{KeyStatus: noPillar}, "db1 db2"},
		{"silent without pillar", "not I@a:b", newcomer, salttest.Minion{KeyStatus: noPillar, Down: true}, "db1 web"},
		{"new role", "G@role:db", member, salttest.Minion{}, "db1"},
		{"its ID no longer matches", "*1", member, salttest.Minion{Down: true}, "db1"},
		{"key deleted", "db*", member, salttest.Minion{NoKey: true}, "db1"},
		{"key pending", "db*", member, salttest.Minion{NoKey: true, KeyStatus: pending}, "db1 db2"},
		{"first key pending", "db*", newcomer, salttest.Minion{NoKey: true, KeyStatus: pending}, "db1"},
		{"listed by name", "L@db1,db2", member, salttest.Minion{NoKey: true}, "db1 db2"},
	}
	for _, test := range tests {
		for _, version := range []int{3006, 3008} {
			t.Run(fmt.Sprint(test.name, "/", version), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := newSite(t, "db1")
					s.OmitsUncached = version == 3008
					if test.wasMember {
						s.members = append(s.members, "db2")
					}

					s.UpdateMinion("db2", func(m *salttest.Minion) {
						*m = test.db2
						if len(m.UncachedOn) == 2 || m.KeyStatus.NoPillar {
							m.Grains = map[string]string{"role": "db"}
							m.Pillar = map[string]string{"a": "b"}
						}
					})

					s.assertMachines(test.targets, test.want)
				})
			})
		}
	}
}

func breakPillar(m *salttest.Minion) { m.Pillar = map[string]string{"_errors": "failed to render"} }

func TestBrokenPillarConfirmsNoMatchThatDependsOnIt(t *testing.T) {
	for targets, wantConfirmed := range map[string]bool{
		"not I@a:b": false, "db* and not ( G@a:b or I@a:b )": false, "G@role:db or not I@a:b": true, "not G@a:b": true,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			s.UpdateMinion("db2", breakPillar)

			got, err := s.Judge(t.Context(), compoundJob(targets), []string{"db1", "db2"})

			if err != nil || !slices.Contains(got, "db1") || slices.Contains(got, "db2") != wantConfirmed {
				t.Errorf("%s is confirmed by %q (%v)", targets, got, err)
			}
		})
	}
}

func TestNewLeaderExpandsNodegroupBeforeLaunch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.DefineNodegroup("others", "not I@a:b")
		s.UpdateMinion("db2", breakPillar)
		job := compoundJob("others")
		job.TargetType = "nodegroup"
		launch := &saltpeter.Launch{ID: s.nextID(nil), Machines: []string{"db1", "db2"}}

		err := s.Publish(t.Context(), launch, job, time.Minute)

		if ran := s.Executions(launch.ID); err != nil || ran["db1"] != 1 || ran["db2"] != 0 {
			t.Errorf("executions = %v (%v), want only db1", ran, err)
		}
	})
}

// The master "two" has other minions, and defines the nodegroup differently. It returns just before the launch.
func TestNewLeaderExpandsNodegroupWithoutMissingMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "db1", "db2", "db3")
		s.OmitsUncached = true
		s.DefineNodegroup("databases", "G@role:db")
		s.UpdateMinion("db1", func(m *salttest.Minion) { m.UncachedOn = []string{"one"} })
		s.UpdateMinion("db2", func(m *salttest.Minion) { m.CachedOn = map[string]salttest.Data{"one": {}} })
		elsewhere := salttest.NewFleet("db3")
		elsewhere.DefineNodegroup("databases", "db*")
		s.masters[1] = deadMaster{elsewhere.NewMaster("two")}
		job := compoundJob("databases")
		job.TargetType = "nodegroup"
		wrapped := &saltpeter.Launch{ID: s.nextID(nil), Machines: s.members}
		direct := &saltpeter.Launch{ID: s.nextID(nil), Machines: s.members}

		found, err := s.Resolve(t.Context(), *job, nil, false)
		s.masters[1] = elsewhere.NewMaster("two")
		s.Publish(t.Context(), wrapped, job, time.Minute)
		s.Execute(t.Context(), direct, job, time.Now().Add(time.Minute))

		if err != nil || len(found) != 3 {
			t.Errorf("machines = %v (%v), want all members", found, err)
		}
		for _, id := range []saltpeter.LaunchID{wrapped.ID, direct.ID} {
			if got := fmt.Sprint(s.Executions(id), elsewhere.Executions(id)); got != "map[db1:1 db2:1] map[db3:1]" {
				t.Errorf("executions of %d = %s, want one on each member", id, got)
			}
		}
	})
}

func TestMachinesThatCannotBeCheckedAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.membersBeforeEdit = []string{"db1", "web"}
		s.UpdateMinion("db1", breakPillar)
		s.UpdateMinion("db2", breakPillar)
		for id, isDown := range map[string]bool{"web": false, "off": true} {
			s.UpdateMinion(id, func(m *salttest.Minion) { m.UncachedOn, m.Down = []string{"one", "two"}, isDown })
		}

		s.assertMachines("I@a:b", "db1")
		s.assertMachines("I@a:b and not G@role:db", "")
		kept, unchecked, _, err := s.ExplainMatch(t.Context(), compoundJob("I@a:b"))

		if len(kept) != 1 || !kept[0].LacksData {
			t.Errorf("machines = %+v, want db1 without data", kept)
		}
		if want := []string{"db2", "off"}; err != nil || !slices.Equal(unchecked, want) {
			t.Errorf("unchecked = %q (%v), want %q", unchecked, err, want)
		}
	})
}

func TestEditOfTargetsKeepsMachineThatCannotBeChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.membersBeforeEdit = []string{"db1", "db2", "web"}
		for id, isDown := range map[string]bool{"db2": true, "web": false, "dead-key": true} {
			s.UpdateMinion(id, func(m *salttest.Minion) { m.UncachedOn, m.Down = []string{"one", "two"}, isDown })
		}

		s.assertMachines("G@role:db", "db1 db2")
		s.assertMachines("G@role:db and not db2", "db1")
	})
}

// The last run has reached neither db1, whose pillar is broken, nor db2, which is off and has no cached data.
func TestEditDropsUnreachedMachineOnlyIfItMayBeRetired(t *testing.T) {
	tests := []struct{ before, want string }{{"db*", "db1"}, {"L@db1,db2", "db1 db2"}, {"G@role:db", "db1 db2"}}
	for _, test := range tests {
		t.Run(test.before, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t)
				s.targetsBeforeEdit = test.before
				s.membersBeforeEdit = []string{"db1", "db2"}
				s.unreached = s.membersBeforeEdit
				s.UpdateMinion("db1", breakPillar)
				s.UpdateMinion("db2", func(m *salttest.Minion) { m.UncachedOn, m.Down = []string{"one", "two"}, true })

				s.assertMachines("I@a:b", test.want)
			})
		})
	}
}

func TestEditKeepsMachineThatDisputesTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.membersBeforeEdit = []string{"db1", "db2", "web"}
		s.UpdateMinion("db2", func(m *salttest.Minion) { m.CachedOn = map[string]salttest.Data{"one": {}, "two": {}} })
		s.assertMachines("G@role:db", "db1 db2")

		s.UpdateMinion("db2", func(m *salttest.Minion) { m.CachedOn = nil })
		questions := s.lastID.Load()
		s.assertMachines("G@role:db", "db1 db2")

		if s.lastID.Load() != questions {
			t.Error("web was asked again, although it has said no")
		}
	})
}

// Only the master that is down knows db3 and web3.
func TestEditKeepsMachinesOfMasterThatIsDown(t *testing.T) {
	tests := []struct{ kind, targets, want string }{
		{"glob", "db*", "db1 db2 db3"},
		{"pcre", `db\d`, "db1 db2 db3"},
		{"compound", "db* and G@role:db", "db1 db2 db3 web3"}, // web3 checks the targets before it runs anything
	}
	for _, test := range tests {
		t.Run(test.kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t)
				s.membersBeforeEdit = []string{"db1", "db2", "db3", "web", "web3"}
				s.masters[1] = deadMaster{s.masters[1]}
				job := saltpeter.Job{TargetType: test.kind, Targets: []string{test.targets}}

				found, err := s.Resolve(t.Context(), job, nil, false)

				hasName := func(m saltpeter.ResolvedMachine, name string) bool { return m.Machine == name }
				if err != nil || !slices.EqualFunc(found, strings.Fields(test.want), hasName) {
					t.Errorf("machines = %v (%v), want %s", found, err, test.want)
				}
			})
		})
	}
}

func TestOtherJobAddsOnlyMachinesOfMissingMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.otherJobsMembers = []string{"db1", "db2", "db3", "off", "off-elsewhere"}
		switchOff := func(m *salttest.Minion) { m.UncachedOn, m.Down = []string{"one", "two"}, true }
		s.UpdateMinion("off", switchOff)
		elsewhere := salttest.NewFleet()
		elsewhere.UpdateMinion("off-elsewhere", switchOff)
		elsewhere.UpdateMinion("db3", func(m *salttest.Minion) { m.Grains = map[string]string{"role": "db"} })
		s.masters[1] = elsewhere.NewMaster("two")
		s.assertMachines("G@role:db", "db1 db2 db3")

		elsewhere.UpdateMinion("db3", func(m *salttest.Minion) { m.Down = true })
		s.masters[1] = deadMaster{s.masters[1]}

		s.assertMachines("G@role:db", "db1 db2 db3")
	})
}

func TestEditKeepsMachineWhoseBrokenPillarRefusedAnotherJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "db1", "web")
		s.UpdateMinion("db2", breakPillar)
		s.assertMachines("not I@a:b", "db1 web")

		s.membersBeforeEdit = []string{"db2"}

		s.assertMachines("not I@a:b", "db1 db2 web")
	})
}

// The fake doesn't expand a nodegroup inside a compound expression, so minions can't be asked, as through salt-api.
func TestEditToNodegroupKeepsOnlyMachinesThatMayMatch(t *testing.T) {
	for _, version := range []int{3007, 3008} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			s.OmitsUncached = version == 3008
			s.DefineNodegroup("databases", "G@role:db")
			s.membersBeforeEdit = []string{"db1", "db2", "db3", "web"}
			s.UpdateMinion("db3", func(m *salttest.Minion) { m.Grains = map[string]string{"role": "db"} })
			for id, isDown := range map[string]bool{"db2": true, "db3": false, "web": false, "dead-key": true} {
				s.UpdateMinion(id, func(m *salttest.Minion) { m.UncachedOn, m.Down = []string{"one", "two"}, isDown })
			}

			// Salt 3008 sends no ping to a minion without data, so the silence of web proves nothing there.
			s.assertMachines("N@databases", map[int]string{3007: "db1 db2 db3", 3008: "db1 db2 db3 web"}[version])
		})
	}
}

// The last run has picked db1 and db2. Since then, db2 has changed.
func TestJobThatPicksTooFewFallsBackOnItsLastMachines(t *testing.T) {
	wrongCache := func(m *salttest.Minion) { m.CachedOn = map[string]salttest.Data{"one": {}, "two": {}} }
	loseCacheWhileBusy := func(m *salttest.Minion) { m.UncachedOn, m.Delay = []string{"one", "two"}, 3*time.Second }
	tests := []struct {
		name, targets string
		count         int
		change        func(*salttest.Minion)
		want          string
	}{
		{"lost cache and a busy minion", "G@role:db", 2, loseCacheWhileBusy, "db1 db2"},
		{"wrong grains", "G@role:db", 2, wrongCache, "db1 db2"},
		{"wrong pillar", "I@role:db", 2, wrongCache, "db1 db2 (held)"},
		{"wrong pillar, but enough others", "I@role:db", 1, wrongCache, "db1"},
		{"new role", "G@role:db", 2, func(m *salttest.Minion) { m.Grains = nil }, "db1"},
		{"key deleted", "G@role:db", 2, func(m *salttest.Minion) { m.NoKey = true }, "db1"},
	}
	for _, test := range tests {
		for _, version := range []int{3007, 3008} {
			t.Run(fmt.Sprint(test.name, "/", version), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := newSite(t)
					s.OmitsUncached = version == 3008
					s.picked = []string{"db1", "db2"}
					for _, id := range s.picked {
						s.UpdateMinion(id, func(m *salttest.Minion) { m.Pillar = m.Grains })
					}
					s.UpdateMinion("db2", test.change)

					if got := s.describeCandidates(test.targets, test.count); got != test.want {
						t.Errorf("candidates = %q, want %q", got, test.want)
					}
				})
			})
		}
	}
}

func TestPickedMachineStaysWithWrongCacheAndDeadMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.picked = []string{"db1"}
		for _, id := range []string{"db1", "db2"} {
			s.UpdateMinion(id, func(m *salttest.Minion) { m.CachedOn = map[string]salttest.Data{"one": {}} })
		}
		s.masters[1] = deadMaster{s.masters[1]}

		if got := s.describeCandidates("G@role:db", 1); got != "db1" {
			t.Errorf("candidates = %q, want db1", got)
		}
	})
}

func TestHeldMachinesTakeNoHealthyMachinesPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.picked = []string{"db1", "db2"}
		for _, id := range []string{"db1", "db2", "db3"} {
			s.UpdateMinion(id, func(m *salttest.Minion) { m.Pillar = map[string]string{"role": "db"} })
		}
		for _, id := range s.picked {
			s.UpdateMinion(id, func(m *salttest.Minion) { m.CachedOn = map[string]salttest.Data{"one": {}, "two": {}} })
		}

		if got, want := s.describeCandidates("I@role:db", 2), "db2 (held) db3"; got != want {
			t.Errorf("candidates = %q, want %q", got, want)
		}
	})
}

// describeCandidates lists the machines of which a run would pick count.
func (s *site) describeCandidates(targets string, count int) string {
	s.t.Helper()
	job := compoundJob(targets)
	job.NumberOfTargets = count
	found, err := s.Resolve(s.t.Context(), *job, nil, true)
	if err != nil {
		s.t.Fatal(err)
	}

	var words []string
	for _, machine := range found {
		words = append(words, machine.Machine)
		if machine.Hold != "" {
			words = append(words, "(held)")
		}
		if !machine.Up {
			words = append(words, "(down)")
		}
	}
	return strings.Join(words, " ")
}

// db2 has given up its role and refreshed. It then takes longer to reply than a match waits for a ping.
func TestBusyMinionLeavesWithoutFailingTheRun(t *testing.T) {
	signsOfLife := map[string]func(*site){
		"wrapper": func(s *site) { s.WrapperConnected(1, "db2") },
		"ping":    func(s *site) { s.Ping(s.t.Context(), []string{"db2"}) },
	}
	for name, showLife := range signsOfLife {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t, "db1", "db2")
				showLife(s)

				s.UpdateMinion("db2", func(m *salttest.Minion) { m.Grains, m.Delay = nil, 8*time.Second })

				s.assertMachines("G@role:db", "db1")
			})
		})
	}
}

// db2 has moved to the master "two", which has lost its data. The copy on "one" is from before db2 had its role.
func TestOldPillarOnAnotherMasterHoldsNoMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "db2")
		s.Ping(t.Context(), []string{"db2"})
		s.UpdateMinion("db2", func(m *salttest.Minion) {
			m.Pillar = m.Grains
			m.Masters = []string{"two"}
			m.UncachedOn = m.Masters
			m.CachedOn = map[string]salttest.Data{"one": {}}
		})

		found, err := s.Resolve(t.Context(), *compoundJob("I@role:db"), nil, false)

		if err != nil || len(found) != 1 || found[0].Hold != "" {
			t.Errorf("machines = %+v (%v), want db2 without a hold", found, err)
		}
	})
}

func TestMinionThatHasJustDiedDelaysOnlyOneMatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "db1", "db2")
		s.WrapperConnected(1, "db2")
		s.UpdateMinion("db2", func(m *salttest.Minion) { m.Grains, m.Down = nil, true })
		s.assertMachines("G@role:db", "db1 db2")
		start := time.Now()

		s.assertMachines("G@role:db", "db1 db2")

		if waited := time.Since(start); waited > 0 {
			t.Errorf("a later match waited for %s", waited)
		}
	})
}

func TestMinionsWithoutDataDelayOnlyOneRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "db1")
		both := []string{"one", "two"}
		s.UpdateMinion("web", func(m *salttest.Minion) { m.UncachedOn = both })
		for i := range 12_000 {
			s.UpdateMinion(fmt.Sprint("m", i), func(m *salttest.Minion) {
				if isDeadKey := i < 2000; isDeadKey {
					*m = salttest.Minion{UncachedOn: both, Down: true}
				}
			})
		}
		s.assertMachines("G@role:db", "db1 db2")
		master := s.masters[0].(*salttest.FakeMaster)
		start, pings := time.Now(), master.CallCount("ping")

		s.assertMachines("G@role:db", "db1 db2")

		calls := master.CallCount("standings") + master.CallCount("ping") - pings
		if waited := time.Since(start); waited > 0 || calls > 0 {
			t.Errorf("later runs waited for %s, and made %d lookups and pings", waited, calls)
		}
	})
}

// deadMaster answers no query.
type deadMaster struct{ saltclient.Master }

func (deadMaster) Resolve(context.Context, saltclient.TargetExpression) (saltclient.MatchResult, error) {
	return saltclient.MatchResult{}, saltclient.ErrUnreachable
}

func TestMasterThatIsDownKeepsMachinesUntilItIsRemoved(t *testing.T) {
	for _, targets := range []string{"db*", "G@role:db"} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, "db1", "db2", "db3")
			s.masters[1] = deadMaster{s.masters[1]}
			s.assertMachines(targets, "db1 db2 db3")
			s.assertMachines(targets, "db1 db2 db3")

			s.masters = s.masters[:1]

			s.assertMachines(targets, "db1 db2")
		})
	}
}

func TestMasterWithoutKeysCountsAsDownForOneDay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "db1", "db2", "db3")
		s.masters[1] = salttest.NewFleet().NewMaster("two")
		s.assertMachines("db*", "db1 db2 db3")

		time.Sleep(24 * time.Hour)

		s.assertMachines("db*", "db1 db2")
	})
}

func TestMachineWhoseKeyIsDeletedBeforeItsTurnHasLeft(t *testing.T) {
	type departedError interface {
		error
		Departed() map[string]string
	}
	tests := []struct {
		name, targets string
		isPending     bool
		want          []string
	}{
		{"deleted", "db*", false, []string{"db2"}},
		{"pending", "db*", true, nil},
		{"listed by name", "db1 or db2", false, nil},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			s := newSite(t)
			s.UpdateMinion("db2", func(m *salttest.Minion) { m.NoKey, m.KeyStatus.Pending = true, test.isPending })
			launch := &saltpeter.Launch{ID: 1, Machines: []string{"db1", "db2"}}

			publishErr := s.Publish(t.Context(), launch, compoundJob(test.targets), time.Minute)
			_, executeErr := s.Execute(t.Context(), launch, compoundJob(test.targets), time.Now().Add(time.Minute))

			for _, err := range []error{publishErr, executeErr} {
				var got []string
				if departed, ok := errors.AsType[departedError](err); ok {
					got = slices.Sorted(maps.Keys(departed.Departed()))
				}
				if !slices.Equal(got, test.want) {
					t.Errorf("departed = %q (%v), want %q", got, err, test.want)
				}
			}
		})
	}
}

func TestMinionIsReachedAfterEachFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.masters = append(s.masters, s.NewMaster("three"))
		go s.Run(t.Context())
		job := &saltpeter.Job{TargetType: "glob", Targets: []string{"db*"}, Command: "true", WrapperPath: "/w"}
		launch := &saltpeter.Launch{Machines: []string{"db1", "db2"}}
		countPublishesUntilStart := func() (count int) {
			for launch.ID++; len(s.Executions(launch.ID)) < 2 && count < 9; count++ {
				s.Publish(t.Context(), launch, job, time.Minute)
			}
			s.WrapperConnected(launch.ID, "db2")
			time.Sleep(5 * time.Second)
			return count
		}

		for _, master := range []string{"three", "two", "one"} {
			s.UpdateMinion("db2", func(m *salttest.Minion) { m.Masters = []string{master} })
			if first, second := countPublishesUntilStart(), countPublishesUntilStart(); first != 2 || second != 1 {
				t.Errorf("on %s: launches took %d and %d publishes, want 2 and 1", master, first, second)
			}
		}

		s.UpdateMinion("db2", func(m *salttest.Minion) { m.Masters = []string{"two"} })
		launch.ID++
		s.Locate(t.Context(), launch.Machines)
		s.Execute(t.Context(), launch, job, time.Now().Add(time.Second))
		if got := s.Executions(launch.ID); got["db1"] != 1 || got["db2"] != 1 {
			t.Errorf("executions without the wrapper = %v, want one each", got)
		}
	})
}

func TestMachineThatIsRetiredDuringPingHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "db1", "db2")
		s.UpdateMinion("db2", func(m *salttest.Minion) { m.Down = true })
		time.AfterFunc(time.Second, func() { s.UpdateMinion("db2", func(m *salttest.Minion) { m.NoKey = true }) })

		found, err := s.Resolve(t.Context(), *compoundJob("db*"), nil, true)

		if err != nil || len(found) != 1 {
			t.Errorf("machines = %v (%v), want only db1", found, err)
		}
	})
}
