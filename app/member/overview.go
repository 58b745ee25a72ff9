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

// ClusterAdmin serves the cluster API on any node: status, health, and operations such as removing a member. All fields
// except Masters and Retention are required.
type ClusterAdmin struct {
	Membership *Membership
	Roster     commit.NodeDirectory
	Peers      *peer.Client
	Reports    health.NodeReportExchange
	Gossip     Gossip
	// Masters returns the status of the Salt masters. If it is nil, they are not checked.
	Masters func(context.Context) []api.SaltMaster
	// Retention returns the warnings about history that is deleted early.
	Retention func() []saltpeter.Alert
	Wall      func() time.Time
	Log       *slog.Logger
}

// Cluster queries every member and returns the cluster's status, including a summary of the schedules.
func (o *ClusterAdmin) Cluster(ctx context.Context) (api.Cluster, error) {
	status, hosts := o.Inspect(ctx)
	if len(status.Members) == 0 {
		return status, nil
	}
	status.Schedules = SummarizeSchedules(o.Roster.State.View(), o.Wall())
	for i := range status.Members {
		if host, ok := hosts[status.Members[i].ID]; ok && status.Members[i].Leader && host.Leads != nil {
			addLeaderStats(&status, host.Leads)
		}
	}
	return status, nil
}

// Inspect queries every member, and returns the cluster's status and the members' health reports. The status lacks the
// summary of job schedules, which is too costly for a method that the leader calls every few seconds.
func (o *ClusterAdmin) Inspect(ctx context.Context) (api.Cluster, map[string]health.HostReport) {
	out := api.Cluster{ID: o.Membership.ClusterID, Members: []api.ClusterMember{}, Forming: o.Membership.Problem()}
	if !o.Membership.IsServing() {
		return out, nil
	}
	// A node that has just started may not know the other members' names yet, so it catches up first. Without a leader,
	// it reports what it knows.
	// The leader is already up to date, and a barrier would only add a log entry.
	if !o.Membership.node.Status().Serving {
		barrierCtx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
		_ = o.Peers.Barrier(barrierCtx)
		cancel()
	}
	nodeStatus := o.Membership.node.Status()
	out.Term = nodeStatus.Term
	var hosts map[string]health.HostReport
	var wg sync.WaitGroup
	wg.Go(func() { hosts = o.Reports.QueryHostReports(ctx, nodeStatus.Members) })
	reports := o.Reports.QueryAll(ctx, nodeStatus.Members)
	gossipPeers := GossipPeersByID(o.Gossip)
	wg.Wait()
	alive := map[string]bool{}
	out.Faults = o.Membership.Faults()
	out.Healthy = nodeStatus.LeaderID != "" && len(out.Faults) == 0
	for _, m := range nodeStatus.Members {
		member := memberStatus(m, o.Roster.Lookup(m.ID), reports[m.ID], reports[nodeStatus.LeaderID],
			m.ID == nodeStatus.LeaderID)
		if gossipPeer, ok := gossipPeers[m.ID]; ok {
			addGossipToStatus(&member, gossipPeer)
		}
		if host, ok := hosts[m.ID]; ok {
			addHostReport(&member, &host)
		}
		member.Name = cmp.Or(o.Roster.NameOf(m.ID), gossipPeers[m.ID].About.Name, m.ID)
		if member.Leader {
			out.Leader = member.Name
		}
		if m.Voter {
			out.Voters++
		}
		alive[m.ID] = reports[m.ID].OK
		caughtUp := member.Lag == nil || *member.Lag <= api.HealthyLag
		out.Healthy = out.Healthy && alive[m.ID] && m.Voter && caughtUp && hosts[m.ID].Missing == 0
		out.Members = append(out.Members, member)
	}
	slices.SortFunc(out.Members, func(x, y api.ClusterMember) int { return strings.Compare(x.Name, y.Name) })
	out.CanLose = max(cluster.FailureTolerance(nodeStatus.Members, alive), 0)
	view := o.Roster.State.View()
	out.ConfigDigest, out.ConfigSource = view.Revision().FilesDigest, api.SourceOf(view.Revision())
	return out, hosts
}

// memberStatus builds a member's status from its record in the replicated state, its own report and the leader's
// report.
func memberStatus(
	m cluster.Member, record fsm.NodeRecord, report, leader health.Report, isLeader bool,
) api.ClusterMember {
	out := api.ClusterMember{Self: m.Self, State: "unreachable", Member: api.Member{ID: m.ID, Address: m.Addr,
		Voter: m.Voter, Leader: isLeader, Version: record.Version, ConfigDigest: record.Files}}
	// A standalone node has no address.
	if m.Addr == m.ID {
		out.Address = ""
	}
	if report.Key {
		out.Problem = "it has none of this node's keys: it was down while the cluster's key was rotated"
	}
	if !report.OK {
		return out
	}
	out.State = report.Role
	out.Version = report.Version
	out.Applied = &report.Applied
	if !isLeader && report.Contact >= 0 {
		out.ContactMillis = &report.Contact
	}
	if !isLeader && leader.OK {
		lag := max(int64(leader.Applied)-int64(report.Applied), 0)
		clock := (report.Ahead - leader.Ahead).Milliseconds()
		out.Lag, out.ClockMillis = &lag, &clock
	}
	return out
}

// addGossipToStatus adds the information from gossip to a member's status. If the member did not respond, gossip also
// supplies its version, configuration digest and clock offset.
func addGossipToStatus(out *api.ClusterMember, p gossip.Peer) {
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

// GossipPeersByID returns the peers that are known through gossip, by node ID.
func GossipPeersByID(g Gossip) map[string]gossip.Peer {
	out := map[string]gossip.Peer{}
	for _, p := range g.Peers() {
		out[p.ID] = p
	}
	return out
}

// SummarizeSchedules counts the jobs, the unfinished runs, and the scheduled times that were missed in the last 24
// hours.
func SummarizeSchedules(view *fsm.View, now time.Time) *api.Schedules {
	out := &api.Schedules{Jobs: view.JobCount(), Running: view.UnfinishedCount()}
	since := now.Unix() - 24*3600
	view.Jobs("", func(job saltpeter.JobStatus) bool {
		for _, skip := range view.LastSkips(job.Job.Name, since, 0) {
			if skip.Reason == saltpeter.SkipMissed && skip.Last >= since {
				out.Missed += skip.Count
			}
		}
		return true
	})
	return out
}

// addLeaderStats adds the leader's statistics to the cluster's status.
func addLeaderStats(out *api.Cluster, stats *health.LeaderStats) {
	out.LedMillis = &stats.Millis
	if stats.Next != 0 {
		next := api.Time(stats.Next * 1000)
		out.Schedules.Next = &next
		out.Schedules.NextJob = stats.NextJob
	}
	if stats.Claims > 0 {
		out.Schedules.LagMillis = &stats.Lag
	}
}

// addHostReport adds a member's wrapper count and disk usage to its status.
func addHostReport(out *api.ClusterMember, host *health.HostReport) {
	out.Wrappers = &host.Wrappers
	if host.DiskAll > 0 {
		used := int(100 - 100*host.DiskFree/host.DiskAll)
		out.DiskUsed = &used
	}
}

// Health checks the cluster and all its members.
func (o *ClusterAdmin) Health(ctx context.Context) (api.Health, error) {
	if o.Membership.Standing == Clustered {
		o.Membership.scanForDuplicateClusters(ctx)
	}
	status, reports := o.Inspect(ctx)
	// Omit the faults about duplicate clusters, because CheckCluster reports those in more detail.
	status.Faults = o.Membership.unconfirmedAddressFaults()
	findings := health.Findings(health.CheckCluster(&status, reports, o.Membership.DuplicateClusters()).Checks)
	if o.Masters != nil {
		findings.AddMasters(o.Masters(ctx))
	}
	if o.Retention != nil {
		for _, w := range o.Retention() {
			findings.Add(api.LevelWarn, "history", "", "", "%s", w.Text)
		}
	}
	return findings.Health(), nil
}
