package ui

import (
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestPagesShowOpenProblems(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	hung := f.AddJobsWithProblems()
	h := newHandler(t, f)
	blocked := "It is blocked by " + hung.ID + " on web2."
	const markButton = `popovertarget="known">Mark as known`

	for _, test := range []struct {
		path        string
		want, omits []string
	}{
		{
			path: "/ui/",
			want: []string{
				"3 new problems", blocked, "spctl kill " + hung.ID, `id="j-restored"`, `id="j-rolled-back"`,
				"fails on 1 machine ·",
			},
			omits: []string{`id="j-repaired"`, "could not be started"},
		},
		{
			path:  "/ui/jobs?state=failing",
			want:  []string{"5 are failing", `5<span class="sr-only"> failing`, ">blocked<", ">late<", ">failing<"},
			omits: []string{`id="j-repaired"`},
		},
		{path: "/ui/jobs/hung", want: []string{blocked, "spctl kill " + hung.ID, markButton}},
		{path: "/ui/jobs/killed", want: []string{"It still fails on web1.", "See that run", markButton}},
		{path: "/ui/jobs/restored", want: []string{"It still fails on web1.", "Failing machines", markButton}},
		{
			path: "/ui/jobs/rolled-back", want: []string{"It still fails on web1."},
			omits: []string{"See that run"},
		},
		{path: "/ui/jobs?q=repaired", want: []string{"no longer failing"}},
		{path: "/ui/jobs/repaired", want: []string{"It is no longer failing."}},
		{path: "/ui/jobs/repaired", omits: []string{markButton, "Failing machines"}},
		{path: "/ui/failing?do=start&job=hung&job=restored", want: []string{"It has failed on no machine.", "on web1"}},
		{path: "/ui/failing?do=known&job=hung", want: []string{`value="hung" checked`}},
	} {
		t.Run(test.path, func(t *testing.T) {
			assertOmits(t, assertPageContains(t, h, test.path, test.want...), test.omits...)
		})
	}
}

func TestJobPageShowsWhenMarkExpires(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("dump", func(j *model.JobStatus) {
		j.Known = &model.KnownFailure{Actor: "ann", UntilMillis: f.Now().UnixMilli() + 1000}
	})
	f.addRun("dump", f.Now(), "x")

	assertPageContains(t, newHandler(t, f), "/ui/jobs/dump", "until it ends, at most until ")
}

func TestNotificationsPageDistinguishesUpdatesFromNewFailures(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	f.Configure(func(s *model.Settings) { s.Channels = []model.Channel{{Name: "dba"}} })
	f.AddJob("dump", func(j *model.JobStatus) { j.Unsteady = true })
	update := model.Event{
		Type: model.EventAlertRaised, State: "failed", Job: "dump", Report: &model.ProblemReport{HasOnlyEnded: true},
	}
	f.SetAlerts([]model.JobAlert{{Job: "dump", Kind: model.AlertFailed}}, update)

	page := assertPageContains(t, newHandler(t, f), "/ui/notifications", ">update<", ">unsteady<")

	assertOmits(t, page, ">failed<")
}
