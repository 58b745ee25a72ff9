package doctor

import (
	"context"
	"slices"
	"sync"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/saltclient"
)

// diagnoseOnLeader asks the leader to check the machines, because only the leader sends commands through all Salt
// masters. If no leader is known, this node checks the machines through the masters that it can reach.
func (d *Doctor) diagnoseOnLeader(ctx context.Context, machines []string) ([]api.Check, error) {
	if id, self := d.Leader(); self || id == "" {
		return d.DiagnoseMachines(ctx, machines)
	}
	checks, err := peer.AskLeader[[]api.Check](ctx, d.Peers, peer.DiagnoseMinion, machines)
	return checks, peer.ToUserError(err, false)
}

// DiagnoseMachines checks the given machines from this node, in steps. It pings only the machines that have an accepted
// key, and runs the wrapper's self-check only on those that respond to the ping.
func (d *Doctor) DiagnoseMachines(ctx context.Context, machines []string) ([]api.Check, error) {
	var f findings
	settings := d.State.View().Settings()
	if settings.Launcher == saltpeter.LauncherLocal {
		d.checkSimulatedMachines(ctx, &f, machines)
		return f.Findings, nil
	}
	if !d.Salt.Client.HasMasters() {
		return nil, nil // the cluster-wide checks report that there is no master
	}
	keys, keyErrs := d.Salt.Client.AcceptedKeys(ctx, machines)
	accepted := slices.DeleteFunc(slices.Clone(machines), func(id string) bool { return len(keys[id]) == 0 })
	var keyStatus map[string]map[string]saltclient.KeyStatus
	var wg sync.WaitGroup
	wg.Go(func() { keyStatus = d.Salt.Client.KeyStatuses(ctx, machines) })
	up, pingErr := d.pingMachines(ctx, accepted)
	wg.Wait()
	requestedAt, path := d.Wall(), ""
	var masters []saltclient.MasterState
	if len(up) == 0 && len(accepted) > 0 && pingErr == nil {
		masters = d.Salt.Client.ProbeMinions(ctx) // no machine responded, which may be a master's fault
	}
	wrapperPaths, _ := d.wrapperPathsAndGatewayURLs()
	var replies map[string]saltclient.Reply
	var selfCheckErr error
	if len(up) > 0 {
		path, replies, selfCheckErr = d.requestSelfChecks(ctx, settings, up)
	}
	for _, id := range machines {
		m := &machineInfo{
			ID:           id,
			AcceptedKeys: keys[id],
			KeyErrs:      keyErrs,
			KeyStatus:    keyStatus[id],
			HasStandby:   d.Waits(id, wrapperPaths[0]),
			Up:           slices.Contains(up, id),
			PingErr:      pingErr,
			SelfCheckErr: selfCheckErr,
		}
		if reply, ok := replies[id]; ok {
			m.Reply = &reply
		}
		if !m.Up {
			m.SameKey, m.SilentMaster = d.Salt.Client.MachinesWithSameKey(id), findMasterWithSilentMinions(keys[id],
				masters)
		}
		f.checkMachine(m, path, requestedAt, settings.WrapperIdentity != saltpeter.IdentityToken)
	}
	return f.Findings, nil
}

// findMasterWithSilentMinions looks for a Salt master to blame for an unresponsive machine. A master is silent if none
// of its minions respond. If all of the machine's working masters are silent, the result is one of them. Otherwise it
// is nil.
//
// keys identifies the machine's masters. It maps each master's name to the machine's accepted key.
func findMasterWithSilentMinions(
	keys map[string][]byte, masters []saltclient.MasterState,
) (silent *saltclient.MasterState) {
	for i := range masters {
		if s := &masters[i]; len(keys[s.Name]) > 0 && s.Err == nil {
			if !s.Silent {
				return nil
			}
			silent = s
		}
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
	return d.Salt.Client.Ping(ctx, machines)
}

// requestSelfChecks runs the wrapper's self-check on the machines. It returns the wrapper path that it used and the
// replies by machine.
func (d *Doctor) requestSelfChecks(
	ctx context.Context, settings *saltpeter.Settings, machines []string,
) (string, map[string]saltclient.Reply, error) {
	paths, urls := d.wrapperPathsAndGatewayURLs()
	path := paths[0]
	_, pin, err := d.Secrets(saltpeter.LaunchIDAt(d.Wall()))
	if err != nil {
		return path, nil, err
	}
	selfCheck := saltclient.WrapperCheck{
		Wrapper: path, Cluster: d.ClusterID, Identity: settings.WrapperIdentity, Pin: pin, URLs: urls,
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
	replies, err := d.Salt.Client.QueryMinions(ctx, publication, machines)
	if err != nil && ctx.Err() == nil {
		d.Log.Info("no master accepted the request", "err", err)
	}
	return path, replies, err
}

// mostUsedLogDir returns the wrapper log directory that the most jobs use, or "" if no job writes wrapper logs.
func (d *Doctor) mostUsedLogDir() (dir string) {
	jobsByDir := map[string]int{}
	d.State.View().Jobs("", func(status saltpeter.JobStatus) bool {
		if j := status.Job; j.UseWrapper && !slices.Contains([]string{"", "off", "none", "quiet"}, j.WrapperLogLevel) {
			jobsByDir[j.WrapperLogDir]++
			if jobsByDir[j.WrapperLogDir] > jobsByDir[dir] {
				dir = j.WrapperLogDir
			}
		}
		return true
	})
	return dir
}
