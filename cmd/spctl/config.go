package main

import (
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
)

// configCheckResult is the output of spctl config check -o json.
type configCheckResult struct {
	Valid    bool                `json:"valid"`
	Jobs     int                 `json:"jobs"`
	Files    int                 `json:"files"`
	Problems []saltpeter.Problem `json:"problems"`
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

func (c *cli) configCheckCommand() *cobra.Command {
	var online, strict bool
	cmd := &cobra.Command{
		Use:   "check [DIR]",
		Short: "Check the *.yaml files of a directory (/etc/saltpeter); needs no node",
		Long: "Check the *.yaml files of a directory (/etc/saltpeter) without a node. " +
			"The exit code is 8 if they could not be activated.\n\n" +
			strictHelp + "\n\n" +
			"With --online, a node also compares the files with the active configuration. For an admin, it matches " +
			"every job's targets too, and all nodes check the paths and addresses in the settings. " +
			"An unknown nodegroup or a malformed compound expression is an error, " +
			"and so is a misspelled word that would switch off an active job, maintenance or channel. " +
			"An expression that matches no machine is a warning, " +
			"and so is an unknown machine in a list or in saltpeter_maintenance. " +
			"Another warning says how much history lower limits would delete.",
		Args: argsInRange(0, "DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			dir := firstArgOr(args, "/etc/saltpeter")
			result := config.Load(dir)
			c.checkCertificate(result)
			if online {
				ctx, cancel := c.requestContext(cmd.Context())
				defer cancel()
				if err := c.checkTargets(ctx, result); err != nil {
					return err
				}
				if err := c.checkAgainstActiveConfig(ctx, dir, result); err != nil {
					if strict {
						return err
					}
					c.printNotices("can't tell whether these files delete history: " + err.Error())
				}
			}
			if strict {
				result.RejectIgnored()
			}
			return c.showConfigCheck(result)
		},
	}
	cmd.Flags().BoolVar(&online, "online", false, "ask a node what the jobs' targets match")
	cmd.Flags().BoolVar(&strict, "strict", false, "fail if a part of the files would be ignored")
	return cmd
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
	result.AddCertificateProblem(configLevels[status.Level], status.Problem, api.CertificateHint)
}

// dropMigrationNotes removes from result the notes about differences from the Python Saltpeter, this program's
// predecessor.
func dropMigrationNotes(result *config.Result) {
	countBefore := len(result.Problems)
	// In files written for the Python Saltpeter, the differences are warnings instead of notes, so they stay.
	result.Problems = slices.DeleteFunc(result.Problems, func(p saltpeter.Problem) bool {
		return p.Python && p.Level == config.LevelNote
	})
	result.Counts.Notes -= countBefore - len(result.Problems)
}

func (c *cli) showConfigCheck(result *config.Result) error {
	dropMigrationNotes(result)
	var err error
	if c.wantsJSONOrYAML() {
		err = c.printValue(configCheckResult{
			Valid: result.OK(), Jobs: result.Counts.Jobs, Files: result.Counts.Files,
			Problems: append([]saltpeter.Problem{}, result.Problems...), // prints as [] if empty, not as null
		})
	} else {
		c.stdout("%s", result)
	}
	return errorOrExitCode(err, result.OK(), exitInvalidConfig)
}
