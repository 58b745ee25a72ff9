package saltclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
)

// Starting a wrapper through Salt takes time. A standby wrapper avoids that delay: it is started before a job is due,
// connects to a node, and waits there for launches. This file starts standby wrappers, and implements
// scheduler.StandbyLauncher.
//
// A launch that goes to a standby wrapper bypasses the minion, which would normally check the job's target against its
// own grains and pillar. ConfirmMatch makes that check separately.

// StandbyPublication returns the Salt job that starts standby wrappers. The wrappers don't all connect at once, but
// over a period whose length is the spread argument.
//
// The caller must set the Publication's ID and Target fields.
func (s *PublicationBuilder) StandbyPublication(job *model.Job, spread time.Duration) (*Publication, error) {
	if identity := s.IdentityMode(); identity != model.IdentitySaltKey {
		return nil, fmt.Errorf("%w: wrapper_identity %s does not support standby wrappers", errInvalidLaunch, identity)
	}

	// A standby wrapper authenticates only with the machine's key, so it needs no token. The launch ID is arbitrary,
	// because only the CA's fingerprint (the pin) is used.
	_, pin, err := s.Secrets(model.LaunchIDAt(time.Now()))
	if err != nil {
		return nil, err
	}
	payload := launchPayload{
		cluster:     s.Cluster,
		pin:         pin,
		urls:        s.URLs(job),
		window:      spread,
		wrapperPath: job.WrapperPath,
	}
	if err := payload.validateSharedFields(); err != nil {
		return nil, err
	}

	// The minion starts the wrapper either with Saltpeter's own Salt module or with a shell command. In both, "place"
	// tells the wrapper which launches it accepts (see Masters.StandbyKey).
	if s.UseSaltModule {
		return &Publication{Function: "saltpeter.wait", Kwargs: map[string]any{
			"cluster": payload.cluster,
			"urls":    strings.Join(payload.urls, ","),
			"pin":     payload.pin,
			"place":   payload.wrapperPath,
			"spread":  spread.String(),
			"wrapper": payload.wrapperPath,
			"limit":   int(wrapperStartTimeout / time.Second),
		}}, nil
	}

	// Each minion fills in the templates with its own ID, key path and state directory.
	words := []string{
		"/bin/sh -c", shellQuote(wrapperStartScript), shellQuote(payload.wrapperPath), "wait",
		"--machine", machineTemplate,
		"--cluster", payload.cluster,
		"--urls", shellQuote(strings.Join(payload.urls, ",")),
		"--pin", payload.pin,
		"--identity", model.IdentitySaltKey,
		"--key", keyPathTemplate,
		"--place", shellQuote(payload.wrapperPath),
		"--spread", spread.String(),
	}
	return &Publication{
		Function: "cmd.run_all",
		Kwargs:   cmdRunAllKwargs(minionEnvTemplate+strings.Join(words, " ")+stateFlagTemplate, wrapperStartTimeout),
	}, nil
}

// StandbyKey returns the path of the job's wrapper binary. Jobs with the same path can share standby wrappers.
// StandbyKey returns "" if the job can't use standby wrappers.
//
// StandbyKey implements scheduler.StandbyLauncher.
func (m *Masters) StandbyKey(job *model.Job) string {
	target := jobTargetExpression(job)
	if target.dependsOnMinionData() && !target.canIntersectWithMinions() {
		return "" // ConfirmMatch could not limit its ping to the machines that match the target
	}
	return job.WrapperPath
}

// canIntersectWithMinions reports whether the expression can be combined with a list of minions into one Salt target,
// such as "G@os:Debian and L@web1,web2". Call it only for expressions that depend on grains or pillar data.
func (e TargetExpression) canIntersectWithMinions() bool {
	// If it can't combine the two, intersectWithMinions returns just the list.
	anyMinions := []string{"x"}
	return e.intersectWithMinions(anyMinions).Type != "list"
}

// NeedsMatchConfirmation reports whether the job selects its machines by Salt grains or pillar data. If so, each
// machine must check for itself whether it matches. NeedsMatchConfirmation implements scheduler.StandbyLauncher.
func (m *Masters) NeedsMatchConfirmation(job *model.Job) bool {
	return jobTargetExpression(job).dependsOnMinionData()
}

// ConfirmMatch calls onConfirmed for each of the machines that replies that its own Salt grains or pillar match the
// job's target. It implements scheduler.StandbyLauncher.
func (m *Masters) ConfirmMatch(
	ctx context.Context, job *model.Job, machines []string, onConfirmed func(machine string),
) error {
	e := jobTargetExpression(job)
	// Through salt-api, the polls for a question's answers would take the runners that matches need. If all masters are
	// down, a ping fails sooner.
	if m.canAsk(m.expand(e)) && !m.usesAPI() && m.hasWorkingMaster() {
		return m.confirmMatch(ctx, e, machines, onConfirmed)
	}
	confirmed, err := m.confirmByPing(ctx, e, machines, onConfirmed)
	if err == nil {
		matching, _ := m.askUnconfirmed(ctx, e, machinesExcept(machines, confirmed), newcomerWait)
		for _, machine := range matching {
			onConfirmed(machine)
		}
	}
	return err
}

func (m *Masters) hasWorkingMaster() bool {
	return slices.ContainsFunc(m.allConnections(), (*masterConnection).isWorking)
}

// confirmMatch sends a question about e through all masters, which costs each minion one call. It waits for as long as
// answers keep arriving. The machines that haven't said yes are then pinged, because a minion answers only through one
// master, and keeps a pillar for each.
func (m *Masters) confirmMatch(
	ctx context.Context, e TargetExpression, machines []string, onConfirmed func(machine string),
) error {
	questionCtx, stopWaiting := context.WithCancel(ctx)
	defer stopWaiting()
	idle := time.AfterFunc(pingTimeout, stopWaiting)
	defer idle.Stop()
	var confirmed []string
	hasAnswer := false
	_, err := m.queryEachMinion(questionCtx, m.matchQuestion(m.expand(e), machines), machines, func(r Return) {
		hasAnswer = true
		idle.Reset(pingIdleTimeout)
		m.history.recordReply(r.Minion)
		if matches, _ := parseAnswer(r); matches {
			confirmed = append(confirmed, r.Minion)
			onConfirmed(r.Minion)
		}
	})
	switch {
	case !hasAnswer && !m.hasWorkingMaster():
		return cmp.Or(err, errNoMasterAccepted)
	case !hasAnswer:
		return err
	case len(confirmed) < len(machines) && ctx.Err() == nil:
		ctx, cancel := context.WithTimeout(ctx, masterCallTimeout)
		defer cancel()
		// An error would make the caller trust old confirmations, also where the answer was no.
		_, _ = m.confirmByPing(ctx, e, machinesExcept(machines, confirmed), onConfirmed)
	}
	return nil
}

// confirmByPing sends a ping to which only the machines that match e reply.
func (m *Masters) confirmByPing(
	ctx context.Context, e TargetExpression, machines []string, onConfirmed func(machine string),
) ([]string, error) {
	opts := pingOptions{filter: m.pingFilter(e), idleTimeout: pingIdleTimeout, onReply: onConfirmed}
	return m.ping(ctx, machines, opts)
}

// StartStandby starts wrappers on the given machines before the job is due. The spread argument is the period over
// which the wrappers connect, so that they don't all connect at once. StartStandby implements
// scheduler.StandbyLauncher.
func (m *Masters) StartStandby(ctx context.Context, job *model.Job, machines []string, spread time.Duration) error {
	buildStandbyPublication := m.opts.StandbyPublication
	p, err := buildStandbyPublication(job, spread)
	if err != nil {
		return err
	}
	p.ID = m.opts.NewSaltJobID(machines) // a Salt job ID that no real launch uses
	const viaAllMasters = true           // a repeat would come too late for the next start
	err = m.publishToAllMachines(ctx, p, &model.Launch{ID: p.ID, Machines: machines}, job, viaAllMasters)

	// Ignore machines that Salt doesn't know. The job's launch will report them later.
	if _, ok := errors.AsType[targeting.UnknownMachinesError](err); ok {
		return nil
	}
	return err
}
