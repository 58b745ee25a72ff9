package scheduler

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
)

// BasicLauncher has trivial versions of all methods of [Launcher] except Resolve, Publish, IsPublishReliable and
// PingMachines. A launcher that embeds it matches machines by name alone, and starts one wrapper for each launch.
type BasicLauncher struct{}

// LastRunMembers implements [Launcher].
func (BasicLauncher) LastRunMembers(*model.Job) targeting.Members { return targeting.Members{} }

// ExpandedTargets implements [Launcher].
func (BasicLauncher) ExpandedTargets(*model.Job) string { return "" }

// CombinesLaunches implements [Launcher].
func (BasicLauncher) CombinesLaunches() bool { return false }

// LaunchFailures implements [Launcher].
func (BasicLauncher) LaunchFailures(context.Context, model.LaunchID, []string) []model.WrapperlessResult {
	return nil
}

// StandbyKey implements [StandbyLauncher]. No job can use a standby wrapper.
func (BasicLauncher) StandbyKey(*model.Job) string { return "" }

// StartStandby implements [StandbyLauncher].
func (BasicLauncher) StartStandby(context.Context, *model.Job, []string, time.Duration) error {
	return nil
}

// NeedsMatchConfirmation implements [StandbyLauncher]. No machine has to confirm its match.
func (BasicLauncher) NeedsMatchConfirmation(*model.Job) bool { return false }

// ConfirmMatch implements [StandbyLauncher].
func (BasicLauncher) ConfirmMatch(context.Context, *model.Job, []string, func(string)) error {
	return nil
}

// CanExecute implements [WrapperlessLauncher]. Every job gets a wrapper.
func (BasicLauncher) CanExecute() bool { return false }

// RefreshRoutes implements [WrapperlessLauncher].
func (BasicLauncher) RefreshRoutes(context.Context, []string) {}

// Execute implements [WrapperlessLauncher].
func (BasicLauncher) Execute(_ context.Context, launch *model.Launch, _ *model.Job, _ time.Time) ([]string, error) {
	return launch.Machines, errLauncherNeedsWrapper
}

// FetchResults implements [WrapperlessLauncher].
func (BasicLauncher) FetchResults(context.Context, *model.Launch, *model.Job) ([]model.WrapperlessResult, error) {
	return nil, errLauncherNeedsWrapper
}

// FindRunning implements [WrapperlessLauncher].
func (BasicLauncher) FindRunning(context.Context, *model.Launch, []string) ([]string, error) {
	return nil, errLauncherNeedsWrapper
}

// Stop implements [WrapperlessLauncher].
func (BasicLauncher) Stop(context.Context, *model.Launch, []string, bool) error {
	return errLauncherNeedsWrapper
}

// MatchesByMinionData implements [DisputeSettler]. No job can have a dispute.
func (BasicLauncher) MatchesByMinionData(*model.Job) bool { return false }

// FindSuspects implements [DisputeSettler].
func (BasicLauncher) FindSuspects(*model.Job, []string) []string { return nil }

// RuleOnSuspects implements [DisputeSettler].
func (BasicLauncher) RuleOnSuspects(
	context.Context, *model.Job, []string, targeting.Suspicion, func(string, targeting.Ruling),
) {
}

// SearchForUnmatchedSuspects implements [DisputeSettler].
func (BasicLauncher) SearchForUnmatchedSuspects(context.Context, *model.Job) bool { return false }

// PrepareRulings implements [DisputeSettler].
func (BasicLauncher) PrepareRulings(context.Context, *model.Job) {}
