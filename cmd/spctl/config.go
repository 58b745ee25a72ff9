package main

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
)

// configCheckResult is the output of spctl config check -o json.
type configCheckResult struct {
	Valid    bool               `json:"valid"`
	Jobs     int                `json:"jobs"`
	Files    int                `json:"files"`
	Problems []model.Diagnostic `json:"problems"`
}

func (c *cli) configCommand() *cobra.Command {
	return newParentCommand("config", "Check and push configuration files; show the active ones",
		c.configCheckCommand(),
		c.configPushCommand(),
		c.configSourceCommand(),
		c.configReloadCommand(),
		c.configHistoryCommand(),
	)
}

const strictHelp = "With --strict, anything that would be ignored is an error, such as an unknown key, " +
	"an entry that is no job, a .yml file, or files in a subdirectory."

// checkOptions holds the flags of spctl config check.
type checkOptions struct{ online, strict bool }

func (c *cli) configCheckCommand() *cobra.Command {
	var opts checkOptions
	cmd := &cobra.Command{
		Use:   "check [DIR|FILE]...",
		Short: "Check the *.yaml files of a directory (/etc/saltpeter); needs no node",
		Long: "Check the *.yaml files of a directory (/etc/saltpeter) without a node. " +
			"The exit code is 8 if they could not be activated. " +
			"A file is checked together with its directory, whose other files show only their errors. " +
			"A file that a node would not read there, such as a temporary copy, is checked alone.\n\n" +
			strictHelp + "\n\n" +
			"With --online, a node also compares the files with the active configuration. For an admin, it matches " +
			"every job's targets too, and all nodes check the paths and addresses in the settings. " +
			"An unknown nodegroup or a malformed compound expression is an error, " +
			"and so is a misspelled word that would switch off an active job, maintenance or channel. " +
			"An expression that matches no machine is a warning, " +
			"and so is an unknown machine in a list or in saltpeter_maintenance. " +
			"Another warning says how much history lower limits would delete.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				args = []string{"/etc/saltpeter"}
			}
			if err := minArgs(1, "DIR")(cmd, args); err != nil {
				return err
			}
			return c.checkPaths(cmd.Context(), args, opts)
		},
	}
	cmd.Flags().BoolVar(&opts.online, "online", false, "ask a node what the jobs' targets match")
	cmd.Flags().BoolVar(&opts.strict, "strict", false, "fail if a part of the files would be ignored")
	return cmd
}

// checkPaths checks each directory that is in paths, or has a file in it. It checks a file that is no part of its
// directory's configuration alone.
func (c *cli) checkPaths(ctx context.Context, paths []string, opts checkOptions) error {
	filesByDir := map[string][]string{} // a file that is checked alone counts as a directory
	for _, path := range paths {
		dir, file := path, wholeDirectory
		if info, err := os.Stat(path); err == nil && !info.IsDir() && config.IsReadWithDirectory(path) {
			dir, file = filepath.Dir(path), filepath.Base(path)
		}
		filesByDir[dir] = append(filesByDir[dir], file)
	}
	if len(filesByDir) > 1 && c.wantsJSONOrYAML() {
		return usageErrorf("JSON and YAML describe only one directory").WithHint("check each one separately")
	}

	isValid := true
	for _, dir := range slices.Sorted(maps.Keys(filesByDir)) {
		result, err := c.checkDirectory(ctx, dir, opts)
		if err != nil {
			return err
		}
		keepRelevantProblems(result, filesByDir[dir])
		if err := c.showConfigCheck(dir, result); err != nil {
			return err
		}
		isValid = isValid && result.OK()
	}
	return errorOrExitCode(nil, isValid, exitInvalidConfig)
}

func (c *cli) checkDirectory(ctx context.Context, dir string, opts checkOptions) (*config.Result, error) {
	info, err := os.Stat(dir)
	isDir := err == nil && info.IsDir()
	var result *config.Result
	if isDir {
		result = config.Load(dir).CheckWithoutCluster()
	} else {
		result = config.LoadFile(dir)
	}
	c.checkCertificate(result)

	ctx, cancel := c.requestContext(ctx)
	defer cancel()
	if opts.online {
		if err := c.checkTargets(ctx, result); err != nil {
			return nil, err
		}
	}
	if opts.online && isDir { // one file can't be compared with the whole active configuration
		if err := c.checkAgainstActiveConfig(ctx, dir, result); err != nil {
			if opts.strict {
				return nil, err
			}
			c.printNotices("can't tell whether these files delete history: " + err.Error())
		}
	}
	if opts.strict {
		result.TreatIgnoredAsErrors()
	}
	return result, nil
}

// checkCertificate checks the API's configured TLS certificate, and records any problem in the given result. It does
// nothing if the certificate file is not on this host.
func (c *cli) checkCertificate(result *config.Result) {
	files := api.TLSFiles{Cert: result.Settings.APITLSCert, Key: result.Settings.APITLSKey}
	if files.Cert == "" {
		return
	}
	if _, err := os.Stat(files.Cert); err != nil {
		return
	}

	status := files.Check(c.now())
	if status.Level == "" { // no problem
		return
	}
	// A bad certificate can fail spctl config check, although a node would still activate the configuration.
	configLevels := map[string]string{api.LevelWarn: config.LevelWarning, api.LevelFail: config.LevelError}
	result.AddCertificateDiagnostic(configLevels[status.Level], status.Problem, api.CertificateHint)
}

// wholeDirectory represents all files in a list of file names.
const wholeDirectory = "."

// keepRelevantProblems reduces a result to its errors, and the other problems of the named files.
func keepRelevantProblems(result *config.Result, files []string) {
	result.Diagnostics = slices.DeleteFunc(result.Diagnostics, func(p model.Diagnostic) bool {
		isNamed := slices.Contains(files, wholeDirectory) || slices.Contains(files, p.File)
		// In files written for the Python Saltpeter, the differences from it are warnings instead of notes,
		// and stay.
		isDropped := (p.IsPythonDifference && p.Level == config.LevelNote) || (!isNamed && p.Level != config.LevelError)
		if isDropped && p.Level == config.LevelNote {
			result.Counts.Notes--
		} else if isDropped {
			result.Counts.Warnings--
		}
		return isDropped
	})
}

func (c *cli) showConfigCheck(dir string, result *config.Result) error {
	if c.wantsJSONOrYAML() {
		return c.printValue(configCheckResult{
			Valid: result.OK(), Jobs: result.Counts.Jobs, Files: result.Counts.Files,
			Problems: append([]model.Diagnostic{}, result.Diagnostics...), // prints as [] if empty, not as null
		})
	}
	c.stdout("%s%s\n", formatProblemsIn(dir, result.Diagnostics), result.Summary())
	return nil
}

// formatProblemsIn formats the problems of the files in dir, with paths that open from the working directory.
func formatProblemsIn(dir string, problems []model.Diagnostic) string {
	problems = slices.Clone(problems)
	for i, p := range problems {
		path := filepath.Join(dir, p.File)
		if _, err := os.Lstat(path); err == nil && p.File != dir { // File can also name a node
			problems[i].File = path
		}
	}
	return config.FormatDiagnostics(problems)
}
