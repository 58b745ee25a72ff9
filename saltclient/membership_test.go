package saltclient_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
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

func (s *site) nextID([]string) model.LaunchID { return model.LaunchID(1000 + s.lastID.Add(1)) }

func (s *site) replaceLeader() {
	builder := saltclient.PublicationBuilder{
		Cluster:      "c",
		IdentityMode: func() string { return model.IdentityToken },
		URLs:         func(*model.Job) []string { return []string{"wss://h:1"} },
		Secrets:      func(model.LaunchID) (string, string, error) { return "t", "p", nil },
	}
	s.Masters = saltclient.NewMasters(saltclient.Options{
		Masters:             func() []saltclient.Master { return s.masters },
		MembersByExpression: func(saltclient.TargetExpression) (_, _ []string) { return s.otherJobsMembers, nil },
		LastRunMembers: func(*model.Job) targeting.Members {
			return targeting.Members{Current: s.members, Former: s.membersBeforeEdit, Picked: s.picked}
		},
		Publication:  builder.Publication,
		NewSaltJobID: s.nextID,
		Logger:       slog.New(slog.DiscardHandler),
	})
}

// judge returns the machines that confirm their match, sorted by name.
func (s *site) judge(job *model.Job, machines []string) (confirmed []string, err error) {
	var mu sync.Mutex
	err = s.ConfirmMatch(s.t.Context(), job, machines, func(machine string) {
		mu.Lock()
		defer mu.Unlock()
		confirmed = append(confirmed, machine)
	})
	slices.Sort(confirmed)
	return slices.Compact(confirmed), err
}

func compoundJob(targets string) *model.Job {
	return &model.Job{
		TargetType: "compound", Targets: []string{targets}, Command: "true", WrapperPath: "/w", UseWrapper: true,
	}
}

// withoutLeavers settles the suspects among the machines, and removes those that have left.
func (s *site) withoutLeavers(job *model.Job, found []model.ResolvedMachine) []model.ResolvedMachine {
	var names []string
	for _, machine := range found {
		names = append(names, machine.Machine)
	}
	var states sync.Map
	s.RuleOnSuspects(s.t.Context(), job, s.FindSuspects(job, names), targeting.FoundByMatch,
		func(machine string, ruling targeting.Ruling) { states.Store(machine, ruling.State) })
	return slices.DeleteFunc(found, func(machine model.ResolvedMachine) bool {
		state, _ := states.Load(machine.Machine)
		return state == model.Unmatched
	})
}

func (s *site) assertMachines(targets, want string) {
	s.t.Helper()
	found, err := s.Resolve(s.t.Context(), *compoundJob(targets), nil, false)
	var names []string
	for _, machine := range s.withoutLeavers(compoundJob(targets), found) {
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
		{"new role, then switched off", "G@role:db", member, salttest.Minion{Down: true}, "db1"},
		{"its ID no longer matches", "*1", member, salttest.Minion{Down: true}, "db1"},
		{"key deleted", "db*", member, salttest.Minion{NoKey: true}, "db1"},
		{"key pending", "db*", member, salttest.Minion{NoKey: true, KeyStatus: pending}, "db1 db2"},
		{"first key pending", "db*", newcomer, salttest.Minion{NoKey: true, KeyStatus: pending}, "db1"},
		{"listed by name", "L@db1,db2", member, salttest.Minion{NoKey: true}, "db1 db2"},
		{"excluded by name", "db* and not L@db2", member, salttest.Minion{NoKey: true}, "db1"},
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

// After an error, the scheduler would trust an older yes from web.
func TestConfirmationSucceedsOnceMinionHasAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		for _, master := range s.masters {
			master.(*salttest.FakeMaster).InjectFault(salttest.Fault{Ops: []string{"ping"}, Hang: true})
		}

		got, err := s.judge(compoundJob("G@role:db"), []string{"db1", "web"})

		if err != nil || !slices.Equal(got, []string{"db1"}) {
			t.Errorf("Judge = %v, %v, want db1", got, err)
		}
	})
}

func TestConfirmationFailsOnlyIfNoMasterWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.UpdateMinion("db1", func(m *salttest.Minion) { m.Down = true })
		for i, master := range s.masters {
			master.(*salttest.FakeMaster).InjectFault(salttest.Fault{Hang: true})

			_, err := s.judge(compoundJob("G@role:db"), []string{"db1"})

			if isLast := i == len(s.masters)-1; (err != nil) != isLast {
				t.Errorf("with %d hanging masters, Judge = %v", i+1, err)
			}
		}
	})
}

// A dead master leaves a publish unanswered, but a ping fails at once because there is no event bus. A new leader's
// jobs wait for that error before they use their last runs.
func TestConfirmationFailsAtOnceIfMastersAreKnownToBeDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		for _, master := range s.masters {
			fake := master.(*salttest.FakeMaster)
			fake.InjectFault(salttest.Fault{Ops: []string{"ping"}, Err: saltclient.ErrUnreachable})
			fake.InjectFault(salttest.Fault{Ops: []string{"publish", "health"}, Hang: true})
		}
		job := compoundJob("G@role:db")
		if _, err := s.judge(job, []string{"db1"}); err == nil {
			t.Fatal("the first question has succeeded")
		}
		start := time.Now()

		_, err := s.judge(job, []string{"db1"})

		if took := time.Since(start); err == nil || took > 5*time.Second {
			t.Errorf("Judge = %v after %s, want an error within 5 s", err, took)
		}
	})
}

// A minion answers a question through only one master, but keeps a pillar for each.
func TestPillarFromAnyMasterConfirms(t *testing.T) {
	for _, master := range []string{"one", "two"} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			s.UpdateMinion("web", func(m *salttest.Minion) {
				m.Refresh(master, salttest.Data{Pillar: map[string]string{"role": "db"}})
			})

			if got, err := s.judge(compoundJob("I@role:db"), []string{"web"}); len(got) != 1 {
				t.Errorf("with the role from %s, Judge = %v, %v, want web", master, got, err)
			}
		})
	}
}

// keyedMaster reports its minions' keys, without which they aren't probed.
type keyedMaster struct{ *salttest.FakeMaster }

func (keyedMaster) KeyFingerprints(context.Context, string) (saltclient.KeyFingerprints, error) {
	return saltclient.KeyFingerprints{ByMinion: map[string]string{"m1": "a", "m2": "b"}}, nil
}

// A probe of all minions would keep a busy Salt busy, and fail in turn.
func TestSlowSaltGetsNoLargerProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := salttest.NewFleet()
		for i := range 3 {
			fleet.UpdateMinion(fmt.Sprint("m", i), func(m *salttest.Minion) { m.Delay = 20 * time.Second })
		}
		master := keyedMaster{fleet.NewMaster("one")}
		masters := saltclient.NewMasters(saltclient.Options{
			Masters:  func() []saltclient.Master { return []saltclient.Master{master} },
			IsLeader: func() bool { return true },
			Logger:   slog.New(slog.DiscardHandler),
		})
		go masters.Run(t.Context())

		time.Sleep(time.Minute)

		if pings := master.CallCount("ping"); pings != 1 || masters.States()[0].NoMinionReplies {
			t.Errorf("%d pings, and the master is %+v; want one ping", pings, masters.States()[0])
		}
	})
}

// refillingMaster calls afterMatch once it has matched the role.
type refillingMaster struct {
	saltclient.Master
	afterMatch func()
}

func (m refillingMaster) Resolve(ctx context.Context, e saltclient.TargetExpression) (saltclient.MatchResult, error) {
	if slices.Contains(e.Text, "G@role:db") {
		defer m.afterMatch()
	}
	return m.Master.Resolve(ctx, e)
}

// overloadedMaster matches a job's targets, but fails to say whose data is usable.
type overloadedMaster struct{ saltclient.Master }

func (m overloadedMaster) Resolve(ctx context.Context, e saltclient.TargetExpression) (saltclient.MatchResult, error) {
	if strings.Contains(strings.Join(e.Text, " "), "G@id:*") {
		return saltclient.MatchResult{}, saltclient.ErrUnreachable
	}
	return m.Master.Resolve(ctx, e)
}

func TestFirstRunLosesNoHolderToOverloadedMasters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		working := slices.Clone(s.masters)
		s.masters = []saltclient.Master{overloadedMaster{working[0]}, overloadedMaster{working[1]}}
		s.UpdateMinion("db2", func(m *salttest.Minion) { m.Down = true })

		found, err := s.Resolve(t.Context(), *compoundJob("G@role:db"), nil, false)

		if !errors.Is(err, saltclient.ErrUnreachable) {
			t.Errorf("Resolve = %v, %v; want an error that leads to another try", found, err)
		}
		if _, _, failures, _ := s.ExplainMatch(t.Context(), compoundJob("G@role:db")); len(failures) == 0 {
			t.Error("ExplainMatch reports no failure")
		}
		s.masters = working
		s.assertMachines("G@role:db", "db1 db2")
	})
}

func TestMemberStaysIfItsDataReturnsDuringMatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "db1", "db2")
		s.OmitsUncached = true
		s.UpdateMinion("db2", func(m *salttest.Minion) { m.LoseCache("one") })
		refill := func() { s.UpdateMinion("db2", func(m *salttest.Minion) { m.UncachedOn = nil }) }
		s.masters = []saltclient.Master{refillingMaster{s.masters[0], refill}}

		s.assertMachines("G@role:db", "db1 db2")
	})
}

func TestBrokenPillarConfirmsNoMatchThatDependsOnIt(t *testing.T) {
	for targets, wantConfirmed := range map[string]bool{
		"not I@a:b": false, "db* and not ( G@a:b or I@a:b )": false, "G@role:db or not I@a:b": true, "not G@a:b": true,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			s.UpdateMinion("db2", breakPillar)

			got, err := s.judge(compoundJob(targets), []string{"db1", "db2"})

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
		launch := &model.Launch{ID: s.nextID(nil), Machines: []string{"db1", "db2"}}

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
		wrapped := &model.Launch{ID: s.nextID(nil), Machines: s.members}
		direct := &model.Launch{ID: s.nextID(nil), Machines: s.members}

		found, err := s.Resolve(t.Context(), *job, nil, false)
		s.masters[1] = elsewhere.NewMaster("two")
		s.Publish(t.Context(), wrapped, job, time.Minute)
		s.Execute(t.Context(), direct, job, time.Now().Add(time.Minute))

		if err != nil || len(found) != 3 {
			t.Errorf("machines = %v (%v), want all members", found, err)
		}
		for _, id := range []model.LaunchID{wrapped.ID, direct.ID} {
			if got := fmt.Sprint(s.Executions(id), elsewhere.Executions(id)); got != "map[db1:1 db2:1] map[db3:1]" {
				t.Errorf("executions of %d = %s, want one on each member", id, got)
			}
		}
	})
}

func TestMachinesThatCannotBeCheckedAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "db1")
		s.UpdateMinion("db1", breakPillar)
		s.UpdateMinion("db2", breakPillar)
		for id, isDown := range map[string]bool{"web": false, "off": true} {
			s.UpdateMinion(id, func(m *salttest.Minion) { m.UncachedOn, m.Down = []string{"one", "two"}, isDown })
		}

		s.assertMachines("I@a:b", "db1")
		kept, unchecked, _, err := s.ExplainMatch(t.Context(), compoundJob("I@a:b"))

		if len(kept) != 1 || !kept[0].LacksData {
			t.Errorf("machines = %+v, want db1 without data", kept)
		}
		if want := []string{"db2", "off"}; err != nil || !slices.Equal(unchecked, want) {
			t.Errorf("unchecked = %q (%v), want %q", unchecked, err, want)
		}
	})
}

// The last run had db1 and db2, whatever the targets were before the edit.
func TestLastRunCountsAfterEditOnlyForRefusalInDoubt(t *testing.T) {
	both := []string{"one", "two"}
	oldNo := map[string]salttest.Data{"one": {}, "two": {}}
	db := map[string]string{"role": "db"}
	tests := []struct {
		name, targets string
		db2           salttest.Minion
		isMasterDown  bool
		want          string
	}{
		{"no data, says yes", "G@role:db", salttest.Minion{Grains: db, UncachedOn: both}, false, "db1 db2"},
		{"no data, silent", "G@role:db", salttest.Minion{Grains: db, UncachedOn: both, Down: true}, false, "db1"},
		{"refused", "G@role:db", salttest.Minion{Grains: db, CachedOn: oldNo}, false, "db1"},
		{"refused while a master is down", "G@role:db", salttest.Minion{Grains: db, CachedOn: oldNo}, true, "db1 db2"},
		{"excluded while a master is down", "G@role:db and not db2", salttest.Minion{Grains: db}, true, "db1"},
		{"excluded and deleted", "db* and not db2", salttest.Minion{NoKey: true}, false, "db1"},
		{"broken pillar", "db1 or I@a:b", salttest.Minion{Pillar: map[string]string{"_errors": "x"}}, false, "db1"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t)
				s.membersBeforeEdit = []string{"db1", "db2"}

				s.UpdateMinion("db2", func(m *salttest.Minion) { *m = test.db2 })
				if test.isMasterDown {
					s.masters[1] = deadMaster{s.masters[1]}
				}

				s.assertMachines(test.targets, test.want)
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
		{"the same, but enough others", "G@role:db", 1, loseCacheWhileBusy, "db1"},
		{"wrong cache", "I@role:db", 2, wrongCache, "db1 db2"},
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
	for _, machine := range s.withoutLeavers(job, found) {
		words = append(words, machine.Machine)
		if !machine.Up {
			words = append(words, "(down)")
		}
	}
	return strings.Join(words, " ")
}

// The master "one" refuses the member db2, and "two" lacks its data.
func TestRefusalIsInDoubtIfOwnMasterLacksData(t *testing.T) {
	launch := func(s *site) {
		id := s.nextID(nil)
		s.Publish(s.t.Context(), &model.Launch{ID: id, Machines: []string{"db2"}}, compoundJob("*"), time.Minute)
		s.WrapperConnected(id, "db2")
	}
	ping := func(s *site) { s.PingMachines(s.t.Context(), []string{"db2"}, func(string) {}) }
	resolveBatches := func(s *site) { s.Resolve(s.t.Context(), *compoundJob("G@role:db"), nil, true) }
	doNothing := func(*site) {}
	const up, off = false, true
	tests := []struct {
		name              string
		oldMaster, master string
		before            func(*site)
		isOff             bool
		after             func(*site)
		want              string
	}{
		{"answers through one", "one", "one", doNothing, up, doNothing, "db1"},
		{"answers through two", "two", "two", doNothing, up, doNothing, "db1 db2"},
		{"has moved to two", "one", "two", ping, up, doNothing, "db1 db2"},
		{"has moved to one", "two", "one", ping, up, doNothing, "db1"},
		{"off, last launched through one", "one", "one", launch, off, doNothing, "db1"},
		{"off, last answered through two", "two", "two", ping, off, ping, "db1 db2"},
		{"silent once, master unknown", "two", "two", doNothing, off, doNothing, "db1 db2"},
		{"silent again, master unknown", "one", "one", doNothing, off, ping, "db1"},
		{"silent before a batch, master unknown", "one", "one", doNothing, off, resolveBatches, "db1"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t, "db1", "db2")
				s.UpdateMinion("db2", func(m *salttest.Minion) { m.Masters = []string{test.oldMaster} })
				test.before(s)
				s.UpdateMinion("db2", func(m *salttest.Minion) {
					m.Masters = []string{test.master}
					m.Down = test.isOff
					m.CompilePillar("one", salttest.Data{})
					m.LoseCache("two")
					m.Sources = func(string) salttest.Data { return salttest.Data{} }
				})
				test.after(s)
				start := time.Now()

				s.Resolve(t.Context(), *compoundJob("G@role:db"), nil, false)

				if waited := time.Since(start); waited > time.Second {
					t.Errorf("the other machines waited for %s", waited)
				}
				s.assertMachines("G@role:db", test.want)
			})
		})
	}
}

func TestRedefinedNodegroupIsExpandedWhileMasterIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "db1")
		job := &model.Job{TargetType: "nodegroup", Targets: []string{"live"}, Command: "true", WrapperPath: "/w"}
		s.DefineNodegroup("live", "db1 and G@role:db")
		s.Resolve(t.Context(), *job, nil, false)
		s.masters[1] = deadMaster{s.masters[1]}
		s.Resolve(t.Context(), *job, nil, false)
		before := s.ExpandedTargets(job)

		s.DefineNodegroup("live", "db2 and G@role:db")
		s.Resolve(t.Context(), *job, nil, false)

		if after := s.ExpandedTargets(job); !strings.Contains(before, "db1") || !strings.Contains(after, "db2") {
			t.Errorf("the targets were %q, and are %q; want db1, and then db2", before, after)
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
			launch := &model.Launch{ID: 1, Machines: []string{"db1", "db2"}}

			publishErr := s.Publish(t.Context(), launch, compoundJob(test.targets), time.Minute)
			_, executeErr := s.Execute(t.Context(), launch, compoundJob(test.targets), time.Now().Add(time.Minute))

			for _, err := range []error{publishErr, executeErr} {
				var got []string
				if departed, ok := errors.AsType[targeting.UnknownMachinesError](err); ok {
					got = slices.Sorted(maps.Keys(departed.Departed))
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
		job := &model.Job{TargetType: "glob", Targets: []string{"db*"}, Command: "true", WrapperPath: "/w"}
		launch := &model.Launch{Machines: []string{"db1", "db2"}}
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
		s.RefreshRoutes(t.Context(), launch.Machines)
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

func TestCommandWithoutWrapperWaitsOnlyForNewSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "db1", "db2")
		s.UpdateMinion("db2", func(m *salttest.Minion) { m.Down = true })
		launch := &model.Launch{Machines: []string{"db1", "db2"}}

		for _, want := range []string{"db2", ""} {
			launch.ID++
			s.RefreshRoutes(t.Context(), launch.Machines)
			launch.SilenceCutoff = time.Now().Add(-time.Minute)
			waiting, err := s.Execute(t.Context(), launch, compoundJob("db*"), time.Now().Add(time.Second))

			if strings.Join(waiting, " ") != want || err != nil {
				t.Errorf("launch %d waits for %v (%v), want %q", launch.ID, waiting, err, want)
			}
			time.Sleep(time.Hour)
		}
	})
}
