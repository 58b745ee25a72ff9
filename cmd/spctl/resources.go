package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
)

func (c *cli) resourcesCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "resources",
		Short: "Show which runs hold or wait for each resource",
		Args:  exactArgs(),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, _ []string) error {
			all, err := cl.Resources(ctx)
			return printList(c, all, err, "no resources are defined; see: spctl help jobs", c.showResources)
		}),
	}
}

// showResources prints one row for each run that holds or waits for a resource. A resource has a number of slots, which
// limits how many commands may use it at the same time.
func (c *cli) showResources(all []api.ResourceUse) {
	t := &term.Table{Header: []string{"RESOURCE", "USED", "RUN", "MACHINES", "STATE"}, NameColumn: term.NoNameColumn}
	for i := range all {
		r := &all[i]
		t.Names = append(t.Names, r.Name)
		slots := r.Slots
		used := fmt.Sprintf("%d of %d", r.Used, slots)
		if r.PerMachine {
			used = fmt.Sprintf("%d, %d per machine", r.Used, slots)
		}
		if len(r.Holders) == 0 && len(r.Waiting) == 0 {
			t.AddRow(r.Name, used, "-", "-", "-")
		}
		for _, p := range r.Holders {
			if p.Machines > p.Lost {
				t.AddRow(r.Name, used, p.Run, p.Machines-p.Lost, term.Colored("running", term.Blue))
			}
			if p.Lost > 0 {
				t.AddRow(r.Name, used, p.Run, p.Lost, term.Colored("lost", term.Red))
			}
		}
		for _, p := range r.Waiting {
			t.AddRow(r.Name, used, p.Run, p.Machines, term.Colored("waiting", term.Yellow))
		}
	}
	c.printTable(t)
}
