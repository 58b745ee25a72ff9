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

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// alertmanagerWebhook is the body that Alertmanager posts to a webhook.
type alertmanagerWebhook struct {
	Status string
	Alerts []struct{ Labels, Annotations map[string]string }
}

// A real Alertmanager must send one notification when a job fails, and one when the job recovers. "make integration"
// sets ALERTMANAGER to the path of the binary.
func TestAlertmanagerFiresAndResolves(t *testing.T) {
	binary := os.Getenv("ALERTMANAGER")
	if binary == "" {
		t.Skip("make integration has this one")
	}
	notifications := make(chan alertmanagerWebhook, 10)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var n alertmanagerWebhook
		if err := json.NewDecoder(r.Body).Decode(&n); err != nil {
			t.Error(err)
		}
		notifications <- n
	}))
	t.Cleanup(receiver.Close)
	address := startAlertmanager(t, binary, receiver.URL)
	bin, err := buildBinaries()
	if err != nil {
		t.Fatal(err)
	}
	job := &rig.Job{Name: "fail", Every: 2, Targets: "m1", Machines: 1, ExitCode: 1}
	cluster, err := rig.NewCluster(t.TempDir(), bin, 1, []*rig.Job{job},
		fmt.Sprintf("  notify: [am]\nsaltpeter_notify:\n  am: {alertmanager: 'http://%s'}\n", address))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Kill)
	if err := cluster.StartAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	expectNotification := func(status string) {
		t.Helper()
		n := await.Receive(t, "a "+status+" notification", notifications)
		if n.Status != status || len(n.Alerts) != 1 || n.Alerts[0].Labels["alertname"] != "SaltpeterJobFailed" ||
			n.Alerts[0].Labels["job_name"] != "fail" || n.Alerts[0].Annotations["summary"] == "" {
			t.Fatalf("want one %s SaltpeterJobFailed alert for job fail with a summary, got %+v", status, n)
		}
	}
	expectNotification("firing")
	job.ExitCode = 0
	if err := cluster.WriteConfig(); err != nil {
		t.Fatal(err)
	}
	expectNotification("resolved")
}

// startAlertmanager starts an Alertmanager that forwards alerts to webhookURL, and returns its address.
func startAlertmanager(t *testing.T, binary, webhookURL string) string {
	t.Helper()
	dir := t.TempDir()
	config := fmt.Sprintf(
		"route: {receiver: people, group_wait: 1s, group_interval: 1s, repeat_interval: 1h}\n"+
			"receivers: [{name: people, webhook_configs: [{url: '%s'}]}]\n", webhookURL)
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
	cmd := exec.CommandContext(t.Context(), binary, "--config.file="+filepath.Join(dir, "config.yml"),
		"--storage.path="+filepath.Join(dir, "data"), "--web.listen-address="+address, "--cluster.listen-address=")
	cmd.Stderr = t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have exited already
		_ = cmd.Wait()
	})
	return address
}
