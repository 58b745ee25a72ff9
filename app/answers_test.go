package app

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// newGeneratorWithJobs returns a generator whose store has the newest rules and the given number of jobs.
func newGeneratorWithJobs(t testing.TB, count int, changed func(fsm.Change)) *runGenerator {
	store := apptest.NewStore(t, changed)
	var jobs []*model.Job
	for i := range count {
		jobs = append(jobs, apptest.NewJob(fmt.Sprintf("job-%02d", i)))
	}
	store.Activate(jobs...)
	return &runGenerator{Store: store}
}

func numberedMachines(count int) (machines []string) {
	for i := range count {
		machines = append(machines, fmt.Sprintf("m%05d", i))
	}
	return machines
}

func exitWith(code int) func(int) int { return func(int) int { return code } }

func TestRerunSelectsAllFailingMachines(t *testing.T) {
	g := newGeneratorWithJobs(t, 1, nil)
	fleet := numberedMachines(251)
	g.addRunWithCodes(model.StartRequest{Job: "job-00"}, fleet, exitWith(1))

	for code, machine := range []string{fleet[0], fleet[1]} { // the first rerun succeeds, and the second fails
		request := model.StartRequest{Job: "job-00", Machines: []string{machine}}
		g.addRunWithCodes(request, request.Machines, exitWith(code))

		got, err := summary.FailingMachinesForRerun(g.View(), "job-00")
		if err != nil || !slices.Equal(got.Machines, fleet[1:]) {
			t.Errorf("after a rerun on %s: got %d machines, %v; want all but the first",
				machine, len(got.Machines), err)
		}
	}
}

// BenchmarkFailingFleet asks a node on which 20 jobs fail on 10,000 machines each. A run is added before each request,
// so that no answer is simply cached.
func BenchmarkFailingFleet(b *testing.B) {
	const jobs = 20
	changedRuns := index.NewChangeTracker()
	g := newGeneratorWithJobs(b, jobs+1, func(ch fsm.Change) {
		changedRuns.Record(ch.Index, ch.Runs, ch.StateReplaced)
	})
	fleet := numberedMachines(10_000)
	for i := range jobs {
		g.addRunWithCodes(model.StartRequest{Job: fmt.Sprintf("job-%02d", i)}, fleet, exitWith(1))
	}
	srv, err := server.New(server.Config{Node: benchNode{store: g.Store}, ChangeTracker: changedRuns})
	if err != nil {
		b.Fatal(err)
	}
	handler := srv.Handler(server.OriginSocket)

	for _, route := range []string{"overview", "summaries/jobs?state=failing", "jobs"} {
		b.Run(strings.ReplaceAll(route, "/", "-"), func(b *testing.B) {
			for b.Loop() {
				g.addRunWithCodes(model.StartRequest{Job: fmt.Sprint("job-", jobs)}, fleet[:1], exitWith(0))
				w := httptest.NewRecorder()
				handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/"+route, nil))
				if got := strings.Count(w.Body.String(), `"failing":true`); got != jobs {
					b.Fatalf("got status %d and %d failing jobs, want %d", w.Code, got, jobs)
				}
			}
		})
	}
}
