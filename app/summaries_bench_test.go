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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// measuredNode is as much of a node as summaries need.
type measuredNode struct {
	server.Node
	m *apptest.Store
}

func (n measuredNode) Read(context.Context, bool) (summary.View, error) { return n.m.View(), nil }
func (n measuredNode) Contact() summary.Contact {
	return summary.Contact{Name: "a", Leader: "a", Working: true}
}
func (n measuredNode) Status(context.Context) summary.NodeStatus {
	return summary.NodeStatus{Name: "a", Leader: "a"}
}

func (n measuredNode) Output(_ context.Context, ref saltpeter.TargetRef) (summary.Output, error) {
	key, _ := n.m.View().OutputKey(ref)
	return measuredOutput{m: n.m, key: key}, nil
}

type measuredOutput struct {
	summary.Output
	m   *apptest.Store
	key outlog.Key
}

func (o measuredOutput) ReadAt(p []byte, off int64) (int, error) {
	n, err := o.m.Output().ReadAt(o.key, p, off)
	if errors.Is(err, outlog.ErrNoOutput) {
		err = io.EOF
	}
	return n, err
}

func (n measuredNode) Source(string, saltpeter.Digest) string { return "" }

// fleetOf has jobs with a history, the last run on many machines.
type fleetOf struct {
	*apptest.Store
	runs int
}

// run does a whole run: each machine prints a line and ends, one in a hundred with an error.
func (f *fleetOf) run(job string, machines ...string) {
	f.runs++
	num := f.Do(&fsm.StartRun{Request: saltpeter.StartRequest{Job: job, Key: fmt.Sprint(f.runs)}}).(fsm.RunStarted).Run
	f.Do(&fsm.SetTargets{Run: num, Attempt: "1", Last: true, Machines: machines})
	l := f.Do(&fsm.LaunchBatch{Run: num}).(fsm.BatchLaunched).Launch
	for i, machine := range machines {
		ref := saltpeter.TargetRef{Run: num, Target: uint32(i)}
		f.Do(&fsm.StartTarget{Ask: saltpeter.GrantRequest{Ref: ref, Nonce: saltpeter.Nonce{1}, Ask: 1, Sight: saltpeter.WrapperInfo{Launch: l.ID, Machine: machine, BootID: "b"}}})
		code := 0
		if f.runs%100 == 0 || len(machines) > 1 && i%100 == 0 {
			code = 1
		}
		f.Do(&fsm.Report{Reports: []saltpeter.Report{{Ref: ref, Nonce: saltpeter.Nonce{1}, Updates: []saltpeter.Update{
			{Kind: saltpeter.UpdateOutput, Seq: 1, Data: fmt.Appendf(nil, "looking\n%s said %d\n", machine, code)}, {Kind: saltpeter.UpdateResult, Seq: 2, Code: code},
		}}}})
	}
}

// cpuTime is what this process has used, which says more than a clock where others work, too.
func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkSummaries measures what pages ask of a node with 5,000 jobs, 100,000 runs, and 10,000 machines in one of them; and what the index
// costs those who apply, beside the same without it.
func BenchmarkSummaries(b *testing.B) {
	touched, noting := index.NewTouched(), true
	m := apptest.NewStore(b, func(ch fsm.Change) {
		if noting {
			touched.Note(ch.Index, ch.Runs, ch.Whole || ch.Epoch)
		} else {
			touched.Pass(ch.Index)
		}
	})
	f := &fleetOf{Store: m}
	jobs := make([]*saltpeter.Job, 5000)
	for i := range jobs {
		jobs[i] = apptest.Job(fmt.Sprintf("job-%04d", i))
		jobs[i].Group, jobs[i].AllowOverlap = fmt.Sprint("group-", i%20), true
	}
	m.Activate(jobs...)
	s, err := server.New(server.Config{Node: measuredNode{m: m}, Touched: touched})
	if err != nil {
		b.Fatal(err)
	}
	var took [2]time.Duration // of CPU: the host may be busy
	for round := range 20 {
		noting = round%2 == 0
		used := cpuTime(b)
		for _, j := range jobs {
			f.run(j.Name, fmt.Sprintf("m%04d", f.runs%3000))
		}
		took[round%2] += cpuTime(b) - used
	}
	noting = true
	b.Logf("%d runs: applied with the index in %s, without in %s: %.3f", f.runs, took[0], took[1], float64(took[0])/float64(took[1]))
	fleet := make([]string, 10_000)
	for i := range fleet {
		fleet[i] = fmt.Sprintf("m%04d", i)
	}
	f.run("job-0000", fleet...)
	touched.Note(m.AppliedIndex(), nil, true) // as after a start
	handler := s.Handler(server.OriginSocket)
	last, _ := m.View().Job("job-0000")
	visit, err := s.Visit(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/ui/jobs", nil), server.OriginSocket, server.NeedRead)
	if err != nil {
		b.Fatal(err)
	}
	began := time.Now()
	state, err := visit.Look(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	if list, err := state.Jobs(b.Context(), summary.JobFilter{}, "", len(jobs)); err != nil || len(list.Jobs) != len(jobs) {
		b.Fatalf("%d jobs, %v", len(list.Jobs), err)
	}
	b.Logf("all jobs for a page: %s", time.Since(began))
	for _, path := range []string{"overview", "summaries/jobs", "summaries/jobs/job-0000", "summaries/timeline", "summaries/machines", "runs/" + last.LastRun.ID + "/groups"} {
		ask := func() string {
			began, used := time.Now(), cpuTime(b)
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/"+path, nil))
			if w.Code != http.StatusOK || !json.Valid(w.Body.Bytes()) {
				b.Fatalf("%s: %d %s", path, w.Code, w.Body)
			}
			return fmt.Sprintf("%s (%s of CPU)", time.Since(began).Round(100*time.Microsecond), (cpuTime(b) - used).Round(100*time.Microsecond))
		}
		first := ask()
		f.run("job-0001", "m0001")
		b.Logf("%-32s first %s, after a change %s", path, first, ask())
	}
}
