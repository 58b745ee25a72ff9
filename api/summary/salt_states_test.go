package summary_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestSaltStates(t *testing.T) {
	n := apitest.New()
	older, _ := n.AddStateRuns()
	n.AddJob("other", func(*model.JobStatus) {})
	other := n.AddRun("other", n.Now(), "web-1")
	n.AppendOutput(other.Num, 0, []byte("changed file.managed not-a-state-job\n"))
	const (
		renderError = "error  : 1 runs on [web-3]"
		failure     = "failed service.running nginx: 1 runs on [web-2]"
		vhost1      = "changed file.managed vhost-1: 2 runs on [web-1 web-2]"
		vhost2      = "changed file.managed vhost-2: 1 runs on [web-1]"
	)
	for name, tc := range map[string]struct {
		search summary.SaltStateSearch
		want   []string
	}{
		"all":       {want: []string{renderError, failure, vhost1, vhost2}},
		"result":    {summary.SaltStateSearch{Results: []string{api.SaltStateFailed}}, []string{failure}},
		"text":      {summary.SaltStateSearch{Text: "host-2"}, []string{vhost2}},
		"any case":  {summary.SaltStateSearch{Text: "Host-2"}, []string{vhost2}},
		"limit":     {summary.SaltStateSearch{Limit: 1}, []string{renderError}},
		"other job": {summary.SaltStateSearch{Run: other.ID}, nil},
		"one run": {
			summary.SaltStateSearch{Run: older.ID}, []string{"changed file.managed vhost-1: 1 runs on [web-1]", vhost2},
		},
		"machine": {
			summary.SaltStateSearch{Machines: []string{"*-3"}},
			[]string{renderError},
		},
	} {
		states, err := newSearchSummarizer(t, n).SaltStates(t.Context(), tc.search)
		var got []string
		for _, s := range states.Items {
			got = append(got, fmt.Sprintf("%s %s %s: %d runs on %v", s.Result, s.Function, s.ID, s.Runs, s.Machines))
		}
		if err != nil || !states.Complete || strings.Join(got, "\n") != strings.Join(tc.want, "\n") {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, tc.want)
		}
	}
}

func TestSaltStatesReportVaryingCauses(t *testing.T) {
	n := apitest.New()
	n.AddStateRuns()
	older := n.AddRun("highstate", n.Now(), "web-1")
	n.AppendOutput(older.Num, 0, []byte("failed x.y by-run: old cause\n"))
	run := n.AddRun("highstate", n.Now().Add(time.Second), "web-1", "web-2")
	for i := range 2 {
		n.AppendOutput(run.Num, i, fmt.Appendf(nil,
			"failed x.y same: disk full\nfailed x.y by-machine: code %d\nfailed x.y by-run: new cause\n", i))
	}
	states, err := newSearchSummarizer(t, n).SaltStates(t.Context(),
		summary.SaltStateSearch{Text: "x.y"})
	var got []string
	for _, s := range states.Items {
		got = append(got, s.CauseText())
	}
	want := []string{"code 0 (on web-1; the cause varies)", "new cause (on web-1; the cause varies)", "disk full"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

func TestSaltStatesListMachinesWithoutAnswer(t *testing.T) {
	n := apitest.New()
	n.AddStateRuns()
	run := n.AddRun("highstate", n.Now(), "lost", "rebooted", "answered", "running", "never-started")
	for i := range 4 {
		n.StartTarget(run.Num, i)
	}
	n.FinishTarget(run.Num, 0, model.Lost, 253)
	n.FinishTarget(run.Num, 1, model.Failed, 137)
	n.UpdateTarget(run.Num, 1, func(t *model.Target) { t.Text = "it rebooted" })
	n.AppendOutput(run.Num, 2, []byte("failed x.y a\n"))
	n.FinishTarget(run.Num, 2, model.Failed, 2)
	n.FinishTarget(run.Num, 4, model.Killed, 143)
	const (
		rebooted = "[rebooted] no answer from Salt: failed with 137 (it rebooted)"
		lost     = "[lost] no answer from Salt: lost"
	)
	check := func(name string, search summary.SaltStateSearch, want ...string) {
		t.Helper()
		states, err := newSearchSummarizer(t, n).SaltStates(t.Context(), search)
		var got []string
		for _, s := range states.Items {
			got = append(got, fmt.Sprint(s.Machines, " ", s.Cause))
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, want)
		}
	}
	onlyErrors := []string{api.SaltStateError}
	check("all runs", summary.SaltStateSearch{Results: onlyErrors},
		"[web-3] Rendering SLS 'base:site' failed", rebooted, lost)
	check("other result", summary.SaltStateSearch{Run: run.ID, Results: []string{api.SaltStateChanged}})
	var oneMachine summary.SaltStateSearch
	oneMachine.Machines = []string{"lo*"}
	check("one machine", oneMachine, lost)
	n.DropOutput(run.Num, false)
	check("deleted output", summary.SaltStateSearch{Run: run.ID, Results: onlyErrors}, rebooted, lost)
}

func TestSaltStatesReportHistoryStartOnlyAfterDeletion(t *testing.T) {
	for _, isTrimmed := range []bool{false, true} {
		n := apitest.New()
		if !isTrimmed {
			n.SetNewCluster()
		}
		n.AddStateRuns()
		n.AddJob("new", func(s *model.JobStatus) { s.HistoryTrimmed = isTrimmed })
		n.AddRun("new", n.Now(), "web-1")
		var search summary.SaltStateSearch
		search.Job = "new"
		states, err := newSearchSummarizer(t, n).SaltStates(t.Context(), search)
		if err != nil || (states.HistoryFrom != 0) != isTrimmed {
			t.Errorf("trimmed is %t: the history begins at %v, %v", isTrimmed, states.HistoryFrom, err)
		}
	}
}
