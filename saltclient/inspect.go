package saltclient

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file holds the queries that show what each master knows and allows. They serve diagnostics, so they report the
// answer of every master separately.

// MinionMatch is a machine that matches a target expression.
type MinionMatch struct {
	Machine string
	// Masters lists the masters that match the machine and have accepted its key, sorted by name. It is empty if no
	// master has accepted the key.
	Masters []string
	// Conflict explains why the machine's last start was disputed. MatchMinions leaves it empty.
	Conflict string
	// LacksData reports that it stays in its job without usable data on any master. MatchMinions leaves it false.
	LacksData bool
}

// MatchMinions returns the machines that an expression matches, sorted by name, each with the masters that know it. It
// contacts no minion.
//
// masterErrs holds the errors of the masters that failed. err is set only if no master responded or ctx is done.
func (m *Masters) MatchMinions(
	ctx context.Context, e TargetExpression,
) (matches []MinionMatch, masterErrs []error, err error) {
	conns := m.connectionsHealthyFirst()
	if len(conns) == 0 {
		return nil, nil, errNoMaster
	}

	// Ask all masters at once. After the first one succeeds, the others get slowMasterMatchWait to answer.
	replies, failures, err := resolveOnMasters(ctx, conns, slowMasterMatchWait, e, (*masterConnection).resolveTarget)
	switch {
	case err != nil:
		return nil, nil, err
	case len(replies) == 0:
		return nil, nil, joinReplyErrors(failures)
	}
	for _, failure := range failures {
		masterErrs = append(masterErrs, failure.err)
	}

	// A list target can name machines whose keys no master has accepted. They are included, without any masters.
	mastersByMachine := map[string][]string{}
	for _, reply := range replies {
		for _, id := range reply.value.Missing {
			if _, listed := mastersByMachine[id]; !listed {
				mastersByMachine[id] = nil
			}
		}
		for _, id := range reply.value.Minions {
			mastersByMachine[id] = append(mastersByMachine[id], reply.conn.getMaster().Name())
		}
	}
	for _, id := range slices.Sorted(maps.Keys(mastersByMachine)) {
		matches = append(matches, MinionMatch{Machine: id, Masters: sortUnique(mastersByMachine[id])})
	}
	return matches, masterErrs, nil
}

// DiagnoseMasters checks the health of every master and returns their states. It also tests whether each master permits
// the queries that are needed to launch a job.
//
// If checkKeys is true, it also tests reading a minion's key. Those keys are used to verify the identity of wrappers.
func (m *Masters) DiagnoseMasters(ctx context.Context, checkKeys bool) []MasterState {
	m.checkHealth(ctx)
	states := m.States()

	// The queries name a minion that does not exist, because only their errors matter.
	checkPermissions := func(ctx context.Context, master Master) (struct{}, error) {
		_, err := master.Resolve(ctx, noMinionTarget)
		if err == nil {
			// Returns fetches the results of a Salt job.
			const outputLimit = 1
			_, err = master.Returns(ctx, model.LaunchIDAt(time.Now()), noMinionTarget.Text, outputLimit)
		}
		if err == nil && checkKeys {
			_, err = readKeys(ctx, master, []string{"saltpeter-nobody"}) // a missing key is not an error
		}
		return struct{}{}, err
	}

	// Show a failed query as the master's error, unless the master already has one.
	for _, reply := range queryAllMasters(ctx, m.allConnections(), masterCallTimeout, checkPermissions) {
		i := slices.IndexFunc(states, func(s MasterState) bool { return s.Name == reply.conn.getMaster().Name() })
		if reply.err != nil && i >= 0 && states[i].Err == nil {
			states[i].ErrText = reply.err.Error()
			states[i].Err = reply.err
		}
	}
	return states
}

// AcceptedKeys returns the public keys that the Salt masters have accepted for the given machines, as
// keys[machine][master]. It also returns one error for each master that failed. A missing key is not an error.
func (m *Masters) AcceptedKeys(
	ctx context.Context, machines []string,
) (keys map[string]map[string][]byte, masterErrs []error) {
	keys = make(map[string]map[string][]byte, len(machines))
	read := func(ctx context.Context, master Master) (map[string][]byte, error) {
		return readKeys(ctx, master, machines)
	}
	for _, reply := range queryAllMasters(ctx, m.connectionsHealthyFirst(), slowMasterMatchWait, read) {
		for machine, key := range reply.value {
			if keys[machine] == nil {
				keys[machine] = make(map[string][]byte)
			}
			keys[machine][reply.conn.getMaster().Name()] = key
		}
		if reply.err != nil {
			masterErrs = append(masterErrs, reply.err)
		}
	}
	return keys, masterErrs
}
