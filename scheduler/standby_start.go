package scheduler

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A standby wrapper is started on a machine before a job is due. It connects to the cluster and waits for launches, so
// the job starts without delay. If a standby wrapper doesn't connect, the leader waits a while before it tries that
// machine again.

const (
	// maxStandbyConnectSpread is the longest period over which newly started wrappers stagger their first connections.
	maxStandbyConnectSpread = 5 * time.Second
	// connectSpreadPerStandby sets the period over which new wrappers spread their first connections. The period grows
	// by this much per wrapper, so 500 wrappers connect within one second.
	connectSpreadPerStandby = 2 * time.Millisecond
	// standbyReportTime is how long a new leader postpones starting wrappers. By then, those that already wait have
	// reconnected and been reported. Otherwise each election would add a wrapper to every machine.
	standbyReportTime = 3 * time.Second
	// standbyConnectTime is how long a launch or a question waits for a standby wrapper that is being started.
	standbyConnectTime = prefetchLeadTime
	// congestedConnectTime replaces standbyConnectTime if handshakes have queued within recentCongestion.
	recentCongestion     = maxStandbyConnectSpread + 2*time.Second
	congestedConnectTime = time.Minute
)

// standbyStartBackoffs lists the delays between attempts to start a standby wrapper on one machine.
// Attempts fail if the machine is down, or if its version of the wrapper has no standby mode.
var standbyStartBackoffs = [...]time.Duration{30 * time.Second, 2 * time.Minute}

// standbyWrapperKey identifies a standby wrapper. wrapperPath is where the wrapper is installed on the machine.
type standbyWrapperKey struct{ machine, wrapperPath string }

// standbyStartBackoff spaces out the attempts to start a standby wrapper on one machine.
type standbyStartBackoff struct {
	attempts    int
	startedAt   time.Time // of the last attempt
	isPublished bool      // a master has accepted it
	hasFailed   bool
	notBefore   time.Time // earliest time for the next attempt
}

// selectStandbyStarts returns the matched machines on which to start a standby wrapper now, and renews the wrappers
// that already wait. It skips a machine if the last attempt was too recent, or during the machine's maintenance.
func (p *targetPrefetcher) selectStandbyStarts(
	ctx context.Context, wrapperPath string, matched []model.ResolvedMachine,
) (machines []string) {
	view := p.leader.state.View()
	nowMillis := p.leader.options.WallClock().UnixMilli()
	var others []string
	for i := range matched {
		name := matched[i].Machine
		if maintenanceWindow := view.MachineMaintenance(name, nowMillis); maintenanceWindow != "" {
			continue // this must not count as an attempt
		}
		if !p.leader.options.Standbys.HasStandby(name, wrapperPath) && p.allowStandbyStartAttempt(name, wrapperPath) {
			machines = append(machines, name)
		} else {
			others = append(others, name)
		}
	}
	p.leader.options.Standbys.Renew(ctx, wrapperPath, others)
	return machines
}

// connectSpread returns the period over which new wrappers spread their connections.
func connectSpread(machines []string) time.Duration {
	return min(maxStandbyConnectSpread, time.Duration(len(machines))*connectSpreadPerStandby)
}

// startStandbys starts standby wrappers on machines for which allowStandbyStartAttempt has returned true.
func (p *targetPrefetcher) startStandbys(
	ctx context.Context, launcher StandbyLauncher, job *model.Job, machines []string, spread time.Duration,
) {
	if len(machines) == 0 {
		return
	}
	callCtx, cancel := context.WithTimeout(ctx, prefetchLeadTime)
	defer cancel()
	err := launcher.StartStandby(callCtx, job, machines, spread)
	if err != nil && ctx.Err() == nil {
		p.leader.log.Info("can't start waiting wrappers", "job", job.Name, "machines", len(machines), "err", err)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	for _, machine := range machines {
		if b := p.backoffs[standbyWrapperKey{machine, launcher.StandbyKey(job)}]; b != nil {
			b.isPublished, b.hasFailed = err == nil, err != nil && ctx.Err() == nil
		}
	}
}

// recentStartLocked returns the last attempt to start a standby wrapper on a machine if it is younger than maxAge.
// Otherwise it returns nil.
func (p *targetPrefetcher) recentStartLocked(machine, wrapperPath string, maxAge time.Duration) *standbyStartBackoff {
	if b := p.backoffs[standbyWrapperKey{machine, wrapperPath}]; b != nil && time.Since(b.startedAt) < maxAge {
		return b
	}
	return nil
}

// targetsWithComingStandby returns the targets on whose machines a standby wrapper has lately been started.
func (p *targetPrefetcher) targetsWithComingStandby(job *model.Job, part *model.Launch) (targets []uint32) {
	_, wrapperPath := p.leader.standbyLauncherFor(p.leader.state.View().Settings(), job)
	patience := standbyConnectTime
	if p.leader.haveHandshakesQueued(recentCongestion) {
		patience = congestedConnectTime
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, machine := range part.Machines {
		b := p.recentStartLocked(machine, wrapperPath, patience)
		if b == nil || b.hasFailed || b.attempts > 1 {
			continue
		}
		// A wrapper that has connected needs a moment to get its launches.
		if at := p.connected[machine].at; at.Before(b.startedAt) || time.Since(at) < standbyReportTime {
			targets = append(targets, part.Targets[i])
		}
	}
	return targets
}

// allowStandbyStartAttempt reports whether to start a standby wrapper on a machine now. It returns false if the last
// attempt was too recent, and no wrapper has connected since. A true result counts as an attempt.
func (p *targetPrefetcher) allowStandbyStartAttempt(machine, wrapperPath string) bool {
	key := standbyWrapperKey{machine, wrapperPath}
	p.mu.Lock()
	defer p.mu.Unlock()
	backoff := p.backoffs[key]
	switch {
	case backoff == nil || p.connected[machine].at.After(backoff.startedAt):
		backoff = new(standbyStartBackoff)
		p.backoffs[key] = backoff
	case time.Now().Before(backoff.notBefore):
		return false
	}

	step := min(backoff.attempts, len(standbyStartBackoffs)-1) // the last delay repeats
	backoff.notBefore = time.Now().Add(standbyStartBackoffs[step])
	backoff.startedAt = time.Now()
	backoff.isPublished = false
	backoff.attempts++
	return true
}
