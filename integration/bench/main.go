// Command bench measures Saltpeter nodes against their performance budgets. Where possible, it also measures a baseline
// on the same host in the same run.
//
//	bench [flags] NAME...     run the named measurements; -h lists them, and "all" runs them all
//
// Each measurement starts the processes that it needs in a temporary directory, uses only loopback addresses, and
// cleans up after itself. The exit code is 1 if a measurement could not be completed or, with -strict, if a budget was
// exceeded. See docs/performance.md for the results and their purpose.
//
// A measurement is a function that receives a bench, starts a benchNode or a benchCluster, and adds rows to the result
// table. Measurements run one at a time, and each owns the goroutines that it starts. Package rig provides the child
// processes.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/bench/rig"
)

// bench holds the options and state that all measurements share.
type bench struct {
	program     string // this executable
	oldProgram  string // bench of an older commit, to compare with; may be empty
	nodeProgram string // the one of these two that runs the current measurement's nodes and wrappers
	dir         string // temporary directory of the current measurement
	wrapperPath string // path of sp_wrapper
	profileDir  string // directory for node profiles; empty disables profiling
	longRun     bool
	count       int // number of trials, jobs, seconds or minutes; 0 selects the measurement's default
	// searchAddr is the address of a real search server for the "documents" measurement. If it is empty, a fake server
	// counts the documents.
	searchAddr string
	table      *table
	procs      []*rig.Proc // child processes of the current measurement
	clusters   int         // clusters that the current measurement has started
	cgroups    []string    // directories that limitCPU has created

	loads           string // those of "overload" to run, separated by commas; empty for all
	faults, bursts  string // likewise
	faultDelay      time.Duration
	usesOldWrappers bool
}

// measurement is a benchmark that can be selected by name on the command line.
type measurement struct {
	name, description string
	timeout           time.Duration
	run               func(ctx context.Context, b *bench) error
}

func allMeasurements() []measurement {
	return []measurement{
		{"ticks", "1,000 and 10,000 jobs due in one second", 6 * time.Minute, measureTicks},
		{clusterIdleName,
			"three nodes with 1,000 idle jobs; also measures disk writes if -dir is on a loop device",
			4 * time.Minute, measureClusterIdle},
		{"cluster-steady", "three nodes at 40 starts a second", 4 * time.Minute, measureSteadyLoad},
		{"cluster-history", "the same with 35 million results, beside empty nodes; restart of a killed node",
			10 * time.Minute, measureSteadyLoadWithHistory},
		{"pick", "2,000 jobs due at once, each picking one of 8,000 machines", 6 * time.Minute, measurePick},
		{"history", "a month of history: 35 million results, a million runs", 20 * time.Minute, measureHistory},
		{"search", "search 2 GiB of output for a word", 15 * time.Minute, measureSearch},
		{"outlog", "restart with 2 GiB of output", 15 * time.Minute, measureRestartWithOutput},
		{"wrapper", "start, memory and size of sp_wrapper", 3 * time.Minute, measureWrapper},
		{"run-cost", "CPU of a run on its machine", 5 * time.Minute, measureRunCost},
		{"flood", "a job that writes 10 GB", 5 * time.Minute, measureFlood},
		{"waiting", "one run per second on 4,000 machines with standby wrappers", 5 * time.Minute, measureStandby},
		{"documents", "claims with and without writing every run to a search server", 5 * time.Minute,
			measureSearchServerExport},
		{"failures", "5,000 failing runs in a minute, with and without notifications", 12 * time.Minute,
			measureFailures},
		{"cluster-runs", "runs per second through three nodes", 20 * time.Minute, measureClusterRuns},
		{"overload", "three nodes with a tenth of a core each, and too much work; needs root", 4 * time.Hour,
			measureOverload},
		{"cluster-push", "claims while 200 wrappers send output at full speed", 6 * time.Minute,
			measureClusterOutputFlood},
		{"cluster-pages", "list 5,000 jobs, 50 per page, on a follower: stale and strong reads", 5 * time.Minute,
			measureClusterPages},
		{"cluster-join", "a new node joins and copies 2 GiB of output, at 200 runs per second", 15 * time.Minute,
			measureClusterJoin},
		{"rehearsal", "10,000 machines and a month of history, with a kill, a replaced node and a backup", time.Hour,
			measureRehearsal},
		{"failover", "time without a leader after a stop; time to the first start after a kill", 3 * time.Hour,
			measureFailover},
	}
}

func main() { os.Exit(run(os.Args[1:])) } //nolint:forbidigo // this is a main

func run(args []string) int {
	if len(args) == 2 && args[0] == "role" {
		// Ctrl-C in the terminal is meant for the parent process. This process exits when the parent closes its
		// standard input.
		signal.Ignore(os.Interrupt)
		if err := rig.RunRole(args[1], os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, "error:", err)
			return 1
		}
		return 0
	}
	b := &bench{table: newTable(os.Stdout)}
	fs := flag.NewFlagSet("bench", flag.ContinueOnError)
	strict := fs.Bool("strict", false, "exit with 1 if a budget is exceeded")
	baseDir := fs.String("dir", "", "data directory; use a production-like disk (default: the temporary directory)")
	fs.StringVar(&b.wrapperPath, "wrapper", "bin/sp_wrapper", "the wrapper's binary")
	fs.StringVar(&b.profileDir, "profile", "", "write CPU profiles of the nodes into this directory")
	fs.StringVar(&b.oldProgram, "old", "", "also measure the nodes of this other build of bench")
	fs.BoolVar(&b.usesOldWrappers, "old-wrappers", false, "with -old: measure this commit's nodes with those wrappers")
	fs.StringVar(&b.loads, "loads", "",
		"for \"overload\": none, or of 0.5x,1x,2x,5x,burst,output,handover,salt,dead,slow-master")
	fs.StringVar(&b.faults, "faults", "",
		"for \"overload\": of none,kill,freeze,transfer,kill-follower,freeze-follower,rolling,all; "+
			"ratios need none first")
	fs.StringVar(&b.bursts, "bursts", "",
		"the jobs that meet those faults: of glob,grain,glob-salt,grain-salt,long; -salt has no waiting wrappers")
	fs.DurationVar(&b.faultDelay, "at", 2*time.Second, "how long after the burst is due the fault comes")
	fs.BoolVar(&b.longRun, "long", false, "run \"cluster-runs\" for ten minutes")
	fs.IntVar(&b.count, "n", 0,
		"number of trials for \"failover\" (20 of each kind), "+
			"jobs due per second for \"cluster-runs\" (1,000), pairs for \"failures\" (5), "+
			"seconds for \"waiting\" (60), machines for -faults (500), or minutes for \"rehearsal\" (20)")
	fs.StringVar(&b.searchAddr, "search", "",
		"address of a search server for \"documents\" (make search-up), with 200 runs a second")
	fs.Usage = func() { printUsage(fs) }
	err := fs.Parse(args)
	if errors.Is(err, flag.ErrHelp) {
		return 0
	}
	if err != nil {
		return 2
	}
	selected, err := selectMeasurements(fs.Args())
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		return 2
	}
	if b.program, err = os.Executable(); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		return 1
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	failed := false
	for _, m := range selected {
		if err := b.runMeasurement(ctx, *baseDir, m); err != nil {
			fmt.Fprintf(os.Stderr, "error: %s: %v\n", m.name, err)
			failed = true
		}
	}
	if failed || (*strict && b.table.overBudget > 0) {
		return 1
	}
	return 0
}

// printUsage lists the measurements and the flags.
func printUsage(fs *flag.FlagSet) {
	fmt.Fprint(fs.Output(), "Usage: bench [FLAGS] all|NAME...\n\nMeasurements:\n")
	for _, m := range allMeasurements() {
		fmt.Fprintf(fs.Output(), "  %-14s %s\n", m.name, m.description)
	}
	fmt.Fprint(fs.Output(), "\nFlags:\n")
	fs.PrintDefaults()
}

func selectMeasurements(names []string) ([]measurement, error) {
	all := allMeasurements()
	if slices.Equal(names, []string{"all"}) {
		return all, nil
	}
	var selected []measurement
	for _, name := range names {
		i := slices.IndexFunc(all, func(m measurement) bool { return m.name == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown measurement %q; -h lists them", name)
		}
		selected = append(selected, all[i])
	}
	if len(selected) == 0 {
		return nil, errors.New("name a measurement, or all; -h lists them")
	}
	return selected, nil
}

// runMeasurement runs m and prints the results. With -old, it first runs m on the older commit's nodes, unless m
// starts those nodes itself.
func (b *bench) runMeasurement(ctx context.Context, baseDir string, m measurement) error {
	fmt.Fprintf(os.Stderr, "%s: %s …\n", m.name, m.description)
	start := time.Now()
	if b.oldProgram != "" && !b.usesOldWrappers && m.name != clusterIdleName {
		if err := b.measureNodesOf(ctx, b.oldProgram, baseDir, m); err != nil {
			fmt.Fprintf(os.Stderr, "%s: the old nodes could not be measured: %v\n", m.name, err)
		}
		b.table.keepAsOld()
	}
	err := b.measureNodesOf(ctx, b.program, baseDir, m)
	b.table.print(m.name+": "+m.description, time.Since(start))
	return err
}

// measureNodesOf runs m with the nodes of program, in a new temporary directory under baseDir, and cleans up.
func (b *bench) measureNodesOf(ctx context.Context, program, baseDir string, m measurement) (err error) {
	b.nodeProgram = program
	b.clusters = 0
	if b.dir, err = os.MkdirTemp(baseDir, "sp-bench-"+m.name+"."); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(b.dir)) }()
	ctx, cancel := context.WithTimeout(ctx, m.timeout)
	defer cancel()
	return errors.Join(m.run(ctx, b), b.killProcesses())
}

// killProcesses kills the processes that a measurement left behind, including wrappers that its nodes started.
func (b *bench) killProcesses() error {
	var errs []error
	for _, proc := range b.procs {
		errs = append(errs, proc.Kill())
	}
	b.procs = nil
	for _, dir := range b.cgroups {
		errs = append(errs, os.Remove(dir))
	}
	b.cgroups = nil
	for _, pid := range findProcesses(b.dir) {
		_ = syscall.Kill(pid, syscall.SIGKILL) // the process may have exited already
	}
	return errors.Join(errs...)
}
