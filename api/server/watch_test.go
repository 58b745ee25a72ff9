package server_test

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// TestLongPollLists waits for changes of every list. It uses synctest, so the durations are exact.
func TestLongPollLists(t *testing.T) {
	for _, path := range []string{
		"jobs", "jobs/backup_databases", "jobs/backup_databases/skips", "jobs/backup_databases/runs", "runs",
		"maintenance", "tokens",
		"runs/backup_databases_1795399500/machines", "runs/backup_databases_1795399500",
	} {
		t.Run(path, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := apitest.SampleNode()
				h := newServer(t, n).Handler(server.OriginNetwork)
				first := doRequest(h, "GET", "/api/v1/"+path, "")
				tag, index := first.Header.Get("Etag"), first.Header.Get("X-Saltpeter-Index")
				if tag == "" || index == "" {
					t.Fatalf("ETag = %q, index = %q, want both set", tag, index)
				}
				got := doRequest(h, "GET", "/api/v1/"+path, "", "If-None-Match: "+tag)
				if got.StatusCode != http.StatusNotModified {
					t.Errorf("repeated request: status = %d, want 304", got.StatusCode)
				}
				start := time.Now()
				n.AddJob("other", nil) // advances the index, but changes only the list of jobs
				want := http.StatusNotModified
				if path == "jobs" {
					want = http.StatusOK
				}
				got = doRequest(h, "GET", "/api/v1/"+path+"?wait=20s", "", "If-None-Match: "+tag)
				if got.StatusCode != want {
					t.Errorf("status %d, want %d", got.StatusCode, want)
				}
				if elapsed := time.Since(start); want == http.StatusNotModified && elapsed != 20*time.Second {
					t.Errorf("returned after %v, want 20s", elapsed)
				}
				got = doRequest(h, "GET", "/api/v1/"+path+"?wait=20&index="+index, "")
				if got.StatusCode != http.StatusOK || got.Header.Get("X-Saltpeter-Index") == index {
					t.Errorf("newer than %s: status %d, index %s, want 200 and a new index",
						index, got.StatusCode, got.Header.Get("X-Saltpeter-Index"))
				}
			})
		})
	}
}

// Weak ETags from a proxy and lists of ETags must match. Otherwise every long poll from a browser behind a proxy would
// return immediately.
func TestIfNoneMatch(t *testing.T) {
	h := newServer(t, apitest.SampleNode()).Handler(server.OriginNetwork)
	tag := doRequest(h, "GET", "/api/v1/jobs", "").Header.Get("Etag")
	for header, want := range map[string]int{
		tag: 304, "W/" + tag: 304, `"a", W/"b" , ` + tag: 304, "*": 304,
		"": 200, `"a"`: 200, strings.Trim(tag, `"`): 200, "w/" + tag: 200,
	} {
		if got := doRequest(h, "GET", "/api/v1/jobs", "", "If-None-Match: "+header); got.StatusCode != want {
			t.Errorf("%s: status %d, want %d", header, got.StatusCode, want)
		}
	}
}

func TestLongPollReturnsOnChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := apitest.New()
		h := newServer(t, n).Handler(server.OriginNetwork)
		tag := doRequest(h, "GET", "/api/v1/maintenance", "").Header.Get("Etag")
		start := time.Now()
		time.AfterFunc(3*time.Second, func() {
			n.AddWindow(model.Window{Scope: model.ScopeAll, FromMillis: n.Now().UnixMilli()})
		})
		resp := doRequest(h, "GET", "/api/v1/maintenance?wait=1m", "", "If-None-Match: "+tag)
		if elapsed := time.Since(start); resp.StatusCode != http.StatusOK || elapsed < 3*time.Second ||
			elapsed > 4*time.Second {
			t.Errorf("status %d after %v, want 200 after 3s to 4s", resp.StatusCode, elapsed)
		}
	})
}

func TestLongPollRejectsInvalidParameters(t *testing.T) {
	h := newServer(t, apitest.New()).Handler(server.OriginNetwork)
	for _, query := range []string{"wait=61", "wait=-1s", "wait=soon", "wait=2m", "index=-1", "index=x"} {
		if got := doRequest(h, "GET", "/api/v1/runs?"+query, "").StatusCode; got != http.StatusBadRequest &&
			got != http.StatusUnprocessableEntity {
			t.Errorf("%s: status = %d, want 400 or 422", query, got)
		}
	}
}

// A stale read with a minimum index waits for this node to reach the index, and then falls back to the leader.
func TestStaleReadWaitsForMinIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := apitest.New()
		h := newServer(t, n).Handler(server.OriginNetwork)
		index, err := strconv.Atoi(
			doRequest(h, "GET", "/api/v1/runs?consistency=stale", "").Header.Get("X-Saltpeter-Index"))
		if err != nil {
			t.Fatal(err)
		}
		read := func(minIndex string) (status int, elapsed time.Duration) {
			start := time.Now()
			return doRequest(h, "GET", "/api/v1/runs?consistency=stale", "",
				"X-Saltpeter-Min-Index: "+minIndex).StatusCode, time.Since(start)
		}
		if status, elapsed := read(strconv.Itoa(index)); status != http.StatusOK || elapsed != 0 {
			t.Errorf("current index: status %d after %v, want 200 immediately", status, elapsed)
		}
		time.AfterFunc(time.Second, func() { n.AddJob("j", nil) })
		if status, elapsed := read(strconv.Itoa(index + 1)); status != http.StatusOK || elapsed != time.Second {
			t.Errorf("index reached in 1s: status %d after %v, want 200 after 1s", status, elapsed)
		}
		if status, elapsed := read(strconv.Itoa(index + 2)); status != http.StatusConflict || elapsed != 2*time.Second {
			t.Errorf("index never reached: status %d after %v, want 409 after 2s", status, elapsed)
		}
		if status, _ := read("x"); status != http.StatusBadRequest && status != http.StatusUnprocessableEntity {
			t.Errorf("invalid index: status = %d, want 400 or 422", status)
		}
	})
}

func TestReadSetsLeaderHeaders(t *testing.T) {
	n := apitest.New()
	h := newServer(t, n).Handler(server.OriginNetwork)
	head := doRequest(h, "GET", "/api/v1/runs?consistency=stale", "").Header
	var got []string
	for _, name := range []string{"Served-By", "Leader", "Known-Leader", "Last-Contact"} {
		got = append(got, head.Get("X-Saltpeter-"+name))
	}
	if text := strings.Join(got, " "); text != "sp-1 sp-1 true 40" {
		t.Errorf("headers = %s, want sp-1 sp-1 true 40", text)
	}
	n.SetStatus(func(s *summary.NodeStatus) { s.Leader = "" })
	header := doRequest(h, "GET", "/api/v1/runs?consistency=stale", "").Header
	if got := header.Get("X-Saltpeter-Known-Leader"); got != "false" {
		t.Errorf("X-Saltpeter-Known-Leader without a leader = %q, want false", got)
	}
}
