package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/saltschedule"
	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/units"
)

// saltImportOptions holds the options of spctl import salt.
type saltImportOptions struct {
	saltschedule.Options
	importFlags
	zone string
}

func (c *cli) importSaltCommand() *cobra.Command {
	var im saltImportOptions
	cmd := &cobra.Command{
		Use:   "salt [TARGETS=]FILE...",
		Short: "Convert Salt schedules into jobs",
		Long: "Convert Salt schedules into jobs. The YAML goes to standard output. Standard error lists what could " +
			"not be converted or now behaves differently.\n\n" +
			"A file can be a pillar, a minion or master configuration, or the output of salt '*' schedule.list " +
			"--out=json; - means standard input. On a Salt master, --minions fetches the schedules of all matching " +
			"machines with the salt command.",
		RunE: func(cmd *cobra.Command, args []string) error {
			sources, err := im.readSources(cmd, args)
			if err != nil {
				return err
			}
			return c.importSalt(&im, sources)
		},
	}
	flags := cmd.Flags()
	im.addToFlagSet(flags, "schedules", "this directory")
	flags.StringVar(&im.zone, "timezone", "", "time zone of the schedules, which is the minions' zone (UTC)")
	return cmd
}

// readSources reads the schedules from the files named in args, or fetches them from the minions if --minions is given.
func (im *saltImportOptions) readSources(cmd *cobra.Command, args []string) (sources []saltschedule.Source, err error) {
	if _, err := cronexpr.LoadLocation(im.zone); err != nil {
		return nil, usageErrorf("--timezone %q is not a time zone", im.zone).
			WithHint("write a name such as Europe/Zurich")
	}
	if im.minions != "" {
		if len(args) > 0 {
			return nil, usageErrorf("--minions can't be combined with files")
		}
		responses, err := im.callMinions(cmd.Context(), "schedule.list", "return_yaml=False")
		if err != nil {
			return nil, err
		}
		text, err := json.Marshal(responses)
		return []saltschedule.Source{{Name: "schedule.list", Zone: im.zone, Text: text}}, err
	}
	if len(args) == 0 {
		return nil, usageErrorf("no file given").
			WithHint("for example: spctl import salt --minions '*', " +
				"or spctl import salt 'web-*=/srv/pillar/schedule.sls'")
	}
	for _, arg := range args {
		src := saltschedule.Source{Name: arg, Zone: im.zone}
		if targets, path, named := strings.Cut(arg, "="); named && !strings.Contains(targets, "/") {
			src.Name, src.Targets = path, targets
		}
		path := src.Name
		if path == stdioPath {
			path = "/dev/stdin"
			src.Name = "standard input"
		}
		if src.Text, err = os.ReadFile(path); err != nil {
			return nil, saltpeter.Errorf(saltpeter.CodeNotFound, "read schedules: %w", err)
		}
		src.Master = strings.Contains(path, "/etc/salt/master")
		sources = append(sources, src)
	}
	return sources, nil
}

func (c *cli) importSalt(im *saltImportOptions, sources []saltschedule.Source) error {
	im.ReservedNames, im.Today = im.existingJobNames(), c.now()
	jobs, notes := saltschedule.Convert(sources, im.Options)
	if err := c.writeImportedJobs(im.outputDir, jobs); err != nil {
		return err
	}
	c.reportUnresponsiveMinions(&im.importFlags, "schedules")
	omitted := c.printImportNotes(notes)
	onAllMachines, withSplay := 0, 0
	for _, j := range jobs {
		if len(j.Machines) == 1 && j.Machines[0] == "*" {
			onAllMachines++
		}
		if j.Splay != "" {
			withSplay++
		}
	}
	if onAllMachines > 0 {
		c.stderr("%s %s will run on all machines, because the file names no minions: write TARGETS=FILE, "+
			"or use --minions\n", c.colorize(yellow, "note:"), units.FormatCount(onAllMachines, "job"))
	}
	if im.zone == "" && len(jobs) > 0 {
		c.stderr("%s times are read as UTC, but Salt used the minions' time zone: set it with --timezone\n",
			c.colorize(yellow, "note:"))
	}
	if withSplay > 0 {
		c.stderr("%s Salt timed intervals from each minion's startup; splay now spreads the starts of %s\n",
			c.colorize(yellow, "note:"), units.FormatCount(withSplay, "job"))
	}
	c.stderr("%s; %s left out\n", units.FormatCount(len(jobs), "job"), fmt.Sprint(omitted))
	if len(jobs) == 0 {
		return silentExitError(exitFailed)
	}
	c.stderr("Remove the schedules from Salt before you activate the jobs, or both will run.\n")
	return nil
}
