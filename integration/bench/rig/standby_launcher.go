package rig

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/salt/match"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

const (
	standbyInstallPath = "bench"
	// saltDelay is about how long Salt takes to start a wrapper.
	saltDelay = 400 * time.Millisecond
)

// standbyLauncher behaves like Salt. A fleet starts its wrappers.
type standbyLauncher struct {
	fakeLauncher
	machines []string
}

// Resolve implements scheduler.Launcher.
func (l standbyLauncher) Resolve(
	ctx context.Context, job model.Job, subset []string, needUp bool,
) (resolved []model.ResolvedMachine, err error) {
	if len(l.machines) == 0 || len(subset) > 0 {
		return l.fakeLauncher.Resolve(ctx, job, subset, needUp)
	}
	names := job.Targets
	if job.TargetType != "list" {
		names, err = match.Machines(l.machines, job.TargetType, job.Targets)
	}
	for _, name := range names {
		resolved = append(resolved, model.ResolvedMachine{Machine: name, Up: true})
	}
	return resolved, err
}

// WithoutStandby is a command that never gets a standby wrapper, like that of a job with splay.
const WithoutStandby = "true without a standby wrapper"

func (standbyLauncher) StandbyKey(job *model.Job) string {
	if strings.HasPrefix(job.Command, WithoutStandby) {
		return ""
	}
	return standbyInstallPath
}

func (l standbyLauncher) StartStandby(_ context.Context, _ *model.Job, machines []string, spread time.Duration) error {
	l.node.emit("launch", LaunchInfo{Machines: machines, Spread: spread, Delay: saltDelay})
	return nil
}

// ByGrain ends the command of a job whose machines must confirm that they match, as for a grain target.
const ByGrain = " # by grain"

func (standbyLauncher) NeedsMatchConfirmation(job *model.Job) bool {
	return strings.HasSuffix(job.Command, ByGrain)
}

func (l standbyLauncher) ConfirmMatch(
	ctx context.Context, _ *model.Job, machines []string, onConfirmed func(string),
) error {
	sleep.For(ctx, saltDelay)
	return l.PingMachines(ctx, machines, onConfirmed)
}

func (standbyLauncher) IsPublishReliable() bool { return false }

func (standbyLauncher) CombinesLaunches() bool { return true }

// PingMachines implements scheduler.Launcher. Like Salt, it waits for machines that are off until its timeout.
func (l standbyLauncher) PingMachines(ctx context.Context, machines []string, answered func(string)) error {
	isAnyOff := false
	for _, machine := range machines {
		if slices.Contains(l.node.spec.OffMachines, machine) {
			isAnyOff = true
		} else {
			answered(machine)
		}
	}
	if isAnyOff {
		sleep.For(ctx, model.DefaultSettings().PingTimeout)
	}
	return nil
}
