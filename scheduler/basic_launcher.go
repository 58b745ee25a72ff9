package scheduler

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
)

// BasicLauncher has trivial versions of all methods of [Launcher] except Resolve, Publish, Certain and Ping. A launcher
// that embeds it matches machines by name alone, and starts one wrapper for each launch.
type BasicLauncher struct{}

// Members implements [Launcher].
func (BasicLauncher) Members(*model.Job) targeting.Members { return targeting.Members{} }

// ExpandedTargets implements [Launcher].
func (BasicLauncher) ExpandedTargets(*model.Job) string { return "" }

// Gathers implements [Launcher].
func (BasicLauncher) Gathers() bool { return false }

// Refused implements [Launcher].
func (BasicLauncher) Refused(context.Context, model.LaunchID, []string) []model.WrapperlessResult {
	return nil
}

// Place implements [Prestarter]. No job can use a standby wrapper.
func (BasicLauncher) Place(*model.Job) string { return "" }

// Summon implements [Prestarter].
func (BasicLauncher) Summon(context.Context, *model.Job, []string, time.Duration) error { return nil }

// Judged implements [Prestarter]. No machine has to confirm its match.
func (BasicLauncher) Judged(*model.Job) bool { return false }

// Judge implements [Prestarter].
func (BasicLauncher) Judge(context.Context, *model.Job, []string, func(string)) error { return nil }

// CanExecute implements [DirectLauncher]. Every job gets a wrapper.
func (BasicLauncher) CanExecute() bool { return false }

// Locate implements [DirectLauncher].
func (BasicLauncher) Locate(context.Context, []string) {}

// Execute implements [DirectLauncher].
func (BasicLauncher) Execute(_ context.Context, launch *model.Launch, _ *model.Job, _ time.Time) ([]string, error) {
	return launch.Machines, errLauncherNeedsWrapper
}

// Returned implements [DirectLauncher].
func (BasicLauncher) Returned(context.Context, *model.Launch, *model.Job) ([]model.WrapperlessResult, error) {
	return nil, errLauncherNeedsWrapper
}

// Running implements [DirectLauncher].
func (BasicLauncher) Running(context.Context, *model.Launch, []string) ([]string, error) {
	return nil, errLauncherNeedsWrapper
}

// Stop implements [DirectLauncher].
func (BasicLauncher) Stop(context.Context, *model.Launch, []string, bool) error {
	return errLauncherNeedsWrapper
}

// TargetsMinionData implements [DisputeSettler]. No job can have a dispute.
func (BasicLauncher) TargetsMinionData(*model.Job) bool { return false }

// FindSuspects implements [DisputeSettler].
func (BasicLauncher) FindSuspects(*model.Job, []string) []string { return nil }

// Settle implements [DisputeSettler].
func (BasicLauncher) Settle(
	context.Context, *model.Job, []string, targeting.Suspicion, func(string, targeting.Ruling),
) {
}

// SearchForHolders implements [DisputeSettler].
func (BasicLauncher) SearchForHolders(context.Context, *model.Job) bool { return false }

// SettleAhead implements [DisputeSettler].
func (BasicLauncher) SettleAhead(context.Context, *model.Job) {}
