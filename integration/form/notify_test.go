//go:build system

package form

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// Two leaders in a row die between a failure and the answer to its message: the third tells people, of the same change.
func TestAFailureIsToldThroughTwoDeadLeaders(t *testing.T) {
	bin, err := built()
	if err != nil {
		t.Fatal(err)
	}
	came, answer := make(chan string), make(chan bool)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var m struct {
			Changes []struct{ ID, Job, Kind string }
		}
		if err := json.NewDecoder(r.Body).Decode(&m); err != nil || len(m.Changes) != 1 || m.Changes[0].Job != "fail" || m.Changes[0].Kind != "failed" {
			t.Errorf("%v: %+v", err, m)
			return
		}
		select {
		case came <- m.Changes[0].ID:
		case <-t.Context().Done():
			return
		}
		select {
		case taken := <-answer:
			if !taken {
				panic(http.ErrAbortHandler)
			}
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(receiver.Close)
	c, err := rig.NewCluster(t.TempDir(), bin, 3, []*rig.Job{{Name: "fail", Every: 1, Targets: "m1", Machines: 1, Code: 1}},
		fmt.Sprintf("  notify: [ops]\nsaltpeter_notify:\n  ops: {webhook: '%s'}\n", receiver.URL))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Kill)
	for _, n := range c.Nodes {
		n.Args = c.Joins()
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Begun(t.Context()); err != nil {
		t.Fatal(err)
	}
	first := ""
	for dead := range 3 {
		var id string
		began := time.Now()
		select {
		case id = <-came:
		case <-time.After(time.Minute):
			t.Fatalf("nothing came after %d leaders died", dead)
		}
		if took := time.Since(began); dead > 0 && took > 30*time.Second || first != "" && id != first {
			t.Errorf("after %d leaders died it came after %s, as %s, first %s", dead, took, id, first)
		} else {
			t.Logf("after %d leaders died it came after %s", dead, took.Round(time.Millisecond))
		}
		if first = id; dead == 2 {
			answer <- true
			return
		}
		leader, err := c.Leader(t.Context())
		if err == nil {
			err = leader.End(syscall.SIGKILL, 10*time.Second)
		}
		answer <- false
		if err == nil {
			err = leader.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
