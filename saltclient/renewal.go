package saltclient

import (
	"context"
	"slices"
	"time"
)

// A renewal has the masters compile a machine's pillar again, which updates their caches. It never refreshes the
// minion's own pillar. That would give the minion a role whose last holder may not have lost it yet.

const (
	// maxRenewals is how many machines are renewed at once. The others wait for their turn.
	maxRenewals = 8
	// compileWait is how long a renewal's call may take. It compiles the pillar twice.
	compileWait = 2 * time.Minute
	// brokenPillarCode is the exit code of compilePillarStep for a pillar with errors.
	brokenPillarCode = 3
)

// renewalStep is one Salt call of a renewal. Minions get the function of Saltpeter's module, or else the template of a
// command. Neither counts as a state run, which would make the minion refuse a highstate.
type renewalStep struct{ function, template string }

var (
	// reloadGrainsStep comes first, because salt-call may have reported newer grains than the running minion has.
	reloadGrainsStep = renewalStep{
		"saltpeter.reload_grains",
		"{% set _ = salt['saltutil.refresh_modules'](**{'async': False}) %}exit 0",
	}
	// compilePillarStep applies no state. Only state.high updates the cached pillar of Salt 3008, so there a broken
	// pillar doesn't replace the master's good copy.
	compilePillarStep = renewalStep{
		"saltpeter.compile_pillar",
		"{% if '_errors' in salt['pillar.ls']() %}exit 3{% else %}" +
			"{% set _ = salt['state.high']({}, queue=False, concurrent=True) %}exit 0{% endif %}",
	}
)

type renewalOutcome uint8

const (
	notRenewed renewalOutcome = iota
	renewed
	pillarIsBroken
)

type renewal struct {
	outcome renewalOutcome
	endedAt time.Time
}

// renewCaches renews a machine's data on the given masters. All disputes that were found before a renewal ends share
// it; foundAt is that time for the caller's.
func (m *Masters) renewCaches(ctx context.Context, machine string, masters []string, foundAt time.Time) renewal {
	shared, _, _ := m.renewalGroup.Do(machine, func() (any, error) {
		m.disputes.mu.Lock()
		last := m.disputes.renewals[machine]
		m.disputes.mu.Unlock()
		if last.endedAt.After(foundAt) {
			return last, nil
		}

		last.outcome = m.sendRenewal(ctx, machine, masters)
		last.endedAt = time.Now()
		m.disputes.mu.Lock()
		defer m.disputes.mu.Unlock()
		m.disputes.renewals[machine] = last
		return last, nil
	})
	return shared.(renewal)
}

func (m *Masters) sendRenewal(ctx context.Context, machine string, masters []string) renewalOutcome {
	select {
	case m.renewalSlots <- struct{}{}:
		defer func() { <-m.renewalSlots }()
	case <-ctx.Done():
		return notRenewed
	}
	m.opts.Logger.Info("Salt's copies of a machine's data disagree: its masters compile it again",
		"machine", machine, "masters", masters)

	s := survey{machines: []string{machine}, masters: masters, maxWait: compileWait}
	reload := s
	reload.Publication = m.renewalPublication(reloadGrainsStep, machine)
	reload.isAskedOnce = true
	if len(m.collectReplies(ctx, reload)) == 0 {
		return notRenewed
	}

	s.Publication = m.renewalPublication(compilePillarStep, machine)
	replies := m.collectReplies(ctx, s)[machine]
	outcome := renewed
	for _, master := range masters {
		reply, hasReplied := replies[master]
		switch {
		case reply.Code == brokenPillarCode:
			return pillarIsBroken
		case !hasReplied, reply.Code != 0, reply.SaltError != "", m.hasPillarCache(master):
			outcome = notRenewed
		}
	}
	return outcome
}

func (m *Masters) renewalPublication(step renewalStep, machine string) Publication {
	p := Publication{ID: m.opts.NewSaltJobID([]string{machine}), Function: step.function}
	if mayRunCommands := m.CombinesLaunches(); mayRunCommands {
		p.Function = "cmd.run_all"
		p.Kwargs = map[string]any{"cmd": step.template, "template": "jinja", "python_shell": true}
	}
	return p
}

// hasPillarCache reports whether the master may answer a compile with an old result.
func (m *Masters) hasPillarCache(master string) bool {
	hasCache := func(s MasterState) bool { return s.Name == master && s.Health.HasPillarCache }
	return slices.ContainsFunc(m.States(), hasCache)
}
