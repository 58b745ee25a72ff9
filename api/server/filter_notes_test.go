package server_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

// newNodeWithSimilarNames returns a node on which root ran nightly_dump an hour ago. The run failed on
// db-07.example.net, and named db-99, which doesn't exist. Job old has a run and a skip, and was removed.
func newNodeWithSimilarNames() *apitest.Node {
	n := apitest.New()
	n.AddJob("nightly_dump", func(j *model.JobStatus) { j.Job.Group = "db" })
	n.AddJob("old", nil)
	r := n.AddRun("nightly_dump", n.Now().Add(-time.Hour), "db-07.example.net", "db-99")
	n.UpdateRun(r.Num, func(r *model.Run) { r.Group, r.Actor, r.Cause = "db", "root", model.CauseManual })
	n.UpdateTarget(r.Num, 0, func(t *model.Target) { t.State = model.Failed })
	n.UpdateTarget(r.Num, 1, func(t *model.Target) {
		t.State, t.EndReason = model.NotStarted, model.ReasonNotMatched
	})
	r = n.AddRun("old", n.Now().Add(-time.Minute), "db-07.example.net")
	n.UpdateTarget(r.Num, 0, func(t *model.Target) { t.State = model.Failed })
	n.AddSkips("old", model.Skip{Reason: model.SkipPaused, First: 100, Last: 100, Count: 1})
	n.RemoveJob("old")
	return n
}

func mustGetJSON[T any](t *testing.T, n *apitest.Node, path string) (out T) {
	t.Helper()
	resp := doRequest(newServer(t, n).Handler(server.OriginNetwork), "GET", "/api/v1/"+path, "")
	body := mustReadBody(t, resp)
	if err := json.Unmarshal(body, &out); err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("GET %s: status %d, %v\n%s", path, resp.StatusCode, err, body)
	}
	return out
}

func TestListsNoteUnknownNames(t *testing.T) { synctest.Test(t, testListsNoteUnknownNames) }

func testListsNoteUnknownNames(t *testing.T) {
	const noMachine = "no machine in the history is named "
	n := newNodeWithSimilarNames()
	for path, want := range map[string]string{
		"runs?machine=db-07&outcome=failed":       noMachine + "db-07 [db-07.example.net]",
		"runs?machine=db07":                       noMachine + "db07 [db-07.example.net]",
		"runs?machine=db-99&outcome=failed":       noMachine + "db-99 []",
		"runs?machine=db-07.example.net,web":      noMachine + "web []",
		"runs?machine=DB*":                        "no machine in the history matches DB* [db-07.example.net]",
		"runs?job=dump":                           "no job is named dump [nightly_dump]",
		"runs?job=nightly_dump,olf":               "no job is named olf [old]",
		"jobs/nightly/runs":                       "no job is named nightly [nightly_dump]",
		"runs?person=Root":                        "no action by Root is recorded [root]",
		"activity?person=Root":                    "no action by Root is recorded [root]",
		"search?q=disk&group=dbb":                 "no job is in a group named dbb [db]",
		"messages?group=dbb":                      "no job is in a group named dbb [db]",
		"salt-states?group=dbb":                   "no job is in a group named dbb [db]",
		"summaries/runs?group=dbb":                "no job is in a group named dbb [db]",
		"summaries/failures?group=dbb":            "no job is in a group named dbb [db]",
		"jobs?group=dbb":                          "no job is in a group named dbb [db]",
		"skips?group=dbb":                         "no job is in a group named dbb [db]",
		"planned-starts?group=dbb":                "no job is in a group named dbb [db]",
		"runs?job=old&state=ok":                   "removed old",
		"runs?state=ok&machine=db-*&group=db":     "",
		"runs?state=ok&job=ol*&person=root":       "",
		"runs?state=ok&person=schedule":           "",
		"runs?job=dump&wait=1ms":                  "",
		"runs?until=2020-01-01T00:00:00Z":         "history",
		"runs?since=2020-01-01T00:00:00Z":         "history",
		"runs?since=2099-01-01T00:00:00Z":         "",
		"runs?until=2099-01-01T00:00:00Z":         "",
		"runs?since=2020-01-01T00:00:00Z&limit=1": "",
	} {
		var got []string
		if notes := mustGetJSON[struct{ Notes *api.FilterNotes }](t, n, path).Notes; notes != nil {
			for _, u := range notes.Unknown {
				got = append(got, fmt.Sprint(u.Message, " ", u.Suggestions))
			}
			for _, job := range notes.RemovedJobs {
				got = append(got, "removed "+job)
			}
			if notes.HistoryFrom != 0 {
				got = append(got, "history")
			}
		}
		if got := strings.Join(got, "; "); got != want {
			t.Errorf("notes of %s = %q, want %q", path, got, want)
		}
	}
}

func TestUnmatchedNameIsNoMachine(t *testing.T) {
	n := newNodeWithSimilarNames()
	for _, path := range []string{
		"machines", "summaries/machines", "summaries/failures", "summaries/failures?machine=db-99",
		"summaries/names?q=db",
	} {
		if body := mustGetJSON[map[string]json.RawMessage](t, n, path); strings.Contains(
			string(body["items"])+string(body["notable"])+string(body["machines"]), "db-99") {
			t.Errorf("%s lists db-99: %s", path, body)
		}
	}
}

func TestRemovedJobStaysInHistory(t *testing.T) {
	n := newNodeWithSimilarNames()
	if skips := mustList[api.JobSkip](t, n, "skips"); len(skips) != 1 {
		t.Errorf("skips = %v, want that of the removed job", skips)
	}
	if timeline := mustGetJSON[api.Timeline](t, n, "summaries/timeline"); timeline.Failed != 2 {
		t.Errorf("the timeline has %d failed runs, want 2", timeline.Failed)
	}
	h := newServer(t, n).Handler(server.OriginNetwork)
	p := mustReadProblem(t, doRequest(h, "GET", "/api/v1/jobs/old", ""))
	if p.Status != http.StatusNotFound || p.Detail != `job "old" was removed` {
		t.Errorf("problem = %+v, want a 404 that says that the job was removed", p)
	}
}
