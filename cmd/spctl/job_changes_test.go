package main

import (
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func editJob(n *apitest.Node, job string) {
	n.AddJob(job, func(s *model.JobStatus) { s.Digest = model.DigestOf([]byte("edited")) })
}

func TestUnfinishedRunOfChangedJobGetsWarning(t *testing.T) {
	n := apitest.New()
	n.AddJob("deploy", nil)
	n.AddJob("same", nil)
	edited := n.AddRun("deploy", n.Now().Add(-time.Hour), "web1")
	removed := n.AddRun("gone", n.Now().Add(-time.Hour), "web1")
	n.AddRun("same", n.Now().Add(-time.Hour), "web1")
	editJob(n, "deploy")
	const removedWarning = "removed, but the running commands continue; to stop it: spctl kill "
	const warning = ", but this run continues with the old definition; to stop it: spctl kill "
	for _, command := range []string{"config reload", "why deploy", "runs show " + edited.ID} {
		got := assertCommandPrints(t, n, command, 0, "edited"+warning+edited.ID)
		if strings.Count(got, edited.ID+"\n") > 2 || strings.Contains(got, "same_") {
			t.Errorf("%s warns too often:\n%s", command, got)
		}
	}
	assertCommandPrints(t, n, "config reload", 0, removedWarning+removed.ID)
	assertCommandPrints(t, n, "why gone", 0, removedWarning+removed.ID)

	addFinishedRun(n, "deploy", time.Minute, model.OK, "")
	assertCommandPrints(t, n, "why deploy", 0, "edited"+warning+edited.ID)
}

func TestPendingRetryOfChangedJob(t *testing.T) {
	n := apitest.New()
	n.AddJob("deploy", nil)
	for _, job := range []string{"deploy", "gone"} {
		r := n.AddRun(job, n.Now().Add(-time.Hour), "web1")
		n.FinishTarget(r.Num, 0, model.Failed, 1)
		n.UpdateRun(r.Num, func(r *model.Run) {
			r.Attempt = &model.Attempt{First: r.ID, RetryMillis: n.Now().Add(time.Hour).UnixMilli()}
		})
	}
	editJob(n, "deploy")
	assertCommandPrints(t, n, "why deploy", 0, "a retry uses the new definition")
	assertCommandPrints(t, n, "why gone", 0, "not tried again: the job was removed")
	assertMatches(t, assertCommandPrints(t, n, "report", 0, "1 failed, 1 waiting for a retry"), `^gone +removed `)
}

func TestWaitingRunOfRemovedJob(t *testing.T) {
	n := apitest.New()
	n.AddJob("holder", nil)
	waiting := n.AddRun("gone", n.Now(), "web1")
	n.BlockOnResource(waiting, n.AddRun("holder", n.Now(), "web1"), "disk")
	for _, command := range []string{"config reload", "why gone", "runs show " + waiting.ID} {
		got := assertCommandPrints(t, n, command, 0, "the job was removed, so this run will be dropped")
		if strings.Contains(got, "continues") {
			t.Errorf("the run will be dropped, but %s printed:\n%s", command, got)
		}
	}
	n.UpdateRun(waiting.Num, func(r *model.Run) { r.Splay = &model.SplayProgress{NextMillis: 1} })
	got := assertCommandPrints(t, n, "why gone", 0, "the running commands continue")
	if strings.Contains(got, "dropped") {
		t.Errorf("a run that waits for its splay delay may still start, but why printed:\n%s", got)
	}
}

func TestRetryOfPausedJobIsNotPromised(t *testing.T) {
	n := apitest.New()
	n.AddJob("deploy", nil)
	r := n.AddRun("deploy", n.Now().Add(-time.Hour), "web1")
	n.FinishTarget(r.Num, 0, model.Failed, 1)
	n.UpdateRun(r.Num, func(r *model.Run) {
		r.Attempt = &model.Attempt{First: r.ID, RetryMillis: n.Now().Add(time.Hour).UnixMilli()}
	})
	pause := model.Window{
		Scope: model.ScopeJob, Name: "deploy", Pause: true, FromMillis: 1,
		UntilMillis: n.Now().Add(time.Minute).UnixMilli(),
	}
	n.AddWindow(pause)
	assertCommandPrints(t, n, "why deploy", 0, "to be tried again")
	pause.UntilMillis = 0
	n.AddWindow(pause)
	assertCommandPrints(t, n, "why deploy", 0, "will be dropped, because the job is paused then")
}
