package main

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

var (
	// The script "boot" prints these two lines around the output of each suite.
	suiteStartLine = regexp.MustCompile(`^rig: start (\S+)$`)
	suiteExitLine  = regexp.MustCompile(`^rig: exit (\d+)$`)

	// Each of these lines begins output of a test or its subtests. The last group is the top-level test.
	switchLine  = regexp.MustCompile(`^=== (?:RUN|CONT|NAME|PAUSE) +([^/ ]*)`)
	verdictLine = regexp.MustCompile(`^( *)--- (PASS|FAIL|SKIP): ([^/ ]+)`)
)

// results collects the guest's output, and decides whether every expected test has passed.
type results struct {
	suites   []suite
	progress io.Writer

	current   testID
	outputs   map[testID][]string
	verdicts  map[testID]string
	exitCodes map[string]string // by suite
}

// A testID names a top-level test. Without a name, it refers to the rest of a suite's output.
type testID struct{ suite, name string }

func newResults(suites []suite, progress io.Writer) *results {
	return &results{
		suites: suites, progress: progress,
		outputs: map[testID][]string{}, verdicts: map[testID]string{}, exitCodes: map[string]string{},
	}
}

// addLine records one line of the guest's output.
func (r *results) addLine(line string) {
	if match := suiteStartLine.FindStringSubmatch(line); match != nil {
		r.current = testID{suite: match[1]}
		fmt.Fprintln(r.progress, "testing", match[1])
		return
	}
	if match := suiteExitLine.FindStringSubmatch(line); match != nil {
		r.exitCodes[r.current.suite] = match[1]
		r.current = testID{}
		return
	}
	if match := switchLine.FindStringSubmatch(line); match != nil {
		r.current.name = match[1]
		return
	}
	if r.current.suite == "" {
		fmt.Fprintln(r.progress, line)
		return
	}

	match := verdictLine.FindStringSubmatch(line)
	if match == nil {
		r.outputs[r.current] = append(r.outputs[r.current], line)
		return
	}
	isSubtest, verdict := match[1] != "", match[2]
	test := testID{r.current.suite, match[3]}
	r.current.name = ""
	// A test passes although a subtest was skipped, but here no skip may go unnoticed.
	if verdict != "PASS" || !isSubtest && r.verdicts[test] == "" {
		r.verdicts[test] = verdict
	}
	if verdict != "PASS" || test.suite == guestPackage {
		fmt.Fprintln(r.progress, line)
	}
}

// check returns an error with the output of each test that hasn't passed. A suite must also have exited with 0.
func (r *results) check() error {
	var errs []error
	count := 0
	for _, s := range r.suites {
		var unstarted []string
		for _, name := range s.tests {
			count++
			test := testID{s.dir, name}
			switch verdict := r.verdicts[test]; {
			case verdict == "PASS":
			case verdict != "":
				errs = append(errs, r.errorWithOutput(test, verdict))
			case len(r.outputs[test]) > 0:
				errs = append(errs, r.errorWithOutput(test, "no result"))
			default:
				unstarted = append(unstarted, name)
			}
		}
		if len(unstarted) > 0 {
			errs = append(errs, fmt.Errorf("%s: no result of %s", s.dir, strings.Join(unstarted, ", ")))
		}
		if code, exited := r.exitCodes[s.dir]; !exited {
			errs = append(errs, r.errorWithOutput(testID{suite: s.dir}, "never exited"))
		} else if code != "0" {
			errs = append(errs, r.errorWithOutput(testID{suite: s.dir}, "exit code "+code))
		}
	}
	if len(errs) == 0 {
		fmt.Fprintf(r.progress, "ok: %d tests passed\n", count)
	}
	return errors.Join(errs...)
}

func (r *results) errorWithOutput(test testID, problem string) error {
	heading := strings.TrimSpace(test.suite+" "+test.name) + ": " + problem
	return errors.New(strings.Join(slices.Concat([]string{heading}, r.outputs[test]), "\n"))
}
