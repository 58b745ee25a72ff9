package main

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/suggest"
)

// didYouMean returns an error hint that lists the suggestions, if there are any, followed by nextStep.
func didYouMean(suggestions []string, nextStep string) string {
	if len(suggestions) == 0 {
		return nextStep
	}
	return "did you mean: " + strings.Join(suggestions, ", ") + "\n" + nextStep
}

// commandSynonyms maps command names that users may know from other tools to the equivalent spctl commands.
var commandSynonyms = map[string][]string{
	"run":      {"spctl start", "spctl exec", "spctl runs"},
	"trigger":  {"spctl start"},
	"rerun":    {"spctl start"},
	"retry":    {"spctl start"},
	"stop":     {"spctl kill"},
	"cancel":   {"spctl kill"},
	"abort":    {"spctl kill"},
	"disable":  {"spctl jobs pause"},
	"suspend":  {"spctl jobs pause"},
	"enable":   {"spctl jobs resume"},
	"unpause":  {"spctl jobs resume"},
	"list":     {"spctl jobs", "spctl runs"},
	"ls":       {"spctl jobs", "spctl runs"},
	"history":  {"spctl runs", "spctl config history"},
	"output":   {"spctl logs"},
	"tail":     {"spctl logs"},
	"grep":     {"spctl search"},
	"validate": {"spctl config check"},
}

// suggestCommands returns the commands that the user may have meant when typing an unknown subcommand. The name
// argument is what the user typed after the parent command.
func suggestCommands(parent *cobra.Command, name string) []string {
	// Below "spctl" and "spctl jobs", first try the synonyms, and then commands of that name anywhere in spctl.
	if !parent.HasParent() || parent.Name() == "jobs" {
		if synonyms := commandSynonyms[name]; synonyms != nil {
			return synonyms
		}
		if paths := findCommandPaths(parent.Root(), name); paths != nil {
			return paths
		}
	}
	return suggest.Nearest(name, subcommandNames(parent))
}

// findCommandPaths returns the full names of all commands below parent that have the given name.
func findCommandPaths(parent *cobra.Command, name string) (paths []string) {
	for _, sub := range parent.Commands() {
		if sub.Name() == name {
			paths = append(paths, sub.CommandPath())
		}
		paths = append(paths, findCommandPaths(sub, name)...)
	}
	return paths
}

// explainJobNotFound adds the likely cause to a "job not found" error: a misspelled name, a removed job or invalid
// configuration files. It returns other errors unchanged.
func explainJobNotFound(ctx context.Context, cl *client.Client, name string, err error) error {
	apiErr := errorWithCode(err, model.CodeNotFound)
	if apiErr == nil {
		return err
	}

	// The error may be about something other than the job, so ask for the job itself. If it is missing but has runs,
	// it was removed. The exception is a one-off command (CauseExec), which never had a job.
	_, findErr := cl.Job(ctx, name)
	oldRun := findRunOfInactiveJob(ctx, cl, name, findErr)
	wasRemoved := oldRun != nil && oldRun.Cause != model.CauseExec
	if wasRemoved {
		return notFoundErrorf("job %q was removed", name).
			WithHint("its runs are kept: %s", commandHint("runs", name))
	}

	names := allJobNames(ctx, cl)
	if slices.Contains(names, name) {
		// Released nodes say only in the message which kind of object is missing.
		if !strings.HasPrefix(apiErr.Message, "job ") { // something else is missing
			return err
		}
		return apiErr.WithHint("it has become active just now: try again")
	}
	problems := append(describeInvalidConfig(ctx, cl, name), describeJobWarnings(ctx, cl, name)...)
	if status, err := cl.Status(ctx); err == nil && status.Value.Config.Revision == 0 && len(problems) == 0 {
		return apiErr.WithHint("no configuration is active yet; see: spctl status")
	}
	nextStep := cmp.Or(strings.Join(problems, "\n"), "see: spctl jobs")
	return apiErr.WithHint("%s", didYouMean(suggest.Similar(name, names), nextStep))
}

// allJobNames returns the names of all jobs, or nil if the request fails.
func allJobNames(ctx context.Context, cl *client.Client) []string {
	jobs, err := cl.Jobs(ctx, nil, allListItems)
	return collectNames(jobs.Items, err, func(j *api.Job) string { return j.Name })
}

// withMachineHint adds a "did you mean" hint to err if the user named a machine that is not in the run. It returns err
// unchanged if all the names are valid, or if err is not a not-found error.
func withMachineHint(ctx context.Context, cl *client.Client, run string, names []string, err error) error {
	apiErr := errorWithCode(err, model.CodeNotFound)
	if apiErr == nil || len(names) == 0 {
		return err
	}
	machines, listErr := cl.Machines(ctx, run, nil, allListItems)
	if listErr != nil {
		return err
	}
	inRun := collectNames(machines.Items, listErr, func(m *api.Machine) string { return m.Machine })
	for _, name := range names {
		if !slices.Contains(inRun, name) {
			return apiErr.WithHint("%s",
				didYouMean(suggest.Similar(name, inRun), "see: "+commandHint("runs machines", run)))
		}
	}
	return err
}
