package app

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/model"
)

// If the response to a kill is lost, the retry must report success, even on a new leader. It must not fail because the
// run has already finished.
func TestKillSucceedsAfterLostResponse(t *testing.T) {
	var dropResponse atomic.Bool
	adjust := func(o *Options) {
		inner := o.Hooks.ClusterConfig
		o.Hooks.ClusterConfig = func(c *cluster.Config) {
			inner(c)
			handler := c.Handler
			c.Handler = func(ctx context.Context, kind byte, req any) (any, error) {
				got, err := handler(ctx, kind, req)
				if kind == peer.CommitCommand.Number && dropResponse.CompareAndSwap(true, false) {
					return nil, cluster.ErrUnknown
				}
				return got, err
			}
		}
	}
	withCustomLateNode(t, adjust, func(f *lateNodeFixture) {
		f.report(f.activeRun, model.Update{Kind: model.UpdateResult, Seq: f.nextSeq})
		actor := model.Actor{Name: "ann"}
		for _, machines := range [][]string{nil, {"m1"}} {
			r, err := f.leader().apiBackend.Start(f.t.Context(), actor, model.StartRequest{Job: "j"})
			if err != nil {
				f.t.Fatal(err)
			}
			time.Sleep(time.Second)
			dropResponse.Store(true)
			n, err := f.leader().apiBackend.Kill(f.t.Context(), actor, r.Num, machines)
			if n != 1 || err != nil || dropResponse.Load() {
				f.t.Errorf("Kill(%q) = %d, %v, want 1, nil after a dropped response", machines, n, err)
			}
			_, err = f.leader().apiBackend.Kill(f.t.Context(), actor, r.Num, machines)
			if model.CodeOf(err) != model.CodeConflict {
				f.t.Errorf("another Kill = %v, want CodeConflict", err)
			}
		}
	})
}

// A stale read that passes the index from a write's response must see that write, whichever nodes serve the two
// requests.
func TestStaleReadWithMinIndexSeesWrite(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		request := func(a *App, method, path, body string, index string) *httptest.ResponseRecorder {
			r := httptest.NewRequestWithContext(tc.t.Context(), method, "/api/v1/maintenance"+path,
				strings.NewReader(body))
			r.Header.Set("Content-Type", "application/json")
			r.Header.Set("X-Saltpeter-Min-Index", index)
			recorder := httptest.NewRecorder()
			a.api.Handler(server.OriginSocket).ServeHTTP(recorder, r)
			return recorder
		}
		for i := range 10 {
			for name, a := range tc.nodes {
				machine := fmt.Sprintf("%s%d", name, i)
				put := request(a, http.MethodPut, "/machine/"+machine, `{"forever":true}`, "")
				index := put.Header().Get("X-Saltpeter-Index")
				for other, b := range tc.nodes {
					got := request(b, http.MethodGet, "?consistency=stale", "", index)
					if !strings.Contains(got.Body.String(), machine) {
						tc.t.Fatalf("write on %s at index %q is not visible on %s at index %s",
							name, index, other, got.Header().Get("X-Saltpeter-Index"))
					}
				}
			}
		}
	})
}

func TestStatusListsMembersByName(t *testing.T) {
	nameByID := map[string]string{"a": "z", "b": "y", "c": "x"}
	prepare := func(tc *testCluster) { tc.adjustOptions = func(id string, o *Options) { o.Node.Name = nameByID[id] } }
	withCustomCluster(t, prepare, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		var names []string
		for _, m := range tc.leader().apiBackend.Status(tc.t.Context()).Members {
			names = append(names, m.Name)
		}
		if got := strings.Join(names, " "); got != "x y z" {
			t.Errorf("members = %s, want x y z", got)
		}
	})
}

// Source returns a job's position in the node's own files, but only if those files contain the requested definition.
func TestSourceLocatesActiveJob(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		a := tc.leader()
		j, ok := a.state.View().Job("j")
		if got := a.apiBackend.JobSource("j", j.Digest); !ok || got != "jobs.yaml:2" {
			t.Errorf("Source = %q, want jobs.yaml:2", got)
		}
		if got := a.apiBackend.JobSource("j", model.Digest{1}); got != "" {
			t.Errorf("Source of another definition = %q, want empty", got)
		}
	})
}
