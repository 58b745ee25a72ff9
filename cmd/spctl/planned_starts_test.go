package main

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// screenRecorder runs several commands against one node, and collects their transcripts for a golden file.
type screenRecorder struct {
	t       *testing.T
	node    *apitest.Node
	addr    string
	screens []byte
}

// newScreenRecorder returns a recorder that compares its transcripts with the golden file when the test ends.
func newScreenRecorder(t *testing.T, n *apitest.Node, golden string) *screenRecorder {
	t.Helper()
	r := &screenRecorder{t: t, node: n, addr: serve(t, n)}
	t.Cleanup(func() { apitest.AssertGolden(t, golden, r.screens) })
	return r
}

// record runs each of the command lines, whose arguments are separated by spaces.
func (r *screenRecorder) record(lines ...string) {
	for _, line := range lines {
		args := strings.Fields(line)
		code, out, errs := runSpctl(r.t.Context(), r.node, r.addr, map[string]string{"SPCTL_TZ": "Europe/Zurich"},
			args...)
		r.screens = append(r.screens, transcript(code, out, errs, args)...)
	}
}

func newDeployNode() *apitest.Node {
	n := apitest.New()
	n.AddJob("deploy", func(s *model.JobStatus) {
		s.Job.Schedule.Year = "2020"
		s.Job.Parameters = map[string]string{"VERSION": `[\d.]+`}
	})
	return n
}

const (
	planCommand = "start deploy VERSION=1.4 --at 02:00 -m web1,web2 --note hotfix --idempotency-key k"
	plannedID   = "deploy_1795482000"
)

func TestPlannedStartIsShownAndCanceled(t *testing.T) {
	n := newDeployNode()
	n.AddWindow(model.Window{Scope: model.ScopeMachine, Name: "web2"})
	r := newScreenRecorder(t, n, "planned-canceled.golden")
	r.record(planCommand, planCommand+" -q", planCommand+" -o json", "runs show "+plannedID, "logs -f "+plannedID,
		"runs machines "+plannedID, "jobs", "jobs show deploy", "why deploy", "jobs planned depoly")
	n.RemoveJob("deploy")
	r.record("jobs show deploy", "jobs planned deploy", "kill "+plannedID+" -m web1", "kill "+plannedID, planCommand,
		"runs show "+plannedID, "logs "+plannedID, "jobs planned")
}

func TestPlannedStartWarnsAboutUnmatchedMachines(t *testing.T) {
	synctest.Test(t, testPlannedStartWarnsAboutUnmatchedMachines)
}

func testPlannedStartWarnsAboutUnmatchedMachines(t *testing.T) {
	n, addr := serveWithFakeSalt(t)
	code, _, errs := runSpctl(t.Context(), n, addr, nil, "start", "match", "--at", "02:30", "-m", "db07,bd07")
	if code != 0 || !strings.Contains(errs, "don't match bd07 now") {
		t.Errorf("exit %d, stderr %q; want 0 and a warning about bd07 alone", code, errs)
	}
}

func TestPauseWarnsAboutPlannedStarts(t *testing.T) {
	n := newDeployNode()
	addr := serve(t, n)
	runSpctl(t.Context(), n, addr, nil, "start", "deploy", "VERSION=1", "--at", "02:30")
	if _, _, errs := runSpctl(t.Context(), n, addr, nil, "jobs", "pause", "deploy"); !strings.Contains(errs,
		"doesn't stop its 1 planned start") {
		t.Errorf("stderr = %q, want a warning about the planned start", errs)
	}
}

func TestPlannedStartBecomesRun(t *testing.T) {
	n := newDeployNode()
	r := newScreenRecorder(t, n, "planned-started.golden")
	r.record(planCommand)
	n.RunPlannedStart(plannedID)
	r.record(planCommand, "runs show "+plannedID, "why deploy --at 2026-11-24T01:00:00Z", "kill "+plannedID)
	r.record(planCommand)
}

func TestPlannedStartIsSkipped(t *testing.T) {
	n := newDeployNode()
	r := newScreenRecorder(t, n, "planned-skipped.golden")
	r.record(planCommand)
	const reason = "the job has moved to group db, in which mira may not start jobs"
	n.SkipPlannedStart(plannedID, reason)
	const second = 1795482000 // the planned time
	n.AddSkips("deploy", model.Skip{
		Reason: model.SkipChanged, First: second, Last: second, Count: 1, Detail: reason, PlannedStart: plannedID,
	})
	r.record(planCommand, "runs show "+plannedID, "kill "+plannedID, "why deploy")
}

func TestStartAtRejectsInvalidRequests(t *testing.T) {
	r := newScreenRecorder(t, newDeployNode(), "planned-refused.golden")
	for _, flags := range []string{
		"--at=", "--at soon", "--at 02:00 -f", "--at 2027-03-28T02:30", "--at 2027-10-31T02:30", "--at 2026-01-01",
		"--at 1970-01-01T00:00:00Z",
	} {
		r.record("start deploy VERSION=1 " + flags)
	}
	r.node.InjectError(model.Errorf(model.CodeTimeout, "no answer"))
	r.record(planCommand)
}

func TestTokenRevokeCountsCanceledStarts(t *testing.T) {
	n := newDeployNode()
	r := newScreenRecorder(t, n, "planned-revoked.golden")
	token := model.Token{Name: "ci", Role: model.RoleOperator}
	if _, err := n.PutToken(t.Context(), model.Actor{}, token); err != nil {
		t.Fatal(err)
	}
	for i, name := range []string{"ci", "mira", "ci"} {
		req := model.StartRequest{Job: "deploy", At: n.Now().Unix() + 60 + int64(i)}
		if _, err := n.PlanStart(t.Context(), model.Actor{Name: name}, req); err != nil {
			t.Fatal(err)
		}
	}
	r.record("token revoke ci", "jobs planned -o name")
}

func TestCatchUpIsShownAndEndedByKill(t *testing.T) {
	n := apitest.New()
	n.AddJob("update", func(s *model.JobStatus) { s.Job.CatchUp = 20 * time.Hour })
	scheduled := n.AddRunAwaitingMachines("update", "desk-2", "desk-3")
	catchUp := n.AddCatchUpRun(scheduled, "desk-1")
	newScreenRecorder(t, n, "catch-up.golden").record("jobs show update", "runs", "runs show "+scheduled.ID,
		"runs show "+catchUp.ID, "why update", "kill "+scheduled.ID, "runs show "+scheduled.ID)
}
