package ui

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// fakeFleet is a fake node with a small state. Tests serve it through a real API server.
type fakeFleet struct {
	*apitest.Node
	clockOffset   time.Duration // added to the node's clock
	leaderSilence time.Duration // added to the time since the last contact with a leader
	pagesBuilt    atomic.Int64
	jobScans      atomic.Int64 // iterations over all jobs
	isOutputSlow  bool         // reading output lasts until its context ends
	transferredTo string       // target of the last leadership transfer
}

// newSampleFleet returns a fleet with a failing job, a running job and a paused job.
func newSampleFleet() *fakeFleet {
	f := &fakeFleet{Node: apitest.SampleNode()}
	f.Configure(func(s *model.Settings) {
		s.Channels = []model.Channel{
			{Name: "chat", Kind: "webhook", URLs: []string{"https://chat.example.org/secret"}},
			{Name: "ops", Kind: "email", To: []string{"ops@example.org"}},
		}
	})
	f.SetReaders(
		model.FeedReader{Name: model.ReaderOfChannel("chat"), StallReason: "chat.example.org answers 500: <b>"},
		model.FeedReader{
			Name:        model.ReaderHeartbeat,
			StallReason: model.StallReasons{"backup_databases": "hc-ping.com answers: not found"}.String(),
		},
	)
	f.SetAlerts([]model.JobAlert{
		{
			Job:   "backup_databases",
			Group: "db",
			Kind:  "failed", Text: "2 of 3 failed", Channels: []string{"ops"},
		},
	})
	return f
}

func (f *fakeFleet) now() time.Time { return f.Now().Add(f.clockOffset) }

func (f *fakeFleet) ago(d time.Duration) time.Time { return f.Now().Add(-d) }

func (f *fakeFleet) LastLeaderContact() summary.LeaderContact {
	c := f.Node.LastLeaderContact()
	c.Age += f.leaderSilence
	return c
}

// Status counts the pages that are built, because each page calls it once.
func (f *fakeFleet) Status(ctx context.Context) summary.NodeStatus {
	f.pagesBuilt.Add(1)
	return f.Node.Status(ctx)
}

func (f *fakeFleet) Read(ctx context.Context, stale bool) (summary.View, error) {
	v, err := f.Node.Read(ctx, stale)
	return countingView{v, f}, err
}

func (f *fakeFleet) Output(ctx context.Context, ref model.TargetRef) (summary.Output, error) {
	if f.isOutputSlow {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return f.Node.Output(ctx, ref)
}

// countingView is a view that counts the iterations over all jobs.
type countingView struct {
	summary.View
	f *fakeFleet
}

func (v countingView) Jobs(after string, yield func(model.JobStatus) bool) {
	v.f.jobScans.Add(1)
	v.View.Jobs(after, yield)
}

// addRun adds a run with one machine for each letter of outcomes: o is ok, x failed, k killed, m in maintenance, w
// waiting, b busy, n not started, c canceled and s started.
func (f *fakeFleet) addRun(
	job string, started time.Time, outcomes string, edits ...func(*model.Run),
) *model.Run {
	states := map[rune]model.TargetState{
		'o': model.OK,
		'x': model.Failed,
		'k': model.Killed,
		'n': model.NotStarted,
		'c': model.NotStarted,
		'm': model.InMaintenance,
		'b': model.Overlapping,
		'w': model.Waiting,
		's': model.Started,
	}
	machines := make([]string, len(outcomes))
	for i := range machines {
		machines[i] = fmt.Sprintf("web-%03d", i+1)
	}
	r := f.AddRun(job, started, machines...)
	for _, edit := range edits {
		edit(r)
	}
	for i, outcome := range outcomes {
		f.UpdateTarget(r.Num, i, func(t *model.Target) {
			t.State = states[outcome]
			if outcome == 'c' {
				t.EndReason = model.ReasonCanceled
			}
			if t.State.Final() {
				t.EndedMillis = started.Add(time.Minute).UnixMilli()
			}
		})
	}
	return r
}

// Fakes for the API server's access to cluster members and to machines.
type (
	fakeMembers struct {
		server.Members
		f *fakeFleet
	}
	fakeMachines struct{ server.Machines }
)

func (m fakeMembers) Cluster(ctx context.Context) (api.Cluster, error) {
	ledMillis, lag := int64(7*3600_000), int64(1)
	c := api.Cluster{
		Leader:             m.f.Status(ctx).Leader,
		Healthy:            true,
		CanLose:            1,
		Voters:             3,
		LeaderTenureMillis: &ledMillis,
		Schedules:          &api.Schedules{LagMillis: &lag},
	}
	for i, state := range []string{"leader", "follower", "unreachable"} {
		c.Members = append(c.Members, api.ClusterMember{
			Name: fmt.Sprint("sp-", i+1), Voter: true, ConfigDigest: []string{"9f2c", "b", ""}[i],
			State: state,
			Lag:   &lag,
		})
	}
	return c, nil
}

func (fakeMembers) Health(context.Context) (api.Health, error) {
	return api.Health{Checks: []api.Check{{Level: "warn", Check: "disk", Text: "the disk is full to 91 %"}}}, nil
}

func (m fakeMembers) TransferLeader(_ context.Context, _ model.Actor, to string) (api.Transferred, error) {
	m.f.transferredTo = to
	return api.Transferred{}, nil
}

func (fakeMachines) Diagnose(context.Context, []string) (api.Health, error) {
	return api.Health{
		Checks: []api.Check{{Level: "fail", Check: "ping", Text: "it does not answer test.ping within 15 s"}},
	}, nil
}

// Match matches nothing, so the only known machines are those in runs.
func (fakeMachines) Match(context.Context, string, []string, bool) (api.Matched, error) {
	return api.Matched{}, nil
}

func (f fakeMachines) MatchJob(ctx context.Context, job *model.Job, ping bool) (api.Matched, error) {
	return f.Match(ctx, job.TargetType, job.Targets, ping)
}

// newHandler returns a server for the pages and the API. Pages have time budgets, some of only 50 ms, and show less
// when one is used up. Under testing/synctest, computing takes no time, so use it to test messages, searches, the cache
// and large pages.
func newHandler(t testing.TB, f *fakeFleet) http.Handler {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	s, err := server.New(server.Config{
		Node:      f,
		Cluster:   fakeMembers{f: f},
		Machines:  fakeMachines{},
		Now:       f.now,
		Pages:     Pages(log),
		ErrorPage: ErrorPage(log),
	})
	if err != nil {
		t.Fatal(err)
	}
	return s.Handler(server.OriginNetwork)
}

// createToken turns on token authentication, and returns the Authorization header for a new token with the role.
func (f *fakeFleet) createToken(t *testing.T, role model.Role, groups ...string) string {
	t.Helper()
	secret := api.NewSecret()
	f.Configure(func(s *model.Settings) { s.Auth = "token" })
	token := model.Token{Name: strings.ToLower(role.String()), Role: role, Hash: model.DigestOf([]byte(secret))}
	token.Groups = groups
	if _, err := f.PutToken(t.Context(), model.Actor{}, token); err != nil {
		t.Fatal(err)
	}
	return "Bearer " + secret
}
