package health

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
)

// JudgeCluster is the former name of [CheckCluster].
//
// Deprecated: Use [CheckCluster].
func JudgeCluster(cl *api.Cluster, reports map[string]HostReport, others map[string]string) api.Health {
	return CheckCluster(cl, reports, others)
}

// Claims is the former name of [ClaimStats].
//
// Deprecated: Use [ClaimStats].
type Claims = ClaimStats

// Note is the former name of [ClaimStats.Record].
//
// Deprecated: Use [ClaimStats.Record].
func (c *ClaimStats) Note(claimedMillis int64, claims []saltpeter.Claim, results []saltpeter.ClaimResult) {
	c.Record(claimedMillis, claims, results)
}

// Figures is the former name of [ClaimStats.Stats].
//
// Deprecated: Use [ClaimStats.Stats].
func (c *ClaimStats) Figures() (leaderFor time.Duration, claims int, p99 int64, isLeader bool) {
	return c.Stats()
}

// HandOnIfOff is the former name of [ClockSkewMonitor.TransferIfSkewed].
//
// Deprecated: Use [ClockSkewMonitor.TransferIfSkewed].
func (c *ClockSkewMonitor) HandOnIfOff(ctx context.Context) (transferred bool) {
	return c.TransferIfSkewed(ctx)
}

// Short is the former name of [DiskGuard.NearlyFull].
//
// Deprecated: Use [DiskGuard.NearlyFull].
func (g *DiskGuard) Short() bool {
	return g.NearlyFull()
}

// Tight is the former name of [DiskGuard.LowOnSpace].
//
// Deprecated: Use [DiskGuard.LowOnSpace].
func (g *DiskGuard) Tight() bool {
	return g.LowOnSpace()
}

// Room is the former name of [DiskGuard.Available].
//
// Deprecated: Use [DiskGuard.Available].
func (g *DiskGuard) Room() uint64 {
	return g.Available()
}

// OutputRoom is the former name of [DiskGuard.OutputCapacity].
//
// Deprecated: Use [DiskGuard.OutputCapacity].
func (g *DiskGuard) OutputRoom(outputBytes, snapshotBytes int64) uint64 {
	return g.OutputCapacity(outputBytes, snapshotBytes)
}

// SmallestDisk is the former name of [StorageLimits].
//
// Deprecated: Use [StorageLimits].
func SmallestDisk(
	hosts map[string]HostReport, settings *saltpeter.Settings, raise bool,
) (output, feed int64, node string) {
	return StorageLimits(hosts, settings, raise)
}

// ShortenLog is the former name of [DiskGuard.LimitRaftLog].
//
// Deprecated: Use [DiskGuard.LimitRaftLog].
func (g *DiskGuard) ShortenLog(timings *cluster.Timings) {
	g.LimitRaftLog(timings)
}

// HandOnIfShort is the former name of [DiskGuard.TransferIfNearlyFull].
//
// Deprecated: Use [DiskGuard.TransferIfNearlyFull].
func (g *DiskGuard) HandOnIfShort(ctx context.Context, voters Voters) error {
	return g.TransferIfNearlyFull(ctx, voters)
}

// Masters is the former name of [Findings.AddMasters].
//
// Deprecated: Use [Findings.AddMasters].
func (f *Findings) Masters(masters []api.SaltMaster) {
	f.AddMasters(masters)
}

// ClockLead is the former name of [MaxClockSkew].
//
// Deprecated: Use [MaxClockSkew].
const ClockLead = MaxClockSkew

// DiskFail is the former name of [MinFreeDiskPercent].
//
// Deprecated: Use [MinFreeDiskPercent].
const DiskFail = MinFreeDiskPercent

// Host is the former name of [HostReport].
//
// Deprecated: Use [HostReport].
type Host = HostReport

// Leading is the former name of [LeaderStats].
//
// Deprecated: Use [LeaderStats].
type Leading = LeaderStats

// Clock is the former name of [Findings.CheckClock].
//
// Deprecated: Use [Findings.CheckClock].
func (f *Findings) Clock(node string, skew time.Duration) {
	f.CheckClock(node, skew)
}

// LogEnd is the former name of [NodeReportExchange.LastApplied].
//
// Deprecated: Use [NodeReportExchange.LastApplied].
func (r NodeReportExchange) LogEnd(id string) uint64 {
	return r.LastApplied(id)
}

// AskAll is the former name of [NodeReportExchange.QueryAll].
//
// Deprecated: Use [NodeReportExchange.QueryAll].
func (r NodeReportExchange) AskAll(ctx context.Context, members []cluster.Member) map[string]Report {
	return r.QueryAll(ctx, members)
}

// Ask is the former name of [NodeReportExchange.Query].
//
// Deprecated: Use [NodeReportExchange.Query].
func (r NodeReportExchange) Ask(ctx context.Context, m cluster.Member) (report Report) {
	return r.Query(ctx, m)
}

// Room is the former name of [NodeReportExchange.AvailableSpace].
//
// Deprecated: Use [NodeReportExchange.AvailableSpace].
func (r NodeReportExchange) Room(ctx context.Context) map[string]uint64 {
	return r.AvailableSpace(ctx)
}

// Clocks is the former name of [ClockSkewMonitor].
//
// Deprecated: Use [ClockSkewMonitor].
type Clocks = ClockSkewMonitor

// Reports is the former name of [NodeReportExchange].
//
// Deprecated: Use [NodeReportExchange].
type Reports = NodeReportExchange

// Hosts is the former name of [NodeReportExchange.QueryHostReports].
//
// Deprecated: Use [NodeReportExchange.QueryHostReports].
func (r NodeReportExchange) Hosts(ctx context.Context, members []cluster.Member) map[string]HostReport {
	return r.QueryHostReports(ctx, members)
}

// Applied is the former name of [NodeReportExchange.QueryAppliedIndexes].
//
// Deprecated: Use [NodeReportExchange.QueryAppliedIndexes].
func (r NodeReportExchange) Applied(ctx context.Context) map[string]uint64 {
	return r.QueryAppliedIndexes(ctx)
}

// Begin is the former name of [ClaimStats.BeginLeaderTerm].
//
// Deprecated: Use [ClaimStats.BeginLeaderTerm].
func (c *ClaimStats) Begin() {
	c.BeginLeaderTerm()
}

// End is the former name of [ClaimStats.EndLeaderTerm].
//
// Deprecated: Use [ClaimStats.EndLeaderTerm].
func (c *ClaimStats) End() {
	c.EndLeaderTerm()
}

// NewReports is the former name of [NewNodeReportExchange].
//
// Deprecated: Use [NewNodeReportExchange].
func NewReports(peers *peer.Client, node Cluster, wall func() time.Time) NodeReportExchange {
	return NewNodeReportExchange(peers, node, wall)
}
