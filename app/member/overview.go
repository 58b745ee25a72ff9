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
// except Masters, SaltFault, RetentionAlerts and OwnBacklog are required.
type ClusterAdmin struct {
	Membership *Membership
	Roster     commit.NodeDirectory
	Peers      *peer.Client
	Reports    health.NodeReportExchange
	Gossip     Gossip
	// Masters returns the status of the Salt masters. If it is nil, they are not checked.
	Masters func(context.Context) []api.SaltMaster
	// SaltFault returns why no Salt master can start commands, or "" if one can. It may be nil.
	SaltFault func() string
	// RetentionAlerts returns warnings if run history is being deleted earlier than configured. It may be nil.
	RetentionAlerts func() []model.Alert
	// OwnBacklog returns the work that waits on this node. It may be nil.
	OwnBacklog func() backlog.ByJob
	Wall       func() time.Time
	Log        *slog.Logger

	stuck   sync.Map     // the last results of WatchHealth, by node ID
	backlog atomic.Value // the backlog.ByJob that the members last reported
	checked atomic.Value // the last checkResult of WatchHealth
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
		leaderStats := hosts[member.ID].LeaderStats
		if member.Leader && leaderStats != nil {
			addLeaderStats(&status, leaderStats)
		}
	}
	return status, nil
}

// Health checks the cluster and all its members.
func (o *ClusterAdmin) Health(ctx context.Context) (api.Health, error) {
	if o.Membership.State == Clustered {
		o.Membership.scanForDuplicateClusters(ctx, nil) // a member that is down would delay the answer
	}

	status, hosts := o.Inspect(ctx)
	return o.check(ctx, status, hosts), nil
}

// check makes the health checks on the results of Inspect.
func (o *ClusterAdmin) check(ctx context.Context, status api.Cluster, hosts map[string]health.HostReport) api.Health {
	sources := health.Sources{Masters: o.Masters, SaltFault: o.SaltFault, RetentionAlerts: o.RetentionAlerts}
	facts := sources.Gather(ctx, &status, hosts, o.Roster.State.View(), o.Wall)
	facts.DuplicateClusters = o.Membership.DuplicateClusters()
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
		ID:              o.Membership.ClusterID,
		Members:         []api.ClusterMember{},
		NotMemberReason: o.Membership.NotWorkingReason(), // why this node is not a working member, if it isn't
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
		hashes = append(hashes, hosts[id].StateHash)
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
			member.ComparedAtIndex = host.StateHash.Index
			member.Diverged = statecheck.DiffersFromMajority(host.StateHash, hashes)
			o.addLinks(&member, &host, raftReports, leaderID != "")
		}
		member.Name = cmp.Or(o.Roster.NameOf(m.ID), gossipPeers[m.ID].Metadata.Name, m.ID)
		out.Members = append(out.Members, member)

		// Update the facts about the whole cluster.
		if isLeader {
			out.Leader = member.Name
		}
		if m.Voter {
			out.Voters++
		}
		alive[m.ID] = raftReports[m.ID].Responded && member.UnfitReason == ""
		if member.UnhealthyReason() != "" {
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
	out *api.ClusterMember, host *health.HostReport, reports map[string]health.StatusResult, hasLeader bool,
) {
	out.RoundTrips = map[string]int64{}
	var faultyLinks []string
	for id, report := range reports {
		name := cmp.Or(o.Roster.NameOf(id), id)
		if !report.Responded {
			continue // nobody can reach a member that is down
		}
		if slices.Contains(host.UnreachedVoters, id) {
			// If there are several reasons, pick the same one each time.
			out.UnfitReason = max(out.UnfitReason, "has no reliable link to "+name)
			faultyLinks = append(faultyLinks, name)
		} else if millis, ok := host.RoundTripMillis[id]; ok {
			out.RoundTrips[name] = millis
			if host.IsTooFar(id) && len(o.Backlog()) == 0 { // busy nodes answer slowly on any network
				out.UnfitReason = max(out.UnfitReason,
					"has a round trip to "+name+" that is too long for its raft_multiplier")
				faultyLinks = append(faultyLinks, name)
			}
		}
	}

	ownFault := ""
	if len(reports) > 1 {
		ownFault = host.UnfitReason(hasLeader)
	}
	if len(reports) > 2 { // machines don't check a smaller cluster
		ownFault = cmp.Or(ownFault, o.describeBlockedMachine(o.Roster.Lookup(out.ID).Gateway))
	}
	out.UnfitReason = cmp.Or(out.UnfitReason, ownFault)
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
		isSuspended := len(records) < fsm.MaxMachinesWithUnreachedGateways &&
			view.MachineMaintenance(machine, o.Wall().UnixMilli()) != ""
		if !isSuspended && slices.Contains(urls, url) {
			text = max(text, "can't be reached by machine "+machine+" at "+url) // the same one each time
		}
	}
	return text
}

// tryToCatchUp waits briefly for this node to apply all committed log entries.
func (o *ClusterAdmin) tryToCatchUp(ctx context.Context) {
	isLeader := o.Membership.node.Status().Leading
	if isLeader {
		return // already up to date, so a barrier would only add a log entry
	}

	ctx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
	defer cancel()
	_ = o.Peers.Barrier(ctx) // without a leader, the caller reports what this node knows
}

// memberStatus builds a member's status from its replicated record and its health report. The leader argument is the
// leader's health report, which is the reference for the member's lag and clock offset. In either report, Responded is
// false if the node did not respond.
func memberStatus(
	m cluster.Member, record fsm.NodeRecord, report, leader health.StatusResult, isLeader bool,
) api.ClusterMember {
	out := api.ClusterMember{
		Self:         m.Self,
		State:        "unreachable",
		ID:           m.ID,
		Address:      m.Addr,
		Voter:        m.Voter,
		Leader:       isLeader,
		Version:      record.Version,
		ConfigDigest: record.FilesDigest,
	}
	// A standalone node has its ID in place of an address.
	if m.Addr == m.ID {
		out.Address = ""
	}
	if report.KeyMismatch { // the member has a different cluster key
		out.Problem = "it has none of this node's keys: it was down while the cluster's key was rotated"
	}
	if !report.Responded {
		return out
	}

	out.State = report.Role
	out.Version = report.Version
	out.Applied = &report.Applied
	if isLeader {
		return out
	}

	// Compare the follower with the leader. Ahead is how far a node's clock is ahead of this node's.
	if report.ContactAgeMillis >= 0 { // -1 means that it never had contact with a leader
		out.ContactMillis = &report.ContactAgeMillis
	}
	if leader.Responded {
		lag := max(int64(leader.Applied)-int64(report.Applied), 0)
		clockOffset := (report.ClockAhead - leader.ClockAhead).Milliseconds()
		out.Lag, out.ClockOffsetMillis = &lag, &clockOffset
	}
	return out
}

// addGossipToStatus adds what is known about a member through gossip to its status.
func addGossipToStatus(out *api.ClusterMember, p gossip.Peer) {
	// p.About is what the member publishes about itself. If that has no address, use the address of its gossip port.
	out.GossipAddress = cmp.Or(p.Metadata.NodeAddr, p.GossipAddr)
	out.GossipState = p.State // "alive" or "gone"
	if out.State != "unreachable" {
		return
	}

	// The member did not respond, so gossip has to stand in for its report.
	if !p.LeftAt.IsZero() {
		out.GoneSince = api.TimeOf(p.LeftAt)
	}
	out.Version = cmp.Or(p.Metadata.Version, out.Version)
	out.ConfigDigest = cmp.Or(p.Metadata.FilesDigest, out.ConfigDigest)
	if p.ClockAheadKnown {
		out.ClockOffsetMillis = new(p.ClockAhead.Round(time.Millisecond).Milliseconds())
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
	out.LeaderTenureMillis = &stats.LeadingMillis // how long it has been the leader
	if stats.NextTick != 0 {
		next := api.Time(stats.NextTick * 1000) // seconds to milliseconds
		out.Schedules.Next = &next
		out.Schedules.NextJob = stats.NextJob
	}
	if stats.Claims > 0 { // the lag was measured for at least one run
		out.Schedules.LagMillis = &stats.P99LagMillis
	}
}

// addHostReport adds a member's wrapper count and disk usage to its status.
func addHostReport(out *api.ClusterMember, host *health.HostReport) {
	out.Wrappers = &host.Wrappers
	out.MissingSegments = host.MissingSegments
	out.WriteMillis = host.WriteMillis
	if host.DiskTotal > 0 {
		usedPercent := int(100 - 100*host.DiskFree/host.DiskTotal)
		out.DiskUsed = &usedPercent
	}
}
