package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/bounded"
	"github.com/syscollective/saltpeter/internal/fileutil"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) importCommand() *cobra.Command {
	return newParentCommand("import", "Convert another scheduler's entries into jobs",
		c.importCrontabCommand(), c.importSaltCommand(), c.importSaltpeterCommand())
}

// importFlags holds the flags and state that the crontab and Salt imports share.
type importFlags struct {
	outputDir    string   // empty means standard output
	minions      string   // Salt target expression for the minions to import from; empty means files
	saltConfig   string   // Salt's configuration directory; empty means its default
	unresponsive []string // minions that matched but did not respond
}

// addToFlagSet defines the shared import flags. kind and destination go into their help texts: kind says what is
// imported, such as "crontabs", and destination says where --write puts the jobs.
func (f *importFlags) addToFlagSet(flags *pflag.FlagSet, kind, destination string) {
	flags.StringVar(&f.outputDir, "write", "", "write the jobs into "+destination+", instead of standard output")
	flags.StringVar(&f.minions, "minions", "",
		"fetch the "+kind+" of the minions that this compound expression matches")
	flags.StringVar(&f.saltConfig, "salt-config", "",
		"with --minions: Salt's configuration directory, if it isn't /etc/salt")
}

// readImportFile reads a file of up to maxImportBytes.
func readImportFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	text, err := bounded.ReadAll(file, maxImportBytes)
	if errors.Is(err, bounded.ErrTooLarge) {
		return nil, fmt.Errorf("%s has more than %s: import it in parts", path, units.FormatSize(maxImportBytes))
	}
	return text, err
}

// existingJobNames returns the names of the jobs that are already in the output directory. Imported jobs must not reuse
// these names.
//
// It also normalizes f.outputDir: "-" (standard output) becomes "".
func (f *importFlags) existingJobNames() (names []string) {
	if f.outputDir == stdioPath {
		f.outputDir = ""
	}
	if f.outputDir != "" {
		for _, j := range config.Load(f.outputDir).Jobs {
			names = append(names, j.Name)
		}
	}
	return names
}

// writeImportedJobs writes jobs as YAML files into dir, or to standard output if dir is "". Each job names its own
// file. If one of the files already exists, nothing is written.
func (c *cli) writeImportedJobs(dir string, jobs []crontab.Job) error {
	if dir == "" {
		return c.printImportedJobs(jobs)
	}
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return notFoundErrorf("there is no directory %s: nothing was written", dir).
			WithHint("create it, or choose another directory")
	}

	jobsByPath := map[string][]crontab.Job{}
	for _, j := range jobs {
		path := filepath.Join(dir, j.File+".yaml")
		jobsByPath[path] = append(jobsByPath[path], j)
	}

	// Encode and check all files before writing the first one.
	texts := map[string][]byte{}
	for path, fileJobs := range jobsByPath {
		text, err := crontab.EncodeYAML(fileJobs)
		if err != nil {
			return err
		}
		if _, err := os.Lstat(path); err == nil {
			return conflictErrorf("%s already exists: nothing was written", path).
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

// printImportedJobs writes jobs as YAML to standard output.
func (c *cli) printImportedJobs(jobs []crontab.Job) error {
	if len(jobs) == 0 {
		return nil
	}
	text, err := crontab.EncodeYAML(jobs)
	if err != nil {
		return err
	}
	c.printData("%s", text)
	return c.outErr
}

// printImportNotes prints an import's notes, starting with those about entries that could not be converted. It returns
// the number of those entries.
func (c *cli) printImportNotes(notes []crontab.Note) (omitted int) {
	for _, n := range notes {
		if n.Skipped {
			omitted++
			c.printLabeled(red, "left out:", n.String())
		}
	}
	for _, n := range notes {
		if !n.Skipped {
			c.printLabeled(yellow, "note:", n.String())
		}
	}
	return omitted
}
