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

// Two leaders in a row are killed after they send a failure notification, but before the webhook responds. The third
// leader must deliver the notification with the same change ID.
func TestNotificationSurvivesTwoLeaderKills(t *testing.T) {
	bin, err := buildBinaries()
	if err != nil {
		t.Fatal(err)
	}
	received, respond := make(chan string), make(chan bool)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var message struct {
			Changes []struct{ ID, Job, Kind string }
		}
		err := json.NewDecoder(r.Body).Decode(&message)
		changes := message.Changes
		if err != nil || len(changes) != 1 || changes[0].Job != "fail" || changes[0].Kind != "failed" {
			t.Errorf("decode error %v, message %+v; want one \"failed\" change for job fail", err, message)
			return
		}
		select {
		case received <- message.Changes[0].ID:
		case <-t.Context().Done():
			return
		}
		select {
		case accept := <-respond:
			if !accept {
				panic(http.ErrAbortHandler)
			}
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(receiver.Close)
	jobs := []*rig.Job{{Name: "fail", Every: 1, Targets: "m1", Machines: 1, ExitCode: 1}}
	extraConfig := fmt.Sprintf("  notify: [ops]\nsaltpeter_notify:\n  ops: {webhook: '%s'}\n", receiver.URL)
	cluster, err := rig.NewCluster(t.TempDir(), bin, 3, jobs, extraConfig)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Kill)
	for _, n := range cluster.Nodes {
		n.Args = cluster.JoinArgs()
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	if err := cluster.Bootstrap(t.Context()); err != nil {
		t.Fatal(err)
	}
	firstID := ""
	for killedLeaders := range 3 {
		var id string
		start := time.Now()
		select {
		case id = <-received:
		case <-time.After(time.Minute):
			t.Fatalf("no notification within a minute after %d leader kills", killedLeaders)
		}
		elapsed := time.Since(start)
		isLate := killedLeaders > 0 && elapsed > 30*time.Second
		hasNewID := firstID != "" && id != firstID
		if isLate || hasNewID {
			t.Errorf("after %d leader kills: notified after %s with ID %s, want within 30s with ID %s",
				killedLeaders, elapsed, id, firstID)
		} else {
			t.Logf("after %d leaders died it came after %s", killedLeaders, elapsed.Round(time.Millisecond))
		}
		firstID = id
		if killedLeaders == 2 {
			respond <- true
			return
		}
		leader, err := cluster.Leader(t.Context())
		if err == nil {
			err = leader.Stop(syscall.SIGKILL)
		}
		respond <- false
		if err == nil {
			err = leader.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
