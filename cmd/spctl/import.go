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
	return c.group("import", "Convert another scheduler's entries into jobs", c.importCrontabCommand(), c.importSaltCommand(), c.importSaltpeterCommand())
}

// crontabImport is one call of spctl import crontab.
type crontabImport struct {
	crontab.Options
	importFlags
}

// importFlags are those of all imports that write jobs.
type importFlags struct {
	write      string // a directory; empty = standard output
	minions    string
	saltConfig string   // a directory; empty = Salt's own
	silent     []string // minions that match and gave no answer
}

func (f *importFlags) add(flags *pflag.FlagSet, what, where string) {
	flags.StringVar(&f.write, "write", "", "write the jobs into "+where+", instead of standard output")
	flags.StringVar(&f.minions, "minions", "", "fetch the "+what+" of the minions that this compound expression matches")
	flags.StringVar(&f.saltConfig, "salt-config", "", "with --minions: Salt's configuration directory, if it isn't /etc/salt")
}

// taken gives the names of the jobs that are there already.
func (f *importFlags) taken() (names []string) {
	if f.write == standard {
		f.write = "" // the jobs go there without it
	}
	if f.write != "" {
		for _, j := range config.Load(f.write).Jobs {
			names = append(names, j.Name)
		}
	}
	return names
}

func (c *cli) importCrontabCommand() *cobra.Command {
	var im crontabImport
	cmd := &cobra.Command{
		Use:   "crontab [MACHINE=]FILE...",
		Short: "Convert crontabs into jobs",
		Long: "Convert crontabs into jobs. The YAML goes to standard output. Standard error lists what could not be converted or now behaves differently.\n\n" +
			"A file belongs to this host unless you write MACHINE=FILE. A directory means all files in it, and - means standard input. " +
			"Identical lines from several machines become one job. On a Salt master, --minions fetches the crontabs of all matching machines with the salt command.",
		RunE: func(cmd *cobra.Command, args []string) error {
			sources, err := im.sources(cmd, args)
			if err != nil {
				return err
			}
			return c.importCrontabs(&im, sources)
		},
	}
	f := cmd.Flags()
	im.add(f, "crontabs", "this directory, one file per crontab")
	f.StringVar(&im.Zone, "timezone", "", "time zone of the crontabs (their machine's)")
	f.StringVar(&im.User, "user", "", "user for crontabs that have no user column")
	f.BoolVar(&im.System, "system", false, "the lines name a user, as in /etc/crontab")
	f.BoolVar(&im.Personal, "personal", false, "the lines name no user, as in crontab -l")
	f.StringVar(&im.Cron, "cron", "", "which cron the crontabs are for: debian (also Ubuntu) or cronie (Red Hat, SUSE, Arch); by default their machine's")
	cmd.MarkFlagsMutuallyExclusive("system", "personal")
	return cmd
}

// sources reads the crontabs that are asked for.
func (im *crontabImport) sources(cmd *cobra.Command, args []string) ([]crontab.Source, error) {
	if im.Zone != "" {
		if _, err := cronexpr.LoadLocation(im.Zone); err != nil {
			return nil, usage("--timezone %q is not a time zone", im.Zone).WithHint("write a name such as Europe/Zurich")
		}
	}
	if !slices.Contains([]string{"", crontab.Debian, crontab.Cronie}, im.Cron) {
		return nil, usage("--cron %q is not known", im.Cron).WithHint("allowed: debian, cronie")
	}
	if im.minions != "" {
		if len(args) > 0 {
			return nil, usage("--minions can't be combined with files")
		}
		return im.fetch(cmd.Context())
	}
	if len(args) == 0 {
		return nil, usage("no crontab given").WithHint("for example: spctl import crontab /etc/crontab /etc/cron.d")
	}
	host, err := os.Hostname()
	if err != nil {
		return nil, fmt.Errorf("find this host's name: %w", err)
	}
	text, err := bounded.Output(exec.CommandContext(cmd.Context(), "/bin/sh", "-c", describe), maxImported)
	if err != nil {
		return nil, fmt.Errorf("look at this host's cron: %w", err)
	}
	here, err := im.collected(host, string(text))
	if err != nil {
		return nil, err
	}
	im.Guess = here.host.Cron
	var sources []crontab.Source
	for _, arg := range args {
		machine, path, named := strings.Cut(arg, "=")
		if !named || strings.Contains(machine, "/") {
			machine, path = host, arg
		}
		more, err := readCrontabs(machine, path)
		if err != nil {
			return nil, err
		}
		for i := range more {
			more[i].Zone = here.zone
			if machine == host {
				more[i].Host = here.host
			} else {
				more[i].Name, more[i].Attributes = machine+":"+more[i].Name, nil
			}
		}
		sources = append(sources, more...)
	}
	return sources, nil
}

// readCrontabs reads a file, or the files of a directory. Which of these cron ignores is found out later.
func readCrontabs(machine, path string) ([]crontab.Source, error) {
	if path == standard {
		path = "/dev/stdin"
	}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, saltpeter.Errorf(saltpeter.CodeNotFound, "there is no %s", path)
	}
	paths, whole := []string{path}, err == nil && info.IsDir()
	if whole {
		var entries []os.DirEntry
		entries, err = os.ReadDir(path)
		paths = nil
		for _, e := range entries {
			paths = append(paths, filepath.Join(path, e.Name()))
		}
	}
	if err != nil {
		return nil, fmt.Errorf("look at %s: %w", path, err)
	}
	var sources []crontab.Source
	for _, p := range paths {
		abs, err := filepath.Abs(p)
		if err != nil {
			return nil, fmt.Errorf("find %s: %w", p, err)
		}
		src := crontab.Source{Name: p, Path: abs, Machine: machine, InPlace: whole || crontab.InPlace(abs)}
		info, err := os.Stat(p)
		switch {
		case err == nil && info.IsDir():
			src.Directory = true
		case err == nil || !whole:
			if src.Text, err = os.ReadFile(p); err != nil {
				return nil, fmt.Errorf("read crontab: %w", err)
			}
		default: // a link to nowhere
			continue
		}
		if st, ok := info.Sys().(*syscall.Stat_t); ok && crontab.InPlace(abs) {
			owner := strconv.Itoa(int(st.Uid))
			if u, err := user.LookupId(owner); err == nil {
				owner = u.Username
			}
			src.Attributes = &crontab.Attributes{Owner: owner, Mode: st.Mode & 0o7777, Links: int(st.Nlink)}
		}
		sources = append(sources, src)
	}
	return sources, nil
}

func (c *cli) importCrontabs(im *crontabImport, sources []crontab.Source) error {
	im.Taken = im.taken()
	jobs, notes := crontab.Convert(sources, im.Options)
	if err := c.writeJobs(im.write, jobs); err != nil {
		return err
	}
	c.reportSilent(&im.importFlags, "crontabs")
	c.reportImport(sources, jobs, notes)
	return judged(nil, len(jobs) > 0, exitFailed)
}

// writeJobs writes jobs to standard output, or into a directory: a file for each crontab. It replaces none, and writes nothing if
// one of them is there.
func (c *cli) writeJobs(dir string, jobs []crontab.Job) error {
	files := map[string][]crontab.Job{}
	for _, j := range jobs {
		path := ""
		if dir != "" {
			path = filepath.Join(dir, j.File+".yaml")
		}
		files[path] = append(files[path], j)
	}
	texts := map[string][]byte{}
	for path, in := range files {
		text, err := crontab.YAML(in)
		if err != nil {
			return err
		}
		if path == "" {
			c.stdout("%s", text)
			return c.outErr
		}
		if _, err := os.Lstat(path); err == nil {
			return saltpeter.Errorf(saltpeter.CodeConflict, "%s already exists: nothing was written", path).WithHint("move it away, or write into another directory")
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

// reportNotes shows what is no job first, then the other notes. It gives the number of the former.
func (c *cli) reportNotes(notes []crontab.Note) (left int) {
	for _, n := range notes {
		if n.Left {
			left++
			c.stderr("%s %s\n", c.paint(red, "left out:"), printable(n.String()))
		}
	}
	for _, n := range notes {
		if !n.Left {
			c.stderr("%s %s\n", c.paint(yellow, "note:"), printable(n.String()))
		}
	}
	return left
}

// reportImport says what became of the crontabs.
func (c *cli) reportImport(sources []crontab.Source, jobs []crontab.Job, notes []crontab.Note) {
	left, files := c.reportNotes(notes), 0
	for _, n := range notes {
		if n.Left && n.Line == 0 {
			left--
			files++
		}
	}
	unowned := 0
	for _, j := range jobs {
		if j.User == "" {
			unowned++
		}
	}
	if unowned > 0 {
		c.stderr("%s no user is named for %s: the jobs run as root unless you give --user\n", c.paint(yellow, "note:"), units.Count(unowned, "job"))
	}
	if slices.ContainsFunc(sources, func(s crontab.Source) bool { return s.Host == nil }) && len(jobs) > 0 {
		c.stderr("%s cron also gave jobs the variables in /etc/environment and the limits in /etc/security/limits.conf; to keep them, see: spctl help crontabs\n", c.paint(yellow, "note:"))
	}
	what := units.Count(left, "line")
	if files > 0 {
		what += " and " + units.Count(files, "file")
	}
	c.stderr("%s from %s; %s left out\n", units.Count(len(jobs), "job"), units.Count(len(sources), "crontab"), what)
	if len(jobs) > 0 {
		c.stderr("Unlike under cron, a job does not start while its previous run is still running. Remove the lines from the crontabs before you activate the jobs, or both will run.\n")
	}
}
