// Package demo runs three nodes with sample jobs on this host, for people who want to see Saltpeter work: saltpeter demo.
// It starts installed programs, and everything it makes lies in one temporary directory.
package demo

import (
	"context"
	_ "embed" // the sample jobs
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

const nodes = 3

//go:embed demo.yaml
var jobs []byte

// Options say where the demo's nodes listen.
type Options struct {
	Net                      string // the first three numbers of their addresses
	API, Wrapper, Node, Goss int    // ports
}

// AddFlags defines the options on a flag set, with their defaults.
func (o *Options) AddFlags(fs *pflag.FlagSet) {
	fs.StringVar(&o.Net, "net", "127.0.0", "the nodes listen on NET.1, NET.2 and NET.3")
	fs.IntVar(&o.API, "port", 8888, "HTTP API port")
	fs.IntVar(&o.Wrapper, "wrapper-port", 8889, "port for wrappers")
	fs.IntVar(&o.Node, "node-port", 8890, "port between nodes")
	fs.IntVar(&o.Goss, "gossip-port", 8891, "port for gossip")
}

// demo is one that runs.
type demo struct {
	Options
	dir    string // of everything it makes
	bin    string // of the programs
	client *client.Client
	out    io.Writer

	processes [nodes + 1]*exec.Cmd // of node i, from 1 on
	ended     [nodes + 1]chan struct{}
	formed    bool
}

// errHurried ends a demo that was told twice to end.
var errHurried = errors.New("ended at once")

// Run starts the nodes, says what to try, and waits for Ctrl-C; then it ends their runs and the nodes. A second Ctrl-C ends everything
// at once. It gives the exit code.
func Run(o Options, out io.Writer) (code int, err error) {
	interrupts := make(chan os.Signal, 2)
	signal.Notify(interrupts, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer signal.Stop(interrupts)
	d := &demo{Options: o, out: out}
	if err := d.prepare(); err != nil {
		return 1, errors.Join(err, os.RemoveAll(d.dir))
	}
	err = interruptible(interrupts, func(ctx context.Context) error {
		if err := d.form(ctx); ctx.Err() != nil {
			return nil //nolint:nilerr // it was told to end
		} else if err != nil {
			return err
		}
		d.explain()
		<-ctx.Done()
		return nil
	})
	// An end in good order takes some seconds; the next interrupt breaks it off.
	hurried := interruptible(interrupts, func(ctx context.Context) error {
		d.end(ctx)
		if ctx.Err() != nil {
			return errHurried
		}
		return nil
	})
	d.killAll()
	d.client.Close()
	switch removed := os.RemoveAll(d.dir); {
	case hurried != nil:
		return 130, removed
	case err != nil:
		return 1, errors.Join(err, removed)
	default:
		return 0, removed
	}
}

// interruptible runs f with a context that ends with the next interrupt.
func interruptible(interrupts <-chan os.Signal, f func(context.Context) error) error {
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

// prepare lays out the directory.
func (d *demo) prepare() error {
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find the own program: %w", err)
	}
	d.bin = filepath.Dir(program)
	wrapper, err := findWrapper(d.bin)
	if err != nil {
		return err
	}
	if d.dir, err = os.MkdirTemp("", "saltpeter-demo."); err != nil {
		return fmt.Errorf("make the demo's directory: %w", err)
	}
	var addrs []client.Addr
	for i := 1; i <= nodes; i++ {
		a, err := client.ParseAddrs("unix://" + d.path("n%d.sock", i))
		if err != nil {
			return err
		}
		addrs = append(addrs, a...)
	}
	if d.client, err = client.New(client.Config{Addrs: addrs, UserAgent: "saltpeter-demo"}); err != nil {
		return err
	}
	paths := fmt.Sprintf("saltpeter_config:\n  default_wrapper_path: %s\n  default_wrapper_logdir: %s\n", wrapper, d.path("wrapper-log"))
	return errors.Join(
		os.Mkdir(d.path("config"), 0o755),
		os.WriteFile(d.path("config/demo.yaml"), jobs, 0o644),
		os.WriteFile(d.path("config/paths.yaml"), []byte(paths), 0o644),
		os.WriteFile(d.path("none.yaml"), []byte("{}\n"), 0o644), // what this host's own node is told is not for these
		os.WriteFile(d.path("key"), []byte(keys.Generate().Hex()+"\n"), 0o600),
		os.WriteFile(d.path("start"), []byte(d.startScript(program)), 0o755),
	)
}

func (d *demo) path(format string, args ...any) string {
	return filepath.Join(d.dir, fmt.Sprintf(format, args...))
}

// findWrapper looks for sp_wrapper beside this program, then where it is installed.
func findWrapper(bin string) (string, error) {
	first, second := saltpeter.WrapperPlaces(saltpeter.WrapperPath)
	for _, path := range []string{filepath.Join(bin, "sp_wrapper"), first, second} {
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("sp_wrapper is not in %s: the demo needs it to run commands; install the package saltpeter-wrapper, or put the program there", bin)
}

// startScript starts node $1; people use it too, after they have killed one. In a session of its own a node does not get the terminal's
// Ctrl-C, so that its runs are ended first.
func (d *demo) startScript(program string) string {
	var join []string
	for i := 1; i <= nodes; i++ {
		join = append(join, fmt.Sprintf("%s.%d:%d", d.Net, i, d.Node))
	}
	return fmt.Sprintf(`#!/bin/sh
exec $(command -v setsid) '%s' -c '%[2]s/config' --key-file '%[2]s/key' --join %[3]s --name "n$1" --bind "%[4]s.$1" --node-file '%[2]s/none.yaml' \
  --data-dir "%[2]s/n$1" --socket "%[2]s/n$1.sock" -l "%[2]s/log$1" --local-state '%[2]s/machines' \
  -p %[5]d -w %[6]d --node-port %[7]d --gossip-port %[8]d 2>> "%[2]s/n$1.log"
`, program, d.dir, strings.Join(join, ","), d.Net, d.API, d.Wrapper, d.Node, d.Goss)
}

// form starts the nodes and makes them a cluster.
func (d *demo) form(ctx context.Context) error {
	for i := 1; i <= nodes; i++ {
		cmd := exec.Command(d.path("start"), fmt.Sprint(i))
		if err := cmd.Start(); err != nil {
			return fmt.Errorf("start n%d: %w", i, err)
		}
		d.processes[i], d.ended[i] = cmd, make(chan struct{})
		go func() {
			defer close(d.ended[i])
			_ = cmd.Wait() // people may kill it
		}()
	}
	if err := d.until(ctx, "the nodes do not open their sockets", func() bool {
		for i := 1; i <= nodes; i++ {
			if _, err := os.Stat(d.path("n%d.sock", i)); err != nil {
				return false
			}
		}
		return true
	}); err != nil {
		return err
	}
	if _, err := d.client.First().InitCluster(ctx); err != nil {
		return fmt.Errorf("begin the cluster: %w", err)
	}
	d.formed = true
	if err := d.until(ctx, "the cluster is not healthy", func() bool { return d.ready(ctx) }); err != nil {
		return err
	}
	_, err := d.client.MaintenanceOn(ctx, "job", "backup", client.Span{Reason: "a disk is exchanged"})
	return err
}

// until waits for a condition while all nodes live. An interrupt ends it without an error.
func (d *demo) until(ctx context.Context, otherwise string, ok func() bool) error {
	for deadline := time.Now().Add(time.Minute); !ok(); {
		for i := 1; i <= nodes; i++ {
			select {
			case <-d.ended[i]:
				return fmt.Errorf("n%d did not start; its log:\n%s", i, tail(d.path("n%d.log", i)))
			default:
			}
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s; the log of n1:\n%s", otherwise, tail(d.path("n1.log")))
		}
		if !sleep.For(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

// ready says whether there are three voters, and the jobs are active on each node.
func (d *demo) ready(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if got, err := d.client.Cluster(ctx); err != nil || !got.Value.Healthy || got.Value.Voters != nodes {
		return false
	}
	for i := 1; i <= nodes; i++ {
		addrs, _ := client.ParseAddrs("unix://" + d.path("n%d.sock", i)) // as before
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

// tail gives the last lines of a file.
func tail(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(lines[max(0, len(lines)-5):], "\n")
}
