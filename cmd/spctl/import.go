package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/bounded"
	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/fileutil"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) importCommand() *cobra.Command {
	return c.newParentCommand("import", "Convert another scheduler's entries into jobs",
		c.importCrontabCommand(), c.importSaltCommand(), c.importSaltpeterCommand())
}

// crontabImportOptions holds the options of spctl import crontab.
type crontabImportOptions struct {
	crontab.Options
	importFlags
}

// importFlags holds the flags and state that the crontab and Salt imports share.
type importFlags struct {
	outputDir    string // empty means standard output
	minions      string
	saltConfig   string   // Salt's configuration directory; empty means its default
	unresponsive []string // minions that matched but did not respond
}

func (f *importFlags) addToFlagSet(flags *pflag.FlagSet, kind, destination string) {
	flags.StringVar(&f.outputDir, "write", "", "write the jobs into "+destination+", instead of standard output")
	flags.StringVar(&f.minions, "minions", "",
		"fetch the "+kind+" of the minions that this compound expression matches")
	flags.StringVar(&f.saltConfig, "salt-config", "",
		"with --minions: Salt's configuration directory, if it isn't /etc/salt")
}

// existingJobNames returns the names of the jobs that are already in the output directory. It also normalizes
// f.outputDir: "-", meaning standard output, becomes "".
func (f *importFlags) existingJobNames() (names []string) {
	if f.outputDir == stdioPath {
		f.outputDir = "" // empty already means standard output
	}
	if f.outputDir != "" {
		for _, j := range config.Load(f.outputDir).Jobs {
			names = append(names, j.Name)
		}
	}
	return names
}

func (c *cli) importCrontabCommand() *cobra.Command {
	var im crontabImportOptions
	cmd := &cobra.Command{
		Use:   "crontab [MACHINE=]FILE...",
		Short: "Convert crontabs into jobs",
		Long: "Convert crontabs into jobs. The YAML goes to standard output. Standard error lists what could not be " +
			"converted or now behaves differently.\n\n" +
			"A file belongs to this host unless you write MACHINE=FILE. A directory means all files in it, and - " +
			"means standard input. Identical lines from several machines become one job. On a Salt master, --minions " +
			"fetches the crontabs of all matching machines with the salt command.",
		RunE: func(cmd *cobra.Command, args []string) error {
			sources, err := im.readSources(cmd, args)
			if err != nil {
				return err
			}
			return c.importCrontabs(&im, sources)
		},
	}
	flags := cmd.Flags()
	im.addToFlagSet(flags, "crontabs", "this directory, one file per crontab")
	flags.StringVar(&im.Zone, "timezone", "", "time zone of the crontabs (default: their machine's)")
	flags.StringVar(&im.User, "user", "", "user for crontabs that have no user column")
	flags.BoolVar(&im.System, "system", false, "the crontabs have a user column, like /etc/crontab")
	flags.BoolVar(&im.Personal, "personal", false, "the crontabs have no user column, like crontab -l")
	flags.StringVar(&im.Cron, "cron", "",
		"which cron the crontabs are for: debian (also Ubuntu) or cronie (Red Hat, SUSE, Arch); "+
			"by default, the one on their machine")
	cmd.MarkFlagsMutuallyExclusive("system", "personal")
	return cmd
}

// readSources reads the crontabs named in args, or fetches them from the minions if --minions is given.
func (im *crontabImportOptions) readSources(cmd *cobra.Command, args []string) ([]crontab.Source, error) {
	if im.Zone != "" {
		if _, err := cronexpr.LoadLocation(im.Zone); err != nil {
			return nil, usageErrorf("--timezone %q is not a time zone", im.Zone).
				WithHint("write a name such as Europe/Zurich")
		}
	}
	if !slices.Contains([]string{"", crontab.Debian, crontab.Cronie}, im.Cron) {
		return nil, usageErrorf("--cron %q is not known", im.Cron).WithHint("allowed: debian, cronie")
	}
	if im.minions != "" {
		if len(args) > 0 {
			return nil, usageErrorf("--minions can't be combined with files")
		}
		return im.fetchFromMinions(cmd.Context())
	}
	if len(args) == 0 {
		return nil, usageErrorf("no crontab given").
			WithHint("for example: spctl import crontab /etc/crontab /etc/cron.d")
	}
	host, err := os.Hostname()
	if err != nil {
		return nil, fmt.Errorf("get the hostname: %w", err)
	}
	text, err := bounded.Output(exec.CommandContext(cmd.Context(), "/bin/sh", "-c", describeHostScript), maxImportBytes)
	if err != nil {
		return nil, fmt.Errorf("inspect this host's cron: %w", err)
	}
	local, err := im.parseHostReport(host, string(text))
	if err != nil {
		return nil, err
	}
	im.Guess = local.host.Cron
	var sources []crontab.Source
	for _, arg := range args {
		machine, path, named := strings.Cut(arg, "=")
		if !named || strings.Contains(machine, "/") {
			machine, path = host, arg
		}
		found, err := readCrontabs(machine, path)
		if err != nil {
			return nil, err
		}
		for i := range found {
			found[i].Zone = local.zone
			if machine == host {
				found[i].Host = local.host
			} else {
				found[i].Name = machine + ":" + found[i].Name
				found[i].Attributes = nil
			}
		}
		sources = append(sources, found...)
	}
	return sources, nil
}

// readCrontabs reads the file at path, or all files in the directory at path. It also reads files that cron ignores;
// the conversion detects those later.
func readCrontabs(machine, path string) ([]crontab.Source, error) {
	if path == stdioPath {
		path = "/dev/stdin"
	}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, saltpeter.Errorf(saltpeter.CodeNotFound, "there is no %s", path)
	}
	paths := []string{path}
	isDir := err == nil && info.IsDir()
	if isDir {
		var entries []os.DirEntry
		entries, err = os.ReadDir(path)
		paths = nil
		for _, e := range entries {
			paths = append(paths, filepath.Join(path, e.Name()))
		}
	}
	if err != nil {
		return nil, fmt.Errorf("access %s: %w", path, err)
	}
	var sources []crontab.Source
	for _, p := range paths {
		abs, err := filepath.Abs(p)
		if err != nil {
			return nil, fmt.Errorf("find %s: %w", p, err)
		}
		src := crontab.Source{Name: p, Path: abs, Machine: machine, InCronDir: isDir || crontab.InCronDir(abs)}
		info, err := os.Stat(p)
		switch {
		case err == nil && info.IsDir():
			src.IsDir = true
		case err == nil || !isDir:
			if src.Text, err = os.ReadFile(p); err != nil {
				return nil, fmt.Errorf("read crontab: %w", err)
			}
		default: // a dangling symbolic link
			continue
		}
		if st, ok := info.Sys().(*syscall.Stat_t); ok && crontab.InCronDir(abs) {
			owner := strconv.Itoa(int(st.Uid))
			if u, err := user.LookupId(owner); err == nil {
				owner = u.Username
			}
			mode := uint32(st.Mode) //nolint:unconvert // Mode is a uint16 on macOS
			src.Attributes = &crontab.FileAttributes{Owner: owner, Mode: mode & 0o7777, Links: int(st.Nlink)}
		}
		sources = append(sources, src)
	}
	return sources, nil
}

func (c *cli) importCrontabs(im *crontabImportOptions, sources []crontab.Source) error {
	im.ReservedNames = im.existingJobNames()
	jobs, notes := crontab.Convert(sources, im.Options)
	if err := c.writeImportedJobs(im.outputDir, jobs); err != nil {
		return err
	}
	c.reportUnresponsiveMinions(&im.importFlags, "crontabs")
	c.reportCrontabImport(sources, jobs, notes)
	return errorOrExitCode(nil, len(jobs) > 0, exitFailed)
}

// writeImportedJobs writes jobs as YAML into dir, one file per crontab, or to standard output if dir is empty. If one
// of the files already exists, it writes nothing.
func (c *cli) writeImportedJobs(dir string, jobs []crontab.Job) error {
	if _, err := os.Stat(dir); dir != "" && errors.Is(err, fs.ErrNotExist) {
		return saltpeter.Errorf(saltpeter.CodeNotFound, "there is no directory %s: nothing was written", dir).
			WithHint("create it, or choose another directory")
	}
	files := map[string][]crontab.Job{}
	for _, j := range jobs {
		path := ""
		if dir != "" {
			path = filepath.Join(dir, j.File+".yaml")
		}
		files[path] = append(files[path], j)
	}
	texts := map[string][]byte{}
	for path, fileJobs := range files {
		text, err := crontab.EncodeYAML(fileJobs)
		if err != nil {
			return err
		}
		if path == "" {
			c.stdout("%s", text)
			return c.outErr
		}
		if _, err := os.Lstat(path); err == nil {
			return saltpeter.Errorf(saltpeter.CodeConflict, "%s already exists: nothing was written", path).
				WithHint("move the file, or choose another directory")
		}
		texts[path] = text
	}
	for _, path := range slices.Sorted(maps.Keys(texts)) {
		if err := fileutil.CreateAtomic(path, texts[path]); err != nil {
			return fmt.Errorf("write jobs: %w", err)
		}
		c.stderr("wrote %s\n", path)
	}
	return nil
}

// printImportNotes prints the notes about entries that were not converted, followed by all other notes. It returns the
// number of entries that were not converted.
func (c *cli) printImportNotes(notes []crontab.Note) (omitted int) {
	for _, n := range notes {
		if n.Skipped {
			omitted++
			c.stderr("%s %s\n", c.colorize(red, "left out:"), printable(n.String()))
		}
	}
	for _, n := range notes {
		if !n.Skipped {
			c.stderr("%s %s\n", c.colorize(yellow, "note:"), printable(n.String()))
		}
	}
	return omitted
}

// reportCrontabImport prints the notes and a summary of a crontab import.
func (c *cli) reportCrontabImport(sources []crontab.Source, jobs []crontab.Job, notes []crontab.Note) {
	omitted := c.printImportNotes(notes)
	omittedFiles := 0
	for _, n := range notes {
		if n.Skipped && n.Line == 0 {
			omitted--
			omittedFiles++
		}
	}
	withoutUser := 0
	for _, j := range jobs {
		if j.User == "" {
			withoutUser++
		}
	}
	if withoutUser > 0 {
		c.stderr("%s no user is set for %s: the jobs run as root unless you pass --user\n",
			c.colorize(yellow, "note:"), units.FormatCount(withoutUser, "job"))
	}
	if slices.ContainsFunc(sources, func(s crontab.Source) bool { return s.Host == nil }) && len(jobs) > 0 {
		c.stderr(
			"%s cron also gave jobs the variables in /etc/environment and the limits in /etc/security/limits.conf; "+
				"to keep them, see: spctl help crontabs\n", c.colorize(yellow, "note:"))
	}
	omittedText := units.FormatCount(omitted, "line")
	if omittedFiles > 0 {
		omittedText += " and " + units.FormatCount(omittedFiles, "file")
	}
	c.stderr("%s from %s; %s left out\n",
		units.FormatCount(len(jobs), "job"), units.FormatCount(len(sources), "crontab"), omittedText)
	if len(jobs) > 0 {
		c.stderr("Unlike under cron, a job does not start while its previous run is still running. " +
			"Remove the lines from the crontabs before you activate the jobs, or both will run.\n")
	}
}
