// Command mutate measures how well the tests of some packages detect bugs. It draws a seeded random sample of small
// code changes (see mutants.go), and runs the package's own tests on one change at a time. It prints how many changes
// the tests caught, and lists the others.
//
// The source files are never modified. Changes are applied with go's -overlay flag, which also affects binaries that
// the tests build. The function run owns the two worker goroutines.
package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// targetPackages are the packages to mutate, unless arguments name others. The defaults are those in which a bug could
// lose runs or go unnoticed by users.
var targetPackages = []string{
	"fsm", "scheduler", "wrapper", "cluster", "app/member", "app/alerts", "sinks/notify", "api/server",
}

func main() {
	seed := flag.Uint64("seed", 1, "seed of the sample")
	sampleSize := flag.Int("n", 100, "number of places")
	flag.Parse()
	if *sampleSize < 1 {
		fmt.Fprintln(os.Stderr, "error: -n must be at least 1")
		os.Exit(2)
	}
	if flag.NArg() > 0 {
		targetPackages = flag.Args()
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, *seed, *sampleSize)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, seed uint64, sampleSize int) error {
	dir, err := os.MkdirTemp("", "saltpeter-mutate-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	var all []mutant
	suites := map[string]*suite{}
	for _, pkg := range targetPackages {
		pkg = filepath.Clean(pkg)
		s, err := measureBaseline(ctx, dir, pkg)
		if err != nil {
			return err
		}
		found, err := findMutants(pkg)
		if err != nil {
			return err
		}
		suites[pkg] = s
		all = append(all, found...)
	}
	rng := rand.New(rand.NewPCG(seed, 0))
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	sampled := all[:min(sampleSize, len(all))]
	slices.SortStableFunc(sampled, func(x, y mutant) int { return cmp.Compare(x.pkg, y.pkg) })
	fmt.Printf("%d of %d places, seed %d\n", len(sampled), len(all), seed)
	queue := make(chan mutant)
	var workers sync.WaitGroup
	for i := range 2 {
		workers.Go(func() {
			for m := range queue {
				suites[m.pkg].testMutant(ctx, filepath.Join(dir, strconv.Itoa(i)), m)
			}
		})
	}
	for _, m := range sampled {
		if ctx.Err() == nil {
			queue <- m
		}
	}
	close(queue)
	workers.Wait()
	for _, pkg := range targetPackages {
		if s := suites[filepath.Clean(pkg)]; s.caught+s.survived+s.uncovered > 0 {
			fmt.Printf("%s: %d noticed, %d not, %d where no test of the package comes by\n",
				pkg, s.caught, s.survived, s.uncovered)
		}
	}
	return ctx.Err()
}

// suite holds the baseline and the mutation results of one package's tests.
type suite struct {
	pkg      string
	duration time.Duration
	covered  map[string][][2]int // line ranges that the tests cover, by file name

	mu                          sync.Mutex // guards the fields below
	caught, survived, uncovered int
}

// measureBaseline runs the package's tests on the unmodified code, and records their duration and coverage.
func measureBaseline(ctx context.Context, dir, pkg string) (*suite, error) {
	s := &suite{pkg: pkg, covered: map[string][][2]int{}}
	profile := filepath.Join(dir, "cover")
	start := time.Now()
	cmd := exec.CommandContext(ctx, "go", "test", "-count=1", "-coverprofile", profile, "./"+pkg)
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("test %s as it is: %w\n%s", pkg, err, out)
	}
	s.duration = time.Since(start)
	text, err := os.ReadFile(profile)
	for line := range strings.Lines(string(text)) { // for example: module/pkg/file.go:12.3,15.20 2 1
		name, rest, _ := strings.Cut(filepath.Base(line), ":")
		var from, to, column, statements, hits int
		n, _ := fmt.Sscanf(rest, "%d.%d,%d.%d %d %d", &from, &column, &to, &column, &statements, &hits)
		if n == 6 && hits > 0 {
			s.covered[name] = append(s.covered[name], [2]int{from, to})
		}
	}
	return s, err
}

// testMutant runs the package's tests with m applied, and records the result. It does not run them if no test covers
// m's line.
func (s *suite) testMutant(ctx context.Context, dir string, m mutant) {
	containsMutant := func(span [2]int) bool { return span[0] <= m.line && m.line <= span[1] }
	if !slices.ContainsFunc(s.covered[filepath.Base(m.file)], containsMutant) {
		s.recordResult(&s.uncovered, "not run: ", m)
		return
	}
	failed, err := s.testsFail(ctx, dir, m)
	if ctx.Err() != nil {
		return
	}
	switch {
	case err != nil:
		fmt.Fprintln(os.Stderr, "error:", err)
	case failed:
		s.recordResult(&s.caught, "", m)
	default:
		s.recordResult(&s.survived, "not noticed: ", m)
	}
}

func (s *suite) recordResult(counter *int, prefix string, m mutant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*counter++
	if prefix != "" {
		fmt.Printf("%s%s:%d: %s\n", prefix, m.file, m.line, m.description)
	}
}

// testsFail reports whether the package's tests fail or time out with m applied.
func (s *suite) testsFail(ctx context.Context, dir string, m mutant) (bool, error) {
	mutatedFile := filepath.Join(dir, "broken.go")
	overlay := filepath.Join(dir, "overlay.json")
	path, err := filepath.Abs(m.file)
	if err != nil {
		return false, err
	}
	overlayJSON, err := json.Marshal(map[string]any{"Replace": map[string]string{path: mutatedFile}})
	err = errors.Join(
		err,
		os.MkdirAll(dir, 0o700),
		os.WriteFile(mutatedFile, m.source, 0o600),
		os.WriteFile(overlay, overlayJSON, 0o600),
	)
	if err != nil {
		return false, err
	}
	cmd := exec.CommandContext(ctx, "go", "test", "-vet=off", "-failfast", "-timeout",
		(3*s.duration + 20*time.Second).String(), "./"+m.pkg)
	cmd.Env = append(os.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+overlay)
	out, err := cmd.CombinedOutput()
	if bytes.Contains(out, []byte("[build failed]")) {
		return false, fmt.Errorf("%s:%d: %s: %s", m.file, m.line, m.description, out)
	}
	return err != nil, nil
}
