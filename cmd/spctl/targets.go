package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) targetsCommand() *cobra.Command {
	var ping bool
	cmd := &cobra.Command{
		Use:   "targets JOB",
		Short: "Show the machines that a job's expression matches now; nothing is started",
		Long: "Show the machines that a job's expression matches now, according to the Salt masters. " +
			"This includes machines that are down, and listed ids whose key no master has accepted. Nothing is started. " +
			"--ping checks which machines are up (10 s at most).",
		Args: exactly("JOB"),
		RunE: c.asking(func(ctx context.Context, cl *client.Client, args []string) error {
			answer, err := cl.Targets(ctx, args[0], ping)
			return answered(c, answer, missingJob(ctx, cl, args[0], err), c.showTargets)
		}),
	}
	cmd.Flags().BoolVar(&ping, "ping", false, "check which machines are up")
	return c.completing(cmd, (*cli).jobNames)
}

func (c *cli) showTargets(t *api.JobTargets) {
	if len(t.Machines) > 0 {
		c.show(targetTable(t))
	}
	c.stdout("%s\n", printable(targetSummary(t)))
	remarks := slices.Clone(t.Failed)
	if t.Maintenance != "" {
		remarks = append(remarks, "the job does not start now: "+t.Maintenance)
	}
	c.heed(remarks...)
}

// targetTable lists the machines; a column that says nothing is left out.
func targetTable(t *api.JobTargets) *table {
	salt := t.Launcher == saltpeter.LauncherSalt
	out := &table{head: []string{"MACHINE"}}
	if salt {
		out.head = append(out.head, "MASTER")
	}
	if t.Pinged {
		out.head = append(out.head, "UP")
	}
	out.head = append(out.head, "NOTE")
	for i := range t.Machines {
		m := &t.Machines[i]
		row := []any{m.Machine}
		if salt {
			row = append(row, strings.Join(m.Masters, ", "))
		}
		if t.Pinged {
			row = append(row, upCell(m.Up))
		}
		out.row(append(row, targetNote(t, m))...)
	}
	return out
}

func upCell(up *bool) cell {
	switch {
	case up == nil:
		return cell{"-", plain}
	case *up:
		return cell{"yes", green}
	default:
		return cell{"no", red}
	}
}

func targetNote(t *api.JobTargets, m *api.MatchedMachine) cell {
	if m.Known {
		return cell{m.Maintenance, yellow}
	}
	return cell{unknownText(t.Launcher), red}
}

// unknownText says why a machine is unknown to a launcher.
func unknownText(launcher string) string {
	if launcher == saltpeter.LauncherSalt {
		return "unknown: no master has accepted a key"
	}
	return "unknown: not in local_minions"
}

// targetSummary says what is matched, and what a run would take of it.
func targetSummary(t *api.JobTargets) string {
	up, maintenance := 0, 0
	for i := range t.Machines {
		m := &t.Machines[i]
		if m.Up != nil && *m.Up {
			up++
		}
		if m.Maintenance != "" {
			maintenance++
		}
	}
	parts := []string{fmt.Sprintf("%s: %s matches %s", t.TargetType, strings.Join(t.Targets, ","), units.Count(len(t.Machines), "machine"))}
	if t.Pinged {
		parts = append(parts, fmt.Sprintf("%d up", up))
	}
	if t.Unknown > 0 {
		parts = append(parts, fmt.Sprintf("%d unknown", t.Unknown))
	}
	if maintenance > 0 {
		parts = append(parts, fmt.Sprintf("%d under maintenance", maintenance))
	}
	if t.NumberOfTargets > 0 {
		parts = append(parts, fmt.Sprintf("a run takes %d that are up and free (number_of_targets)", t.NumberOfTargets))
	}
	if t.Batch != "" {
		parts = append(parts, fmt.Sprintf("%s at a time (batch_size)", t.Batch))
	}
	return strings.Join(parts, " · ")
}
