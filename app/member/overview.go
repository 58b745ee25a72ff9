package member

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/cluster/gossip"
	"github.com/syscollective/saltpeter/fsm"
)

// Overview is the cluster as any node sees it, with what people do to it: an api.Cluster.
// All fields but Masters and Retention are required.
type Overview struct {
	Membership *Membership
	Roster     commit.Roster
	Peers      *peer.Client
	Reports    health.Reports
	Gossip     Gossip
	// Masters tells how the Salt masters are; nil = nobody asks.
	Masters func(context.Context) []api.SaltMaster
	// Retention returns the warnings about history that is deleted early.
	Retention func() []saltpeter.Alert
	Wall      func() time.Time
	Log       *slog.Logger
}

// Cluster asks every member and tells how they are.
func (o *Overview) Cluster(ctx context.Context) (api.Cluster, error) {
	cl, hosts := o.Look(ctx)
	if len(cl.Members) == 0 {
		return cl, nil
	}
	cl.Schedules = SchedulesOf(o.Roster.State.View(), o.Wall())
	for i := range cl.Members {
		if r, ok := hosts[cl.Members[i].ID]; ok && cl.Members[i].Leader && r.Leads != nil {
			addLeading(&cl, r.Leads)
		}
	}
	return cl, nil
}

// Look asks every member how it is and what may be wrong with it. It leaves out what is said of the jobs, which takes a look at each: the leader
// looks every few seconds.
func (o *Overview) Look(ctx context.Context) (api.Cluster, map[string]health.Host) {
	out := api.Cluster{ID: o.Membership.ClusterID, Members: []api.ClusterMember{}, Forming: o.Membership.Problem()}
	if !o.Membership.Serves() {
		return out, nil
	}
	// A node that has just started may not know the others' names yet. Without a leader it tells what it knows.
	if !o.Membership.node.Status().Serving { // who leads has everything, and would write an entry for this
		short, cancel := context.WithTimeout(ctx, peer.AnswerLimit)
		_ = o.Peers.Barrier(short)
		cancel()
	}
	st := o.Membership.node.Status()
	out.Term = st.Term
	var hosts map[string]health.Host
	var both sync.WaitGroup
	both.Go(func() { hosts = o.Reports.Hosts(ctx, st.Members) })
	reports, seen := o.Reports.AskAll(ctx, st.Members), Seen(o.Gossip)
	both.Wait()
	alive := map[string]bool{}
	out.Faults = o.Membership.Faults()
	out.Healthy = st.LeaderID != "" && len(out.Faults) == 0
	for _, m := range st.Members {
		one := memberOf(m, o.Roster.About(m.ID), reports[m.ID], reports[st.LeaderID], m.ID == st.LeaderID)
		if p, ok := seen[m.ID]; ok {
			addGossip(&one, p)
		}
		if r, ok := hosts[m.ID]; ok {
			addHealth(&one, &r)
		}
		if one.Name = cmp.Or(o.Roster.NameOf(m.ID), seen[m.ID].About.Name, m.ID); one.Leader {
			out.Leader = one.Name
		}
		if m.Voter {
			out.Voters++
		}
		alive[m.ID] = reports[m.ID].OK
		out.Healthy = out.Healthy && alive[m.ID] && m.Voter && (one.Lag == nil || *one.Lag <= api.HealthyLag) && hosts[m.ID].Missing == 0
		out.Members = append(out.Members, one)
	}
	slices.SortFunc(out.Members, func(x, y api.ClusterMember) int { return strings.Compare(x.Name, y.Name) })
	out.CanLose = max(cluster.CanLose(st.Members, alive), 0)
	v := o.Roster.State.View()
	out.ConfigDigest, out.ConfigSource = v.Revision().FilesDigest, api.SourceOf(v.Revision())
	return out, hosts
}

// memberOf puts together what the replicated state, the member itself and the leader say.
func memberOf(m cluster.Member, rec fsm.NodeRecord, r, leader health.Report, leads bool) api.ClusterMember {
	out := api.ClusterMember{Self: m.Self, State: "unreachable", Member: api.Member{ID: m.ID, Address: m.Addr,
		Voter: m.Voter, Leader: leads, Version: rec.Version, ConfigDigest: rec.Files}}
	if m.Addr == m.ID { // a node that is alone is reached by nobody
		out.Address = ""
	}
	if r.Key {
		out.Problem = "it has none of this node's keys: it was down while the cluster's key was rotated"
	}
	if !r.OK {
		return out
	}
	out.State, out.Version, out.Applied = r.Role, r.Version, &r.Applied
	if !leads && r.Contact >= 0 {
		out.ContactMillis = &r.Contact
	}
	if !leads && leader.OK {
		lag := max(int64(leader.Applied)-int64(r.Applied), 0)
		clock := (r.Ahead - leader.Ahead).Milliseconds()
		out.Lag, out.ClockMillis = &lag, &clock
	}
	return out
}

// addGossip adds what gossip says, where the member itself did not answer.
func addGossip(out *api.ClusterMember, p gossip.Peer) {
	out.Seen, out.SeenAddress = p.State, cmp.Or(p.About.Node, p.Gossip)
	if out.State != "unreachable" {
		return
	}
	if !p.Left.IsZero() {
		out.GoneSince = api.TimeOf(p.Left)
	}
	out.Version = cmp.Or(p.About.Version, out.Version)
	out.ConfigDigest = cmp.Or(p.About.Files, out.ConfigDigest)
	if p.AheadKnown {
		out.ClockMillis = new(p.Ahead.Round(time.Millisecond).Milliseconds())
	}
}

// Seen is what gossip says, by node id.
func Seen(g Gossip) map[string]gossip.Peer {
	out := map[string]gossip.Peer{}
	for _, p := range g.Peers() {
		out[p.ID] = p
	}
	return out
}

// SchedulesOf says what the replicated state tells of the jobs.
func SchedulesOf(v *fsm.View, now time.Time) *api.Schedules {
	out := &api.Schedules{Jobs: v.JobCount(), Running: v.UnfinishedCount()}
	from := now.Unix() - 24*3600
	v.Jobs("", func(st saltpeter.JobStatus) bool {
		for _, s := range v.LastSkips(st.Job.Name, from, 0) {
			if s.Reason == saltpeter.SkipMissed && s.Last >= from {
				out.Missed += s.Count
			}
		}
		return true
	})
	return out
}

// addLeading adds what the leader says.
func addLeading(out *api.Cluster, l *health.Leading) {
	out.LedMillis = &l.Millis
	if l.Next != 0 {
		next := api.Time(l.Next * 1000)
		out.Schedules.Next, out.Schedules.NextJob = &next, l.NextJob
	}
	if l.Claims > 0 {
		out.Schedules.LagMillis = &l.Lag
	}
}

// addHealth adds what a member says of its host.
func addHealth(out *api.ClusterMember, r *health.Host) {
	out.Wrappers = &r.Wrappers
	if r.DiskAll > 0 {
		used := int(100 - 100*r.DiskFree/r.DiskAll)
		out.DiskUsed = &used
	}
}

// Health checks the cluster and all its members.
func (o *Overview) Health(ctx context.Context) (api.Health, error) {
	if o.Membership.Standing == Several {
		o.Membership.lookForRivals(ctx)
	}
	cl, reports := o.Look(ctx)
	cl.Faults = o.Membership.silence() // of rivals it says more
	found := health.Findings(health.CheckCluster(&cl, reports, o.Membership.DuplicateClusters()).Checks)
	if o.Masters != nil {
		found.Masters(o.Masters(ctx))
	}
	if o.Retention != nil {
		for _, w := range o.Retention() {
			found.Add(api.LevelWarn, "history", "", "", "%s", w.Text)
		}
	}
	return found.Health(), nil
}
