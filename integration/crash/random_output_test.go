//go:build system

package crash

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/syscollective/saltpeter/integration/rig"
)

// randomJobYAML defines a job that writes three parts of 300 KB. It ends each of the first two only after a kill.
const randomJobYAML = `random:
  schedule: never
  targets: m2
  command: |
    write() { head -c 100000 /dev/urandom | tee -a DIR/source; }
    for size in 200000 500000; do
      write; write
      until [ -e DIR/killed-at-$size ]; do sleep 0.1; done
      write; sleep 0.8
    done
    write; write; write
`

// TestRandomOutputSurvivesTwoKills kills the node twice while a command writes 900 KB from /dev/urandom to both its
// output and a file. The output that spctl returns must have the same checksum as the file.
func TestRandomOutputSurvivesTwoKills(t *testing.T) {
	t.Parallel()
	cluster, history := newTestCluster(t, 1, []*rig.Job{
		{Name: "tick", Every: 10, Targets: "m1", Machines: 1, OutputBytes: 10, AllowOverlap: true},
	}, rig.GenerousTimeouts)
	if err := cluster.StartAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	source := filepath.Join(cluster.Dir, "source")
	jobYAML := strings.ReplaceAll(randomJobYAML, "DIR", cluster.Dir)
	if err := os.WriteFile(filepath.Join(cluster.Dir, "config", "random.yaml"), []byte(jobYAML), 0o644); err != nil {
		t.Fatal(err)
	}
	err := rig.Await(t.Context(), "the job to be active", func() error {
		var job struct{}
		return cluster.Get(t.Context(), "/jobs/random", &job)
	})
	if err != nil {
		t.Fatal(err)
	}
	operator := &rig.Operator{Cluster: cluster, History: history, KeyPrefix: "k"}
	id, err := operator.StartManualRun(t.Context(), "random")
	if err != nil || id == "" {
		t.Fatalf("start: %q, %v", id, err)
	}
	for _, written := range []int64{200_000, 500_000} {
		err := rig.Await(t.Context(), fmt.Sprintf("%d bytes", written), func() error {
			info, err := os.Stat(source)
			if err == nil && info.Size() < written {
				err = fmt.Errorf("%d are written", info.Size())
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := cluster.Nodes[0].Stop(syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(fmt.Sprint(cluster.Dir, "/killed-at-", written), nil, 0o644); err != nil {
			t.Fatal(err)
		}
		if err := cluster.Nodes[0].Start(); err != nil {
			t.Fatal(err)
		}
	}
	waitForTargetState(t, cluster, id, "ok")
	shell := exec.Command("bash", "-o", "pipefail", "-c",
		fmt.Sprintf("%s logs %s --raw | sha256sum; sha256sum < %s", cluster.Bin.CLI, id, source))
	shell.Env = append(os.Environ(), "SPCTL_ADDR=unix://"+filepath.Join(cluster.Dir, "n1.sock"))
	out, err := shell.Output() // spctl prints its warnings to stderr
	sums := strings.Split(strings.TrimSpace(string(out)), "\n")
	if err != nil || len(sums) != 2 || sums[0] != sums[1] || len(sums[0]) < 64 {
		t.Errorf("the output's checksum differs from the source's (error %v):\n%s", err, out)
	}
	if info, err := os.Stat(source); err != nil || info.Size() != 900_000 {
		t.Errorf("Stat(source) = %v, %v, want 900,000 bytes", info, err)
	}
}
