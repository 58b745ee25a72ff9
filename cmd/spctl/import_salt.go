package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/saltschedule"
	"github.com/syscollective/saltpeter/internal/units"
)

// saltImport is one call of spctl import salt.
type saltImport struct {
	saltschedule.Options
	importFlags
	zone string
}

func (c *cli) importSaltCommand() *cobra.Command {
	var im saltImport
	cmd := &cobra.Command{
		Use:   "salt [TARGETS=]FILE...",
		Short: "Make jobs of what Salt's own scheduler runs",
		Long: "Make jobs of what Salt's own scheduler runs: YAML on standard output, and on standard error what could not be carried over or now behaves differently.\n\n" +
			"A file is a pillar, a minion's or a master's configuration, or what salt '*' schedule.list --out=json printed; - stands for standard input. " +
			"With --minions the schedules of all machines that match are fetched by the command salt, on a Salt master.",
		RunE: func(cmd *cobra.Command, args []string) error {
			sources, err := im.sources(cmd, args)
			if err != nil {
				return err
			}
			return c.importSalt(&im, sources)
		},
	}
	f := cmd.Flags()
	im.add(f, "schedules", "this directory")
	f.StringVar(&im.zone, "timezone", "", "the zone in which the schedules' times are meant: that of the minions (UTC)")
	return cmd
}

// sources reads the schedules that are asked for.
func (im *saltImport) sources(cmd *cobra.Command, args []string) (list []saltschedule.Source, err error) {
	if _, err := cronexpr.LoadLocation(im.zone); err != nil {
		return nil, usage("--timezone %q is no time zone", im.zone).WithHint("write a name such as Europe/Zurich")
	}
	if im.minions != "" {
		if len(args) > 0 {
			return nil, usage("--minions and files exclude each other")
		}
		answers, err := im.askMinions(cmd.Context(), "schedule.list", "return_yaml=False")
		if err != nil {
			return nil, err
		}
		text, err := json.Marshal(answers)
		return []saltschedule.Source{{Name: "schedule.list", Zone: im.zone, Text: text}}, err
	}
	if len(args) == 0 {
		return nil, usage("no file is named").WithHint("such as: spctl import salt --minions '*', or spctl import salt 'web-*=/srv/pillar/schedule.sls'")
	}
	for _, arg := range args {
		src := saltschedule.Source{Name: arg, Zone: im.zone}
		if targets, path, named := strings.Cut(arg, "="); named && !strings.Contains(targets, "/") {
			src.Name, src.Targets = path, targets
		}
		path := src.Name
		if path == standard {
			path, src.Name = "/dev/stdin", "standard input"
		}
		if src.Text, err = os.ReadFile(path); err != nil {
			return nil, saltpeter.Errorf(saltpeter.CodeNotFound, "read schedules: %w", err)
		}
		src.Master = strings.Contains(path, "/etc/salt/master")
		list = append(list, src)
	}
	return list, nil
}

func (c *cli) importSalt(im *saltImport, sources []saltschedule.Source) error {
	im.Taken, im.Today = im.taken(), c.now()
	jobs, notes := saltschedule.Convert(sources, im.Options)
	if err := c.writeJobs(im.write, jobs); err != nil {
		return err
	}
	c.reportSilent(&im.importFlags, "schedules")
	left := c.reportNotes(notes)
	everywhere, spread := 0, 0
	for _, j := range jobs {
		if len(j.Machines) == 1 && j.Machines[0] == "*" {
			everywhere++
		}
		if j.Splay != "" {
			spread++
		}
	}
	if everywhere > 0 {
		c.stderr("%s %s on all machines, since the file doesn't say which minions have it: write TARGETS=FILE, or use --minions\n", c.paint(yellow, "note:"), units.Count(everywhere, "job"))
	}
	if im.zone == "" && len(jobs) > 0 {
		c.stderr("%s times are taken for UTC; Salt meant those of the minions' zone: --timezone\n", c.paint(yellow, "note:"))
	}
	if spread > 0 {
		c.stderr("%s minions counted a pause from their own start; splay keeps them apart for %s\n", c.paint(yellow, "note:"), units.Count(spread, "job"))
	}
	c.stderr("%s; %s left out\n", units.Count(len(jobs), "job"), fmt.Sprint(left))
	if len(jobs) == 0 {
		return exitError(exitFailed)
	}
	c.stderr("Remove the schedules from Salt before the jobs are active, or both run.\n")
	return nil
}
