//go:build system

package form

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// Two leaders in a row are killed after they send a failure notification, but before the webhook responds. The third
// leader must deliver the notification with the same change ID.
func TestNotificationSurvivesTwoLeaderKills(t *testing.T) {
	t.Parallel()
	bin, err := buildBinaries()
	if err != nil {
		t.Fatal(err)
	}
	received, respond := make(chan string), make(chan bool)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		type change struct{ ID, Job, Kind string }
		var message struct{ Changes []change }
		err := json.NewDecoder(r.Body).Decode(&message)
		// On a slow host, the cluster also reports its own problems.
		failures := slices.DeleteFunc(message.Changes, func(c change) bool { return c.Kind != "failed" })
		if err != nil || len(failures) == 0 {
			return
		}
		if len(failures) != 1 || failures[0].Job != "fail" {
			t.Errorf("failures = %+v, want one of job fail", failures)
		}
		select {
		case received <- failures[0].ID:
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
	cluster, err := rig.NewCluster(t.TempDir(), bin, 3, jobs, rig.GenerousTimeouts+extraConfig)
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
		start := time.Now()
		id := await.Receive(t, fmt.Sprint("a notification after ", killedLeaders, " leader kills"), received)
		t.Logf("after %d leaders died it came after %s", killedLeaders, time.Since(start).Round(time.Millisecond))
		if firstID != "" && id != firstID {
			t.Errorf("after %d leader kills: ID = %s, want %s", killedLeaders, id, firstID)
		}
		firstID = id
		if killedLeaders == 2 {
			respond <- true
			return
		}
		leader, err := cluster.WaitForLeader(t.Context())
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
