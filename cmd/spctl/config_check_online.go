package main

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/internal/text/suggest"
	"github.com/syscollective/saltpeter/internal/text/units"
)

const (
	// maxConcurrentMatches is how many target expressions are sent to a node at the same time.
	maxConcurrentMatches = 4
	// maxListedUnknownMachines is how many unknown machines a warning lists by name.
	maxListedUnknownMachines = 5
)

// targetExpressionKey is a map key for a target expression: the setting that selects a job's machines, such as the glob
// "web-*".
type targetExpressionKey struct{ kind, targets string }

func targetExpressionOf(j *model.Job) targetExpressionKey {
	return targetExpressionKey{kind: j.TargetType, targets: strings.Join(j.Targets, "\x00")}
}

// targetMatchResult holds the machines that match a target expression, as reported by a node.
type targetMatchResult struct {
	job     *model.Job // the first job that uses the expression
	matched api.Matched
	err     error // why the node rejected the expression, if it did
}

// checkTargets asks a node to match each job's targets against the fleet. Any problems, such as unknown machines, are
// added to the result argument. It returns an error only if the check itself fails.
func (c *cli) checkTargets(ctx context.Context, result *config.Result) error {
	cl, err := c.apiClient()
	if err != nil {
		return err
	}
	matches, err := matchTargetExpressions(ctx, cl, result.Jobs)
	if err == nil {
		err = checkMaintenanceMachines(ctx, cl, result)
	}
	if model.CodeOf(err) == model.CodeForbidden { // an expression can test a guess about a pillar
		c.printNotices("the targets, and the paths and addresses on the nodes, were not checked: " + err.Error())
		return nil
	}
	if err != nil {
		return err
	}

	var masterErrors []string // from Salt masters that could not evaluate an expression
	unchecked := map[string]bool{}
	for _, m := range matches {
		maps.Copy(unchecked, sets.Of(m.matched.Unchecked))
	}
	for _, j := range result.Jobs {
		m := matches[targetExpressionOf(j)]
		m.addProblems(result, j.Name)
		masterErrors = append(masterErrors, m.matched.MasterErrors...)
	}

	slices.Sort(masterErrors)
	c.printNotices(slices.Compact(masterErrors)...)
	if len(unchecked) > 0 {
		c.printNotices(describeUnchecked(slices.Sorted(maps.Keys(unchecked))))
	}
	return nil
}

// matchTargetExpressions asks a node which machines each job targets. Jobs with the same expression share one request.
func matchTargetExpressions(
	ctx context.Context, cl *client.Client, jobs []*model.Job,
) (map[targetExpressionKey]*targetMatchResult, error) {
	matches := map[targetExpressionKey]*targetMatchResult{}
	for _, j := range jobs {
		key := targetExpressionOf(j)
		if matches[key] == nil {
			matches[key] = &targetMatchResult{job: j}
		}
	}

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentMatches)
	for _, m := range matches {
		g.Go(func() error { return m.fetch(ctx, cl) })
	}
	return matches, g.Wait()
}

// fetch asks a node which machines match the job's target expression, and stores the response in m. An error about the
// expression itself is stored in m.err. Any other error is returned.
func (m *targetMatchResult) fetch(ctx context.Context, cl *client.Client) error {
	resp, err := cl.Match(ctx, m.job.TargetType, m.job.Targets)
	switch model.CodeOf(err) {
	case model.CodeConfig, model.CodeInvalid, model.CodeTooLarge:
		m.err = err
		return nil
	}
	m.matched = resp.Value
	return err
}

// addProblems adds any problems with the target expression to the given Result, under the given job's name.
func (m *targetMatchResult) addProblems(result *config.Result, job string) {
	if e, ok := errors.AsType[*model.Error](m.err); ok {
		level := config.LevelError
		if e.Code == model.CodeTooLarge {
			level = config.LevelNote // the list is too long to check in one request
		}
		result.AddTargetsDiagnostic(job, level, e.Message, e.Hint)
		return
	}
	if len(m.matched.Machines) == 0 {
		result.AddTargetsDiagnostic(job, config.LevelWarning, "matches no machine now", "a run would end as no-targets")
		return
	}

	var unknown []string
	for i := range m.matched.Machines {
		if !m.matched.Machines[i].Known {
			unknown = append(unknown, m.matched.Machines[i].Machine)
		}
	}
	if len(unknown) == 0 {
		return
	}
	total := len(unknown)
	names := units.JoinNames(unknown, total, maxListedUnknownMachines)
	const noHint = ""
	result.AddTargetsDiagnostic(job, config.LevelWarning, names+": "+unknownMachineText(m.matched.Launcher), noHint)
}

// checkMaintenanceMachines checks the machine names in the configuration's saltpeter_maintenance section. It adds a
// warning to result for each name that matches no known machine, because such an entry has no effect.
func checkMaintenanceMachines(ctx context.Context, cl *client.Client, result *config.Result) error {
	if len(result.Maintenance.Machines) == 0 {
		return nil
	}
	if result.Settings.Launcher == model.LauncherLocal {
		return nil // without Salt, the files themselves define the machines
	}

	resp, err := cl.Match(ctx, "glob", []string{"*"})
	if err != nil || len(resp.Value.Machines) == 0 {
		return err
	}
	fleet := make([]string, len(resp.Value.Machines))
	for i := range fleet {
		fleet[i] = resp.Value.Machines[i].Machine
	}

	for _, name := range result.Maintenance.Machines {
		matchesName := func(machine string) bool {
			return machine == name || (model.IsPattern(name) && model.MatchPattern(name, machine))
		}
		if slices.ContainsFunc(fleet, matchesName) {
			continue
		}
		result.AddMaintenanceDiagnostic(name, config.LevelWarning, "no known machine is called "+name,
			suggest.DidYouMean(name, fleet))
	}
	return nil
}

// checkAgainstActiveConfig adds to result the problems that only nodes find in the files in dir. It adds a warning if
// activating them would delete stored run history.
func (c *cli) checkAgainstActiveConfig(ctx context.Context, dir string, result *config.Result) error {
	if !result.OK() {
		return nil
	}

	// Push the files as a dry run, so that a node reports what would change.
	files, _ := config.ReadDir(dir) // any problems with reading are already in result
	dryRun, err := c.sendConfigPush(ctx, api.ConfigPush{Files: toAPIConfigFiles(files), DryRun: true})
	if err != nil {
		return err
	}

	for _, p := range dryRun.Value.Problems {
		isAboutNode := !slices.Contains(result.Files, p.File)
		if p.Level == config.LevelError || isAboutNode {
			result.AddDiagnostic(p)
		}
	}

	changes := dryRun.Value.Changes
	if changes != nil && changes.Deletes != (api.Deletion{}) {
		result.AddSettingsDiagnostic(config.LevelWarning, historyDeletionText(changes.Deletes),
			"check their numbers and units")
	}
	return nil
}
