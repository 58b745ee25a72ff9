package server_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

const (
	plannedUnix = 1795485600 // 2026-11-24 02:00 UTC
	plannedID   = "deploy_1795485600"
	planBody    = `{"at":"2026-11-24T02:00:00Z","parameters":{"VERSION":"1.4"},"machines":["web1","web2"]}`
)

func addDeployJob(n *apitest.Node, versionPattern string) {
	n.AddJob("deploy", func(s *model.JobStatus) {
		s.Job.Schedule.Year = "2020"
		s.Job.Parameters = map[string]string{"VERSION": versionPattern}
		s.Digest = model.DigestOf([]byte(versionPattern))
	})
}

// requestJSON sends a request to an API path, checks the status and decodes the response.
func requestJSON[T any](t *testing.T, h http.Handler, method, path, body string, status int, header ...string) (v T) {
	t.Helper()
	resp := doRequest(h, method, "/api/v1/"+path, body, header...)
	text := mustReadBody(t, resp)
	if err := json.Unmarshal(text, &v); err != nil || resp.StatusCode != status {
		t.Fatalf("%s %s: %s %s (%v), want status %d", method, path, resp.Status, text, err, status)
	}
	return v
}

func planDeploy(t *testing.T, h http.Handler) api.PlannedManualStart {
	t.Helper()
	return requestJSON[api.StartAccepted](t, h, "POST", "jobs/deploy/runs", planBody, http.StatusAccepted,
		"Idempotency-Key: k").PlannedStart
}

// newNodeWithPlannedStart returns a node on which plannedID is pending, and its handler.
func newNodeWithPlannedStart(t *testing.T) (*apitest.Node, http.Handler) {
	t.Helper()
	n := apitest.New()
	addDeployJob(n, `[\d.]+`)
	h := newServer(t, n).Handler(server.OriginNetwork)
	planDeploy(t, h)
	return n, h
}

func TestRepeatedPlanRequestReturnsCurrentState(t *testing.T) {
	for _, test := range []struct {
		name, wantState string
		change          func(*apitest.Node)
	}{
		{"unchanged", "planned", func(*apitest.Node) {}},
		{"job edited", "planned", func(n *apitest.Node) { addDeployJob(n, `.*`) }},
		{"parameter no longer valid", "planned", func(n *apitest.Node) { addDeployJob(n, `v\d`) }},
		{"job removed", "planned", func(n *apitest.Node) { n.RemoveJob("deploy") }},
		{"due", "started", func(n *apitest.Node) { n.RunPlannedStart(plannedID) }},
		{"prevented", "skipped", func(n *apitest.Node) { n.SkipPlannedStart(plannedID, "maintenance") }},
	} {
		t.Run(test.name, func(t *testing.T) {
			n, h := newNodeWithPlannedStart(t)
			test.change(n)
			got := planDeploy(t, h)
			if got.ID != plannedID || got.State != test.wantState || (got.Run != nil) != (got.State == "started") {
				t.Errorf("got %+v, want %s in the state %s", got, plannedID, test.wantState)
			}
		})
	}
}

func TestPlanRequestChecksParametersAndRoundsTimeUp(t *testing.T) {
	_, h := newNodeWithPlannedStart(t)
	requestJSON[api.ErrorBody](t, h, "POST", "jobs/deploy/runs", strings.Replace(planBody, "1.4", "x", 1),
		http.StatusBadRequest, "Idempotency-Key: other")
	got := requestJSON[api.StartAccepted](t, h, "POST", "jobs/deploy/runs",
		strings.Replace(planBody, ":00Z", ":00.2Z", 1), http.StatusAccepted)
	if at := got.PlannedStart.At; at != (plannedUnix+1)*1000 {
		t.Errorf("at = %v, want 02:00:01", at.Time())
	}
}

func TestPlannedStartWarnsAboutMaintenanceAtItsTime(t *testing.T) {
	const at = plannedUnix * 1000
	for _, test := range []struct {
		window model.Window
		want   string
	}{
		{model.Window{Scope: model.ScopeAll, FromMillis: at}, "everything is in maintenance then"},
		{model.Window{Scope: model.ScopeGroup, Name: "main", Reason: "SAN"}, "group main is in maintenance"},
		{model.Window{Scope: model.ScopeJob, Name: "d*", IsPattern: true}, "job d* is in maintenance"},
		{model.Window{Scope: model.ScopeMachine, Name: "web2", FromMillis: at}, "maintenance: web2"},
		{model.Window{Scope: model.ScopeMachine, Name: "web3"}, ""},
		{model.Window{Scope: model.ScopeAll, UntilMillis: at}, ""},
		{model.Window{Scope: model.ScopeJob, Name: "deploy", Pause: true}, ""},
	} {
		n, h := newNodeWithPlannedStart(t)
		n.AddWindow(test.window)
		got := strings.Join(planDeploy(t, h).Warnings, "; ")
		if !strings.Contains(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("window %+v: warnings = %q, want %q", test.window, got, test.want)
		}
	}
}

func TestPlannedStartWarnsAboutScheduledStartInSameSecond(t *testing.T) {
	n, h := newNodeWithPlannedStart(t)
	n.AddJob("deploy", func(s *model.JobStatus) { // due every hour
		s.Job.Parameters = map[string]string{"VERSION": ".+"}
	})
	if got := planDeploy(t, h).Warnings; len(got) != 1 || !strings.Contains(got[0], "also scheduled") {
		t.Errorf("warnings = %q, want one about the scheduled start", got)
	}
	n.AddWindow(model.Window{Scope: model.ScopeJob, Name: "deploy", Pause: true})
	if got := planDeploy(t, h).Warnings; len(got) > 0 {
		t.Errorf("warnings = %q, want none for a paused job", got)
	}
}

func TestPlannedStartOfRemovedJobIsListedAndCancelable(t *testing.T) {
	n, h := newNodeWithPlannedStart(t)
	n.RemoveJob("deploy")
	for query, want := range map[string]int{"": 1, "job=dep*": 1, "job=other": 0, "group=main": 1, "group=db": 0} {
		list := requestJSON[api.Page[api.PlannedManualStart]](t, h, "GET", "planned-starts?"+query, "", http.StatusOK)
		if len(list.Items) != want {
			t.Errorf("?%s lists %d starts, want %d", query, len(list.Items), want)
		}
	}
	killPath := "runs/" + plannedID + "/kill"
	requestJSON[api.ErrorBody](t, h, "POST", killPath, `{"machines":["web1"]}`, http.StatusConflict)
	if got := requestJSON[api.Killed](t, h, "POST", killPath, "", http.StatusAccepted); !got.StartCanceled {
		t.Errorf("kill = %+v, want the start to be canceled", got)
	}
	if got := planDeploy(t, h); got.State != "canceled" {
		t.Errorf("state = %s, want canceled", got.State)
	}
}

// justDueNode turns a planned start into a run just before a request cancels it.
type justDueNode struct{ *apitest.Node }

func (n justDueNode) CancelPlannedStart(ctx context.Context, actor model.Actor, id string) error {
	n.RunPlannedStart(id)
	return n.Node.CancelPlannedStart(ctx, actor, id)
}

func TestCancelKillsRunThatHasJustStarted(t *testing.T) {
	n, _ := newNodeWithPlannedStart(t)
	s, err := server.New(server.Config{Node: justDueNode{n}, Now: n.Now})
	if err != nil {
		t.Fatal(err)
	}
	h := s.Handler(server.OriginNetwork)
	got := requestJSON[api.Killed](t, h, "POST", "runs/"+plannedID+"/kill", "", http.StatusAccepted)
	if got.StartCanceled || got.Killed != 2 {
		t.Errorf("kill = %+v, want 2 killed machines", got)
	}
}

// A planned start can be skipped in the same second as other starts.
func TestSkipsOfSameSecondAreAllListed(t *testing.T) {
	n := apitest.New()
	n.AddJob("deploy", func(s *model.JobStatus) { s.Skipped = 4 })
	second := n.Now().Unix()
	for _, detail := range []string{"a", "b", "c", "d"} {
		n.AddSkips("deploy",
			model.Skip{Reason: model.SkipChanged, First: second, Last: second, Count: 1, Detail: detail})
	}
	h := newServer(t, n).Handler(server.OriginNetwork)
	for _, path := range []string{"skips", "jobs/deploy/skips"} {
		page := requestJSON[api.Page[api.Skip]](t, h, "GET", path+"?limit=1", "", http.StatusOK)
		count := len(page.Items)
		for page.NextCursor != "" {
			page = requestJSON[api.Page[api.Skip]](t, h, "GET", path+"?limit=1&cursor="+page.NextCursor, "", 200)
			count += len(page.Items)
		}
		if count != 4 {
			t.Errorf("%s lists %d skips, want 4", path, count)
		}
	}
}

func TestAwaitedMachinesAreBoundedAndKillEndsWait(t *testing.T) {
	n := apitest.New()
	n.AddJob("update", func(s *model.JobStatus) { s.Job.CatchUp = 20 * time.Hour })
	var machines []string
	for i := range 3000 {
		machines = append(machines, fmt.Sprintf("desk-%04d", i))
	}
	scheduled := n.AddRunAwaitingMachines("update", machines...)
	catchUp := n.AddCatchUpRun(scheduled, "desk-back")
	h := newServer(t, n).Handler(server.OriginNetwork)
	for _, status := range []*api.CatchUpStatus{
		requestJSON[api.Job](t, h, "GET", "jobs/update", "", http.StatusOK).CatchUpStatus,
		requestJSON[api.Run](t, h, "GET", "runs/"+scheduled.ID, "", http.StatusOK).CatchUpStatus,
	} {
		if !status.IsWaiting() || status.AwaitedCount != 3000 || len(status.Awaited) != 200 ||
			status.Run != scheduled.ID || !slices.Equal(status.Runs, []string{catchUp.ID}) {
			t.Errorf("status = %+v, want 200 of 3000 names and the catch-up run", status)
		}
	}
	killed := requestJSON[api.Killed](t, h, "POST", "runs/"+scheduled.ID+"/kill", "", http.StatusAccepted)
	if killed.Killed != 0 || killed.NoLongerAwaited != 3000 {
		t.Errorf("kill = %+v, want 3000 machines no longer awaited", killed)
	}
	run := requestJSON[api.Run](t, h, "GET", "runs/"+scheduled.ID, "", http.StatusOK)
	if run.CatchUpStatus.IsWaiting() || !run.KilledAfterEnd {
		t.Errorf("run = %+v, want no awaited machines, and killed_after_end", run)
	}
}

func TestJobListShowsNextPlannedStart(t *testing.T) {
	_, h := newNodeWithPlannedStart(t)
	for _, want := range []api.Time{plannedUnix * 1000, 0} {
		jobs := requestJSON[api.Page[api.Job]](t, h, "GET", "jobs", "", http.StatusOK)
		if got := jobs.Items[0].NextPlanned; got != want {
			t.Errorf("next_planned = %d, want %d", got, want)
		}
		requestJSON[api.Killed](t, h, "POST", "runs/"+plannedID+"/kill", "", http.StatusAccepted)
	}
}

func TestEndingSessionsKeepsPlannedStarts(t *testing.T) {
	site, n := startProvider(t)
	n.AddJob("deploy", nil)
	planned := int64(0)
	planWithActiveToken := func() {
		t.Helper()
		planned++
		req := model.StartRequest{Job: "deploy", At: plannedUnix + planned}
		if _, err := n.PlanStart(t.Context(), model.Actor{Name: activeTokenNames(t, n)[0]}, req); err != nil {
			t.Fatal(err)
		}
	}
	expired := model.Token{Name: "old-aaaaaa", Role: model.RoleOperator, ExpiresMillis: 1}
	if _, err := n.PutToken(t.Context(), model.Actor{Origin: "sign-on 10.0.0.1:1"}, expired); err != nil {
		t.Fatal(err)
	}
	planWithActiveToken()
	browser := newBrowser(t)
	for range 2 { // first evicts the expired session, then replaces the browser's
		signIn(t, browser, site, "test-user2")
		planWithActiveToken()
	}
	resp, err := browser.Post(site+"/ui/logout", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	mustReadBody(t, resp)
	view, err := n.Read(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	if starts, tokens := len(view.PlannedStarts("")), activeTokenNames(t, n); starts != 3 || len(tokens) != 0 {
		t.Errorf("got %d planned starts and the tokens %v, want 3 starts and no tokens", starts, tokens)
	}
}

// jobLookupCounter is a node that counts how often its jobs are looked up.
type jobLookupCounter struct {
	*apitest.Node
	lookups *int
}

func (n jobLookupCounter) Read(ctx context.Context, stale bool) (summary.View, error) {
	view, err := n.Node.Read(ctx, stale)
	return jobCountingView{view, n.lookups}, err
}

type jobCountingView struct {
	summary.View
	lookups *int
}

func (v jobCountingView) Job(name string) (model.JobStatus, bool) {
	*v.lookups++
	return v.View.Job(name)
}

func TestPagingPlannedStartsTakesLinearWork(t *testing.T) {
	const starts = 100
	n := apitest.New()
	n.AddJob("deploy", nil)
	var want []string
	for i := range int64(starts) {
		req := model.StartRequest{Job: "deploy", At: plannedUnix + i}
		id, err := n.PlanStart(t.Context(), model.Actor{}, req)
		if err != nil {
			t.Fatal(err)
		}
		want = append(want, id)
	}
	lookups := 0
	s, err := server.New(server.Config{Node: jobLookupCounter{n, &lookups}, Now: n.Now})
	if err != nil {
		t.Fatal(err)
	}
	h := s.Handler(server.OriginSocket)

	var got []string
	for cursor, isLast := "", false; !isLast; {
		path := "planned-starts?limit=7&cursor=" + cursor
		page := requestJSON[api.Page[api.PlannedManualStart]](t, h, "GET", path, "", http.StatusOK)
		for _, start := range page.Items {
			got = append(got, start.ID)
		}
		cursor = page.NextCursor
		isLast = cursor == ""
	}

	if !slices.Equal(got, want) {
		t.Errorf("listed %q, want %q", got, want)
	}
	if lookups > 10*starts {
		t.Errorf("the job was looked up %d times for %d starts", lookups, starts)
	}
}
