package rig

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// onlineMinion is the only minion of an offlineMaster that answers. Without it, the node would consider the master
// faulty.
const onlineMinion = "online"

// offlineMaster is a fake Salt master whose minions m-0, m-1, … are switched off.
type offlineMaster struct {
	*salttest.FakeMaster
	pinged atomic.Int64 // number of minions in all pings so far
}

func newOfflineMaster(minions int) *offlineMaster {
	fleet := salttest.NewFleet(onlineMinion)
	for i := range minions {
		fleet.UpdateMinion(MachineName(i), func(m *salttest.Minion) { m.Down = true })
	}
	return &offlineMaster{FakeMaster: fleet.NewMaster("fake")}
}

// Run implements salt.Master.
func (m *offlineMaster) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// Ping implements saltclient.Master. It counts the pinged minions and blocks until ctx ends. Only onlineMinion
// responds. Ping doesn't look the minions up, because that work would count as the node's CPU time.
func (m *offlineMaster) Ping(ctx context.Context, ping saltclient.Ping, answered func(minion string)) error {
	m.pinged.Add(int64(len(ping.Minions)))
	if slices.Contains(ping.Minions, onlineMinion) {
		answered(onlineMinion)
	}
	<-ctx.Done()
	return nil
}
