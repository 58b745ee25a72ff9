package app

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// benchNode implements just enough of server.Node to build summaries.
type benchNode struct {
	server.Node
	store *apptest.Store
}

func (n benchNode) Read(context.Context, bool) (summary.View, error) { return n.store.View(), nil }
func (n benchNode) LastLeaderContact() summary.LeaderContact {
	return summary.LeaderContact{NodeName: "a", Leader: "a", IsMember: true}
}
func (n benchNode) Status(context.Context) summary.NodeStatus {
	return summary.NodeStatus{Name: "a", Leader: "a"}
}

func (n benchNode) Output(_ context.Context, ref model.TargetRef) (summary.Output, error) {
	key, _ := n.store.View().OutputKey(ref)
	return benchOutput{store: n.store, key: key}, nil
}

type benchOutput struct {
	summary.Output
	store *apptest.Store
	key   outlog.Key
}

func (o benchOutput) ReadAt(p []byte, off int64) (int, error) {
	n, err := o.store.Output().ReadAt(o.key, p, off)
	if errors.Is(err, outlog.ErrNoOutput) {
		err = io.EOF
	}
	return n, err
}

func (n benchNode) JobSource(string, model.Digest) string { return "" }

// runGenerator fills a store with finished runs.
type runGenerator struct {
	*apptest.Store
	runs int
}

// addRun records a complete run in which each machine prints its output and exits. One in a hundred fails.
func (g *runGenerator) addRun(job string, machines ...string) {
	g.addRunWithCodes(model.StartRequest{Job: job}, machines, func(i int) int {
		if g.runs%100 == 0 || (len(machines) > 1 && i%100 == 0) {
			return 1
		}
		return 0
	})
}

// addRunWithCodes is like addRun, but codeOf returns the exit code of the machine at each position.
func (g *runGenerator) addRunWithCodes(request model.StartRequest, machines []string, codeOf func(int) int) {
	g.runs++
	request.IdempotencyKey = fmt.Sprint(g.runs)
	num := g.MustApply(&fsm.StartRun{Request: request}).(fsm.RunStarted).Run
	g.MustApply(&fsm.SetTargets{Run: num, ListID: "1", Last: true, Machines: machines})
	launch := g.MustApply(&fsm.LaunchBatch{Run: num}).(fsm.BatchLaunched).Launch
	for i, machine := range machines {
		ref := model.TargetRef{Run: num, Target: uint32(i)}
		g.MustApply(&fsm.StartTarget{
			Request: model.GrantRequest{
				Ref:        ref,
				Nonce:      model.Nonce{1},
				RequestNum: 1,
				Wrapper:    model.WrapperInfo{Launch: launch.ID, Machine: machine, BootID: "b"},
			},
		})
		code := codeOf(i)
		g.MustApply(&fsm.Report{
			Reports: []model.Report{{Ref: ref, Nonce: model.Nonce{1}, Updates: []model.Update{
				{Kind: model.UpdateOutput, Seq: 1, Data: fmt.Appendf(nil, "looking\n%s said %d\n", machine, code)},
				{Kind: model.UpdateResult, Seq: 2, Code: code},
			}}},
		})
	}
}

// cpuTime returns the CPU time that this process has used. On a busy host it is more reliable than elapsed time.
func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkSummaries measures the requests that the web pages make of a node with 5,000 jobs and 100,000 runs, one of
// them on 10,000 machines. It also compares the cost of applying commands with and without the index.
func BenchmarkSummaries(b *testing.B) {
	changedRuns, tracking := index.NewChangeTracker(), true
	store := apptest.NewStore(b, func(ch fsm.Change) {
		if tracking {
			changedRuns.Record(ch.Index, ch.Runs, ch.StateReplaced || ch.NewEpoch)
		} else {
			changedRuns.Advance(ch.Index)
		}
	})
	generator := &runGenerator{Store: store}
	jobs := make([]*model.Job, 5000)
	for i := range jobs {
		jobs[i] = apptest.NewJob(fmt.Sprintf("job-%04d", i))
		jobs[i].Group, jobs[i].AllowOverlap = fmt.Sprint("group-", i%20), true
	}
	store.Activate(jobs...)
	srv, err := server.New(server.Config{Node: benchNode{store: store}, ChangeTracker: changedRuns})
	if err != nil {
		b.Fatal(err)
	}
	var applyTimes [2]time.Duration // CPU time, because the host may be busy
	for round := range 20 {
		tracking = round%2 == 0
		cpuStart := cpuTime(b)
		for _, j := range jobs {
			generator.addRun(j.Name, fmt.Sprintf("m%04d", generator.runs%3000))
		}
		applyTimes[round%2] += cpuTime(b) - cpuStart
	}
	tracking = true
	b.Logf("%d runs: applied with the index in %s, without in %s: %.3f",
		generator.runs, applyTimes[0], applyTimes[1], float64(applyTimes[0])/float64(applyTimes[1]))
	fleet := make([]string, 10_000)
	for i := range fleet {
		fleet[i] = fmt.Sprintf("m%04d", i)
	}
	generator.addRun("job-0000", fleet...)
	// Mark everything as changed, as after a restart.
	changedRuns.Record(store.AppliedIndex(), nil, true)
	handler := srv.Handler(server.OriginSocket)
	last, _ := store.View().Job("job-0000")
	page, err := srv.AuthorizePage(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/ui/jobs", nil),
		server.OriginSocket, server.NeedRead)
	if err != nil {
		b.Fatal(err)
	}
	start := time.Now()
	state, err := page.Summarizer(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	if list, err := state.Jobs(b.Context(), summary.JobFilter{}, "", len(jobs)); err != nil ||
		len(list.Jobs) != len(jobs) {
		b.Fatalf("got %d jobs, error %v, want all jobs", len(list.Jobs), err)
	}
	b.Logf("all jobs for a page: %s", time.Since(start))
	for _, path := range []string{
		"overview", "summaries/jobs", "summaries/jobs/job-0000", "summaries/timeline", "summaries/machines",
		"runs/" + last.LastRun.ID + "/groups",
	} {
		measure := func() string {
			start, cpuStart := time.Now(), cpuTime(b)
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/"+path, nil))
			if w.Code != http.StatusOK || !json.Valid(w.Body.Bytes()) {
				b.Fatalf("%s: got %d %s, want 200 and valid JSON", path, w.Code, w.Body)
			}
			return fmt.Sprintf("%s (%s of CPU)",
				time.Since(start).Round(100*time.Microsecond), (cpuTime(b) - cpuStart).Round(100*time.Microsecond))
		}
		first := measure()
		generator.addRun("job-0001", "m0001")
		b.Logf("%-32s first %s, after a change %s", path, first, measure())
	}
}
