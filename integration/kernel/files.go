package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/integration/kernel/guest"
	"github.com/syscollective/saltpeter/internal/test/programs"
)

const guestPackage = "integration/kernel/guest"

// hostOnlyTests lists the tests that the guest doesn't run, each with the reason. "make test-system" runs them.
var hostOnlyTests = map[string]string{
	"TestEverySaltPythonRunsExecutor": "it needs versions of Python that Debian doesn't have",
}

// A suite is the tests of one package that the guest must pass.
type suite struct {
	dir   string // relative to the root of the checkout
	tests []string
}

// buildFiles fills dir with all that the guest finds in /rig, and returns the suites with tests that match the pattern.
// The Debian packages have the programs of commit, or of this checkout if commit is empty.
func buildFiles(ctx context.Context, dir, commit, pattern string) ([]suite, error) {
	suites, err := buildSuites(ctx, dir, pattern)
	if err != nil {
		return nil, err
	}
	// The wrapper's tests would otherwise build these programs, and the guest has no Go.
	for _, tags := range []string{"", "crashpoints"} {
		if _, err := programs.Install(programs.PrebuiltDir(dir+"/programs", tags), "cmd/sp_wrapper", tags); err != nil {
			return nil, err
		}
	}

	const script = `set -euo pipefail
		dir=$1 commit=$2 old_commit=$3 pattern=$4 skipped=$5 suites=("${@:6}")
		env -u SOURCES integration/production/packages "$dir/packages" "$commit" # it may name apt's sources
		mkdir "$dir.old"
		git archive "$old_commit" | tar -x -C "$dir.old"
		old_go=$(integration/find-go "$dir.old")
		"$old_go" build -C "$dir.old" -ldflags '-s -w' -o "$dir/old/" ./cmd/sp_wrapper
		find docs/*.md wrapper -name '*.md' -o -name testdata | xargs cp -r --parents -t "$dir"
		cp integration/kernel/boot "$dir"
		echo "$pattern" > "$dir/pattern"
		echo "^($skipped)$" > "$dir/skipped"
		printf '%s\n' "${suites[@]}" > "$dir/suites"`
	skipped := strings.Join(slices.Collect(maps.Keys(hostOnlyTests)), "|")
	args := []string{"-c", script, "bash", dir, commit, guest.OldWrapperCommit, pattern, skipped}
	for _, s := range suites {
		args = append(args, s.dir)
	}
	_, err = runProgram(ctx, "bash", args...)
	return suites, err
}

// buildSuites compiles the tests of each package into dir/PACKAGE/test, and lists those that match the pattern.
func buildSuites(ctx context.Context, dir, pattern string) (suites []suite, err error) {
	const tags = "-tags=system,kernel"
	const format = "{{if or .TestGoFiles .XTestGoFiles}}{{slice .ImportPath (len .Module.Path)}}{{end}}"
	packages, err := runProgram(ctx, "go", "list", tags, "-f", format, "./wrapper/...", "./"+guestPackage)
	if err != nil {
		return nil, err
	}

	topLevelPattern, _, _ := strings.Cut(pattern, "/")
	for pkg := range strings.FieldsSeq(packages) {
		s := suite{dir: strings.TrimPrefix(pkg, "/")}
		binary := filepath.Join(dir, s.dir, "test")
		if err := os.MkdirAll(filepath.Dir(binary), 0o755); err != nil {
			return nil, err
		}
		if _, err := runProgram(ctx, "go", "test", "-c", "-vet=off", tags, "-o", binary, "./"+s.dir); err != nil {
			return nil, err
		}
		names, err := runProgram(ctx, binary, "-test.list=(?:"+topLevelPattern+")")
		if err != nil {
			return nil, err
		}
		for name := range strings.FieldsSeq(names) {
			if reason, isHostOnly := hostOnlyTests[name]; isHostOnly {
				fmt.Printf("leaving out %s: %s\n", name, reason)
			} else if !strings.HasPrefix(name, "Benchmark") {
				s.tests = append(s.tests, name)
			}
		}
		if len(s.tests) > 0 {
			suites = append(suites, s)
		}
	}
	if len(suites) == 0 {
		return nil, fmt.Errorf("no test matches %q", pattern)
	}
	return suites, nil
}
