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

// askLeader has the leader look at machines, since only it publishes through all masters. Where none answers, this node
// does it through what it has itself.
func (d *Doctor) askLeader(ctx context.Context, machines []string) ([]api.Check, error) {
	if id, self := d.Leader(); self || id == "" {
		return d.LookAtMachines(ctx, machines)
	}
	found, err := peer.AskLeader[[]api.Check](ctx, d.Peers, peer.DiagnoseMinion, machines)
	return found, peer.Explain(err, false)
}

// LookAtMachines looks at machines one step after the other: who has no key can't answer, who doesn't answer can't be asked.
func (d *Doctor) LookAtMachines(ctx context.Context, machines []string) ([]api.Check, error) {
	var f findings
	set := d.State.View().Settings()
	if set.Launcher == saltpeter.LauncherLocal {
		d.lookAtPlayed(ctx, &f, machines)
		return f.Findings, nil
	}
	if !d.Salt.Client.Some() {
		return nil, nil // the one thing that is wrong is said in general
	}
	keys, failed := d.Salt.Client.Accepted(ctx, machines)
	known := slices.DeleteFunc(slices.Clone(machines), func(id string) bool { return len(keys[id]) == 0 })
	var stands map[string]map[string]saltclient.KeyStatus
	var g sync.WaitGroup
	g.Go(func() { stands = d.Salt.Client.Standings(ctx, machines) })
	up, unpinged := d.whoIsUp(ctx, known)
	g.Wait()
	began, path := d.Wall(), ""
	var masters []saltclient.MasterState
	if len(up) == 0 && len(known) > 0 && unpinged == nil {
		masters = d.Salt.Client.Listen(ctx) // perhaps nobody hears them
	}
	used, _ := d.wrappersInUse()
	var replies map[string]saltclient.Reply
	var asked error
	if len(up) > 0 {
		path, replies, asked = d.askWrappers(ctx, set, up)
	}
	for _, id := range machines {
		m := &minion{ID: id, Keys: keys[id], Failed: failed, Stands: stands[id], Waits: d.Waits(id, used[0]), Up: slices.Contains(up, id), Pinged: unpinged, Asked: asked}
		if r, ok := replies[id]; ok {
			m.Reply = &r
		}
		if !m.Up {
			m.SameKey, m.Unheard = d.Salt.Client.SameKey(id), unheardBy(keys[id], masters)
		}
		f.minion(m, path, began, set.WrapperIdentity != saltpeter.IdentityToken)
	}
	return f.Findings, nil
}

// unheardBy gives a master that has accepted a machine's keys, if no minion answers through any that has.
func unheardBy(keys map[string][]byte, masters []saltclient.MasterState) (by *saltclient.MasterState) {
	for i := range masters {
		if s := &masters[i]; len(keys[s.Name]) > 0 && s.Err == nil {
			if !s.Silent {
				return nil
			}
			by = s
		}
	}
	return by
}

// whoIsUp pings.
func (d *Doctor) whoIsUp(ctx context.Context, machines []string) ([]string, error) {
	if len(machines) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, pingLimit)
	defer cancel()
	return d.Salt.Client.Ping(ctx, machines)
}

// askWrappers has machines' wrappers check themselves.
func (d *Doctor) askWrappers(ctx context.Context, set *saltpeter.Settings, machines []string) (string, map[string]saltclient.Reply, error) {
	paths, urls := d.wrappersInUse()
	path := paths[0]
	_, pin, err := d.Secrets(saltpeter.LaunchIDAt(d.Wall()))
	if err != nil {
		return path, nil, err
	}
	q := saltclient.Checkup{Wrapper: path, Cluster: d.ClusterID, Identity: set.WrapperIdentity, Pin: pin, URLs: urls}
	if dir := d.logsInUse(); dir != "" {
		q.Env = map[string]any{wire.LogsVariable: dir}
	}
	p, err := q.Publication()
	if err != nil {
		return path, nil, err
	}
	p.ID = d.Salt.QuestionID(machines)
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	replies, err := d.Salt.Client.Ask(ctx, p, machines)
	if err != nil && ctx.Err() == nil {
		d.Log.Info("no master accepted the request", "err", err)
	}
	return path, replies, err
}

// logsInUse gives the directory into which the wrappers of most jobs write logs, empty if none does.
func (d *Doctor) logsInUse() (dir string) {
	uses := map[string]int{}
	d.State.View().Jobs("", func(st saltpeter.JobStatus) bool {
		if j := st.Job; j.UseWrapper && !slices.Contains([]string{"", "off", "none", "quiet"}, j.WrapperLogLevel) {
			if uses[j.WrapperLogDir]++; uses[j.WrapperLogDir] > uses[dir] {
				dir = j.WrapperLogDir
			}
		}
		return true
	})
	return dir
}
