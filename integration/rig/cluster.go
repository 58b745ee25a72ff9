package rig

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// Cluster is a set of node processes, usually one or three, together with their files and simulated machines.
type Cluster struct {
	Dir    string
	Bin    Binaries
	Subnet string // the first three octets of the nodes' addresses: "127.x.y"
	// FirstPort is the API's port. Those for wrappers, nodes and gossip follow it.
	FirstPort int
	Env       []string
	Nodes     []*Node
	jobs      []*Job
	// ExecJob describes the command that the operator runs without a job, as spctl exec does. Nil means none.
	ExecJob      *Job
	Wrapper      string // path of the wrapper that machines run
	extraConfig  string // lines appended to the saltpeter_config section
	MachineCount int    // number of simulated machines, named m1, m2, …
	UseSalt      bool   // use real Salt minions named m1, m2, … instead

	nextNode    atomic.Uint32 // round-robin counter that picks the node for a request
	EditVersion int           // version number in the command of jobs that set Edited
	OutputTotal int           // output_total in bytes, or 0 for the default
}

// GenerousTimeouts holds lines of saltpeter_config for tests that need none of these limits to expire. They outlast
// every wait, so a slow host can't make a start late or a machine lost.
const GenerousTimeouts = `  misfire_grace: 10m
  start_window: 10m
  lost_after: 10m
`

// NewCluster creates the cluster's directories, key and configuration in dir. It does not start any process.
func NewCluster(dir string, bin Binaries, nodeCount int, jobs []*Job, extraConfig string) (*Cluster, error) {
	c := &Cluster{
		Subnet:       vnet.ReserveLoopbackSubnet(),
		FirstPort:    8888,
		Dir:          dir,
		Bin:          bin,
		jobs:         jobs,
		extraConfig:  extraConfig,
		MachineCount: 3,
		Wrapper:      bin.Wrapper,
	}
	for _, job := range jobs {
		c.MachineCount = max(c.MachineCount, job.Machines)
	}
	for i := range nodeCount {
		c.Nodes = append(c.Nodes, newNode(c, i))
	}
	for _, subdir := range []string{
		c.configDir(), c.ExecutionLogDir(), filepath.Join(dir, "machines"), filepath.Join(dir, "wrapper-log"),
	} {
		if err := os.MkdirAll(subdir, 0o755); err != nil {
			return nil, err
		}
	}
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails
	if err := os.WriteFile(filepath.Join(dir, "key"), []byte(hex.EncodeToString(secret)+"\n"), 0o600); err != nil {
		return nil, err
	}
	return c, c.WriteConfig()
}

// NewExtraNode returns an additional node that has not been started. It does not add the node to c.Nodes.
func (c *Cluster) NewExtraNode() *Node { return newNode(c, len(c.Nodes)) }

// Job returns the job with the given name, which must exist. Call WriteConfig after changing it.
func (c *Cluster) Job(name string) *Job {
	return c.jobs[slices.IndexFunc(c.jobs, func(job *Job) bool { return job.Name == name })]
}

func (c *Cluster) configDir() string { return filepath.Join(c.Dir, "config") }

// ExecutionLogDir returns the directory that holds one execution log per machine.
func (c *Cluster) ExecutionLogDir() string { return filepath.Join(c.Dir, "executions") }

// WriteConfig atomically replaces the shared configuration file, and the file of each node that has its own.
func (c *Cluster) WriteConfig() error {
	errs := []error{c.writeConfigTo(c.configDir())}
	for _, n := range c.Nodes {
		errs = append(errs, n.WriteConfig())
	}
	return errors.Join(errs...)
}

// WriteConfig writes the node's own configuration file. It does nothing if the node uses the shared one.
func (n *Node) WriteConfig() error {
	if !n.HasOwnConfig {
		return nil
	}
	if err := os.MkdirAll(n.configDir(), 0o755); err != nil {
		return err
	}
	return n.Cluster.writeConfigTo(n.configDir())
}

func (c *Cluster) writeConfigTo(dir string) error {
	var b strings.Builder
	launcher := "local\n  local_minions: [" + MachineNames(1, c.MachineCount) + "]"
	if c.UseSalt {
		launcher = "salt"
	}
	fmt.Fprintf(&b, `saltpeter_config:
  launcher: %s
  auth: none
  default_wrapper_path: %s
  default_wrapper_logdir: %s
  heartbeat: 1
  kill_grace: 2
%s`, launcher, c.Wrapper, filepath.Join(c.Dir, "wrapper-log"), c.extraConfig)
	if c.OutputTotal > 0 {
		fmt.Fprintf(&b, "  output_limit: %d\n  output_total: %d\n", c.OutputTotal/2, c.OutputTotal)
		b.WriteString("  history_delay: 1s\n")
	}
	for _, job := range c.jobs {
		b.WriteString(job.toYAML(c))
	}
	tmp := filepath.Join(c.Dir, "config.new")
	if err := os.WriteFile(tmp, []byte(b.String()), 0o644); err != nil {
		return err
	}
	return os.Rename(tmp, filepath.Join(dir, "jobs.yaml"))
}

// MachineNames returns a comma-separated list of machine names, such as "m1,m2,m3". The range includes both ends.
func MachineNames(from, to int) string {
	var list []string
	for i := from; i <= to; i++ {
		list = append(list, fmt.Sprintf("m%d", i))
	}
	return strings.Join(list, ",")
}

// StartAll starts every node and waits until the configuration is active.
func (c *Cluster) StartAll(ctx context.Context) error {
	for _, n := range c.Nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	return c.WaitForJobs(ctx)
}

// JoinArgs returns the command-line arguments that make a node join the other nodes.
func (c *Cluster) JoinArgs() []string {
	var addrs []string
	for _, n := range c.Nodes {
		addrs = append(addrs, fmt.Sprint(n.Addr, ":", c.FirstPort+2))
	}
	return []string{"--join", strings.Join(addrs, ",")}
}

// Bootstrap initializes the cluster on the first node, and waits until the cluster is healthy and the jobs are active.
// The nodes must already be running with the arguments from JoinArgs.
func (c *Cluster) Bootstrap(ctx context.Context) error {
	if err := c.Nodes[0].Init(ctx); err != nil {
		return err
	}
	if err := c.WaitHealthy(ctx); err != nil {
		return err
	}
	return c.WaitForJobs(ctx)
}

// WaitHealthy waits until every node is healthy and there is a leader.
func (c *Cluster) WaitHealthy(ctx context.Context) error {
	return Await(ctx, "all nodes to work", func() error { return c.CheckHealthy(ctx) })
}

// WaitForJobs waits until all jobs are active.
func (c *Cluster) WaitForJobs(ctx context.Context) error {
	return Await(ctx, "configuration active", func() error {
		var page page[struct{}]
		if err := c.Get(ctx, "/jobs?limit=1000", &page); err != nil {
			return err
		}
		if len(page.Items) != len(c.jobs) {
			return fmt.Errorf("%d of %d jobs", len(page.Items), len(c.jobs))
		}
		return nil
	})
}

// StopAll stops every node with SIGTERM. It returns an error for each node that did not exit cleanly.
func (c *Cluster) StopAll() error {
	var errs []error
	for _, n := range c.Nodes {
		if !n.Alive() {
			continue
		}
		if err := n.Stop(syscall.SIGTERM); err != nil {
			errs = append(errs, err, n.Stop(syscall.SIGKILL))
			continue
		}
		if code := n.Proc.ProcessState.ExitCode(); code != 0 {
			errs = append(errs, fmt.Errorf("%s ended with %s after SIGTERM", n.Name, n.Proc.ProcessState))
		}
	}
	return errors.Join(errs...)
}

// Kill sends SIGKILL to all of the cluster's processes, including wrappers and commands, whatever their state.
func (c *Cluster) Kill() {
	for _, n := range c.Nodes {
		_ = n.Stop(syscall.SIGKILL)
	}
	KillLeftovers(c.Dir)
}

// KillLeftovers kills all processes that belong to the cluster in dir.
func KillLeftovers(dir string) {
	// A process may start a child just before it is killed. The next round finds that child.
	for deadline := time.Now().Add(await.Limit); time.Now().Before(deadline); {
		pids := findProcesses(dir)
		if len(pids) == 0 {
			return
		}
		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// findProcesses returns the IDs of all other processes whose command line contains a path inside dir.
func findProcesses(dir string) []int {
	procs, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	var pids []int
	for _, entry := range procs {
		var pid int
		if _, err := fmt.Sscanf(entry.Name(), "%d", &pid); err != nil || pid == os.Getpid() {
			continue
		}
		cmdline, err := os.ReadFile(filepath.Join("/proc", entry.Name(), "cmdline"))
		if err == nil && strings.Contains(string(cmdline), dir+"/") {
			pids = append(pids, pid)
		}
	}
	return pids
}

// Await calls check until it returns nil or ctx is done. It gives up after await.Limit, which only ends a test that
// hangs.
func Await(ctx context.Context, description string, check func() error) error {
	return WaitFor(ctx, await.Limit, description, check)
}

// WaitFor is like Await with another limit. It is for long workloads, and for promises about speed.
func WaitFor(ctx context.Context, timeout time.Duration, description string, check func() error) error {
	// Most checks send requests, so the pauses grow to leave the CPU to the nodes.
	const firstPause, maxPause = 20 * time.Millisecond, 200 * time.Millisecond
	deadline := time.Now().Add(timeout)
	for pause := firstPause; ; pause = min(pause+pause/4, maxPause) {
		err := check()
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case time.Now().After(deadline):
			return fmt.Errorf("wait %s for %s: %w", timeout, description, err)
		}
		time.Sleep(pause)
	}
}
