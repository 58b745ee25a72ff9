package launchers

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/scheduler"
)

// pingTimeout is how long Match waits for machines to respond to a ping.
const pingTimeout = 10 * time.Second

// Match returns the machines that a Salt target expression currently matches. If shouldPing is true, it also pings
// them. It works on any node, because all nodes have access to the same masters.
func (c *Connections) Match(
	ctx context.Context, targetType string, targets []string, shouldPing bool,
) (api.Matched, error) {
	return c.MatchJob(ctx, &model.Job{TargetType: targetType, Targets: targets}, shouldPing)
}

type matchRequest struct {
	Job        *model.Job `cbor:"1,keyasint"`
	ShouldPing bool       `cbor:"2,keyasint,omitempty"`
}

// MatchJob is like Match, but returns the machines that a run of the job would have. It prefers the leader's answer,
// because only the leader can ask minions through all masters.
func (c *Connections) MatchJob(ctx context.Context, job *model.Job, shouldPing bool) (api.Matched, error) {
	if c.opts.Term() == 0 && c.Client.NeedsMatchConfirmation(job) && c.opts.Cluster.Status().LeaderID != "" {
		matched, err := peer.AskLeader[api.Matched](
			cluster.WithLeaderWait(ctx, time.Second), c.opts.Peers, peer.MatchJob, matchRequest{job, shouldPing})
		// If the leader can't be reached, this node's own masters must do.
		if _, isAnswer := errors.AsType[*model.Error](err); err == nil || isAnswer {
			return matched, err
		}
	}
	return c.matchHere(ctx, job, shouldPing)
}

// HandleMatchJob answers another node's [peer.MatchJob].
func (c *Connections) HandleMatchJob(ctx context.Context, req matchRequest) (api.Matched, error) {
	return c.matchHere(ctx, req.Job, req.ShouldPing)
}

func (c *Connections) matchHere(ctx context.Context, job *model.Job, shouldPing bool) (api.Matched, error) {
	settings := c.settings()
	launcher := c.Launcher(settings)
	if launcher == nil {
		return api.Matched{}, noMasterError(c.Fault())
	}

	result := api.Matched{
		TargetType: job.TargetType,
		Targets:    job.Targets,
		Launcher:   settings.Launcher,
		Pinged:     shouldPing,
		Machines:   []api.MatchedMachine{},
	}
	var err error
	if settings.Launcher == model.LauncherLocal {
		err = addSimulatedMachineMatches(ctx, launcher, &result)
	} else {
		err = c.addSaltMatches(ctx, job, &result)
	}
	if err != nil {
		return api.Matched{}, err
	}

	// An expression can list machines that don't exist. Count those, and ping only the others.
	var known []string
	for _, m := range result.Machines {
		if m.Known {
			known = append(known, m.Machine)
		}
	}
	result.Unknown = len(result.Machines) - len(known)
	if !shouldPing {
		return result, nil
	}

	up, err := pingMachines(ctx, launcher, known)
	if err != nil {
		return api.Matched{}, model.Errorf(model.CodeUnavailable, "can't ping the machines: %w", err).
			WithHint("see: spctl doctor")
	}
	for i := range result.Machines {
		m := &result.Machines[i]
		_, isUp := slices.BinarySearch(up, m.Machine)
		m.Up = &isUp
	}
	return result, nil
}

// pingMachines pings machines and returns those that responded, sorted by name.
func pingMachines(ctx context.Context, launcher scheduler.Launcher, machines []string) ([]string, error) {
	if len(machines) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	up, err := scheduler.PingAndWait(ctx, launcher, machines)
	slices.Sort(up)
	return up, err
}

// addSimulatedMachineMatches finds the simulated machines that match the expression result.Targets, and adds them to
// result.Machines.
func addSimulatedMachineMatches(ctx context.Context, launcher scheduler.Launcher, result *api.Matched) error {
	const needUp = false
	var subset []string // nil means all machines
	job := model.Job{TargetType: result.TargetType, Targets: result.Targets}
	matches, err := launcher.Resolve(ctx, job, subset, needUp)
	if err != nil {
		return err
	}

	// The launcher reports a machine as down if the expression names it but this host does not simulate it.
	for _, match := range matches {
		result.Machines = append(result.Machines, api.MatchedMachine{Machine: match.Machine, Known: match.Up})
	}
	slices.SortFunc(result.Machines, func(a, b api.MatchedMachine) int { return strings.Compare(a.Machine, b.Machine) })
	return nil
}

// addSaltMatches asks Salt which machines the job has, and appends them to result.Machines.
func (c *Connections) addSaltMatches(ctx context.Context, job *model.Job, result *api.Matched) error {
	matches, unchecked, masterErrs, err := c.Client.ExplainMatch(ctx, job)
	switch {
	case errors.Is(err, saltclient.ErrInvalidExpression):
		return model.Errorf(model.CodeConfig, "%s: %s: %s",
			result.TargetType, strings.Join(result.Targets, ","), health.OneLine(err)).
			WithHint("correct the job's targets or target_type; " +
				"nodegroups and range servers are defined in the master's configuration")
	case err != nil && ctx.Err() == nil:
		return noMasterError(health.OneLine(err))
	case err != nil:
		return err
	}

	result.Unchecked = unchecked
	for _, masterErr := range masterErrs {
		result.MasterErrors = append(result.MasterErrors, masterErr.Error())
	}
	// A machine is known if at least one master has accepted its key.
	for _, match := range matches {
		result.Machines = append(result.Machines, api.MatchedMachine{
			Machine: match.Machine, Masters: match.Masters, Known: len(match.Masters) > 0, LacksData: match.LacksData,
			Conflict: match.Conflict,
		})
		if match.Conflict != "" {
			result.Disputed = append(result.Disputed, match.Machine)
		}
	}
	return nil
}

func noMasterError(reason string) error {
	return model.Errorf(model.CodeUnavailable, "no Salt master could match the targets: %s", reason).
		WithHint("see: spctl doctor")
}
