package crash

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// newCrashCluster creates a cluster whose nodes and wrappers can be armed with crash points. If there are several
// nodes, they are configured as static peers of each other.
func newCrashCluster(
	dir string, bin rig.Binaries, nodeCount int, jobs []*rig.Job, extraConfig string,
) (*rig.Cluster, error) {
	c, err := rig.NewCluster(dir, bin, nodeCount, jobs, extraConfig)
	if err != nil {
		return nil, err
	}
	for i, n := range c.Nodes {
		n.Env = crashEnv(n)
		if nodeCount > 1 {
			n.Env = append(n.Env, "SP_CLUSTER_ID=00000000-0000-4000-9000-000000000000", "SP_NODE_ID="+nodeID(i),
				"SP_PEERS="+peerList(c))
		}
	}
	c.Wrapper = filepath.Join(c.Dir, "wrapper.sh")
	if err := os.WriteFile(c.Wrapper, []byte(wrapperShimScript(c)), 0o755); err != nil {
		return nil, err
	}
	return c, c.WriteConfig()
}

// crashEnv returns the environment variables that name two of the node's files: the one from which it reads its crash
// point, and the log in which it records reaching that point. The settings for static peers are not included.
func crashEnv(n *rig.Node) []string {
	return []string{"SP_CRASHLOG=" + nodeCrashLogPath(n), "SP_CRASHARM=" + nodeArmPath(n)}
}

func nodeID(i int) string { return fmt.Sprintf("00000000-0000-4000-8000-%012d", i+1) }

func nodeCrashLogPath(n *rig.Node) string       { return filepath.Join(n.Cluster.Dir, n.Name+".crash") }
func nodeArmPath(n *rig.Node) string            { return filepath.Join(n.Cluster.Dir, n.Name+".arm") }
func wrapperArmPath(c *rig.Cluster) string      { return filepath.Join(c.Dir, "wrapper.arm") }
func clockPath(c *rig.Cluster) string           { return filepath.Join(c.Dir, "clock") }
func armedWrappersPath(c *rig.Cluster) string   { return filepath.Join(c.Dir, "wrapper.armed") }
func wrapperCrashLogPath(c *rig.Cluster) string { return filepath.Join(c.Dir, "wrapper.crash") }

// collectEvidence reads the replicated state, the execution logs and the list of wrappers that were armed to be killed.
func collectEvidence(
	ctx context.Context, c *rig.Cluster, history *rig.History, finalWindow *rig.MaintenanceWindow,
) (rig.Evidence, error) {
	e, err := c.Collect(ctx, history, finalWindow)
	if err == nil {
		err = readKilledWrappers(&e, armedWrappersPath(c))
	}
	return e, err
}

// wrapperShimScript returns a shell script that passes a crash point to the wrapper and then runs it.
//
// The test writes the crash point to an "arm file". The first script that finds this file renames it, so that only one
// wrapper crashes. A standby wrapper (one that is started ahead of its launch) gets the file's path instead, and checks
// the file itself.
func wrapperShimScript(c *rig.Cluster) string {
	return fmt.Sprintf(`#!/bin/sh
unset SP_CRASHARM
if [ "$1" = wait ]; then
  SP_CRASHARM=%[1]s SP_CRASHLOG=%[2]s
  export SP_CRASHARM SP_CRASHLOG
elif [ -e %[1]s ] && mv %[1]s %[1]s.$$ 2>/dev/null; then
  SP_CRASHPOINT=$(cat %[1]s.$$) SP_CRASHLOG=%[2]s
  export SP_CRASHPOINT SP_CRASHLOG
  echo "$SP_CRASHPOINT $*" >> %[3]s
fi
exec %[4]s "$@"
`, wrapperArmPath(c), wrapperCrashLogPath(c), armedWrappersPath(c), c.Bin.Wrapper)
}

func peerList(c *rig.Cluster) string {
	var list []string
	for i, n := range c.Nodes {
		list = append(list, nodeID(i)+"="+n.Addr+":8890")
	}
	return strings.Join(list, ",")
}

// armNode sets the crash point of a running node, from the next point that it reaches. An empty setting disarms the
// node.
func armNode(n *rig.Node, setting string) error { return writeArmFile(nodeArmPath(n), setting) }

// writeArmFile writes the file atomically, because a process may take it at any moment.
func writeArmFile(path, setting string) error {
	if err := os.WriteFile(path+".new", []byte(setting), 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// resumeStopped sends SIGCONT to a process that has hit a point with the action "stop". The process logs the hit before
// it stops itself, so the function first waits for that.
func resumeStopped(ctx context.Context, pid int) error {
	err := rig.Await(ctx, fmt.Sprintf("process %d to stop", pid), func() error {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err == nil && !bytes.Contains(stat, []byte(") T ")) {
			return fmt.Errorf("its status is %.40s", stat)
		}
		return nil
	})
	return errors.Join(err, syscall.Kill(pid, syscall.SIGCONT))
}

// crashHit is one line of a crash log. It records that a process reached its armed crash point.
type crashHit struct {
	point, action string
	pid           int
}

// readHits returns the lines of a crash log, or nil if the log does not exist yet.
func readHits(path string) []crashHit {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil
	}
	var hits []crashHit
	for text := range bytes.Lines(data) {
		var hit crashHit
		var n int
		if parsed, _ := fmt.Sscanf(string(text), "%s %d %s %d\n", &hit.point, &n, &hit.action, &hit.pid); parsed == 4 {
			hits = append(hits, hit)
		}
	}
	return hits
}

// readKilledWrappers adds to e the wrappers that were armed to be killed. Ordinary wrappers are identified by launch
// and machine, and standby wrappers by machine and time.
func readKilledWrappers(e *rig.Evidence, path string) error {
	e.KilledWrappers = make(map[rig.TargetKey]bool)
	data, err := os.ReadFile(path)
	if err != nil && !os.IsNotExist(err) {
		return err
	}
	for text := range strings.Lines(string(data)) {
		fields := strings.Fields(text)
		if len(fields) == 0 || !strings.HasSuffix(fields[0], ":kill") {
			continue
		}
		var key rig.TargetKey
		for i := 1; i+1 < len(fields); i++ {
			switch fields[i] {
			case "--id":
				key.Instance = fields[i+1]
			case "--machine":
				key.Machine = fields[i+1]
			case "--at":
				at, err := strconv.ParseInt(fields[i+1], 10, 64)
				if err != nil {
					return err
				}
				e.KilledStandbyWrappers = append(e.KilledStandbyWrappers,
					rig.StandbyCrash{Machine: key.Machine, At: time.Unix(0, at)})
			}
		}
		if key.Instance != "" {
			e.KilledWrappers[key] = true
		}
	}
	return nil
}
