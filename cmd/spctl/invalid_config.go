package main

import (
	"context"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
)

// describeInvalidConfig returns the lines of a warning if the node's configuration files have errors. The second line
// quotes one error, preferably about the given job, and a third says if the errors keep maintenance from ending. It
// returns nil if there is nothing to warn about, or if the request fails.
func describeInvalidConfig(ctx context.Context, cl *client.Client, job string) []string {
	status, err := cl.Status(ctx)
	// The files don't matter if the configuration was pushed through the API.
	if err != nil || status.Value.Config.Source == api.SourcePushed {
		return nil
	}
	errs := slices.DeleteFunc(slices.Clone(status.Value.Config.Problems), func(p model.Diagnostic) bool {
		return p.Level != config.LevelError
	})
	if status.Value.Config.Valid || len(errs) == 0 {
		return nil
	}

	isAboutJob := func(p model.Diagnostic) bool { return isProblemUnder(p, job) }
	problem := errs[0]
	if i := slices.IndexFunc(errs, isAboutJob); i >= 0 {
		problem = errs[i]
	}
	problem.Hint = "" // keep the line short
	lines := []string{
		"the configuration files have errors, so new jobs and edits in them are not active; see: spctl status",
		problem.String(),
	}

	hasFileMaintenance := slices.ContainsFunc(status.Value.Maintenance, func(w api.Window) bool { return w.File })
	for _, p := range status.Value.Config.Problems {
		// The node reports this warning for the whole directory, so it has no line.
		if hasFileMaintenance && p.Path == "saltpeter_maintenance" && p.Line == 0 {
			lines = append(lines, p.Message)
		}
	}
	return lines
}

// isProblemUnder reports whether p is about the given path or a key below it, such as "backup.retry" for "backup".
func isProblemUnder(p model.Diagnostic, path string) bool {
	return strings.HasPrefix(p.Path+".", path+".")
}

// warnAboutInvalidConfig warns if the node's configuration files have errors, which keep recent edits from becoming
// active. It quotes one error, preferably about the given job.
func (c *cli) warnAboutInvalidConfig(ctx context.Context, cl *client.Client, job string) {
	c.warn(describeInvalidConfig(ctx, cl, job)...)
}

// describeJobWarnings returns one line for each warning that the node found in a job's definition.
func describeJobWarnings(ctx context.Context, cl *client.Client, job string) (lines []string) {
	resp, _ := cl.JobWarnings(ctx, job) // the warnings are optional
	for _, p := range resp.Value.Warnings {
		lines = append(lines, p.String())
	}
	return lines
}
