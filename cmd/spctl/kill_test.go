package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestKillByJobName(t *testing.T) {
	for _, test := range []struct {
		args, want string
		code       int
	}{
		{"one", "killing 2 machines of one_1795417500", 0},
		{"one -m b", "killing 1 machine of one_1795417500", 0},
		{"one -o json", `"run":"one_1795417500"`, 0},
		{"one -m typo", "spctl runs machines one_1795417500", exitNotFound},
		{"two", `(?s)two has 2 unfinished runs.*spctl kill two_1795417500.*spctl kill two_1795417440`, exitNotFound},
		{"idle", "idle has no unfinished run", exitNotFound},
		{"retried", "cancel its pending retry: spctl kill retried_1795413900", exitNotFound},
		{"on*", "not found", exitNotFound},
		{"o*", `o\* has no unfinished run`, exitNotFound},
		{"two_1795417440", "killing 1 machine of two_1795417440;", 0},
		{"two_1795417440 -m c", "spctl runs machines two_1795417440\n", exitNotFound},
	} {
		n := apitest.New()
		for _, job := range []string{"one", "two", "idle", "retried", "o*", "two_1795417440"} {
			n.AddJob(job, nil)
		}
		addFinishedRun(n, "retried", time.Hour, model.Failed, "")
		n.UpdateRun(1, func(r *model.Run) { r.Attempt = &model.Attempt{RetryMillis: n.Now().UnixMilli()} })
		addFinishedRun(n, "one", time.Hour, model.OK, "")
		addFinishedRun(n, "idle", time.Hour, model.OK, "")
		n.AddRun("one", n.Now(), "a", "b")
		n.AddRun("two", n.Now().Add(-time.Minute), "a")
		n.AddRun("two", n.Now(), "a")
		n.AddRun("two_1795417440", n.Now(), "c")
		code, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, strings.Fields("kill "+test.args)...)
		assertMatches(t, out+errs, test.want)
		if hasKilled := len(n.Actors()) > 0; code != test.code || hasKilled != (code == 0) {
			t.Errorf("kill %s: exit %d, killed = %v, want exit %d: %s", test.args, code, hasKilled, test.code, errs)
		}
	}
}

func TestKillByJobNameAsksAboutTheRun(t *testing.T) {
	n := apitest.New()
	n.AddJob("one", nil)
	n.AddRun("one", n.Now(), "a", "b")
	code, out, errs := runOnTerminal(t, n, "n\n", "kill", "one")
	assertMatches(t, out+errs, `Kill one_1795417500 on 2 machines\?`)
	if code != exitConflict || len(n.Actors()) > 0 {
		t.Errorf("exit %d after %d kills, want %d and none", code, len(n.Actors()), exitConflict)
	}
}

func TestKillOnTerminalStopsIfRunLookupFails(t *testing.T) {
	var killed atomic.Bool
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			killed.Store(true)
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusInternalServerError)
		_, _ = w.Write([]byte(`{"status":500,"code":"internal","detail":"read history: input/output error"}`))
	}))
	defer node.Close()
	code, _, errs := runOnTerminalAt(t, apitest.New(), node.URL, "n\n", "kill", activeRun)
	assertMatches(t, errs, "input/output error")
	if code == 0 || killed.Load() {
		t.Errorf("exit %d, killed = %v; want an error and no kill request", code, killed.Load())
	}
}

func TestKillOfFinishedMachineDoesNotClaimToEndRun(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write([]byte(`{"run":"j_1","killed":0}`))
	}))
	defer node.Close()
	_, out, errs := runSpctl(t.Context(), apitest.New(), node.URL, nil, "kill", "j_1", "-m", "b")
	assertMatches(t, out+errs, "nothing was killed: j_1 had already ended on b")
}
