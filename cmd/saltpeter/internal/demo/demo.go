// Package demo implements "saltpeter demo", which runs three nodes with sample jobs on this host so that users can try
// Saltpeter. [Run] starts the installed binaries as child processes and keeps all their files in one temporary
// directory. Run owns the package's goroutines, including one per node that waits for the process to exit.
package demo

import (
	"context"
	_ "embed" // for the sample jobs
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/sleep"
)

const nodeCount = 3

//go:embed demo.yaml
var sampleJobs []byte

// Options sets the addresses on which the demo's nodes listen.
type Options struct {
	Subnet                                     string // first three octets of the nodes' IP addresses
	APIPort, WrapperPort, NodePort, GossipPort int    // ports
}

// AddFlags registers a flag for each option on fs, and sets the defaults.
func (opts *Options) AddFlags(fs *pflag.FlagSet) {
	fs.StringVar(&opts.Subnet, "net", "127.0.0", "the nodes listen on NET.1, NET.2 and NET.3")
	fs.IntVar(&opts.APIPort, "port", 8888, "HTTP API port")
	fs.IntVar(&opts.WrapperPort, "wrapper-port", 8889, "port for wrappers")
	fs.IntVar(&opts.NodePort, "node-port", 8890, "port between nodes")
	fs.IntVar(&opts.GossipPort, "gossip-port", 8891, "port for gossip")
}

// demo is the state of a running demo.
type demo struct {
	Options
	dir    string // temporary directory for all of the demo's files
	binDir string // directory of the saltpeter binary
	client *client.Client
	out    io.Writer

	processes   [nodeCount + 1]*exec.Cmd // indexed by node number, starting at 1
	exited      [nodeCount + 1]chan struct{}
	initialized bool
}

// errForcedShutdown means that another interrupt cut the graceful shutdown short.
var errForcedShutdown = errors.New("shutdown was forced")

// Run starts the nodes, prints commands to try, and waits for Ctrl-C. It then kills the runs and stops the nodes. A
// second Ctrl-C kills everything immediately. Run returns the exit code for the process.
func Run(opts Options, out io.Writer) (code int, err error) {
	interrupts := make(chan os.Signal, 2)
	signal.Notify(interrupts, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer signal.Stop(interrupts)
	d := &demo{Options: opts, out: out}
	if err := d.prepare(); err != nil {
		return 1, errors.Join(err, os.RemoveAll(d.dir))
	}
	err = runUntilInterrupt(interrupts, func(ctx context.Context) error {
		err := d.startCluster(ctx)
		if ctx.Err() != nil {
			return nil //nolint:nilerr // an interrupt is not an error
		}
		if err != nil {
			return err
		}
		d.printInstructions()
		<-ctx.Done()
		return nil
	})
	// A graceful shutdown takes a few seconds. Another interrupt aborts it.
	shutdownErr := runUntilInterrupt(interrupts, func(ctx context.Context) error {
		d.shutdown(ctx)
		if ctx.Err() != nil {
			return errForcedShutdown
		}
		return nil
	})
	d.killAllProcesses()
	d.client.Close()
	removeErr := os.RemoveAll(d.dir)
	switch {
	case shutdownErr != nil:
		return 130, removeErr
	case err != nil:
		return 1, errors.Join(err, removeErr)
	default:
		return 0, removeErr
	}
}

// runUntilInterrupt calls f with a context that is canceled by the next interrupt signal, and waits for f to return.
func runUntilInterrupt(interrupts <-chan os.Signal, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- f(ctx) }()
	for {
		select {
		case err := <-done:
			cancel()
			return err
		case <-interrupts:
			cancel()
		}
	}
}

// prepare creates the API client, and the temporary directory with the configuration, cluster key and start script.
func (d *demo) prepare() error {
	executable, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find the saltpeter executable: %w", err)
	}
	d.binDir = filepath.Dir(executable)
	wrapper, err := findWrapper(d.binDir)
	if err != nil {
		return err
	}
	if d.dir, err = os.MkdirTemp("", "saltpeter-demo."); err != nil {
		return fmt.Errorf("create the demo directory: %w", err)
	}
	var addrs []client.Addr
	for i := 1; i <= nodeCount; i++ {
		parsed, err := client.ParseAddrs("unix://" + d.path("n%d.sock", i))
		if err != nil {
			return err
		}
		addrs = append(addrs, parsed...)
	}
	if d.client, err = client.New(client.Config{Addrs: addrs, UserAgent: "saltpeter-demo"}); err != nil {
		return err
	}
	paths := fmt.Sprintf("saltpeter_config:\n  default_wrapper_path: %s\n  default_wrapper_logdir: %s\n",
		wrapper, d.path("wrapper-log"))
	return errors.Join(
		os.Mkdir(d.path("config"), 0o755),
		os.WriteFile(d.path("config/demo.yaml"), sampleJobs, 0o644),
		os.WriteFile(d.path("config/paths.yaml"), []byte(paths), 0o644),
		// An empty node file keeps the demo from reading this host's node settings.
		os.WriteFile(d.path("none.yaml"), []byte("{}\n"), 0o644),
		os.WriteFile(d.path("key"), []byte(keys.Generate().Hex()+"\n"), 0o600),
		os.WriteFile(d.path("start"), []byte(d.nodeStartScript(executable)), 0o755),
	)
}

func (d *demo) path(format string, args ...any) string {
	return filepath.Join(d.dir, fmt.Sprintf(format, args...))
}

// findWrapper returns the path of sp_wrapper. It looks in binDir first, then in the standard install locations.
func findWrapper(binDir string) (string, error) {
	first, second := saltpeter.WrapperSearchPaths(saltpeter.WrapperPath)
	for _, path := range []string{filepath.Join(binDir, "sp_wrapper"), first, second} {
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf(
		"sp_wrapper is not in %s: the demo needs it to run commands; install the package saltpeter-wrapper, "+
			"or put the program there", binDir)
}

// nodeStartScript returns a shell script that starts one node, given the node's number. Users can also run it to
// restart a node that they killed. The node gets its own session, so that Ctrl-C does not stop it before the demo has
// killed its runs.
func (d *demo) nodeStartScript(executable string) string {
	var join []string
	for i := 1; i <= nodeCount; i++ {
		join = append(join, fmt.Sprintf("%s.%d:%d", d.Subnet, i, d.NodePort))
	}
	return fmt.Sprintf(`#!/bin/sh
exec $(command -v setsid) '%s' -c '%[2]s/config' --key-file '%[2]s/key' --join %[3]s `+
		`--name "n$1" --bind "%[4]s.$1" --node-file '%[2]s/none.yaml' \
  --data-dir "%[2]s/n$1" --socket "%[2]s/n$1.sock" -l "%[2]s/log$1" --local-state '%[2]s/machines' \
  -p %[5]d -w %[6]d --node-port %[7]d --gossip-port %[8]d 2>> "%[2]s/n$1.log"
`, executable, d.dir, strings.Join(join, ","), d.Subnet, d.APIPort, d.WrapperPort, d.NodePort, d.GossipPort)
}

// startCluster starts the nodes, initializes the cluster and waits until it is ready. It then puts the sample job
// "backup" under maintenance.
func (d *demo) startCluster(ctx context.Context) error {
	for i := 1; i <= nodeCount; i++ {
		cmd := exec.Command(d.path("start"), fmt.Sprint(i))
		if err := cmd.Start(); err != nil {
			return fmt.Errorf("start n%d: %w", i, err)
		}
		d.processes[i] = cmd
		d.exited[i] = make(chan struct{})
		go func() {
			defer close(d.exited[i])
			_ = cmd.Wait() // the user may kill the node on purpose
		}()
	}
	if err := d.waitFor(ctx, "timed out waiting for the nodes to open their sockets", func() bool {
		for i := 1; i <= nodeCount; i++ {
			if _, err := os.Stat(d.path("n%d.sock", i)); err != nil {
				return false
			}
		}
		return true
	}); err != nil {
		return err
	}
	if _, err := d.client.First().InitCluster(ctx); err != nil {
		return fmt.Errorf("initialize the cluster: %w", err)
	}
	d.initialized = true
	if err := d.waitFor(ctx, "the cluster is not healthy", func() bool { return d.isReady(ctx) }); err != nil {
		return err
	}
	_, err := d.client.MaintenanceOn(ctx, "job", "backup", client.Span{Reason: "replacing a disk"})
	return err
}

// waitFor polls condition until it is true. It returns an error if a node exits, a minute passes or ctx is canceled.
func (d *demo) waitFor(ctx context.Context, timeoutMessage string, condition func() bool) error {
	for deadline := time.Now().Add(time.Minute); !condition(); {
		for i := 1; i <= nodeCount; i++ {
			select {
			case <-d.exited[i]:
				return fmt.Errorf("n%d did not start; its log:\n%s", i, tailFile(d.path("n%d.log", i)))
			default:
			}
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s; the log of n1:\n%s", timeoutMessage, tailFile(d.path("n1.log")))
		}
		if !sleep.For(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

// isReady reports whether the cluster is healthy with three voters, and the sample jobs are active on every node.
func (d *demo) isReady(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if status, err := d.client.Cluster(ctx); err != nil || !status.Value.Healthy || status.Value.Voters != nodeCount {
		return false
	}
	for i := 1; i <= nodeCount; i++ {
		addrs, _ := client.ParseAddrs("unix://" + d.path("n%d.sock", i)) // prepare already parsed this address
		c, err := client.New(client.Config{Addrs: addrs})
		if err != nil {
			return false
		}
		_, err = c.Job(ctx, "hello")
		c.Close()
		if err != nil {
			return false
		}
	}
	return true
}

// tailFile returns the last five lines of a file, or the error text if the file can't be read.
func tailFile(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(lines[max(0, len(lines)-5):], "\n")
}
