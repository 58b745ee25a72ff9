package main

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/units"
)

// diagnoseAllMachines runs the checks of spctl doctor on all machines, one API page at a time, and prints the combined
// result.
func (c *cli) diagnoseAllMachines(ctx context.Context, cl *client.Client) error {
	all := api.Diagnosis{Health: api.Health{Healthy: true, Checks: []api.Check{}}}
	for more := true; more; more = all.Next != "" {
		resp, err := cl.DoctorAll(ctx, all.Next)
		if err != nil {
			return err
		}
		page := &resp.Value
		all.Healthy = all.Healthy && page.Healthy
		all.Checks = append(all.Checks, page.Checks...)
		all.Machines += page.Machines
		all.Total = page.Total
		all.Next = page.Next
		if all.Next != "" && c.stdoutTTY {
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

// failedCheckGroup is a failed health check together with all machines that have the same problem.
type failedCheckGroup struct {
	api.Check
	machines []string
}

// showFailedChecks prints one row for each distinct problem that spctl doctor found, followed by a summary line.
func (c *cli) showFailedChecks(d *api.Diagnosis) {
	faulty := make(map[string]bool)
	t := &table{header: []string{"LEVEL", "CHECK", "WHERE", "FOUND"}}
	for _, f := range groupFailedChecks(d.Checks) {
		for _, m := range f.machines {
			faulty[m] = true
		}
		t.addRow(levelCell(f.Level), f.Check.Check, f.affectedHosts(c.format == formatWide),
			joinNonEmpty(": ", f.Text, f.Hint))
	}
	if len(d.Checks) > 0 {
		c.printTable(t)
	}
	c.stdout("%s, %d with faults\n", units.FormatCount(d.Machines, "machine"), len(faulty))
}

// elapsedPattern matches the elapsed time in a check's text, which differs between machines with the same problem.
var elapsedPattern = regexp.MustCompile(` after \d+ ms`)

// machinePlaceholder replaces the machine name in the text of a problem that several machines share.
const machinePlaceholder = "MACHINE"

// groupFailedChecks groups machines that have the same problem. The groups are sorted by severity, then by size.
func groupFailedChecks(checks []api.Check) []*failedCheckGroup {
	var faults []*failedCheckGroup
	byCheck := make(map[api.Check]*failedCheckGroup)
	for _, check := range checks {
		common := check
		if check.Machine != "" {
			common.Machine = ""
			common.Text = elapsedPattern.ReplaceAllString(
				strings.ReplaceAll(check.Text, check.Machine, machinePlaceholder), "")
			common.Hint = strings.ReplaceAll(check.Hint, check.Machine, machinePlaceholder)
		}
		f := byCheck[common]
		if f == nil {
			f = &failedCheckGroup{Check: check}
			byCheck[common] = f
			faults = append(faults, f)
		} else {
			f.Text, f.Hint = common.Text, common.Hint
		}
		if check.Machine != "" {
			f.machines = append(f.machines, check.Machine)
		}
	}
	slices.SortStableFunc(faults, func(a, b *failedCheckGroup) int {
		if a.Level != b.Level {
			return strings.Compare(a.Level, b.Level) // "fail" sorts before "warn"; "ok" never occurs here
		}
		return len(b.machines) - len(a.machines)
	})
	return faults
}

// affectedHosts returns the names of the machines that failed the check. If the group has no machines, it returns the
// name of the cluster node. Unless listAll is true, it names only the first few machines.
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
