package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// addressPoolSize is the number of addresses that the nodes choose from. It is small, so that a node sometimes gets
// another node's former address.
const addressPoolSize = 8

// changeAddresses stops the nodes gracefully and restarts them with new addresses. The join arguments are updated only
// if all nodes move. If a single node moves, the others are not given its new address.
func (t *stressTest) changeAddresses(ctx context.Context, result *faultResult, hosts ...*host) error {
	for _, h := range hosts {
		if err := t.stopNode(result, h, syscall.SIGTERM); err != nil {
			return err
		}
	}
	newAddrs := t.pickNewAddresses(hosts)
	for i, h := range hosts {
		h.Addr = newAddrs[i]
		if err := h.net.setAddress(h.Addr); err != nil {
			return err
		}
	}
	if len(hosts) == len(t.hosts) {
		for _, h := range hosts {
			h.Args = t.cluster.JoinArgs()
		}
	}
	t.waitOutFault(ctx, result)
	for _, h := range hosts {
		if err := h.Start(); err != nil {
			return err
		}
	}
	return nil
}

// pickNewAddresses returns a random address for each of the hosts. Each address differs from that host's current one,
// and from those of the hosts that don't move.
func (t *stressTest) pickNewAddresses(hosts []*host) []string {
	inUse := map[string]bool{}
	for _, h := range t.hosts {
		inUse[h.Addr] = !slices.Contains(hosts, h)
	}
	for {
		addrs := make([]string, len(hosts))
		valid := true
		for i, index := range t.rand.Perm(addressPoolSize)[:len(hosts)] {
			addrs[i] = nodeAddress(index)
			valid = valid && !inUse[addrs[i]] && addrs[i] != hosts[i].Addr
		}
		if valid {
			return addrs
		}
	}
}

// minDivergedLeadTime is the minimum time for which a node stays leader while its files differ from the active
// configuration.
const minDivergedLeadTime = 3 * time.Second

// divergeConfig edits the configuration files of only one node, and then makes sure that the leader's files differ from
// the active configuration.
//
// If the node is the leader, its edit becomes active and the node is killed, so the next leader has older files. If the
// node is a follower, its edit stays inactive and leadership is transferred to it. In both cases the active
// configuration must not change, and the new leader must report that its files differ. Finally, all nodes get the
// newest files.
func (t *stressTest) divergeConfig(ctx context.Context, result *faultResult, h *host) error {
	activeVersion := t.cluster.EditVersion
	t.cluster.EditVersion++
	if err := h.WriteConfig(); err != nil {
		return err
	}
	isEditActive, err := t.waitForEditOutcome(ctx, h)
	if err != nil {
		return err
	}
	term, err := t.cluster.Term(ctx)
	if err != nil {
		return err
	}
	if isEditActive != result.onLeader && term == result.term {
		result.addViolation("without an election, the edit of the %s is active: %t", result.victimRole(), isEditActive)
	}
	if isEditActive {
		activeVersion = t.cluster.EditVersion
		if err := t.stopNode(result, h, syscall.SIGKILL); err != nil {
			return err
		}
	}
	if err := t.waitForDivergedLeader(ctx, h); err != nil {
		result.addViolation("%v", err)
	}
	duration := max(result.duration, minDivergedLeadTime)
	if err := t.checkVersionStaysActive(ctx, result, activeVersion, duration); err != nil {
		return err
	}
	if isEditActive {
		if err := h.Start(); err != nil {
			return err
		}
	}
	if err := t.cluster.WriteConfig(); err != nil {
		return err
	}
	return t.waitForActiveVersion(ctx, t.cluster.EditVersion)
}

// waitForEditOutcome waits until the node's edit is active, or the node reports that its files differ. An election may
// have changed its role since it was chosen.
func (t *stressTest) waitForEditOutcome(ctx context.Context, h *host) (isActive bool, err error) {
	err = rig.Await(ctx, h.Name+" to read its files", func() error {
		isActive = t.cluster.CheckActiveVersion(ctx, jobEdited, t.cluster.EditVersion) == nil
		if isActive {
			return nil
		}
		return h.CheckStatusContains(ctx, "files differ from")
	})
	return isActive, err
}

func (t *stressTest) waitForActiveVersion(ctx context.Context, version int) error {
	return rig.Await(ctx, fmt.Sprintf("edition %d to be active", version),
		func() error { return t.cluster.CheckActiveVersion(ctx, jobEdited, version) })
}

// waitForDivergedLeader waits until the leader reports that its own files differ from the active configuration. If h is
// running, it makes that node the leader.
func (t *stressTest) waitForDivergedLeader(ctx context.Context, h *host) error {
	return rig.Await(ctx, "a leader that says how its files differ", func() error {
		if h.Alive() {
			if err := t.cluster.TransferLeadership(ctx, h.Node); err != nil {
				return err
			}
		}
		leader, err := t.cluster.Leader(ctx)
		if err != nil {
			return err
		}
		return leader.CheckStatusContains(ctx, "this node is now the leader, and its files differ")
	})
}

// checkVersionStaysActive checks that the given version of the configuration stays active for the given duration.
func (t *stressTest) checkVersionStaysActive(
	ctx context.Context, result *faultResult, version int, duration time.Duration,
) error {
	deadline := time.Now().Add(duration)
	for ; time.Now().Before(deadline) && ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
		if err := t.cluster.CheckActiveVersion(ctx, jobEdited, version); errors.Is(err, rig.ErrWrongDefinition) {
			result.addViolation("%v", err)
			break
		}
	}
	return ctx.Err()
}
