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
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/bounded"
	"github.com/syscollective/saltpeter/internal/sys/fileutil"
	"github.com/syscollective/saltpeter/internal/text/units"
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

// readImportFile reads a file of up to maxBytes.
func readImportFile(path string, maxBytes int64) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	text, err := bounded.ReadAll(file, maxBytes)
	if errors.Is(err, bounded.ErrTooLarge) {
		return nil, fmt.Errorf("%s has more than %s: import it in parts", path, units.FormatSize(maxBytes))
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
		existing := config.Load(f.outputDir)
		names = existing.InvalidJobs
		for _, j := range existing.Jobs {
			names = append(names, j.Name)
		}
	}
	return names
}

// writeImportedJobs writes jobs as YAML files into dir, or to standard output if dir is "". Each job names its own
// file. It returns the jobs that it wrote, and a note for each invalid job that it left out. If one of the files
// already exists or would still be invalid, nothing is written.
func (c *cli) writeImportedJobs(dir string, jobs []crontab.Job) (_ []crontab.Job, notes []crontab.Note, _ error) {
	if _, err := os.Stat(dir); dir != "" && errors.Is(err, fs.ErrNotExist) {
		return nil, nil, notFoundErrorf("there is no directory %s: nothing was written", dir).
			WithHint("create it, or choose another directory")
	}

	files, err := encodeImportedJobs(dir, jobs)
	if err != nil { // checking each job alone is slow, and rarely needed
		jobs, notes = crontab.RemoveInvalidJobs(jobs)
		files, err = encodeImportedJobs(dir, jobs)
	}
	if err != nil {
		return nil, nil, err
	}

	for _, file := range files {
		if dir == "" {
			return jobs, notes, c.printSecret(string(file.Data)) // crontabs may contain passwords
		}
		path := filepath.Join(dir, file.Name)
		if err := fileutil.CreateAtomic(path, file.Data); err != nil {
			return nil, nil, fmt.Errorf("write jobs: %w", err)
		}
		c.stderr("wrote %s\n", path)
	}
	return jobs, notes, c.outErr
}

// encodeImportedJobs returns the jobs as new, valid configuration files for dir. If dir is "", it returns one file.
func encodeImportedJobs(dir string, jobs []crontab.Job) (files []config.File, _ error) {
	jobsByFile := map[string][]crontab.Job{}
	for _, j := range jobs {
		name := j.File + ".yaml"
		if dir == "" {
			name = "output.yaml"
		}
		jobsByFile[name] = append(jobsByFile[name], j)
	}

	for _, name := range slices.Sorted(maps.Keys(jobsByFile)) {
		path := filepath.Join(dir, name)
		if _, err := os.Lstat(path); dir != "" && err == nil {
			return nil, conflictErrorf("%s already exists: nothing was written", path).
				WithHint("move the file, or choose another directory")
		}
		text, err := crontab.EncodeYAML(jobsByFile[name])
		if err != nil {
			return nil, err
		}
		files = append(files, config.File{Name: name, Data: text})
	}

	existing, _ := config.ReadDir(dir) // their settings apply to the new jobs; their errors don't concern the import
	for _, p := range config.Parse(append(existing, files...)).CheckWithoutCluster().Diagnostics {
		if p.Level == config.LevelError && jobsByFile[p.File] != nil {
			return nil, model.Errorf(model.CodeConfig, "nothing was written, because of %s", p)
		}
	}
	return files, nil
}

// printImportNotes prints an import's notes, starting with those about entries that could not be converted. It returns
// the number of those entries.
func (c *cli) printImportNotes(notes []crontab.Note) (omitted int) {
	for _, n := range notes {
		if n.Skipped {
			omitted++
			c.printLabeled(term.Red, "left out:", n.String())
		}
	}
	for _, n := range notes {
		if !n.Skipped {
			c.printLabeled(term.Yellow, "note:", n.String())
		}
	}
	return omitted
}
