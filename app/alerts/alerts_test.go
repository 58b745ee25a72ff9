package alerts

import (
	"context"
	"encoding/json"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// Each alert about the cluster names the affected nodes and the cause.
func TestDetectProblems(t *testing.T) {
	member := func(id, state string) api.ClusterMember {
		return api.ClusterMember{ID: id, Name: "sp-" + id, State: state}
	}
	var cl api.Cluster
	var hosts map[string]health.HostReport
	saltProblem := ""
	w := Watcher{
		State:     apptest.NewStore(t, nil).Store,
		Cluster:   func(context.Context) (api.Cluster, map[string]health.HostReport) { return cl, hosts },
		SaltFault: func() string { return saltProblem },
	}
	for _, test := range []struct {
		voters, canLose int
		hosts           map[string]health.HostReport
		saltProblem     string
		kind            model.AlertKind
		text            string
	}{
		{3, 1, nil, "", "", ""},
		{2, 0, nil, "", "", ""},
		{3, 1, map[string]health.HostReport{"2": {CertificateFault: "it expired"}}, "", model.AlertCertificate,
			"The API certificate needs renewing on sp-2 (it expired)"},
		{3, 1, map[string]health.HostReport{"1": {ConfigErrors: 1}, "2": {ConfigErrors: 2}}, "", model.AlertConfig,
			"The configuration files have errors, so changes to them are not active. Affected nodes: sp-1 (1 error), " +
				"sp-2 (2 errors)"},
		{3, 0, nil, "", model.AlertQuorum, "The cluster can't lose another of its 3 nodes: sp-3 does not answer"},
		{3, 1, nil, "refused", model.AlertSalt, "No machine can be reached: refused"},
	} {
		cl = api.Cluster{
			Leader:  "sp-1",
			Voters:  test.voters,
			CanLose: test.canLose,
			Members: []api.ClusterMember{member("1", "leader"), member("2", "follower"), member("3", "unreachable")},
		}
		hosts, saltProblem = test.hosts, test.saltProblem
		got, _ := w.detectProblems(t.Context())
		got = slices.DeleteFunc(got, func(a model.Alert) bool { return a.Kind == model.AlertNode }) // about sp-3
		if test.text == "" && len(got) == 0 {
			continue
		}
		if len(got) != 1 || got[0].Kind != test.kind || got[0].Text != test.text {
			t.Errorf("problems = %+v, want only %s", got, test.text)
		}
	}
}

func TestDifferingStateRaisesAlertForItsNode(t *testing.T) {
	members := []api.ClusterMember{
		{Name: "sp-1"},
		{Name: "sp-2", Diverged: true},
	}
	w := Watcher{
		State: apptest.NewStore(t, nil).Store,
		Cluster: func(context.Context) (api.Cluster, map[string]health.HostReport) {
			return api.Cluster{Members: members}, nil
		},
		SaltFault: func() string { return "" },
	}

	got, _ := w.detectProblems(t.Context())

	if len(got) != 1 || got[0].Kind != model.AlertState || got[0].Name != "sp-2" {
		t.Errorf("problems = %+v, want one about the state of sp-2", got)
	}
}

func TestLostNodeRaisesItsOwnAlert(t *testing.T) {
	const quorum = "The cluster can't lose another of its 3 nodes: "
	const lost = "Node sp-3 does not answer"
	store := apptest.NewStore(t, nil)
	for name, test := range map[string]struct {
		voters, canLose int
		otherFault      string
		want            []string
	}{
		"with a reserve":       {5, 1, "", []string{lost}},
		"without a reserve":    {3, 0, "", []string{lost, quorum + "sp-3 does not answer"}},
		"beside another fault": {3, 0, "is slow", []string{lost, quorum + "sp-2 is slow; sp-3 does not answer"}},
	} {
		t.Run(name, func(t *testing.T) {
			members := []api.ClusterMember{
				{Name: "sp-2", UnfitReason: test.otherFault},
				{Name: "sp-3", State: "unreachable"},
			}
			w := Watcher{
				State: store.Store,
				Cluster: func(context.Context) (api.Cluster, map[string]health.HostReport) {
					return api.Cluster{
						Leader: "sp-1", Voters: test.voters, CanLose: test.canLose, Members: members,
					}, nil
				},
				SaltFault: func() string { return "" },
			}

			var got []string
			alerts, _ := w.detectProblems(t.Context())
			for _, alert := range alerts {
				got = append(got, alert.Text)
			}

			if !slices.Equal(got, test.want) {
				t.Errorf("problems = %q, want %q", got, test.want)
			}
		})
	}
}

// storeProposer is a commit.TermProposer that applies commands directly to a store.
type storeProposer struct{ store *apptest.Store }

func (p storeProposer) Propose(_ context.Context, _ cluster.Priority, c fsm.Command) (any, error) {
	return p.store.MustApply(c), nil
}

// startWatch runs a Watcher in the background, on a new store with the given jobs and a notification channel. Call stop
// to end it.
func startWatch(t *testing.T, saltProblem func() string, jobs ...*model.Job) (store *apptest.Store, stop func()) {
	store = apptest.NewStore(t, nil)
	store.Activate(jobs...)
	settings := model.DefaultSettings()
	settings.Notify = []string{"ops"}
	encoded, err := json.Marshal(settings)
	if err != nil {
		t.Fatal(err)
	}
	store.MustApply(&fsm.ApplyConfig{ID: "2", Last: true, Jobs: store.View().Revision().Jobs, Settings: encoded})
	w := Watcher{
		State: store.Store, Wall: time.Now, SaltFault: saltProblem,
		Cluster: func(context.Context) (api.Cluster, map[string]health.HostReport) { return api.Cluster{}, nil },
	}
	ctx, cancel := context.WithCancel(t.Context())
	go w.Lead(ctx, storeProposer{store})
	return store, func() { cancel(); synctest.Wait() }
}

// An alert is raised only when a problem persists, and cleared only when the recovery persists. A restart or a brief
// recovery causes no notification.
func TestWatchDebouncesAlerts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var down atomic.Bool // no machine can be reached
		store, stop := startWatch(t, func() string { return map[bool]string{true: "refused"}[down.Load()] })
		defer stop()
		for _, step := range []struct {
			down      bool
			duration  time.Duration
			wantAlert bool // at the end of the step
		}{
			{true, 50 * time.Second, false},
			{false, 30 * time.Second, false},
			{true, 50 * time.Second, false},
			{true, 30 * time.Second, true},
			{false, 50 * time.Second, true},
			{true, 30 * time.Second, true},
			{false, 50 * time.Second, true},
			{false, 30 * time.Second, false},
		} {
			down.Store(step.down)
			time.Sleep(step.duration)
			synctest.Wait()
			if got := activeClusterAlerts(store.View()); (len(got) == 1) != step.wantAlert {
				t.Errorf("down = %t for %s: unexpected active alerts %v", step.down, step.duration, got)
			}
		}
	})
}

// A run is reported when it is late, and a maintenance window without an end time after one day.
func TestWatchReportsLateRunAndForgottenWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := apptest.NewJob("j")
		j.Notify, j.FinishWithin = []string{"ops"}, time.Hour
		store, stop := startWatch(t, func() string { return "" }, j)
		defer stop()
		store.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}})
		now := time.Now()
		for name, until := range map[string]int64{"db": 0, "web": now.Add(48 * time.Hour).UnixMilli()} {
			store.MustApply(&fsm.SetWindow{
				Window: model.Window{
					Scope:       model.ScopeGroup,
					Name:        name,
					FromMillis:  now.UnixMilli(),
					UntilMillis: until,
					Reason:      "disks",
				},
			})
		}
		for _, step := range []struct {
			after time.Duration
			want  string
		}{
			{59 * time.Minute, ""},
			{61 * time.Minute, "j late; "},
			{24*time.Hour - time.Minute, "j late; "},
			{24*time.Hour + time.Minute,
				" maintenance group db: Maintenance of group db has no end time and has been active since 2000-01-01 " +
					"00:00 UTC, by tester (disks); j late; "},
		} {
			time.Sleep(time.Until(now.Add(step.after)))
			synctest.Wait()
			if reports := DueReports(store.View(), time.Now()); reports != nil {
				store.MustApply(reports)
			}
			got := ""
			store.View().Alerts(func(a model.JobAlert) bool {
				got += a.Job + " " + string(a.Kind)
				if a.Job == "" {
					got += " " + a.Name + ": " + a.Text
				}
				got += "; "
				return true
			})
			if got != step.want {
				t.Errorf("after %s: %q, want %q", step.after, got, step.want)
			}
		}
	})
}

func TestHistoryAlertIsRaisedImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		noProblem := func() string { return "" }
		store, stop := startWatch(t, noProblem)
		stop()
		w := Watcher{
			State: store.Store, Wall: time.Now, SaltFault: noProblem,
			Cluster: func(context.Context) (api.Cluster, map[string]health.HostReport) {
				return api.Cluster{}, nil
			},
			RetentionAlerts: func() []model.Alert { return []model.Alert{{Kind: model.AlertHistory}} },
		}
		if got := w.desiredClusterAlerts(t.Context(), store.View(), nil); len(got) != 1 {
			t.Errorf("alerts at the first check = %+v, want 1", got)
		}
	})
}
