package crash

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"golang.org/x/sync/errgroup"
)

// Sweep is a list of cases, with the options for running them.
type Sweep struct {
	Dir         string // holds one directory for each chain
	Cases       []Case
	Seed        uint64
	ChainLength int // maximum number of cases in a chain
	Parallel    int // number of chains that run at the same time
	Log         io.Writer
	Bin         rig.Binaries // built by Run if empty
	Slowdown    int          // multiplies each job's interval; 0 means 1
	Timeouts    string       // lines of saltpeter_config that replace timingConfig, if not empty
	// Prepare, if set, is called for each cluster before it starts. It can replace the simulated machines with real
	// ones, for example.
	Prepare func(*rig.Cluster) error
}

// AllCases returns a "kill" and a "stop" test case for every crash point.
//
// Points in a node are tested with each of the given cluster sizes, alternately with and without standby wrappers.
// Points in the wrapper don't depend on the cluster size. They are tested only with the first size, but both with and
// without standby wrappers.
func AllCases(sizes []int) []Case {
	var cases []Case
	for i, size := range sizes {
		points := nodePoints()
		if i == 0 {
			points = append(points, wrapperPoints()...)
		}
		for _, p := range points {
			if p.trigger.needsSeveralNodes() && size == 1 {
				continue
			}
			withStandby, withoutStandby := p.reachableModes()
			for k, action := range []string{"kill", "stop"} {
				if p.isInWrapper() {
					cases = append(cases, Case{p.name, action, size, false}, Case{p.name, action, size, true})
					continue
				}
				standby := withStandby
				if withStandby && withoutStandby {
					standby = (i+k)%2 == 0
				}
				cases = append(cases, Case{p.name, action, size, standby})
			}
		}
	}
	return cases
}

// ParseCase parses a case in the format of Case.String.
func ParseCase(text string) (Case, error) {
	rest, standby := strings.CutSuffix(text, ":waits")
	fields := strings.Split(rest, ":")
	var c Case
	isWellFormed := len(fields) == 3 &&
		slices.Contains([]string{"kill", "stop"}, fields[1]) &&
		slices.Contains([]string{"1", "3"}, fields[2])
	if !isWellFormed {
		return c, fmt.Errorf("case %q: want POINT:kill|stop:1|3[:waits]", text)
	}
	p, ok := findPoint(fields[0])
	if !ok {
		return c, fmt.Errorf("case %q: there is no such point", text)
	}
	withStandby, withoutStandby := p.reachableModes()
	isReachable := withoutStandby
	if standby {
		isReachable = withStandby
	}
	if !isReachable {
		return c, fmt.Errorf("case %q: the point is not passed so", text)
	}
	c = Case{fields[0], fields[1], int(fields[2][0] - '0'), standby}
	if c.trigger().needsSeveralNodes() && c.Nodes == 1 {
		return c, fmt.Errorf("case %q: it takes three nodes", text)
	}
	return c, nil
}

// Run runs all cases and returns their results, grouped by chain.
func (s *Sweep) Run(ctx context.Context) ([]Result, error) {
	if s.Bin == (rig.Binaries{}) {
		binDir := filepath.Join(s.Dir, "bin")
		err := os.MkdirAll(binDir, 0o755)
		if err == nil {
			s.Bin, err = rig.Build(binDir, "crashpoints")
		}
		if err != nil {
			return nil, err
		}
	}
	chains := s.splitIntoChains()
	results := make([][]Result, len(chains))
	var logMu sync.Mutex
	group := new(errgroup.Group)
	group.SetLimit(s.Parallel)
	for i, cases := range chains {
		group.Go(func() error {
			logf := func(format string, args ...any) {
				logMu.Lock()
				defer logMu.Unlock()
				fmt.Fprintf(s.Log, "%s chain %d/%d: %s\n",
					time.Now().Format("15:04:05"), i+1, len(chains), fmt.Sprintf(format, args...))
			}
			results[i] = s.runChain(ctx, filepath.Join(s.Dir, fmt.Sprintf("chain%d", i+1)), s.Seed+uint64(i),
				cases, logf)
			return nil
		})
	}
	err := group.Wait()
	return slices.Concat(results...), err
}

// splitIntoChains divides the cases into chains, which are lists of cases that run one after another on the same
// cluster. Adjacent cases go to different chains, so that similar faults are spread out.
//
// Cases share a chain only if they need the same kind of cluster, and some triggers can't be mixed with others (see
// needsOwnChain). A recovery case is alone in its chain, because a cluster can be recovered only once.
func (s *Sweep) splitIntoChains() [][]Case {
	type clusterKind struct {
		nodes   int
		trigger trigger
		standby int
	}
	byKind := make(map[clusterKind][]Case)
	for _, c := range s.Cases {
		kind := clusterKind{nodes: c.Nodes}
		if c.Standby {
			kind.standby = 1
		}
		if t := c.trigger(); t.needsOwnChain() {
			kind.trigger = t
		}
		byKind[kind] = append(byKind[kind], c)
	}
	var chains [][]Case
	for _, kind := range slices.SortedFunc(maps.Keys(byKind), func(a, b clusterKind) int {
		return cmp.Or(a.nodes-b.nodes, int(a.trigger-b.trigger), a.standby-b.standby)
	}) {
		cases, maxLength := byKind[kind], s.ChainLength
		if kind.trigger == byRecovery {
			maxLength = 1
		}
		chainCount := (len(cases) + maxLength - 1) / maxLength
		parts := make([][]Case, chainCount)
		for i, c := range cases {
			parts[i%chainCount] = append(parts[i%chainCount], c)
		}
		chains = append(chains, parts...)
	}
	return chains
}

// Report prints a table of the results, followed by the details of each failure. It returns the number of failed cases.
func Report(w io.Writer, results []Result, seed uint64) (failed int) {
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "POINT\tACTION\tNODES\tWAITING\tHITS\tVIOLATIONS")
	sorted := slices.SortedFunc(slices.Values(results), func(a, b Result) int {
		return cmp.Or(cmp.Compare(a.Nodes, b.Nodes), cmp.Compare(a.Point, b.Point), cmp.Compare(a.Action, b.Action))
	})
	hits, violations := 0, 0
	for _, result := range sorted {
		fmt.Fprintf(table, "%s\t%s\t%d\t%t\t%d\t%d\n", result.Point, result.Action, result.Nodes, result.Standby,
			result.Hits, len(result.Violations))
		hits += result.Hits
		violations += len(result.Violations)
	}
	_ = table.Flush() // only w can fail, which is the caller's concern
	for _, result := range sorted {
		if result.Hits > 0 && len(result.Violations) == 0 {
			continue
		}
		failed++
		fmt.Fprintf(w, "\n%s: %d hits; data in %s\n", result.Case, result.Hits, result.Dir)
		for _, violation := range result.Violations {
			fmt.Fprintln(w, "  "+violation)
		}
		fmt.Fprintf(w, "  again: go run ./integration/crash/crashpoints -seed %d -cases %s\n", seed, result.Case)
	}
	fmt.Fprintf(w, "\n%d cases, %d hits, %d violations, %d cases failed\n", len(results), hits, violations, failed)
	return failed
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
