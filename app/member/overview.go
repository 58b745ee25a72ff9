package member

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/internal/statecheck"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/cluster/gossip"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/backlog"
)

// ClusterAdmin serves the cluster API on any node: status, health, and operations such as removing a member. All fields
// except Masters, SaltProblem, Retention and OwnBacklog are required.
type ClusterAdmin struct {
	Membership *Membership
	Roster     commit.NodeDirectory
	Peers      *peer.Client
	Reports    health.NodeReportExchange
	Gossip     Gossip
	// Masters returns the status of the Salt masters. If it is nil, they are not checked.
	Masters func(context.Context) []api.SaltMaster
	// SaltProblem returns why no Salt master can start commands, or "" if one can. It may be nil.
	SaltProblem func() string
	// Retention returns warnings if run history is being deleted earlier than configured. It may be nil.
	Retention func() []model.Alert
	// OwnBacklog returns the work that waits on this node. It may be nil.
	OwnBacklog func() backlog.ByJob
	Wall       func() time.Time
	Log        *slog.Logger

	stuck   sync.Map     // the last results of WatchReserve, by node ID
	backlog atomic.Value // the backlog.ByJob that the members last reported
	checked atomic.Value // the last checkResult of WatchReserve
}

// Cluster queries every member and returns the cluster's status, including a summary of the schedules.
func (o *ClusterAdmin) Cluster(ctx context.Context) (api.Cluster, error) {
	status, hosts := o.Inspect(ctx)
	if len(status.Members) == 0 {
		return status, nil
	}

	status.FailedChecks = failedChecks(o.check(ctx, status, hosts))
	status.Schedules = SummarizeSchedules(o.Roster.State.View(), o.Wall())
	for i := range status.Members {
		member := &status.Members[i]
		leaderStats := hosts[member.ID].Leads
		if member.Leader && leaderStats != nil {
			addLeaderStats(&status, leaderStats)
		}
	}
	return status, nil
}

// Health checks the cluster and all its members.
func (o *ClusterAdmin) Health(ctx context.Context) (api.Health, error) {
	if o.Membership.Standing == Clustered {
		o.Membership.scanForDuplicateClusters(ctx, nil) // a member that is down would delay the answer
	}

	status, hosts := o.Inspect(ctx)
	return o.check(ctx, status, hosts), nil
}

// check makes the health checks on the results of Inspect.
func (o *ClusterAdmin) check(ctx context.Context, status api.Cluster, hosts map[string]health.HostReport) api.Health {
	sources := health.Sources{Masters: o.Masters, SaltProblem: o.SaltProblem, Retention: o.Retention}
	facts := sources.Gather(ctx, &status, hosts, o.Roster.State.View(), o.Wall)
	facts.Duplicates = o.Membership.DuplicateClusters()
	return facts.Check()
}

// Inspect queries every member, and returns the cluster's status and the members' host reports by node ID.
//
// Unlike [ClusterAdmin.Cluster], it leaves out the costly summary of the schedules. The leader can therefore call it
// every few seconds.
func (o *ClusterAdmin) Inspect(ctx context.Context) (api.Cluster, map[string]health.HostReport) {
	if o.Membership.IsServing() {
		o.tryToCatchUp(ctx) // a node that has just started may not know the other members' names yet
	}
	return o.queryMembers(ctx)
}

// queryMembers is like Inspect, but adds nothing to the log.
func (o *ClusterAdmin) queryMembers(ctx context.Context) (api.Cluster, map[string]health.HostReport) {
	out := api.Cluster{
		ID:      o.Membership.ClusterID,
		Members: []api.ClusterMember{},
		Forming: o.Membership.Problem(), // why this node is not a working member, if it isn't
	}
	if !o.Membership.IsServing() {
		return out, nil
	}

	nodeStatus := o.Membership.node.Status()
	leaderID := nodeStatus.LeaderID
	out.Term = nodeStatus.Term

	// Ask all members for two reports at once: one on their host (disk, wrappers) and one on their Raft status.
	var hosts map[string]health.HostReport
	var wg sync.WaitGroup
	wg.Go(func() { hosts = o.Reports.QueryHostReports(ctx, nodeStatus.Members) })
	raftReports := o.Reports.QueryAll(ctx, nodeStatus.Members)
	gossipPeers := GossipPeersByID(o.Gossip)
	wg.Wait()

	o.backlog.Store(health.SumBacklogs(hosts))
	out.Faults = o.Membership.Faults()
	out.Healthy = leaderID != "" && len(out.Faults) == 0
	var hashes []statecheck.Hash
	for id := range hosts {
		hashes = append(hashes, hosts[id].State)
	}
	alive := map[string]bool{}
	for _, m := range nodeStatus.Members {
		// Combine everything that is known about the member.
		isLeader := m.ID == leaderID
		member := memberStatus(m, o.Roster.Lookup(m.ID), raftReports[m.ID], raftReports[leaderID], isLeader)
		if gossipPeer, ok := gossipPeers[m.ID]; ok {
			addGossipToStatus(&member, gossipPeer)
		}
		if host, ok := hosts[m.ID]; ok {
			addHostReport(&member, &host)
			member.ComparedAt = host.State.Index
			member.Diverged = statecheck.IsOdd(host.State, hashes)
			o.addLinks(&member, &host, raftReports, leaderID != "")
		}
		member.Name = cmp.Or(o.Roster.NameOf(m.ID), gossipPeers[m.ID].About.Name, m.ID)
		out.Members = append(out.Members, member)

		// Update the facts about the whole cluster.
		if isLeader {
			out.Leader = member.Name
		}
		if m.Voter {
			out.Voters++
		}
		alive[m.ID] = raftReports[m.ID].OK && member.Stuck == ""
		if member.Obstacle() != "" {
			out.Healthy = false
		}
	}
	slices.SortFunc(out.Members, func(x, y api.ClusterMember) int { return strings.Compare(x.Name, y.Name) })
	out.CanLose = max(cluster.FailureTolerance(nodeStatus.Members, alive), 0)

	revision := o.Roster.State.View().Revision()
	out.Name = revision.Settings.ClusterName
	out.ConfigDigest = revision.FilesDigest
	out.ConfigSource = api.SourceOf(revision)
	return out, hosts
}

// addLinks adds to a member's status how well it works with the other members. Each member measures that itself, so
// every node reaches the same verdict.
func (o *ClusterAdmin) addLinks(
	out *api.ClusterMember, host *health.HostReport, reports map[string]health.Report, hasLeader bool,
) {
	out.RoundTrips = map[string]int64{}
	var faultyLinks []string
	for id, report := range reports {
		name := cmp.Or(o.Roster.NameOf(id), id)
		if !report.OK {
			continue // nobody can reach a member that is down
		}
		if slices.Contains(host.Unreached, id) {
			out.Stuck = max(out.Stuck, "has no reliable link to "+name) // the same one each time, if there are several
			faultyLinks = append(faultyLinks, name)
		} else if millis, ok := host.Trips[id]; ok {
			out.RoundTrips[name] = millis
			if host.IsTooFar(id) && len(o.Backlog()) == 0 { // busy nodes answer slowly on any network
				out.Stuck = max(out.Stuck, "has a round trip to "+name+" that is too long for its raft_multiplier")
				faultyLinks = append(faultyLinks, name)
			}
		}
	}

	ownFault := ""
	if len(reports) > 1 {
		ownFault = host.Shortfall(hasLeader)
	}
	if len(reports) > 2 { // machines don't check a smaller cluster
		ownFault = cmp.Or(ownFault, o.describeBlockedMachine(o.Roster.Lookup(out.ID).Gateway))
	}
	out.Stuck = cmp.Or(out.Stuck, ownFault)
	if len(faultyLinks) == 1 && ownFault == "" {
		out.FaultyLinkTo = faultyLinks[0]
	}
}

// describeBlockedMachine names a machine that reaches too few nodes, and can't reach the gateway at url. It returns ""
// if there is none.
func (o *ClusterAdmin) describeBlockedMachine(url string) (text string) {
	view := o.Roster.State.View()
	records := view.UnreachedGateways()
	for machine, urls := range records {
		// Maintenance suspends a finding. If the list is full, though, it may be missing machines that are in service.
		isSuspended := len(records) < fsm.MaxBlockedMachines && view.KeptFrom(machine, o.Wall().UnixMilli()) != ""
		if !isSuspended && slices.Contains(urls, url) {
			text = max(text, "can't be reached by machine "+machine+" at "+url) // the same one each time
		}
	}
	return text
}

// tryToCatchUp waits briefly for this node to apply all committed log entries.
func (o *ClusterAdmin) tryToCatchUp(ctx context.Context) {
	isLeader := o.Membership.node.Status().Serving
	if isLeader {
		return // already up to date, so a barrier would only add a log entry
	}

	ctx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
	defer cancel()
	_ = o.Peers.Barrier(ctx) // without a leader, the caller reports what this node knows
}

// memberStatus builds a member's status from its replicated record and its health report. The leader argument is the
// leader's health report, which is the reference for the member's lag and clock offset. In either report, OK is false
// if the node did not respond.
func memberStatus(
	m cluster.Member, record fsm.NodeRecord, report, leader health.Report, isLeader bool,
) api.ClusterMember {
	out := api.ClusterMember{
		Self:  m.Self,
		State: "unreachable",
		Member: api.Member{
			ID:           m.ID,
			Address:      m.Addr,
			Voter:        m.Voter,
			Leader:       isLeader,
			Version:      record.Version,
			ConfigDigest: record.Files,
		},
	}
	// A standalone node has its ID in place of an address.
	if m.Addr == m.ID {
		out.Address = ""
	}
	if report.Key { // the member has a different cluster key
		out.Problem = "it has none of this node's keys: it was down while the cluster's key was rotated"
	}
	if !report.OK {
		return out
	}

	out.State = report.Role
	out.Version = report.Version
	out.Applied = &report.Applied
	if isLeader {
		return out
	}

	// Compare the follower with the leader. Ahead is how far a node's clock is ahead of this node's.
	if report.Contact >= 0 { // -1 means that it never had contact with a leader
		out.ContactMillis = &report.Contact
	}
	if leader.OK {
		lag := max(int64(leader.Applied)-int64(report.Applied), 0)
		clockOffset := (report.Ahead - leader.Ahead).Milliseconds()
		out.Lag, out.ClockMillis = &lag, &clockOffset
	}
	return out
}

// addGossipToStatus adds what is known about a member through gossip to its status.
func addGossipToStatus(out *api.ClusterMember, p gossip.Peer) {
	// p.About is what the member publishes about itself. If that has no address, use the address of its gossip port.
	out.SeenAddress = cmp.Or(p.About.Node, p.Gossip)
	out.Seen = p.State // "alive" or "gone"
	if out.State != "unreachable" {
		return
	}

	// The member did not respond, so gossip has to stand in for its report.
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

	const secondsPerDay = 24 * 3600
	since := now.Unix() - secondsPerDay
	const fromFirstJob, noMinCount = "", 0
	view.Jobs(fromFirstJob, func(job model.JobStatus) bool {
		for _, skip := range view.LastSkips(job.Job.Name, since, noMinCount) {
			if skip.Reason == model.SkipMissed && skip.Last >= since {
				out.Missed += skip.Count
			}
		}
		return true
	})
	return out
}

// addLeaderStats adds the leader's statistics to the cluster's status.
func addLeaderStats(out *api.Cluster, stats *health.LeaderStats) {
	out.LedMillis = &stats.Millis // how long it has been the leader
	if stats.Next != 0 {
		next := api.Time(stats.Next * 1000) // seconds to milliseconds
		out.Schedules.Next = &next
		out.Schedules.NextJob = stats.NextJob
	}
	if stats.Claims > 0 { // the lag was measured for at least one run
		out.Schedules.LagMillis = &stats.Lag
	}
}

// addHostReport adds a member's wrapper count and disk usage to its status.
func addHostReport(out *api.ClusterMember, host *health.HostReport) {
	out.Wrappers = &host.Wrappers
	out.MissingSegments = host.Missing
	out.WriteMillis = host.WriteMillis
	if host.DiskAll > 0 {
		usedPercent := int(100 - 100*host.DiskFree/host.DiskAll)
		out.DiskUsed = &usedPercent
	}
}
