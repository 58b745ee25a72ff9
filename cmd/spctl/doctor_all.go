package main

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// diagnoseAllMachines runs the checks of spctl doctor on all machines, one API page at a time, and prints the combined
// result.
func (c *cli) diagnoseAllMachines(ctx context.Context, cl *client.Client) error {
	all := api.Diagnosis{Healthy: true, Checks: []api.Check{}}
	for {
		resp, err := cl.DiagnoseFleet(ctx, all.Next)
		if err != nil {
			return err
		}

		page := &resp.Value
		all.Healthy = all.Healthy && page.Healthy
		all.Checks = append(all.Checks, page.Checks...)
		all.Machines += page.Machines
		all.Total = page.Total
		all.Next = page.Next

		if all.Next == "" {
			break
		}
		if c.stdoutTTY {
			c.stderr("%d of %s checked\n", all.Machines, units.FormatCount(all.Total, "machine"))
		}
	}

	var err error
	if c.wantsJSONOrYAML() {
		err = c.printValue(all)
	} else {
		c.showFailedChecks(&all)
	}
	return errorOrExitCode(err, all.Healthy, exitFailed)
}

// failedCheckGroup is one problem that spctl doctor found, together with all machines that have it.
type failedCheckGroup struct {
	api.Check
	machines []string
}

// showFailedChecks prints one row for each distinct problem that spctl doctor found, followed by a summary line.
func (c *cli) showFailedChecks(d *api.Diagnosis) {
	faultyMachines := make(map[string]bool)
	t := &term.Table{Header: []string{"LEVEL", "CHECK", "WHERE", "FOUND"}, NameColumn: 1, EndsWithRemarks: true}
	listAll := c.format == formatWide
	for _, group := range groupFailedChecks(d.Checks) {
		for _, machine := range group.machines {
			faultyMachines[machine] = true
		}
		found := term.JoinNonEmpty(": ", group.Text, group.Hint)
		checkName := group.Check.Check
		t.AddRow(levelCell(group.Level), checkName, group.affectedHosts(listAll), found)
	}

	if len(d.Checks) > 0 {
		c.printTable(t)
	}
	c.stdout("%s, %d with faults\n", units.FormatCount(d.Machines, "machine"), len(faultyMachines))
}

// elapsedPattern matches text such as " after 120 ms" in the result of a health check.
var elapsedPattern = regexp.MustCompile(` after \d+ ms`)

// machinePlaceholder replaces the machine name in the text of a problem that several machines share.
const machinePlaceholder = "MACHINE"

// groupFailedChecks groups machines that have the same problem. The groups are sorted by severity, then by size.
func groupFailedChecks(checks []api.Check) []*failedCheckGroup {
	var groups []*failedCheckGroup
	byProblem := make(map[api.Check]*failedCheckGroup)
	for _, check := range checks {
		problem := withoutMachineNameAndTiming(check)
		group := byProblem[problem]
		if group == nil {
			// A group of one machine keeps that machine's own text.
			group = &failedCheckGroup{Check: check}
			byProblem[problem] = group
			groups = append(groups, group)
		} else {
			// Several machines share the problem, so switch to the text that names none of them.
			group.Text, group.Hint = problem.Text, problem.Hint
		}
		if check.Machine != "" {
			group.machines = append(group.machines, check.Machine)
		}
	}

	slices.SortStableFunc(groups, func(a, b *failedCheckGroup) int {
		if a.Level != b.Level {
			return strings.Compare(a.Level, b.Level) // "fail" sorts before "warn"; "ok" never occurs here
		}
		return len(b.machines) - len(a.machines)
	})
	return groups
}

// withoutMachineNameAndTiming returns a copy of a check result without the machine's name and the elapsed time. This
// makes the results from different machines equal if they report the same problem.
func withoutMachineNameAndTiming(check api.Check) api.Check {
	if check.Machine == "" {
		return check
	}
	check.Text = strings.ReplaceAll(check.Text, check.Machine, machinePlaceholder)
	check.Text = elapsedPattern.ReplaceAllString(check.Text, "")
	check.Hint = strings.ReplaceAll(check.Hint, check.Machine, machinePlaceholder)
	check.Machine = ""
	return check
}

// affectedHosts returns the names of the machines on which the check failed, such as "web-1 web-2 web-3 and 4 more". If
// listAll is true, it names every machine. If the group has no machines, it returns the name of the cluster node.
func (f *failedCheckGroup) affectedHosts(listAll bool) string {
	const maxNamed = 3
	n := len(f.machines)
	switch {
	case n == 0:
		return f.Node
	case listAll || n <= maxNamed:
		return strings.Join(f.machines, " ")
	default:
		return fmt.Sprintf("%s and %d more", strings.Join(f.machines[:maxNamed], " "), n-maxNamed)
	}
}
