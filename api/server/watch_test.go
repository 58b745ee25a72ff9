package server_test

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
)

// TestListsCanBeWaitedFor asks every list for something new, in a bubble, where time is exact.
func TestListsCanBeWaitedFor(t *testing.T) {
	for _, path := range []string{"jobs", "jobs/backup_databases", "jobs/backup_databases/skips", "jobs/backup_databases/runs", "runs", "maintenance", "tokens",
		"runs/backup_databases_1795399500/machines", "runs/backup_databases_1795399500"} {
		t.Run(path, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := apitest.SampleNode()
				h := newServer(t, n).Handler(server.OriginNetwork)
				first := ask(h, "GET", "/api/v1/"+path, "")
				tag, index := first.Header.Get("Etag"), first.Header.Get("X-Saltpeter-Index")
				if tag == "" || index == "" {
					t.Fatalf("etag %q, index %q", tag, index)
				}
				if got := ask(h, "GET", "/api/v1/"+path, "", "If-None-Match: "+tag); got.StatusCode != http.StatusNotModified {
					t.Errorf("the same again: status %d", got.StatusCode)
				}
				began := time.Now()
				n.AddJob("other", nil) // the index grows; only the list of jobs is another one
				want := http.StatusNotModified
				if path == "jobs" {
					want = http.StatusOK
				}
				if got := ask(h, "GET", "/api/v1/"+path+"?wait=20s", "", "If-None-Match: "+tag); got.StatusCode != want {
					t.Errorf("status %d, want %d", got.StatusCode, want)
				}
				if took := time.Since(began); want == http.StatusNotModified && took != 20*time.Second {
					t.Errorf("it waited %v, want 20 s", took)
				}
				if got := ask(h, "GET", "/api/v1/"+path+"?wait=20&index="+index, ""); got.StatusCode != http.StatusOK || got.Header.Get("X-Saltpeter-Index") == index {
					t.Errorf("newer than %s: status %d, index %s", index, got.StatusCode, got.Header.Get("X-Saltpeter-Index"))
				}
			})
		})
	}
}

// TestKnownTags: what a proxy makes of a tag, or who names several, is recognized. A browser behind one would else be answered at once
// each time that it waits.
func TestKnownTags(t *testing.T) {
	h := newServer(t, apitest.SampleNode()).Handler(server.OriginNetwork)
	tag := ask(h, "GET", "/api/v1/jobs", "").Header.Get("Etag")
	for given, want := range map[string]int{
		tag: 304, "W/" + tag: 304, `"a", W/"b" , ` + tag: 304, "*": 304,
		"": 200, `"a"`: 200, strings.Trim(tag, `"`): 200, "w/" + tag: 200,
	} {
		if got := ask(h, "GET", "/api/v1/jobs", "", "If-None-Match: "+given); got.StatusCode != want {
			t.Errorf("%s: status %d, want %d", given, got.StatusCode, want)
		}
	}
}

func TestWaitEndsWithAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := apitest.New()
		h := newServer(t, n).Handler(server.OriginNetwork)
		tag := ask(h, "GET", "/api/v1/maintenance", "").Header.Get("Etag")
		began := time.Now()
		time.AfterFunc(3*time.Second, func() {
			n.AddWindow(saltpeter.Window{Scope: saltpeter.ScopeAll, FromMillis: n.Now().UnixMilli()})
		})
		resp := ask(h, "GET", "/api/v1/maintenance?wait=1m", "", "If-None-Match: "+tag)
		if took := time.Since(began); resp.StatusCode != http.StatusOK || took < 3*time.Second || took > 4*time.Second {
			t.Errorf("status %d after %v", resp.StatusCode, took)
		}
	})
}

func TestWaitRefuses(t *testing.T) {
	h := newServer(t, apitest.New()).Handler(server.OriginNetwork)
	for _, query := range []string{"wait=61", "wait=-1s", "wait=soon", "wait=2m", "index=-1", "index=x"} {
		if got := ask(h, "GET", "/api/v1/runs?"+query, "").StatusCode; got != http.StatusBadRequest && got != http.StatusUnprocessableEntity {
			t.Errorf("%s: status %d", query, got)
		}
	}
}

// TestMinIndex reads stale with an index that the answer must have: this node's replicated state comes to it, or the leader is asked.
func TestMinIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := apitest.New()
		h := newServer(t, n).Handler(server.OriginNetwork)
		now, err := strconv.Atoi(ask(h, "GET", "/api/v1/runs?consistency=stale", "").Header.Get("X-Saltpeter-Index"))
		if err != nil {
			t.Fatal(err)
		}
		read := func(least string) (status int, took time.Duration) {
			began := time.Now()
			return ask(h, "GET", "/api/v1/runs?consistency=stale", "", "X-Saltpeter-Min-Index: "+least).StatusCode, time.Since(began)
		}
		if status, took := read(strconv.Itoa(now)); status != http.StatusOK || took != 0 {
			t.Errorf("an index that is there: status %d after %v", status, took)
		}
		time.AfterFunc(time.Second, func() { n.AddJob("j", nil) })
		if status, took := read(strconv.Itoa(now + 1)); status != http.StatusOK || took != time.Second {
			t.Errorf("an index that comes after 1 s: status %d after %v", status, took)
		}
		if status, took := read(strconv.Itoa(now + 2)); status != http.StatusConflict || took != 2*time.Second {
			t.Errorf("an index that never comes: status %d after %v", status, took)
		}
		if status, _ := read("x"); status != http.StatusBadRequest && status != http.StatusUnprocessableEntity {
			t.Errorf("no index: status %d", status)
		}
	})
}

func TestReadsSayWhoAnswers(t *testing.T) {
	n := apitest.New()
	h := newServer(t, n).Handler(server.OriginNetwork)
	head := ask(h, "GET", "/api/v1/runs?consistency=stale", "").Header
	var got []string
	for _, name := range []string{"Served-By", "Leader", "Known-Leader", "Last-Contact"} {
		got = append(got, head.Get("X-Saltpeter-"+name))
	}
	if text := strings.Join(got, " "); text != "sp-1 sp-1 true 40" {
		t.Errorf("headers: %s", text)
	}
	n.SetStatus(func(s *summary.NodeStatus) { s.Leader = "" })
	if got := ask(h, "GET", "/api/v1/runs?consistency=stale", "").Header.Get("X-Saltpeter-Known-Leader"); got != "false" {
		t.Errorf("without a leader: %q", got)
	}
}
