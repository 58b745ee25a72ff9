// Command bench measures a node against its budgets, each beside the limit of this machine in the same run.
//
//	bench [flags] PROGRAM...     one or more of those that `bench` alone lists; "all" runs them all
//
// Every program starts what it needs in a temporary directory, on loopback, ends by itself and leaves nothing behind. The
// exit code is 1 if a program could not measure, and with -strict also if a budget was exceeded. docs/performance.md says
// what was measured and why.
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

	"github.com/syscollective/saltpeter/bench/rig"
)

// bench is what programs get.
type bench struct {
	dir     string // temporary, emptied between programs
	wrapper string // path of sp_wrapper
	profile string // directory for profiles of the nodes, empty = none
	long    bool
	count   int    // of trials, pairs or jobs, 0 = the program's own
	search  string // address of a real search server for "documents", empty = one that only counts
	trials  string // file that keeps the trials of "failover"
	table   *table
	procs   []*rig.Proc // of the present program
}

// program is one measurement.
type program struct {
	name, what string
	limit      time.Duration // after which it is given up
	run        func(ctx context.Context, b *bench) error
}

func programs() []program {
	return []program{
		{"ticks", "1,000 and 10,000 jobs due in one second", 6 * time.Minute, ticks},
		{"idle", "10,000 jobs of which none is due", 3 * time.Minute, idle},
		{"cluster-idle", "three nodes with 1,000 jobs of which none is due; with -dir on a loop device also what they write", 4 * time.Minute, idleCluster},
		{"sessions", "10,000 TLS sessions that won a claim and sent 64 KiB each", 12 * time.Minute, sessions},
		{"record", "1,000,000 targets in the record", 15 * time.Minute, records},
		{"history", "a month of history: 35 million results, a million runs", 20 * time.Minute, histories},
		{"search", "a word in 2 GiB of output", 15 * time.Minute, search},
		{"outlog", "restart with 2 GiB of output", 15 * time.Minute, outputs},
		{"wrapper", "start, memory and size of sp_wrapper", 3 * time.Minute, wrappers},
		{"run-cost", "CPU of a run on its machine", 5 * time.Minute, runCost},
		{"cron", "the next tick of a schedule", 3 * time.Minute, cron},
		{"flood", "a job that writes 10 GB", 5 * time.Minute, flood},
		{"push", "claims while 200 wrappers push output as fast as they may", 5 * time.Minute, push},
		{"runs", "runs per second through one node", 15 * time.Minute, runs},
		{"waiting", "a job each second on 4,000 machines where wrappers wait", 5 * time.Minute, waiting},
		{"documents", "claims while every run is written to a search server, and without", 5 * time.Minute, documents},
		{"failures", "5,000 failing runs in a minute, with people who are told and without", 12 * time.Minute, failures},
		{"cluster-runs", "runs per second through three nodes", 20 * time.Minute, clusterRuns},
		{"cluster-push", "the same as push, on three nodes", 6 * time.Minute, clusterPush},
		{"cluster-words", "acked words per second through three nodes beside a bare prototype of three", 8 * time.Minute, clusterWords},
		{"cluster-pages", "pages of 50 jobs of 5,000 on a follower, stale and strong", 5 * time.Minute, clusterPages},
		{"cluster-join", "a fresh node joins with 2 GiB of output while 200 runs a second go on", 15 * time.Minute, clusterJoin},
		{"failover", "no leader after a stop, first start after a kill", 3 * time.Hour, failover},
		{"reads", "write on one node, read on another, under leaders' deaths", time.Hour, reads},
		{"words", "acked words per second beside a bare prototype", 8 * time.Minute, words},
	}
}

func main() { os.Exit(run(os.Args[1:])) } //nolint:forbidigo // this is a main

func run(args []string) int {
	if len(args) == 2 && args[0] == "role" {
		// The terminal's Ctrl-C is for who started us: our input ends then.
		signal.Ignore(os.Interrupt)
		if err := rig.Play(args[1], os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, "error:", err)
			return 1
		}
		return 0
	}
	b := &bench{table: newTable(os.Stdout)}
	fs := flag.NewFlagSet("bench", flag.ContinueOnError)
	strict := fs.Bool("strict", false, "exit with 1 if a budget is exceeded")
	base := fs.String("dir", "", "where data goes: a disk as in production (default: the temporary directory)")
	fs.StringVar(&b.wrapper, "wrapper", "bin/sp_wrapper", "the wrapper's binary")
	fs.StringVar(&b.profile, "profile", "", "write CPU profiles of the nodes into this directory")
	fs.BoolVar(&b.long, "long", false, "run \"runs\" and \"cluster-runs\" for ten minutes")
	fs.IntVar(&b.count, "n", 0, "trials of \"failover\" (20 of each kind), pairs of \"reads\" (100,000), jobs of \"cluster-runs\" that are due in each second (1,000), pairs of \"failures\" (5)")
	fs.StringVar(&b.search, "search", "", "address of a search server for \"documents\" (make search-up), with 200 runs a second")
	fs.StringVar(&b.trials, "trials", "bin/failover.trials", "file to which \"failover\" adds each trial; what is in it counts")
	fs.Usage = func() { printUsage(fs) }
	err := fs.Parse(args)
	if errors.Is(err, flag.ErrHelp) {
		return 0
	}
	if err != nil {
		return 2
	}
	chosen, err := choose(fs.Args())
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	failed := false
	for _, p := range chosen {
		if err := b.measure(ctx, *base, p); err != nil {
			fmt.Fprintf(os.Stderr, "error: %s: %v\n", p.name, err)
			failed = true
		}
	}
	if failed || *strict && b.table.over > 0 {
		return 1
	}
	return 0
}

// printUsage lists the measurements and the flags.
func printUsage(fs *flag.FlagSet) {
	fmt.Fprint(fs.Output(), "Usage: bench [FLAGS] all|NAME...\n\nMeasurements:\n")
	for _, p := range programs() {
		fmt.Fprintf(fs.Output(), "  %-14s %s\n", p.name, p.what)
	}
	fmt.Fprint(fs.Output(), "\nFlags:\n")
	fs.PrintDefaults()
}

func choose(names []string) ([]program, error) {
	all := programs()
	if slices.Equal(names, []string{"all"}) {
		return all, nil
	}
	var out []program
	for _, name := range names {
		i := slices.IndexFunc(all, func(p program) bool { return p.name == name })
		if i < 0 {
			return nil, fmt.Errorf("no measurement is called %q; -h lists them", name)
		}
		out = append(out, all[i])
	}
	if len(out) == 0 {
		return nil, errors.New("name a measurement, or all; -h lists them")
	}
	return out, nil
}

// measure runs one program in a directory of its own.
func (b *bench) measure(ctx context.Context, base string, p program) (err error) {
	if b.dir, err = os.MkdirTemp(base, "sp-bench-"+p.name+"."); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(b.dir)) }()
	ctx, cancel := context.WithTimeout(ctx, p.limit)
	defer cancel()
	fmt.Fprintf(os.Stderr, "%s: %s …\n", p.name, p.what)
	began := time.Now()
	err = errors.Join(p.run(ctx, b), b.endAll())
	b.table.print(p.name+": "+p.what, time.Since(began))
	return err
}

// endAll ends what a program has left: its processes, and wrappers that its nodes started.
func (b *bench) endAll() error {
	var errs []error
	for _, p := range b.procs {
		errs = append(errs, p.Kill())
	}
	b.procs = nil
	for _, pid := range processesOf(b.dir) {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
	}
	return errors.Join(errs...)
}
