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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
)

// fleet is a small state behind a real server of the API.
type fleet struct {
	*apitest.Node
	later  time.Duration // than the node's clock
	silent time.Duration // since it last heard of a leader
	built  atomic.Int64  // pages
	listed atomic.Int64  // all jobs
	moved  string        // the leadership, to that node
}

// newFleet has a job that fails, one that runs, and one that is paused.
func newFleet() *fleet {
	f := &fleet{Node: apitest.SampleNode()}
	f.Configure(func(s *saltpeter.Settings) {
		s.Channels = []saltpeter.Channel{{Name: "chat", Kind: "webhook", URLs: []string{"https://chat.example.org/secret"}}, {Name: "ops", Kind: "email", To: []string{"ops@example.org"}}}
	})
	f.SetReaders(saltpeter.Reader{Name: saltpeter.ReaderOfChannel("chat"), Problem: "chat.example.org answers 500: <b>"},
		saltpeter.Reader{Name: saltpeter.ReaderHeartbeat, Problem: saltpeter.JobProblems{"backup_databases": "hc-ping.com answers: not found"}.String()})
	f.Alert([]saltpeter.JobAlert{{Job: "backup_databases", Group: "db", Alert: saltpeter.Alert{Kind: "failed", Text: "2 of 3 failed", Channels: []string{"ops"}}}})
	return f
}

func (f *fleet) now() time.Time { return f.Now().Add(f.later) }

func (f *fleet) ago(d time.Duration) time.Time { return f.Now().Add(-d) }

func (f *fleet) Contact() summary.Contact {
	c := f.Node.Contact()
	c.Age += f.silent
	return c
}

// Status is asked once for every page.
func (f *fleet) Status(ctx context.Context) summary.NodeStatus {
	f.built.Add(1)
	return f.Node.Status(ctx)
}

func (f *fleet) Read(ctx context.Context, stale bool) (summary.View, error) {
	v, err := f.Node.Read(ctx, stale)
	return listed{v, f}, err
}

// listed counts how often all jobs are looked at.
type listed struct {
	summary.View
	f *fleet
}

func (l listed) Jobs(after string, yield func(saltpeter.JobStatus) bool) {
	l.f.listed.Add(1)
	l.View.Jobs(after, yield)
}

// run adds a run that has ended: each letter of outcomes is a machine, o for ok, x for failed, k for killed, m for one under maintenance,
// w for one that waits and s for one that runs.
func (f *fleet) run(job string, began time.Time, outcomes string, change ...func(*saltpeter.Run)) *saltpeter.Run {
	states := map[rune]saltpeter.TargetState{'o': saltpeter.OK, 'x': saltpeter.Failed, 'k': saltpeter.Killed, 'm': saltpeter.InMaintenance, 'w': saltpeter.Waiting, 's': saltpeter.Started}
	machines := make([]string, len(outcomes))
	for i := range machines {
		machines[i] = fmt.Sprintf("web-%03d", i+1)
	}
	r := f.AddRun(job, began, machines...)
	for _, c := range change {
		c(r)
	}
	for i, c := range outcomes {
		f.Target(r.Num, i, func(t *saltpeter.Target) {
			if t.State = states[c]; t.State.Final() {
				t.EndedMillis = began.Add(time.Minute).UnixMilli()
			}
		})
	}
	return r
}

// The members of the cluster, and the way to machines.
type (
	members struct {
		server.Members
		f *fleet
	}
	machinery struct{ server.Machines }
)

func (m members) Cluster(ctx context.Context) (api.Cluster, error) {
	led, lag := int64(7*3600_000), int64(1)
	c := api.Cluster{Leader: m.f.Status(ctx).Leader, Healthy: true, CanLose: 1, Voters: 3, LedMillis: &led, Schedules: &api.Schedules{LagMillis: &lag}}
	for i, state := range []string{"leader", "follower", "unreachable"} {
		c.Members = append(c.Members, api.ClusterMember{Member: api.Member{Name: fmt.Sprint("sp-", i+1), Voter: true, ConfigDigest: []string{"9f2c", "b", ""}[i]}, State: state, Lag: &lag})
	}
	return c, nil
}

func (members) Health(context.Context) (api.Health, error) {
	return api.Health{Checks: []api.Check{{Level: "warn", Check: "disk", Text: "the disk is full to 91 %"}}}, nil
}

func (m members) Transfer(_ context.Context, _ saltpeter.Actor, to string) (api.Transferred, error) {
	m.f.moved = to
	return api.Transferred{}, nil
}

func (machinery) Diagnose(context.Context, []string) (api.Health, error) {
	return api.Health{Checks: []api.Check{{Level: "fail", Check: "ping", Text: "it does not answer test.ping within 15 s"}}}, nil
}

// Match knows no machines beside those of the runs.
func (machinery) Match(context.Context, string, []string, bool) (api.Matched, error) {
	return api.Matched{}, nil
}

func serve(t testing.TB, f *fleet) http.Handler {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	s, err := server.New(server.Config{Node: f, Cluster: members{f: f}, Machines: machinery{}, Now: f.now, Pages: Pages(log), ProblemPage: ProblemPage(log)})
	if err != nil {
		t.Fatal(err)
	}
	return s.Handler(server.OriginNetwork)
}

// token has the fleet ask for tokens, and gives the header with one of a role.
func (f *fleet) token(t *testing.T, role saltpeter.Role) string {
	t.Helper()
	secret := api.NewSecret()
	f.Configure(func(s *saltpeter.Settings) { s.Auth = "token" })
	if _, err := f.PutToken(t.Context(), saltpeter.Actor{}, saltpeter.Token{Name: strings.ToLower(role.String()), Role: role, Hash: saltpeter.DigestOf([]byte(secret))}); err != nil {
		t.Fatal(err)
	}
	return "Bearer " + secret
}
