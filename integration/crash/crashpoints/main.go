// Command crashpoints kills and stops nodes and wrappers at every crash point, and checks the results. See package
// crash.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/crash"
)

func main() { os.Exit(run()) }

func run() int {
	sweep := crash.Sweep{Log: os.Stderr}
	flags := flag.NewFlagSet("crashpoints", flag.ContinueOnError)
	flags.Uint64Var(&sweep.Seed, "seed", uint64(time.Now().Unix()), "seed of the workload and of what is chosen")
	flags.IntVar(&sweep.ChainLength, "length", 10, "cases in one cluster, one after the other")
	flags.IntVar(&sweep.Parallel, "side", 3, "clusters side by side")
	flags.StringVar(&sweep.Dir, "dir", "", "where data goes (default: a temporary directory)")
	cases := flags.String("cases", "", "POINT:kill|stop:1|3[:waits],… (default: all)")
	seconds := flags.Int("seconds", 0, "only a fixed selection of cases that takes about so long (0: all)")
	match := flags.String("match", "", "only cases whose text has this in it")
	if err := flags.Parse(os.Args[1:]); err != nil {
		return 2
	}
	var err error
	sweep.Cases, err = selectCases(*cases, *match)
	if err == nil && sweep.Dir == "" {
		sweep.Dir, err = os.MkdirTemp("", "sp-crash.")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if *seconds > 0 {
		sweep.Cases = crash.Sample(*seconds)
		sweep.Parallel = 2
		sweep.ChainLength = (len(sweep.Cases) + 1) / 2
	}
	start := time.Now()
	results, err := sweep.Run(ctx)
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		return 1
	}
	failed := crash.Report(os.Stdout, results, sweep.Seed)
	fmt.Printf("seed %d, %s\n", sweep.Seed, time.Since(start).Round(time.Second))
	if failed > 0 {
		return 1
	}
	if err := os.RemoveAll(sweep.Dir); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
	}
	return 0
}

// selectCases returns the cases whose text contains match. It chooses from the comma-separated list, or from all cases
// if list is empty.
func selectCases(list, match string) ([]crash.Case, error) {
	all := crash.AllCases([]int{1, 3})
	if list != "" {
		all = nil
		for text := range strings.SplitSeq(list, ",") {
			c, err := crash.ParseCase(text)
			if err != nil {
				return nil, err
			}
			all = append(all, c)
		}
	}
	var matching []crash.Case
	for _, c := range all {
		if strings.Contains(c.String(), match) {
			matching = append(matching, c)
		}
	}
	if len(matching) == 0 {
		return nil, fmt.Errorf("no case matches %q", match)
	}
	return matching, nil
}
