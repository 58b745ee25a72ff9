package commit

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

func newTestCommitter(store *apptest.Store, p Proposer) *Committer {
	return &Committer{Roster: NodeDirectory{State: store.Store}, Members: store, Proposer: p, Wall: time.Now}
}

// reversingProposer commits concurrent proposals in reverse order, which a real cluster may also do.
type reversingProposer struct {
	store *apptest.Store

	mu          sync.Mutex
	proposals   int
	inFlight    int
	maxInFlight int
}

func (p *reversingProposer) Propose(
	ctx context.Context, prio cluster.Priority, b []byte,
) (cluster.ProposalResult, error) {
	p.mu.Lock()
	p.proposals++
	p.inFlight++
	p.maxInFlight = max(p.maxInFlight, p.inFlight)
	wait := time.Duration(1000-p.proposals) * time.Millisecond
	p.mu.Unlock()
	time.Sleep(wait)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inFlight--
	return p.store.Propose(ctx, prio, b)
}

// planClaims returns a claim for each tick of each job, ordered by tick as the scheduler's planner does.
func planClaims(t *testing.T, v *fsm.View, first int64, ticks int, jobs ...string) []model.Claim {
	t.Helper()
	var claims []model.Claim
	for i := range int64(ticks) {
		for _, name := range jobs {
			st, ok := v.Job(name)
			if !ok {
				t.Fatalf("no job %s", name)
			}
			claims = append(claims, model.Claim{Job: name, Digest: st.Digest, Tick: first + i, Cause: "tick"})
		}
	}
	return claims
}

// The claims for many ticks of one job may span several commands. Claiming a later tick advances the job's high-water
// mark, so an earlier tick that is committed afterwards would be lost.
func TestClaimKeepsTicksOfOneJobInOrder(t *testing.T) {
	prefix := strings.Repeat("x", 120)
	jobs := make([]*model.Job, 3000)
	names := make([]string, len(jobs))
	for i := range jobs {
		names[i] = fmt.Sprintf("%s%05d", prefix, i)
		jobs[i] = apptest.NewJob(names[i])
		jobs[i].AllowOverlap = true
	}
	for _, test := range []struct {
		name           string
		jobs, ticks    int
		extraTick      bool // the first job has one more tick
		wantConcurrent bool
	}{
		{"one tick of many jobs", len(jobs), 1, false, true},
		{"many ticks of one job", 1, 3000, false, false},
		{"many ticks of many jobs", 100, 30, false, false},
		{"a second tick of one job", len(jobs), 1, true, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := apptest.NewStore(t, nil)
				p := &reversingProposer{store: store}
				store.Activate(jobs...)
				first := time.Now().Unix() + 1
				time.Sleep(time.Hour)
				claims := planClaims(t, store.View(), first, test.ticks, names[:test.jobs]...)
				if test.extraTick {
					claims = append(claims, planClaims(t, store.View(), first+1, 1, names[0])...)
				}
				results, err := newTestCommitter(store, p).Leadership(1).Claim(t.Context(), claims)
				if err != nil || len(results) != len(claims) {
					t.Fatalf("got %d results for %d claims, error %v", len(results), len(claims), err)
				}
				for i, r := range results {
					if run, ok := store.View().Run(r.Run); r.Outcome != model.ClaimRun || !ok ||
						run.Job != claims[i].Job || run.Tick != claims[i].Tick {
						t.Fatalf("claim %d of %d: result %+v, run %+v, want a run of the claimed job and tick",
							i, len(claims), r, run)
					}
				}
				if p.proposals < 2 || (p.maxInFlight > 1) != test.wantConcurrent {
					t.Errorf("%d proposals, up to %d in flight, want at least 2 and the expected concurrency",
						p.proposals, p.maxInFlight)
				}
			})
		})
	}
}

// A configuration of the largest intended size becomes active, with 10,000 jobs and as many machines under maintenance.
func TestApplyConfigWithTenThousandJobs(t *testing.T) {
	for _, size := range []int{0, 10, 10_000} {
		store := apptest.NewStore(t, nil)
		files := &config.Result{Settings: model.DefaultSettings(), Digest: "files"}
		files.Maintenance.Global = true
		for i := range size {
			files.Jobs = append(files.Jobs, apptest.NewJob(fmt.Sprintf("maintenance-of-something-%05d", i)))
			files.Maintenance.Machines = append(files.Maintenance.Machines,
				fmt.Sprintf("web-%05d.site-1.example.com", i))
		}
		leadership := newTestCommitter(store, store).Leadership(1)
		if err := leadership.ApplyConfig(t.Context(), &Revision{ID: "1", Files: files}, time.Now()); err != nil {
			t.Fatalf("ApplyConfig with %d jobs: %v", size, err)
		}
		v := store.View()
		if fm := v.Revision().Maintenance; v.JobCount() != size || !fm.Global ||
			!slices.Equal(fm.Machines, files.Maintenance.Machines) ||
			v.Revision().FilesDigest != "files" || v.Settings().Heartbeat != files.Settings.Heartbeat {
			t.Errorf("got %d jobs, %d machines in maintenance, want %d jobs and the files' settings",
				v.JobCount(), len(fm.Machines), size)
		}
	}
}

func TestSetTargetsAndLaunchLaunchesAllParts(t *testing.T) {
	machines := make([]model.ResolvedMachine, 20_000) // too many for one command
	for i := range machines {
		machines[i] = model.ResolvedMachine{Machine: fmt.Sprintf("web-%05d.example.com", i), Up: true}
	}
	store := apptest.NewStore(t, nil)
	store.Activate(apptest.NewJob("job"))
	request := model.StartRequest{Job: "job", IdempotencyKey: "k"}
	num := store.MustApply(&fsm.StartRun{Request: request}).(fsm.RunStarted).Run

	launch, err := newTestCommitter(store, store).Leadership(1).SetTargetsAndLaunch(t.Context(), num, machines)

	run, _ := store.View().Run(num)
	if launched := int(run.Counts[model.Launched]); err != nil || launch == nil || launched != len(machines) {
		t.Errorf("%d machines are launched, has a launch: %t, error %v; want all", launched, launch != nil, err)
	}
}
