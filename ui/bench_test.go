package ui

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// BenchmarkPage measures the uncached rendering of each page with 1,500 jobs.
func BenchmarkPage(b *testing.B) {
	f := newLargeFleet()
	for _, path := range allPages {
		b.Run(path, func(b *testing.B) {
			for b.Loop() {
				w := httptest.NewRecorder()
				r := httptest.NewRequest("GET", path, nil)
				r.Header.Set("Accept-Encoding", "gzip")
				newHandler(b, f).ServeHTTP(w, r)
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N)/float64(time.Millisecond), "ms/page")
		})
	}
}

// realStateNode is a fake node with the real state machine.
type realStateNode struct {
	*apitest.Node
	store *apptest.Store
}

func (n realStateNode) Read(context.Context, bool) (summary.View, error) { return n.store.View(), nil }

// BenchmarkPageOfLargeRun measures what the comparison with the previous run adds to the page of a run with 10,000
// machines. The baseline is a job's first run.
func BenchmarkPageOfLargeRun(b *testing.B) {
	fleet := make([]string, 10_000)
	for i := range fleet {
		fleet[i] = fmt.Sprintf("web-%05d.example.org", i)
	}
	shuffled := slices.Clone(fleet[1:])
	rand.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
	cases := []struct {
		name string
		runs [][]string
	}{
		{"first run", [][]string{fleet}},
		{"same machines", [][]string{fleet, fleet}},
		{"one has left", [][]string{fleet, slices.Delete(slices.Clone(fleet), 5000, 5001)}},
		{"in random batches", [][]string{fleet, shuffled}},
	}
	for _, c := range cases {
		b.Run(c.name, func(b *testing.B) {
			store := apptest.NewStore(b, nil)
			job := apptest.NewJob("j")
			job.UseWrapper = false
			store.Activate(job)
			var id string
			for _, machines := range c.runs {
				id = addSuccessfulRun(b, store, machines)
			}
			log := slog.New(slog.DiscardHandler)
			node := realStateNode{apitest.New(), store}
			srv, err := server.New(server.Config{Node: node, Now: time.Now, Pages: Pages(log)})
			if err != nil {
				b.Fatal(err)
			}
			handler := srv.Handler(server.OriginSocket)

			for b.Loop() {
				w := httptest.NewRecorder()
				path := fmt.Sprintf("/ui/runs/%s?uncached=%d", id, rand.Uint64())
				handler.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
				if w.Code != 200 {
					b.Fatal(w.Code, w.Body)
				}
			}
		})
	}
}

func addSuccessfulRun(b *testing.B, store *apptest.Store, machines []string) (id string) {
	b.Helper()
	request := model.StartRequest{Job: "j", IdempotencyKey: fmt.Sprint(rand.Uint64())}
	num := store.MustApply(&fsm.StartRun{Request: request}).(fsm.RunStarted).Run
	store.MustApply(&fsm.SetTargets{Run: num, Last: true, Machines: machines})
	store.MustApply(&fsm.ExecuteBatch{Run: num})
	var reports []model.Report
	store.View().TargetsOf(num, 0, func(t model.Target) bool {
		updates := []model.Update{{Kind: model.UpdateStarted}, {Kind: model.UpdateResult, Seq: 1}}
		reports = append(reports, model.Report{Ref: t.Ref, Nonce: t.Nonce, Updates: updates})
		return true
	})
	store.MustApply(&fsm.Report{Reports: reports})

	run, _ := store.View().Run(num)
	if run.State != model.RunOK {
		b.Fatalf("the run is %s", run.State)
	}
	return run.ID
}
