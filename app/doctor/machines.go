package doctor

import (
	"context"
	"slices"
	"sync"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/scheduler"
)

// diagnoseOnLeader asks the leader to check the machines, because only the leader sends commands through all Salt
// masters. If no leader is known, this node checks the machines through the masters that it can reach.
func (d *Doctor) diagnoseOnLeader(ctx context.Context, machines []string) ([]api.Check, error) {
	leaderID, isLeader := d.Leader()
	if isLeader || leaderID == "" {
		return d.DiagnoseMachines(ctx, machines)
	}
	checks, err := peer.AskLeader[[]api.Check](ctx, d.Peers, peer.DiagnoseMinion, machines)
	const wasRetried = false
	return checks, peer.ToUserError(err, wasRetried)
}

// DiagnoseMachines checks the given machines from this node. It examines each machine's Salt key, pings the machine,
// and has its wrapper check itself.
func (d *Doctor) DiagnoseMachines(ctx context.Context, machines []string) ([]api.Check, error) {
	var f findings
	settings := d.State.View().Settings()
	if settings.Launcher == model.LauncherLocal {
		d.checkSimulatedMachines(ctx, &f, machines)
		return f.Findings, nil
	}
	if !d.Salt.Client.HasMasters() {
		return nil, nil // the cluster-wide checks report that there is no master
	}

	reach := d.checkReachability(ctx, machines)
	selfCheckRequestedAt := d.Wall() // for estimating the clock skew of each machine

	// If no machine responded, a master may be at fault.
	var masters []saltclient.MasterState
	noneResponded := len(reach.pinged) > 0 && len(reach.up) == 0 && reach.pingErr == nil
	if noneResponded {
		masters = d.Salt.Client.ProbeMinions(ctx)
	}

	// Ask the wrappers on the responding machines to check themselves.
	wrapperPaths, _ := d.wrapperPathsAndGatewayURLs()
	mostUsedPath := wrapperPaths[0] // the list is never empty
	var checkedPath string          // stays empty if no self-check is requested
	var replies map[string]saltclient.Reply
	var selfCheckErr error
	if len(reach.up) > 0 {
		checkedPath, replies, selfCheckErr = d.requestSelfChecks(ctx, settings, reach.up)
	}

	// Turn the collected information into findings.
	usesKeyAuth := settings.WrapperIdentity != model.IdentityToken
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, id := range machines {
		m := &machineInfo{
			ID:           id,
			AcceptedKeys: reach.acceptedKeys[id],
			KeyErrs:      reach.keyErrs,
			KeyStatus:    reach.keyStatus[id],
			HasStandby:   d.HasStandby(id, mostUsedPath), // an idle wrapper is already connected
			Up:           slices.Contains(reach.up, id),
			PingErr:      reach.pingErr,
			SelfCheckErr: selfCheckErr,
		}
		if reply, ok := replies[id]; ok {
			m.Reply = &reply
		}
		if !m.Up {
			m.SameKey = d.Salt.Client.MachinesWithSameKey(id)
			m.SilentMaster = findMasterWithSilentMinions(m.AcceptedKeys, masters)
		}
		f.checkMachine(m, checkedPath, selfCheckRequestedAt, usesKeyAuth)
		wg.Go(func() { d.recordReach(ctx, id, m.Dialed, m.isOutOfService(wrapperPaths)) })
	}
	return f.Findings, nil
}

// recordReach replaces the stored result of a machine's gateway check. Without a new result, the old one holds as long
// as the machine is in service.
func (d *Doctor) recordReach(ctx context.Context, machine string, dialed []wire.DialCheckResult, isOutOfService bool) {
	if d.RecordDialResults != nil && (dialed != nil || isOutOfService) {
		d.RecordDialResults(ctx, machine, dialed)
	}
}

// isOutOfService reports whether the machine is known to start no more wrappers. A missed ping alone doesn't show that.
func (m *machineInfo) isOutOfService(wrapperPaths []string) bool {
	if m.Reply != nil {
		// Only the first path was tried.
		return m.Reply.Code == saltclient.ExitWrapperMissing && len(wrapperPaths) == 1 && !m.HasStandby
	}
	return len(m.AcceptedKeys) == 0 && len(m.KeyErrs) == 0 // its key was deleted
}

// machineReachability is what the Salt masters report about the keys of some machines, and the result of a ping.
type machineReachability struct {
	acceptedKeys map[string]map[string][]byte               // by machine, then by master name
	keyStatus    map[string]map[string]saltclient.KeyStatus // problems with keys, indexed in the same way
	keyErrs      []error                                    // one for each master that could not report its keys

	pinged  []string // the machines that have an accepted key
	up      []string // the machines that responded
	pingErr error
}

// checkReachability pings the machines that have an accepted key. Meanwhile, it asks the masters about problems with
// the keys.
func (d *Doctor) checkReachability(ctx context.Context, machines []string) machineReachability {
	var reach machineReachability
	reach.acceptedKeys, reach.keyErrs = d.Salt.Client.AcceptedKeys(ctx, machines)
	hasNoKey := func(id string) bool { return len(reach.acceptedKeys[id]) == 0 }
	reach.pinged = slices.DeleteFunc(slices.Clone(machines), hasNoKey)

	var wg sync.WaitGroup
	wg.Go(func() { reach.keyStatus = d.Salt.Client.KeyStatuses(ctx, machines) })
	reach.up, reach.pingErr = d.pingMachines(ctx, reach.pinged)
	wg.Wait()
	return reach
}

// findMasterWithSilentMinions checks whether a Salt master is the reason that a machine does not respond. A master is
// silent if none of its minions respond. If all of the machine's working masters are silent, the function returns one
// of them. Otherwise it returns nil.
func findMasterWithSilentMinions(
	acceptedKeyByMaster map[string][]byte, masters []saltclient.MasterState,
) (silent *saltclient.MasterState) {
	for i := range masters {
		master := &masters[i]
		acceptsMachine := len(acceptedKeyByMaster[master.Name]) > 0
		if !acceptsMachine || master.Err != nil {
			continue
		}
		if !master.NoMinionReplies {
			return nil // the machine could have responded through this master
		}
		silent = master
	}
	return silent
}

// pingMachines pings the machines and returns those that responded.
func (d *Doctor) pingMachines(ctx context.Context, machines []string) ([]string, error) {
	if len(machines) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	return scheduler.PingAndWait(ctx, d.Salt.Client, machines)
}

// requestSelfChecks asks the wrapper on each machine to check itself. It returns the path of the wrapper binary that
// was checked, and each machine's reply.
func (d *Doctor) requestSelfChecks(
	ctx context.Context, settings *model.Settings, machines []string,
) (path string, replies map[string]saltclient.Reply, err error) {
	paths, urls := d.wrapperPathsAndGatewayURLs()
	path = paths[0]                                      // the one that the most jobs use
	_, pin, err := d.Secrets(model.LaunchIDAt(d.Wall())) // pin identifies the nodes' certificate to the wrapper
	if err != nil {
		return path, nil, err
	}

	selfCheck := saltclient.WrapperCheck{
		WrapperPath: path, Cluster: d.ClusterID, IdentityMode: settings.WrapperIdentity, Pin: pin, URLs: urls,
	}
	if dir := d.mostUsedLogDir(); dir != "" {
		selfCheck.Env = map[string]any{wire.LogDirEnv: dir}
	}
	publication, err := selfCheck.Publication()
	if err != nil {
		return path, nil, err
	}
	publication.ID = d.Salt.NewQueryID(machines)

	ctx, cancel := context.WithTimeout(ctx, selfCheckTimeout)
	defer cancel()
	replies, err = d.Salt.Client.QueryMinions(ctx, publication, machines)
	if err != nil && ctx.Err() == nil {
		d.Log.Info("no master accepted the request", "err", err)
	}
	return path, replies, err
}

// mostUsedLogDir returns the wrapper log directory that the most jobs use, or "" if no job writes wrapper logs.
func (d *Doctor) mostUsedLogDir() (dir string) {
	jobsByDir := map[string]int{}
	d.State.View().Jobs("", func(status model.JobStatus) bool {
		j := status.Job
		isLogOff := slices.Contains([]string{"", "off", "none", "quiet"}, j.WrapperLogLevel)
		if !j.UseWrapper || isLogOff {
			return true
		}
		jobsByDir[j.WrapperLogDir]++
		if jobsByDir[j.WrapperLogDir] > jobsByDir[dir] {
			dir = j.WrapperLogDir
		}
		return true
	})
	return dir
}
