package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/sys/accounts"
	"github.com/syscollective/saltpeter/internal/sys/bounded"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// crontabImportOptions holds the options of spctl import crontab.
type crontabImportOptions struct {
	crontab.Options
	importFlags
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
	flags.BoolVar(&im.HasUserColumn, "system", false, "the crontabs have a user column, like /etc/crontab")
	flags.BoolVar(&im.LacksUserColumn, "personal", false, "the crontabs have no user column, like crontab -l")
	flags.StringVar(&im.Cron, "cron", "",
		"which cron the crontabs are for: debian (also Ubuntu) or cronie (Red Hat, SUSE, Arch); "+
			"by default, the one on their machine")
	cmd.MarkFlagsMutuallyExclusive("system", "personal")
	return cmd
}

func (c *cli) importCrontabs(im *crontabImportOptions, sources []crontab.Source) error {
	im.ReservedNames = im.existingJobNames()
	jobs, notes := crontab.Convert(sources, im.Options)
	jobs, invalidNotes, err := c.writeImportedJobs(im.outputDir, jobs)
	if err != nil {
		return err
	}
	notes = append(notes, invalidNotes...)

	c.reportUnresponsiveMinions(&im.importFlags, "crontabs")
	c.reportCrontabImport(sources, jobs, notes)
	if len(jobs) == 0 {
		return silentExitError(exitFailed)
	}
	return nil
}

// readSources reads the crontabs named in args, or fetches them from the minions if --minions is given.
func (im *crontabImportOptions) readSources(cmd *cobra.Command, args []string) ([]crontab.Source, error) {
	if _, err := cronexpr.LoadLocation(im.Zone); err != nil {
		return nil, usageErrorf("--timezone %q is not a time zone", im.Zone).
			WithHint("write a name such as Europe/Zurich")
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
	return im.readLocalFiles(cmd.Context(), args)
}

// readLocalFiles reads crontabs from this host's file system. Each argument is a path, or MACHINE=PATH for a copy of
// another machine's crontab.
func (im *crontabImportOptions) readLocalFiles(ctx context.Context, args []string) ([]crontab.Source, error) {
	// Find out this host's name, time zone and cron implementation.
	hostname, err := os.Hostname()
	if err != nil {
		return nil, fmt.Errorf("get the hostname: %w", err)
	}
	report, err := bounded.Output(exec.CommandContext(ctx, "/bin/sh", "-c", describeHostScript), maxImportBytes)
	if err != nil {
		return nil, fmt.Errorf("inspect this host's cron: %w", err)
	}
	local, err := im.parseHostReport(hostname, string(report))
	if err != nil {
		return nil, err
	}
	im.FallbackCron = local.host.Cron // assume that other machines have the same cron

	var sources []crontab.Source
	for _, arg := range args {
		machine, path, hasEquals := strings.Cut(arg, "=")
		if !hasEquals || strings.Contains(machine, "/") { // the whole argument is a path
			machine, path = hostname, arg
		}
		found, err := readCrontabs(ctx, machine, path)
		if err != nil {
			return nil, err
		}
		for _, src := range found {
			src.Zone = local.zone
			if machine == hostname {
				src.Host = local.host
			} else {
				src.Name = machine + ":" + src.Name
				src.Attributes = nil // the owner and permissions of a copy say nothing about the original
			}
			sources = append(sources, src)
		}
	}
	return sources, nil
}

// readCrontabs reads the file at path, or all files in the directory at path. That includes files that cron ignores,
// which crontab.Convert recognizes later.
func readCrontabs(ctx context.Context, machine, path string) ([]crontab.Source, error) {
	if path == stdioPath {
		path = "/dev/stdin"
	}
	files, isDir, err := listCrontabFiles(path)
	if err != nil {
		return nil, err
	}

	var sources []crontab.Source
	for _, file := range files {
		abs, err := filepath.Abs(file)
		if err != nil {
			return nil, fmt.Errorf("find %s: %w", file, err)
		}
		info, statErr := os.Stat(file)
		if statErr != nil && isDir {
			continue // the directory contains a dangling symbolic link
		}

		// Any directory that the user names counts as a cron directory, or as a copy of one.
		src := crontab.Source{Name: file, Path: abs, Machine: machine, InCronDir: isDir || crontab.InCronDir(abs)}
		src.IsDir = statErr == nil && info.IsDir()                      // if Stat failed, ReadFile reports the problem
		src.IsSpecial = isDir && !src.IsDir && !info.Mode().IsRegular() // reading a pipe could block forever
		if !src.IsDir && !src.IsSpecial {
			if src.Text, err = readImportFile(file, crontab.MaxFileBytes); err != nil {
				return nil, fmt.Errorf("read crontab: %w", err)
			}
		}
		if crontab.InCronDir(abs) { // the owner and permissions of a copy don't matter
			src.Attributes = crontabFileAttributes(ctx, info)
		}
		sources = append(sources, src)
	}
	return sources, nil
}

// listCrontabFiles returns the paths of the entries in the directory at path. If path is not a directory, it returns
// only path itself.
func listCrontabFiles(path string) (files []string, isDir bool, err error) {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, false, notFoundErrorf("there is no %s", path)
	case err != nil:
		return nil, false, fmt.Errorf("access %s: %w", path, err)
	case !info.IsDir():
		return []string{path}, false, nil
	}

	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, false, fmt.Errorf("access %s: %w", path, err)
	}
	for _, entry := range entries {
		files = append(files, filepath.Join(path, entry.Name()))
	}
	return files, true, nil
}

// crontabFileAttributes returns a file's owner, permissions and number of hard links, or nil if they are unknown.
func crontabFileAttributes(ctx context.Context, info fs.FileInfo) *crontab.FileAttributes {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return nil
	}
	owner, err := accounts.UserName(ctx, stat.Uid)
	if errors.Is(err, accounts.ErrNotFound) {
		owner = strconv.Itoa(int(stat.Uid))
	} else if err != nil {
		return nil
	}
	const permissionBits = 0o7777
	mode := uint32(stat.Mode) //nolint:unconvert // Mode is a uint16 on macOS
	return &crontab.FileAttributes{Owner: owner, Mode: mode & permissionBits, Links: int(stat.Nlink)}
}

// reportCrontabImport prints the notes and a summary of a crontab import.
func (c *cli) reportCrontabImport(sources []crontab.Source, jobs []crontab.Job, notes []crontab.Note) {
	omitted := c.printImportNotes(notes)

	withoutUser := 0
	for _, j := range jobs {
		if j.User == "" {
			withoutUser++
		}
	}
	if withoutUser > 0 {
		c.printLabeled(term.Yellow, "note:",
			"no user is set for "+units.FormatCount(withoutUser, "job")+": the jobs run as root unless you pass --user")
	}

	hasUninspectedHost := slices.ContainsFunc(sources, func(s crontab.Source) bool { return s.Host == nil })
	if hasUninspectedHost && len(jobs) > 0 {
		const note = "cron also gave jobs the variables in /etc/environment, the limits in " +
			"/etc/security/limits.conf and PAM's umask; to keep them, see: spctl help crontabs"
		c.printLabeled(term.Yellow, "note:", note)
	}

	omittedFiles := 0
	for _, n := range notes {
		if n.Skipped && n.Line == 0 { // a note without a line number is about a whole file
			omittedFiles++
		}
	}
	omittedText := units.FormatCount(omitted-omittedFiles, "line")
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
