package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestRunShowsItsOwnCommandAfterJobChanges(t *testing.T) {
	dir := t.TempDir()
	settings := fmt.Sprintf("saltpeter_config: {launcher: local, default_wrapper_path: %s/sp_wrapper}\n", dir)
	const job = "%s: {schedule: never, targets: none, command: echo %s, user: %s, env: {KEY: private}}\n"
	n := startRealNode(t, dir, settings+fmt.Sprintf(job, "greet", "old", "nobody"))
	id := n.awaitOutput(t, "start greet -o name", "greet")
	n.awaitOutput(t, "runs show "+id, "no-targets")

	for _, name := range []string{"greet", "other"} { // first an edit, then the removal
		changed := settings + fmt.Sprintf(job, name, "new", "daemon")
		if err := os.WriteFile(dir+"/config/jobs.yaml", []byte(changed), 0o600); err != nil {
			t.Fatal(err)
		}
		n.spctl("config reload")
		n.awaitOutput(t, "jobs show "+name, "echo new")

		out, _ := n.spctl("runs show " + id)

		if !strings.Contains(out, "Command    echo old\nAs user    nobody\n") || strings.Contains(out, "private") {
			t.Errorf("with job %s: want the run's own command and user, and no variables:\n%s", name, out)
		}
	}
}
