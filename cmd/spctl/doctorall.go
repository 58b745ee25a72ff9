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

// doctorAll looks at the whole fleet, one part after the other.
func (c *cli) doctorAll(ctx context.Context, cl *client.Client) error {
	all := api.Diagnosis{Health: api.Health{Healthy: true, Checks: []api.Check{}}}
	for more := true; more; more = all.Next != "" {
		answer, err := cl.DoctorAll(ctx, all.Next)
		if err != nil {
			return err
		}
		d := &answer.Value
		all.Healthy = all.Healthy && d.Healthy
		all.Checks = append(all.Checks, d.Checks...)
		all.Machines, all.Total, all.Next = all.Machines+d.Machines, d.Total, d.Next
		if all.Next != "" && c.tty {
			c.stderr("%d of %s checked\n", all.Machines, units.Count(all.Total, "machine"))
		}
	}
	var err error
	if c.json() {
		err = c.printValue(all)
	} else {
		c.showFaults(&all)
	}
	return judged(err, all.Healthy, exitFailed)
}

// fault is what is wrong, with all machines that have it.
type fault struct {
	api.Check
	machines []string
}

// showFaults shows each fault once.
func (c *cli) showFaults(d *api.Diagnosis) {
	ill := make(map[string]bool)
	t := &table{head: []string{"LEVEL", "CHECK", "WHERE", "FOUND"}}
	for _, f := range faultsOf(d.Checks) {
		for _, m := range f.machines {
			ill[m] = true
		}
		t.row(levelCell(f.Level), f.Check.Check, f.where(c.format == formatWide), joined(": ", f.Text, f.Hint))
	}
	if len(d.Checks) > 0 {
		c.show(t)
	}
	c.stdout("%s, %d with faults\n", units.Count(d.Machines, "machine"), len(ill))
}

// spent is how long something took on one machine: on another with the same fault it is something else.
var spent = regexp.MustCompile(` after \d+ ms`)

// anyMachine stands for the names of machines that have a fault in common.
const anyMachine = "MACHINE"

// faultsOf puts machines together that have the same fault, the worst and then the most frequent first.
func faultsOf(checks []api.Check) []*fault {
	var faults []*fault
	known := make(map[api.Check]*fault)
	for _, k := range checks {
		common := k
		if k.Machine != "" {
			common.Machine = ""
			common.Text = spent.ReplaceAllString(strings.ReplaceAll(k.Text, k.Machine, anyMachine), "")
			common.Hint = strings.ReplaceAll(k.Hint, k.Machine, anyMachine)
		}
		f := known[common]
		if f == nil {
			f = &fault{Check: k}
			known[common], faults = f, append(faults, f)
		} else {
			f.Text, f.Hint = common.Text, common.Hint
		}
		if k.Machine != "" {
			f.machines = append(f.machines, k.Machine)
		}
	}
	slices.SortStableFunc(faults, func(a, b *fault) int {
		if a.Level != b.Level {
			return strings.Compare(a.Level, b.Level) // fail, ok, warn: of these "ok" is never here
		}
		return len(b.machines) - len(a.machines)
	})
	return faults
}

// where names the machines: some of them, or all.
func (f *fault) where(all bool) string {
	const most = 3
	switch n := len(f.machines); {
	case n == 0:
		return f.Node
	case all || n <= most:
		return strings.Join(f.machines, " ")
	default:
		return fmt.Sprintf("%s and %d more", strings.Join(f.machines[:most], " "), n-most)
	}
}
