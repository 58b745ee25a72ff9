// Command mutate asks whether the tests of packages notice when the code is wrong. It breaks a seeded sample of places (see places.go), one at
// a time, and runs the package's own tests on each. It prints how many were noticed, and lists those that were not. The tree stays as it is:
// what is broken is laid over it, for programs that the tests build, too.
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

// packages are those whose faults cost runs, or go unnoticed by people.
var packages = []string{"fsm", "scheduler", "wrapper", "cluster", "app/member", "app/alerts", "sinks/notify", "api/server"}

func main() {
	seed := flag.Uint64("seed", 1, "seed of the sample")
	sample := flag.Int("n", 100, "number of places")
	flag.Parse()
	if *sample < 1 {
		fmt.Fprintln(os.Stderr, "error: -n must be at least 1")
		os.Exit(2)
	}
	if flag.NArg() > 0 {
		packages = flag.Args()
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, *seed, *sample)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, seed uint64, sample int) error {
	dir, err := os.MkdirTemp("", "saltpeter-mutate-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	var all []place
	suites := map[string]*suite{}
	for _, pkg := range packages {
		pkg = filepath.Clean(pkg)
		s, err := measure(ctx, dir, pkg)
		if err != nil {
			return err
		}
		found, err := find(pkg)
		if err != nil {
			return err
		}
		suites[pkg] = s
		all = append(all, found...)
	}
	r := rand.New(rand.NewPCG(seed, 0))
	r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	drawn := all[:min(sample, len(all))]
	slices.SortStableFunc(drawn, func(a, b place) int { return cmp.Compare(a.pkg, b.pkg) })
	fmt.Printf("%d of %d places, seed %d\n", len(drawn), len(all), seed)
	next := make(chan place)
	var workers sync.WaitGroup
	for i := range 2 {
		workers.Go(func() {
			for p := range next {
				suites[p.pkg].try(ctx, filepath.Join(dir, strconv.Itoa(i)), p)
			}
		})
	}
	for _, p := range drawn {
		if ctx.Err() == nil {
			next <- p
		}
	}
	close(next)
	workers.Wait()
	for _, pkg := range packages {
		if s := suites[filepath.Clean(pkg)]; s.noticed+s.lived+s.unrun > 0 {
			fmt.Printf("%s: %d noticed, %d not, %d where no test of the package comes by\n", pkg, s.noticed, s.lived, s.unrun)
		}
	}
	return ctx.Err()
}

// suite is the tests of a package.
type suite struct {
	pkg     string
	took    time.Duration
	covered map[string][][2]int // file → from which line to which the tests come by

	mu                    sync.Mutex // guards what follows
	noticed, lived, unrun int
}

// measure runs the tests as the code is.
func measure(ctx context.Context, dir, pkg string) (*suite, error) {
	s := &suite{pkg: pkg, covered: map[string][][2]int{}}
	profile := filepath.Join(dir, "cover")
	began := time.Now()
	if out, err := exec.CommandContext(ctx, "go", "test", "-count=1", "-coverprofile", profile, "./"+pkg).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("test %s as it is: %w\n%s", pkg, err, out)
	}
	s.took = time.Since(began)
	text, err := os.ReadFile(profile)
	for line := range strings.Lines(string(text)) { // module/pkg/file.go:12.3,15.20 2 1
		name, rest, _ := strings.Cut(filepath.Base(line), ":")
		var from, to, column, statements, times int
		if n, _ := fmt.Sscanf(rest, "%d.%d,%d.%d %d %d", &from, &column, &to, &column, &statements, &times); n == 6 && times > 0 {
			s.covered[name] = append(s.covered[name], [2]int{from, to})
		}
	}
	return s, err
}

// try breaks a place and runs the tests.
func (s *suite) try(ctx context.Context, dir string, p place) {
	if !slices.ContainsFunc(s.covered[filepath.Base(p.file)], func(b [2]int) bool { return b[0] <= p.line && p.line <= b[1] }) {
		s.count(&s.unrun, "not run: ", p)
		return
	}
	red, err := s.red(ctx, dir, p)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		fmt.Fprintln(os.Stderr, "error:", err)
	case red:
		s.count(&s.noticed, "", p)
	default:
		s.count(&s.lived, "not noticed: ", p)
	}
}

func (s *suite) count(n *int, say string, p place) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*n++
	if say != "" {
		fmt.Printf("%s%s:%d: %s\n", say, p.file, p.line, p.what)
	}
}

// red reports whether the tests fail, or don't end, where a place is broken.
func (s *suite) red(ctx context.Context, dir string, p place) (bool, error) {
	broken, overlay := filepath.Join(dir, "broken.go"), filepath.Join(dir, "overlay.json")
	path, err := filepath.Abs(p.file)
	if err != nil {
		return false, err
	}
	list, err := json.Marshal(map[string]any{"Replace": map[string]string{path: broken}})
	if err := errors.Join(err, os.MkdirAll(dir, 0o700), os.WriteFile(broken, p.broken, 0o600), os.WriteFile(overlay, list, 0o600)); err != nil {
		return false, err
	}
	cmd := exec.CommandContext(ctx, "go", "test", "-vet=off", "-failfast", "-timeout", (3*s.took + 20*time.Second).String(), "./"+p.pkg)
	cmd.Env = append(os.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+overlay)
	out, err := cmd.CombinedOutput()
	if bytes.Contains(out, []byte("[build failed]")) {
		return false, fmt.Errorf("%s:%d: %s: %s", p.file, p.line, p.what, out)
	}
	return err != nil, nil
}
