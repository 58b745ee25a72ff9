package member

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/cluster/gossip"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
)

// Standing is the former name of [State].
//
// Deprecated: Use [State].
type Standing = State

// Registrar is the former name of [Admitter].
//
// Deprecated: Use [Admitter].
type Registrar = Admitter

// Rivals is the former name of [Membership.DuplicateClusters].
//
// Deprecated: Use [Membership.DuplicateClusters].
func (m *Membership) Rivals() map[string]string {
	return m.DuplicateClusters()
}

// Facts is the former name of [NodeInfo].
//
// Deprecated: Use [NodeInfo].
type Facts = NodeInfo

// Silent is the former name of [NoGossip].
//
// Deprecated: Use [NoGossip].
type Silent = NoGossip

// Elsewhere is the former name of [Membership.AlternateAddresses].
//
// Deprecated: Use [Membership.AlternateAddresses].
func (m *Membership) Elsewhere(g Gossip) []string {
	return m.AlternateAddresses(g)
}

// Alone is the former name of [Standalone].
//
// Deprecated: Use [Standalone].
const Alone = Standalone

// Several is the former name of [Clustered].
//
// Deprecated: Use [Clustered].
const Several = Clustered

// Founds is the former name of [Membership.IsFounder].
//
// Deprecated: Use [Membership.IsFounder].
func (m *Membership) Founds() bool {
	return m.IsFounder()
}

// Serves is the former name of [Membership.IsServing].
//
// Deprecated: Use [Membership.IsServing].
func (m *Membership) Serves() bool {
	return m.IsServing()
}

// Lone is the former name of [Membership.IsStandalone].
//
// Deprecated: Use [Membership.IsStandalone].
func (m *Membership) Lone() bool {
	return m.IsStandalone()
}

// Working is the former name of [Membership.CheckWorking].
//
// Deprecated: Use [Membership.CheckWorking].
func (m *Membership) Working() error {
	return m.CheckWorking()
}

// Look is the former name of [ClusterAdmin.Inspect].
//
// Deprecated: Use [ClusterAdmin.Inspect].
func (o *ClusterAdmin) Look(ctx context.Context) (api.Cluster, map[string]health.HostReport) {
	return o.Inspect(ctx)
}

// Seen is the former name of [GossipPeersByID].
//
// Deprecated: Use [GossipPeersByID].
func Seen(g Gossip) map[string]gossip.Peer {
	return GossipPeersByID(g)
}

// SchedulesOf is the former name of [SummarizeSchedules].
//
// Deprecated: Use [SummarizeSchedules].
func SchedulesOf(view *fsm.View, now time.Time) *api.Schedules {
	return SummarizeSchedules(view, now)
}

// InspectLost is the former name of [InspectRecovery].
//
// Deprecated: Use [InspectRecovery].
func InspectLost(n config.Node) (RecoveryPreview, error) {
	return InspectRecovery(n)
}

// Forget is the former name of [Admitter.ForgetFormerMembers].
//
// Deprecated: Use [Admitter.ForgetFormerMembers].
func (a *Admitter) Forget(ctx context.Context, env fsm.Envelope) error {
	return a.ForgetFormerMembers(ctx, env)
}

// Vet is the former name of [Admitter.ValidateJoin].
//
// Deprecated: Use [Admitter.ValidateJoin].
func (a *Admitter) Vet(ctx context.Context, req cluster.JoinRequest) (reason string, err error) {
	return a.ValidateJoin(ctx, req)
}

// Answer is the former name of [AdminResponse].
//
// Deprecated: Use [AdminResponse].
type Answer = AdminResponse

// HandOver is the former name of [Admitter.TransferLeadership].
//
// Deprecated: Use [Admitter.TransferLeadership].
func (a *Admitter) HandOver(ctx context.Context, req AdminRequest) (AdminResponse, error) {
	return a.TransferLeadership(ctx, req)
}

// Met is the former name of [Membership.RecordDuplicateCluster].
//
// Deprecated: Use [Membership.RecordDuplicateCluster].
func (m *Membership) Met(req cluster.JoinRequest) {
	m.RecordDuplicateCluster(req)
}

// Advertise is the former name of [Membership.AdvertiseAddr].
//
// Deprecated: Use [Membership.AdvertiseAddr].
func (m *Membership) Advertise() (string, error) {
	return m.AdvertiseAddr()
}

// Request is the former name of [AdminRequest].
//
// Deprecated: Use [AdminRequest].
type Request = AdminRequest

// Overview is the former name of [ClusterAdmin].
//
// Deprecated: Use [ClusterAdmin].
type Overview = ClusterAdmin

// Self is the former name of [Announcer.OwnRecord].
//
// Deprecated: Use [Announcer.OwnRecord].
func (a *Announcer) Self() fsm.NodeRecord {
	return a.OwnRecord()
}

// Recovery is the former name of [RecoveryPreview].
//
// Deprecated: Use [RecoveryPreview].
type Recovery = RecoveryPreview
