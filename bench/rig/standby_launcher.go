package rig

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/match"
	"github.com/syscollective/saltpeter/scheduler"
)

const standbyInstallPath = "bench"

// standbyLauncher is a launcher for measurements in which every machine has a standby wrapper, which is already
// connected and waits for runs. The scheduler should then not need the launcher. So standbyLauncher starts nothing, and
// only counts the machines that it is asked to launch.
type standbyLauncher struct {
	fakeLauncher
	machines []string
}

// Resolve implements scheduler.Launcher.
func (l standbyLauncher) Resolve(
	ctx context.Context, job saltpeter.Job, subset []string, needUp bool,
) (resolved []saltpeter.ResolvedMachine, err error) {
	if len(l.machines) == 0 || len(subset) > 0 {
		return l.fakeLauncher.Resolve(ctx, job, subset, needUp)
	}
	names, err := match.Machines(l.machines, job.TargetType, job.Targets)
	for _, name := range names {
		resolved = append(resolved, saltpeter.ResolvedMachine{Machine: name, Up: true})
	}
	return resolved, err
}

var _ scheduler.Prestarter = standbyLauncher{}

func (standbyLauncher) Place(*saltpeter.Job) string { return standbyInstallPath }

func (standbyLauncher) Summon(context.Context, *saltpeter.Job, []string, time.Duration) error {
	return nil
}

func (standbyLauncher) Judged(*saltpeter.Job) bool { return false }

func (standbyLauncher) Judge(_ context.Context, _ *saltpeter.Job, machines []string) ([]string, error) {
	return machines, nil
}

// Publish implements scheduler.Launcher.
func (l standbyLauncher) Publish(_ context.Context, launch *saltpeter.Launch, _ *saltpeter.Job, _ time.Duration) error {
	l.node.fallbackLaunches.Add(int64(len(launch.Machines)))
	return nil
}
