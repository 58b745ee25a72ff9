package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// upcomingStartsShown is how many upcoming start times the command "spctl import saltpeter" prints for each job.
const upcomingStartsShown = 10

// These verdicts say how a job of the Python Saltpeter behaves in this version.
const (
	verdictAsBefore  = "as before"
	verdictDifferent = "different"
	verdictRefused   = "refused"
)

// jobCompatibility says whether a job behaves the same in this version as it did in the older Python Saltpeter.
type jobCompatibility struct {
	Name    string             `json:"name"`
	Verdict string             `json:"verdict"` // one of the verdict constants
	Why     []model.Diagnostic `json:"why"`     // the problems behind the verdict
	Next    []time.Time        `json:"next"`    // the job's next scheduled times
}

func (c *cli) importSaltpeterCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "saltpeter [DIR]",
		Short: "Check whether each job of the Python Saltpeter runs as before, and when",
		Long: "For each job of the Python Saltpeter, show whether it runs as before, runs differently or is refused, " +
			"and list its next ten starts. This version reads the files in DIR (/etc/saltpeter) as they are, so " +
			"nothing is converted or changed. The exit code is 8 if a job is refused.",
		Args: argsInRange(0, "DIR"),
		RunE: func(_ *cobra.Command, args []string) error {
			return c.reportCompatibility(config.Load(firstArgOr(args, "/etc/saltpeter")))
		},
	}
}

func (c *cli) reportCompatibility(result *config.Result) error {
	jobs, otherProblems := c.classifyJobCompatibility(result)
	var err error
	if c.wantsJSONOrYAML() {
		err = c.printValue(map[string]any{"jobs": jobs, "problems": otherProblems})
	} else {
		c.showCompatibility(jobs, otherProblems)
	}
	return errorOrExitCode(err, result.OK(), exitInvalidConfig)
}

// classifyJobCompatibility decides for each job in the configuration whether it works as it did in the old Python
// scheduler. It returns the jobs sorted by name. otherProblems holds the problems that don't belong to a job.
func (c *cli) classifyJobCompatibility(
	result *config.Result,
) (jobs []jobCompatibility, otherProblems []model.Diagnostic) {
	// Begin with the best verdict for every job that could be loaded. The slices are not nil, so that JSON shows [].
	for _, j := range result.Jobs {
		jobs = append(jobs, jobCompatibility{
			Name:    j.Name,
			Verdict: verdictAsBefore,
			Why:     []model.Diagnostic{},
			Next:    cronexpr.CompileCached(&j.Schedule).Explain(c.now(), upcomingStartsShown).Next,
		})
	}
	for _, name := range result.InvalidJobs {
		jobs = append(jobs, jobCompatibility{
			Name:    name,
			Verdict: verdictRefused,
			Why:     []model.Diagnostic{},
			Next:    []time.Time{},
		})
	}
	slices.SortFunc(jobs, func(a, b jobCompatibility) int { return strings.Compare(a.Name, b.Name) })

	// Assign each problem to its job, which may change the verdict.
	otherProblems = []model.Diagnostic{}
	for n, p := range slices.Concat(result.Diagnostics, result.RunnerNotes) {
		i, found := findJobOfPath(jobs, p.Path)
		if !found {
			otherProblems = append(otherProblems, p)
			continue
		}
		jobs[i].Why = append(jobs[i].Why, p)
		isRunnerNote := n >= len(result.Diagnostics)
		isDifference := (p.Level == config.LevelWarning && !p.AlsoInPython) || isRunnerNote
		if isDifference && jobs[i].Verdict == verdictAsBefore {
			jobs[i].Verdict = verdictDifferent
		}
	}
	return jobs, otherProblems
}

// findJobOfPath returns the index of the job that has a key path such as "backup.env". jobs is sorted by name. A
// name may contain dots, so the longest name that fits wins.
func findJobOfPath(jobs []jobCompatibility, path string) (index int, found bool) {
	compareName := func(j jobCompatibility, name string) int { return strings.Compare(j.Name, name) }
	for hasMore := true; hasMore && !found; path, _, hasMore = strings.CutLast(path, ".") {
		index, found = slices.BinarySearchFunc(jobs, path, compareName)
	}
	return index, found
}

func (c *cli) showCompatibility(jobs []jobCompatibility, otherProblems []model.Diagnostic) {
	colors := map[string]string{verdictAsBefore: term.Green, verdictDifferent: term.Yellow, verdictRefused: term.Red}
	counts := map[string]int{}
	var b strings.Builder
	for _, j := range jobs {
		counts[j.Verdict]++
		fmt.Fprintf(&b, "%s  %s\n", term.Printable(j.Name), c.colorize(colors[j.Verdict], j.Verdict))
		for _, p := range j.Why {
			fmt.Fprintf(&b, "  %s\n", term.Printable(p.String()))
		}
		fmt.Fprintf(&b, "  next (UTC): %s\n", formatStartTimes(j.Next))
	}

	for _, p := range otherProblems {
		fmt.Fprintf(&b, "%s\n", term.Printable(p.String()))
	}
	fmt.Fprintf(&b, "%s: %d as before, %d different, %d refused\n",
		units.FormatCount(len(jobs), "job"), counts[verdictAsBefore], counts[verdictDifferent], counts[verdictRefused])
	c.stdout("%s", b.String())
}

// formatStartTimes joins start times with commas. It omits the date of a time that is on the same day as the one
// before.
func formatStartTimes(starts []time.Time) string {
	if len(starts) == 0 {
		return "never"
	}
	var parts []string
	previousDay := ""
	for _, at := range starts {
		day := at.Format(time.DateOnly)
		if day == previousDay {
			parts = append(parts, at.Format(time.TimeOnly))
		} else {
			parts = append(parts, at.Format(time.DateTime))
		}
		previousDay = day
	}
	return strings.Join(parts, ", ")
}
