package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// options holds the command-line flags.
type options struct {
	seconds       int
	seed          uint64
	jobsPerSecond int
	dir           string
	isHostBusy    bool
	isInner       bool
}

// repeatCommand returns the make command that repeats this stress test.
func (o options) repeatCommand() string {
	return fmt.Sprintf("make torture SECONDS=%d SEED=%d JOBS=%d", o.seconds, o.seed, o.jobsPerSecond)
}

// timeLimit returns how long the nodes may take for something that they must do within limit on an idle host.
func (o options) timeLimit(limit time.Duration) time.Duration {
	if o.isHostBusy {
		return await.Limit
	}
	return limit
}

func main() { os.Exit(run()) }

func run() int {
	var opts options
	flags := flag.NewFlagSet("torture", flag.ContinueOnError)
	flags.IntVar(&opts.seconds, "seconds", 600,
		"how long nodes are hurt; every kind of fault comes once, whatever the time")
	flags.Uint64Var(&opts.seed, "seed", 0, "seed of the plan (0: one is drawn)")
	flags.IntVar(&opts.jobsPerSecond, "jobs", 0,
		"jobs that are due every second (0: sixty, or what this host can carry now)")
	flags.StringVar(&opts.dir, "dir", "",
		"where data goes (default: a temporary directory; short, since it holds unix sockets)")
	flags.BoolVar(&opts.isHostBusy, "busy-host", false, "check what the nodes do, but not how fast")
	flags.BoolVar(&opts.isInner, "inner", false, "for this program's own use")
	if err := flags.Parse(os.Args[1:]); err != nil {
		return 2
	}
	if opts.seed == 0 {
		opts.seed = uint64(time.Now().UnixNano()) % 1_000_000
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if opts.isInner {
		return exitCode(runInner(ctx, opts))
	}
	if err := checkRequirements(); err != nil {
		return exitCode(err)
	}
	return exitCode(runOuter(ctx, opts))
}

// estimateJobCapacity returns how many jobs can be due every second on this host, from 5 to 60. At that rate, wrappers
// and commands use less than half of the cores, which leaves the rest for the nodes. It times "sp_wrapper version", and
// assumes that a run costs twelve times as much.
//
// A fixed rate would not work. A host's speed can vary by a factor of two from day to day, and Saltpeter's guarantees
// don't hold if more jobs are due than can be started.
func estimateJobCapacity(wrapper string) (int, error) {
	durations := make([]time.Duration, 40)
	for i := range durations {
		start := time.Now()
		if err := exec.Command(wrapper, "version").Run(); err != nil {
			return 0, fmt.Errorf("run sp_wrapper: %w", err)
		}
		durations[i] = time.Since(start)
	}
	slices.Sort(durations)
	costPerRun := 12 * durations[len(durations)/2]
	return min(60, max(5, int(time.Duration(runtime.NumCPU())*450*time.Millisecond/costPerRun))), nil
}

var errViolations = errors.New("promises were broken")

// exitCode returns the exit code for err. It also prints err, unless the child process that runs the stress test has
// already done so.
func exitCode(err error) int {
	switch {
	case err == nil:
		return 0
	case !errors.Is(err, errInnerFailed):
		fmt.Fprintln(os.Stderr, "error:", err)
	}
	return 1
}

// runInner runs the stress test. It is called in the inner process, which has its own namespaces.
func runInner(ctx context.Context, opts options) error {
	bin, err := rig.Build(opts.dir+"/bin", "")
	if err != nil {
		return err
	}
	if opts.jobsPerSecond == 0 {
		if opts.jobsPerSecond, err = estimateJobCapacity(bin.Wrapper); err != nil {
			return err
		}
	}
	t, err := newStressTest(opts, bin)
	if err != nil {
		return err
	}
	if !raisePriority(filepath.Base(opts.dir)) {
		t.logf("no control group can be made here: a busy host may cost the nodes their leader")
	}
	t.logf("seed %d, %d jobs every second, data in %s", opts.seed, opts.jobsPerSecond, opts.dir)
	results, err := t.run(ctx)
	t.cleanup()
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	if err != nil {
		load, _ := os.ReadFile("/proc/loadavg")
		return fmt.Errorf("%w; load of the host %s; again: %s; data in %s",
			err, strings.TrimSpace(string(load)), opts.repeatCommand(), opts.dir)
	}
	if failures := printReport(os.Stdout, opts, results); failures > 0 {
		return fmt.Errorf("%w: %d times; again: %s; data in %s",
			errViolations, failures, opts.repeatCommand(), opts.dir)
	}
	return nil
}
