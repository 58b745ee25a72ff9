package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/units"
)

// judgedStarts is how many starts are shown of each job.
const judgedStarts = 10

// judgedJob says what becomes of a job of the Python program.
type judgedJob struct {
	Name    string              `json:"name"`
	Verdict string              `json:"verdict"` // "as before", "different" or "refused"
	Why     []saltpeter.Problem `json:"why"`
	Next    []time.Time         `json:"next"`
}

func (c *cli) importSaltpeterCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "saltpeter [DIR]",
		Short: "Check whether each job of the Python Saltpeter runs as before, and when",
		Long: "For each job of the Python Saltpeter, show whether it runs as before, runs differently or is refused, and list its next ten starts. " +
			"This version reads the files in DIR (/etc/saltpeter) as they are, so nothing is converted or changed. The exit code is 8 if a job is refused.",
		Args: between(0, "DIR"),
		RunE: func(_ *cobra.Command, args []string) error {
			return c.judgeFiles(config.Load(optional(args, "/etc/saltpeter")))
		},
	}
}

func (c *cli) judgeFiles(r *config.Result) error {
	jobs, rest := c.judge(r)
	if c.json() {
		return judged(c.printValue(map[string]any{"jobs": jobs, "problems": rest}), r.OK(), exitInvalidConfig)
	}
	c.showJudged(jobs, rest)
	return judged(nil, r.OK(), exitInvalidConfig)
}

// judge sorts what was found by job. What concerns none is the rest.
func (c *cli) judge(r *config.Result) (jobs []judgedJob, rest []saltpeter.Problem) {
	for _, j := range r.Jobs {
		jobs = append(jobs, judgedJob{Name: j.Name, Verdict: "as before", Why: []saltpeter.Problem{}, Next: cronexpr.Of(&j.Schedule).Explain(c.now(), judgedStarts).Next})
	}
	for _, name := range r.Refused {
		jobs = append(jobs, judgedJob{Name: name, Verdict: "refused", Why: []saltpeter.Problem{}, Next: []time.Time{}})
	}
	slices.SortFunc(jobs, func(a, b judgedJob) int { return strings.Compare(a.Name, b.Name) })
	rest = []saltpeter.Problem{}
	for _, p := range r.Problems {
		of := slices.IndexFunc(jobs, func(j judgedJob) bool { return p.Path == j.Name || strings.HasPrefix(p.Path, j.Name+".") })
		if of < 0 {
			rest = append(rest, p)
			continue
		}
		jobs[of].Why = append(jobs[of].Why, p)
		if p.Level == config.LevelWarning && !p.Always && jobs[of].Verdict == "as before" {
			jobs[of].Verdict = "different"
		}
	}
	return jobs, rest
}

func (c *cli) showJudged(jobs []judgedJob, rest []saltpeter.Problem) {
	counts := map[string]int{}
	var b strings.Builder
	for _, j := range jobs {
		counts[j.Verdict]++
		color := map[string]string{"as before": green, "different": yellow, "refused": red}[j.Verdict]
		fmt.Fprintf(&b, "%s  %s\n", printable(j.Name), c.paint(color, j.Verdict))
		for _, p := range j.Why {
			fmt.Fprintf(&b, "  %s\n", printable(p.String()))
		}
		fmt.Fprintf(&b, "  next (UTC): %s\n", startsText(j.Next))
	}
	for _, p := range rest {
		fmt.Fprintf(&b, "%s\n", printable(p.String()))
	}
	fmt.Fprintf(&b, "%s: %d as before, %d different, %d refused\n", units.Count(len(jobs), "job"), counts["as before"], counts["different"], counts["refused"])
	c.stdout("%s", b.String())
}

// startsText lists instants, a date only where it changes.
func startsText(starts []time.Time) string {
	if len(starts) == 0 {
		return "never"
	}
	var parts []string
	day := ""
	for _, at := range starts {
		form := "15:04:05"
		if d := at.Format(time.DateOnly); d != day {
			form, day = "2006-01-02 15:04:05", d
		}
		parts = append(parts, at.Format(form))
	}
	return strings.Join(parts, ", ")
}
