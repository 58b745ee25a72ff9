package main

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/saltschedule"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// saltImportOptions holds the options of spctl import salt.
type saltImportOptions struct {
	saltschedule.Options
	importFlags
	zone   string // the time zone of the schedules
	master bool   // the files belong to a Salt master, not to minions
}

var (
	// masterConfigPath matches the usual names of a Salt master's configuration files, in any directory.
	masterConfigPath = regexp.MustCompile(`/master(\.conf|\.d/[^/]+)?$|/etc/salt/master`)
	// saltConfigPath matches the paths of Salt's own configuration files. Unlike pillars and states, these files are
	// not Jinja templates.
	saltConfigPath = regexp.MustCompile(`/(master|minion)$|\.conf$|/etc/salt/(master|minion)\.d/[^/]+$`)
)

func (c *cli) importSaltCommand() *cobra.Command {
	var im saltImportOptions
	cmd := &cobra.Command{
		Use:   "salt [TARGETS=]FILE...",
		Short: "Convert Salt schedules into jobs",
		Long: "Convert Salt schedules into jobs. The YAML goes to standard output. Standard error lists what could " +
			"not be converted or now behaves differently.\n\n" +
			"A file can be a pillar, a state, a minion or master configuration, or the output of salt '*' " +
			"schedule.list --out=json; - means standard input. TARGETS is a glob or a compound expression. For a " +
			"master's file, it names the minion on that master. On a Salt master, --minions fetches the schedules " +
			"of all matching machines with the salt command.",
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
	flags.BoolVar(&im.master, "master", false,
		"the files are a master's, so their functions are runners (default: guess from their names and keys)")
	cmd.MarkFlagsMutuallyExclusive("master", "minions")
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
		src, err := im.fetchSchedules(cmd.Context())
		return []saltschedule.Source{src}, err
	}
	if len(args) == 0 {
		return nil, usageErrorf("no file given").
			WithHint("for example: spctl import salt --minions '*', " +
				"or spctl import salt 'web-*=/srv/pillar/schedule.sls'")
	}

	guessMaster := !cmd.Flags().Changed("master")
	for _, arg := range args {
		src, err := im.readSource(arg, guessMaster)
		if err != nil {
			return nil, err
		}
		sources = append(sources, src)
	}
	return sources, nil
}

// fetchSchedules asks the selected minions for their schedules. Those that don't respond end up in im.unresponsive.
func (im *saltImportOptions) fetchSchedules(ctx context.Context) (src saltschedule.Source, err error) {
	// Without show_all, Salt also hides the user's entries whose names begin with "__".
	responses, err := im.callMinions(ctx, "schedule.list", "return_yaml=False", "show_all=True")
	if err != nil {
		return src, err
	}
	src = saltschedule.Source{
		Name:           "schedule.list",
		Zone:           im.zone,
		Rendered:       true, // the text is not a Jinja template
		IsScheduleList: true, // the text is the output of schedule.list
	}

	// Have each minion render a template that shows what schedule.list hides, and decode the responses into src.Hidden.
	// Errors are ignored: if the details stay unknown, the import warns about that.
	_, _ = im.runSalt(ctx, &src.UnlistedDetails, "--static", "--hide-timeout", "-C", compoundExpression(im.minions),
		"slsutil.renderer", "default_renderer=jinja|json", "string="+saltschedule.MinionDetailsTemplate)
	if err := ctx.Err(); err != nil {
		return src, fmt.Errorf("ask Salt: %w", err)
	}

	src.Text, err = json.Marshal(responses)
	return src, err
}

// readSource reads the Salt file named by arg, which has the form FILE or TARGETS=FILE.
//
// The file belongs either to a Salt master or to minions. If guessMaster is true, readSource guesses which from the
// path. Otherwise the --master flag decides.
func (im *saltImportOptions) readSource(arg string, guessMaster bool) (src saltschedule.Source, err error) {
	targets, file := splitSourceArg(arg)
	src = saltschedule.Source{Name: file, Targets: targets, Zone: im.zone}
	if file == stdioPath {
		file = "/dev/stdin"
		src.Name = "standard input"
	}
	if src.Text, err = readImportFile(file, maxImportBytes); err != nil {
		return src, notFoundErrorf("read schedules: %w", err)
	}
	absPath, err := filepath.Abs(file)
	if err != nil {
		return src, fmt.Errorf("find %s: %w", src.Name, err)
	}

	if guessMaster {
		// If the path suggests neither, the conversion decides by the file's keys.
		src.Minion = filepath.Base(filepath.Dir(absPath)) == "minion.d"
		src.Master = !src.Minion && masterConfigPath.MatchString(absPath)
	} else {
		src.Master = im.master
		src.Minion = !im.master
	}

	isConfig := saltConfigPath.MatchString(absPath)
	isPillarOrState := filepath.Ext(absPath) == ".sls"
	src.Rendered = isConfig                    // the text is not a Jinja template
	src.SaltFile = isConfig || isPillarOrState // the text is not the saved output of a command
	return src, nil
}

// splitSourceArg splits an argument of the form TARGETS=FILE. For a plain FILE, targets is empty.
func splitSourceArg(arg string) (targets, file string) {
	targets, file, hasEquals := strings.Cut(arg, "=")

	// A slash before the "=" means that all of arg is a path, except in a compound expression like S@10.0.0.0/8.
	isAllPath := strings.Contains(targets, "/") && !strings.Contains(targets, "@")
	if !hasEquals || isAllPath {
		return "", arg
	}
	return targets, file
}

// importSalt converts the sources into jobs and writes those out. It reports on standard error what was left out.
func (c *cli) importSalt(im *saltImportOptions, sources []saltschedule.Source) error {
	im.ReservedNames = im.existingJobNames()
	im.Today = c.now()
	jobs, notes, err := saltschedule.Convert(sources, im.Options)
	if err != nil {
		return usageErrorf("%v", err).WithHint("nothing was imported; correct the file, or use --minions")
	}
	jobs, invalidNotes, err := c.writeImportedJobs(im.outputDir, jobs)
	if err != nil {
		return err
	}
	notes = append(notes, invalidNotes...)

	c.reportUnresponsiveMinions(&im.importFlags, "schedules")
	omitted := c.printImportNotes(notes)
	unresponsiveNote := ""
	if len(im.unresponsive) > 0 {
		unresponsiveNote = ", and all of " + units.FormatCount(len(im.unresponsive), "minion") + " that did not answer"
	}
	c.stderr("%s; %d left out%s\n", units.FormatCount(len(jobs), "job"), omitted, unresponsiveNote)
	if len(jobs) == 0 {
		return silentExitError(exitFailed)
	}
	c.stderr("Remove the imported entries from Salt before you activate the jobs, or both will run.\n")
	return nil
}
