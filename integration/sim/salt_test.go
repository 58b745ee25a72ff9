package sim

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
)

// fakeSalt simulates Salt, which starts the wrappers. It is separate from the nodes, so a partitioned node can still
// reach it.
type fakeSalt struct {
	w *world
}

// nodeLauncher is one node's scheduler.Launcher, backed by the shared fakeSalt.
type nodeLauncher struct {
	*fakeSalt
	node *node
}

var errSalt = errors.New("salt: minions did not return")

// Resolve implements scheduler.Launcher.
func (s nodeLauncher) Resolve(
	ctx context.Context, job saltpeter.Job, subset []string, needUp bool,
) ([]saltpeter.ResolvedMachine, error) {
	s.node.gate.wait()
	faults := &s.w.plan.salt
	if err := s.w.sleepContext(ctx, s.w.randDuration(faults.maxDelay)); err != nil {
		return nil, err
	}
	s.node.gate.wait()
	if s.w.shouldInjectFault(faults.resolveErrRate) {
		s.w.history.recordFault("salt-resolve-error", "%s", job.Name)
		return nil, errSalt
	}
	var out []saltpeter.ResolvedMachine
	for _, m := range s.w.machines {
		if matchesTargets(&job, m.name) && (len(subset) == 0 || slices.Contains(subset, m.name)) {
			out = append(out, saltpeter.ResolvedMachine{Machine: m.name, Up: !needUp || m.isUp()})
		}
	}
	return out, nil
}

func matchesTargets(job *saltpeter.Job, name string) bool {
	if job.TargetType == "list" {
		return slices.Contains(job.Targets, name)
	}
	ok, err := path.Match(strings.Join(job.Targets, ","), name)
	return ok && err == nil
}

// Certain implements scheduler.Launcher.
func (nodeLauncher) Certain() bool { return false }

// Publish implements scheduler.Launcher. It may fail before or after it sends the launch, and each machine may get the
// launch late, twice or not at all.
func (s nodeLauncher) Publish(
	ctx context.Context, launch *saltpeter.Launch, _ *saltpeter.Job, window time.Duration,
) error {
	s.node.gate.wait()
	faults := &s.w.plan.salt
	if err := s.w.sleepContext(ctx, s.w.randDuration(faults.maxDelay)); err != nil {
		return err
	}
	s.node.gate.wait()
	if s.w.shouldInjectFault(faults.publishErrRate) {
		s.w.history.recordFault("salt-publish-error", "%s", launch.RunID)
		return errSalt
	}
	s.w.history.logf("%s publishes %s to %d machines", s.node.name, launch.RunID, len(launch.Machines))
	for _, name := range launch.Machines {
		delay := s.w.randDuration(faults.maxDelay)
		switch {
		case !s.w.machineByName(name).isUp(): // Salt queues nothing
			continue
		case s.w.shouldInjectFault(faults.dropRate):
			s.w.history.recordFault("salt-lost", "%s for %s", launch.RunID, name)
			continue
		case s.w.shouldInjectFault(faults.lateRate):
			delay = s.w.randDuration(faults.maxLateDelay)
			s.w.history.recordFault("salt-late", "%s for %s by %s", launch.RunID, name, delay)
		}
		s.deliverLaunch(launch.ID, name, delay, window, !launch.IsFollowUp) // a follow-up has its own job ID
		if s.w.shouldInjectFault(faults.duplicateRate) {
			duplicateDelay := s.w.randDuration(faults.maxLateDelay)
			s.w.history.recordFault("salt-twice", "%s for %s after %s", launch.RunID, name, duplicateDelay)
			s.deliverLaunch(launch.ID, name, duplicateDelay, window, false) // as through a second master
		}
	}
	if s.w.shouldInjectFault(faults.falseErrRate) {
		s.w.history.recordFault("salt-doubtful", "%s", launch.RunID)
		return errSalt
	}
	return nil
}

// Place implements scheduler.Prestarter.
func (nodeLauncher) Place(*saltpeter.Job) string { return standbyInstallPath }

// grainTarget matches all machines, and stands for a grain, which the settings of the simulation don't allow.
const grainTarget = "m?*"

// Judged implements scheduler.Prestarter.
func (nodeLauncher) Judged(job *saltpeter.Job) bool { return slices.Contains(job.Targets, grainTarget) }

// Judge implements scheduler.Prestarter.
func (s nodeLauncher) Judge(ctx context.Context, _ *saltpeter.Job, machines []string) ([]string, error) {
	return s.Ping(ctx, machines)
}

// Summon implements scheduler.Prestarter. As with Publish, each machine may get the request late, twice or not at all.
func (s nodeLauncher) Summon(ctx context.Context, job *saltpeter.Job, machines []string, spread time.Duration) error {
	s.node.gate.wait()
	faults := &s.w.plan.salt
	if err := s.w.sleepContext(ctx, s.w.randDuration(faults.maxDelay)); err != nil {
		return err
	}
	s.w.history.logf("%s starts standby wrappers on %d machines", s.node.name, len(machines))
	for _, name := range machines {
		delay := s.w.randDuration(faults.maxDelay)
		if s.w.shouldInjectFault(faults.dropRate) {
			s.w.history.recordFault("ring-lost", "%s for %s", name, job.Name)
			continue
		}
		if s.w.shouldInjectFault(faults.lateRate) {
			delay = s.w.randDuration(faults.maxLateDelay)
		}
		copies := 1
		if s.w.shouldInjectFault(faults.duplicateRate) {
			copies++
		}
		for range copies {
			s.w.wg.Go(func() {
				if s.w.sleepContext(s.w.ctx, delay) == nil {
					s.w.machineByName(name).startStandbyWrapper(spread, nil)
				}
			})
		}
	}
	return nil
}

// deliverLaunch starts a wrapper after the delay. With dropIfSeen, the minion ignores a launch that it has had before.
func (s *fakeSalt) deliverLaunch(id saltpeter.LaunchID, name string, delay, window time.Duration, dropIfSeen bool) {
	s.w.wg.Go(func() {
		if s.w.sleepContext(s.w.ctx, delay) != nil {
			return
		}
		m := s.w.machineByName(name)
		isNew := m.rememberJobID(id)
		if isNew || !dropIfSeen {
			m.startWrapper(id, window)
		}
	})
}

// Ping implements scheduler.Launcher.
func (s nodeLauncher) Ping(ctx context.Context, machines []string) (up []string, err error) {
	s.node.gate.wait()
	for _, name := range machines {
		if s.w.machineByName(name).isUp() {
			up = append(up, name)
		}
	}
	if len(up) < len(machines) {
		<-ctx.Done()
		return up, nil
	}
	return up, s.w.sleepContext(ctx, s.w.randDuration(s.w.plan.salt.maxDelay))
}
