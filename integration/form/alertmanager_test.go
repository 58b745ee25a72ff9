//go:build system

package form

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// notification is what an Alertmanager posts to a webhook.
type notification struct {
	Status string
	Alerts []struct{ Labels, Annotations map[string]string }
}

// A real Alertmanager tells of a job that fails, once, and that it is over. `make integration` names its program.
func TestARealAlertmanagerTellsOfAFailure(t *testing.T) {
	program := os.Getenv("ALERTMANAGER")
	if program == "" {
		t.Skip("make integration has this one")
	}
	came := make(chan notification, 10)
	people := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var n notification
		if err := json.NewDecoder(r.Body).Decode(&n); err != nil {
			t.Error(err)
		}
		came <- n
	}))
	t.Cleanup(people.Close)
	address := alertmanager(t, program, people.URL)
	bin, err := built()
	if err != nil {
		t.Fatal(err)
	}
	job := &rig.Job{Name: "fail", Every: 2, Targets: "m1", Machines: 1, Code: 1}
	c, err := rig.NewCluster(t.TempDir(), bin, 1, []*rig.Job{job}, fmt.Sprintf("  notify: [am]\nsaltpeter_notify:\n  am: {alertmanager: 'http://%s'}\n", address))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Kill)
	if err := c.StartAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	expect := func(status string) {
		t.Helper()
		select {
		case n := <-came:
			if n.Status != status || len(n.Alerts) != 1 || n.Alerts[0].Labels["alertname"] != "SaltpeterJobFailed" || n.Alerts[0].Labels["job_name"] != "fail" || n.Alerts[0].Annotations["summary"] == "" {
				t.Fatalf("want %s, got %+v", status, n)
			}
		case <-time.After(2 * time.Minute):
			t.Fatalf("no word that it is %s", status)
		}
	}
	expect("firing")
	job.Code = 0
	if err := c.WriteConfig(); err != nil {
		t.Fatal(err)
	}
	expect("resolved")
}

// alertmanager starts one that tells people by a webhook, and gives its address.
func alertmanager(t *testing.T, program, people string) string {
	t.Helper()
	dir := t.TempDir()
	config := fmt.Sprintf("route: {receiver: people, group_wait: 1s, group_interval: 1s, repeat_interval: 1h}\nreceivers: [{name: people, webhook_configs: [{url: '%s'}]}]\n", people)
	if err := os.WriteFile(filepath.Join(dir, "config.yml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := ln.Addr().String()
	if err := ln.Close(); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), program, "--config.file="+filepath.Join(dir, "config.yml"), "--storage.path="+filepath.Join(dir, "data"), "--web.listen-address="+address, "--cluster.listen-address=")
	cmd.Stderr = t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()
	})
	return address
}
