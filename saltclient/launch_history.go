package saltclient

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
)

// With Salt's multi-master failover, several masters have a minion's key, but the minion listens to only one of them.
// Salt does not report which one. So a machine's preferred master is the one through which it last answered a ping,
// or started a wrapper.

const (
	// maxTrackedLaunches is how many launches a launchRoutingHistory remembers.
	maxTrackedLaunches = 4096
	// maxTrackedMachines limits how many machines a launchRoutingHistory remembers. A map that reaches this size is
	// cleared.
	maxTrackedMachines = 100_000
)

// launchRoutingHistory remembers which masters published recent launches, and which master reaches each machine. It
// also remembers when machines last connected or missed a ping.
type launchRoutingHistory struct {
	mu               sync.Mutex // guards the fields below
	launches         map[model.LaunchID]*launchRecord
	order            []model.LaunchID       // keys of launches, oldest first
	preferredMasters map[string]string      // machine → name of the master that it listens to
	lastRoutes       map[string]route       // machine → how its last launch was sent
	lastSeen         map[string]time.Time   // machine → when a wrapper last connected from it
	lastReply        map[string]time.Time   // machine → when it last answered a ping
	missedPing       map[string]missedPings // by machine; cleared when it responds again
}

type route struct {
	launch model.LaunchID
	master string
}

// launchRecord records how one launch was published.
type launchRecord struct {
	masters    []string         // masters that published the launch
	bundles    []model.LaunchID // IDs of the Salt jobs that carried the launch together with others
	isRepeated bool             // the launch was sent again after a master had published it

	// A minion ignores a job ID that it has seen, so each decline gives the launch a new one.
	newJobIDs []model.LaunchID
	// declined holds, for each machine that has declined, the launch's job IDs until then.
	declined map[string][]model.LaunchID
}

func newLaunchHistory() launchRoutingHistory {
	return launchRoutingHistory{
		launches:         make(map[model.LaunchID]*launchRecord),
		preferredMasters: make(map[string]string),
		lastRoutes:       make(map[string]route),
		lastSeen:         make(map[string]time.Time),
		lastReply:        make(map[string]time.Time),
		missedPing:       make(map[string]missedPings),
	}
}

// mastersAndBundleIDs returns the names of the masters that published a launch. It also returns the IDs of the bundles
// that included the launch. A bundle is a Salt job that carries several launches.
func (h *launchRoutingHistory) mastersAndBundleIDs(
	id model.LaunchID,
) (masters []string, bundles []model.LaunchID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if record := h.launches[id]; record != nil {
		return slices.Clone(record.masters), slices.Clone(record.bundles)
	}
	return nil, nil
}

// recordPublish records that a Salt master sent a launch, which starts wrappers on the given machines.
func (h *launchRoutingHistory) recordPublish(id model.LaunchID, master string, machines ...string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.lastRoutes) >= maxTrackedMachines {
		clear(h.lastRoutes)
	}
	for _, machine := range machines {
		h.lastRoutes[machine] = route{id, master}
	}

	record := h.getOrAddLaunch(id)
	if !slices.Contains(record.masters, master) {
		record.masters = append(record.masters, master)
	}
}

// recordAttempt records that a launch is about to be sent, and reports whether its machines were sent it before.
func (h *launchRoutingHistory) recordAttempt(launch *model.Launch) (isRepeat bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	record := h.getOrAddLaunch(launch.ID)
	isRepeat = len(record.masters) > 0 && !launch.IsFirstAttempt
	record.isRepeated = record.isRepeated || isRepeat
	return isRepeat
}

// recordLaunchInBundle records that a launch was published together with others, as one Salt job with the ID bundleID.
func (h *launchRoutingHistory) recordLaunchInBundle(id, bundleID model.LaunchID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	record := h.getOrAddLaunch(id)
	record.bundles = append(record.bundles, bundleID)
}

// ownJobIDs returns the IDs of the Salt jobs that may carry only this launch, oldest first.
func (h *launchRoutingHistory) ownJobIDs(id model.LaunchID) []model.LaunchID {
	h.mu.Lock()
	defer h.mu.Unlock()
	ids := []model.LaunchID{id}
	if record := h.launches[id]; record != nil {
		ids = append(ids, record.newJobIDs...)
	}
	return ids
}

func (h *launchRoutingHistory) currentJobID(id model.LaunchID) model.LaunchID {
	ids := h.ownJobIDs(id)
	return ids[len(ids)-1]
}

// recordDeclines records that machines have declined a launch, and the job ID under which it is sent from now on.
func (h *launchRoutingHistory) recordDeclines(id, newJobID model.LaunchID, machines []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	record := h.getOrAddLaunch(id)
	if record.declined == nil {
		record.declined = make(map[string][]model.LaunchID)
	}
	used := slices.Concat([]model.LaunchID{id}, record.bundles, record.newJobIDs)
	for _, machine := range machines {
		record.declined[machine] = used
	}
	record.newJobIDs = append(record.newJobIDs, newJobID)
}

// withoutDeclined returns the machines whose returns to one of a launch's Salt jobs may still be news.
func (h *launchRoutingHistory) withoutDeclined(id, jobID model.LaunchID, machines []string) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	record := h.launches[id]
	return slices.DeleteFunc(slices.Clone(machines), func(machine string) bool {
		return record != nil && slices.Contains(record.declined[machine], jobID)
	})
}

// getOrAddLaunch returns the launchRecord for id, and creates it if necessary. h.mu must be held.
func (h *launchRoutingHistory) getOrAddLaunch(id model.LaunchID) *launchRecord {
	if record := h.launches[id]; record != nil {
		return record
	}

	h.order = append(h.order, id)
	if len(h.order) > maxTrackedLaunches {
		delete(h.launches, h.order[0])
		h.order = h.order[1:]
	}
	record := new(launchRecord)
	h.launches[id] = record
	return record
}

// recordWrapperConnected records that a wrapper connected from the given machine. It reports whether the launch was
// repeated, so that any master may have reached the machine.
func (h *launchRoutingHistory) recordWrapperConnected(id model.LaunchID, machine string) (wasRepeated bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	wasRepeated = h.launches[id] != nil && h.launches[id].isRepeated
	if last, ok := h.lastRoutes[machine]; ok && last.launch == id && !wasRepeated {
		h.setPreferredMaster(machine, last.master)
	}

	// Clear a full map only for a new machine. Otherwise, a fleet of exactly this size would clear it every time.
	_, known := h.lastSeen[machine]
	if !known && len(h.lastSeen) >= maxTrackedMachines {
		clear(h.lastSeen)
	}
	h.lastSeen[machine] = time.Now()
	delete(h.missedPing, machine)
	return wasRepeated
}

// recordPingReply records that a machine has answered through a master.
func (h *launchRoutingHistory) recordPingReply(machine, master string) {
	h.recordReply(machine)

	h.mu.Lock()
	defer h.mu.Unlock()
	h.setPreferredMaster(machine, master)
}

// setPreferredMaster requires h.mu.
func (h *launchRoutingHistory) setPreferredMaster(machine, master string) {
	if h.preferredMasters[machine] == "" && len(h.preferredMasters) >= maxTrackedMachines {
		clear(h.preferredMasters)
	}
	h.preferredMasters[machine] = master
}

// recordReply records that a machine has answered a ping.
func (h *launchRoutingHistory) recordReply(machine string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.lastReply[machine].IsZero() && len(h.lastReply) >= maxTrackedMachines {
		clear(h.lastReply)
	}
	h.lastReply[machine] = time.Now()
	delete(h.missedPing, machine)
}

// missedPings holds the times of the pings that a machine has missed in a row.
type missedPings struct{ first, last time.Time }

// recordMissedPings records which of the pinged machines did not reply.
func (h *launchRoutingHistory) recordMissedPings(pinged, answered []string) {
	up := sets.Of(answered)
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.missedPing) >= maxTrackedMachines {
		clear(h.missedPing)
	}
	for _, machine := range pinged {
		if up[machine] {
			delete(h.missedPing, machine)
		} else {
			now := time.Now()
			h.missedPing[machine] = missedPings{first: cmp.Or(h.missedPing[machine].first, now), last: now}
		}
	}
}

func (h *launchRoutingHistory) forgetMissedPing(machine string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.missedPing, machine)
}

// missedPingSince reports whether the machine missed a ping after the cutoff time, and has not answered one since.
func (h *launchRoutingHistory) missedPingSince(machine string, cutoff time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.missedPing[machine].last.After(cutoff)
}

// fellSilentAfter reports whether the machine is silent, and missed its first ping after the cutoff time.
func (h *launchRoutingHistory) fellSilentAfter(machine string, cutoff time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.missedPing[machine].first.After(cutoff)
}

// wrapperSeenSince reports whether a wrapper connected from a machine after the cutoff time.
func (h *launchRoutingHistory) wrapperSeenSince(machine string, cutoff time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.lastSeen[machine].After(cutoff)
}

// machinesUpSince returns those of the machines that have connected or answered a ping after the cutoff time, and
// have missed no ping since.
func (h *launchRoutingHistory) machinesUpSince(machines []string, cutoff time.Time) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(machines), func(machine string) bool {
		wasUp := h.lastSeen[machine].After(cutoff) || h.lastReply[machine].After(cutoff)
		return !wasUp || !h.missedPing[machine].last.IsZero()
	})
}

// preferredMaster returns the name of the given machine's Salt master, or "" if the master is unknown.
func (h *launchRoutingHistory) preferredMaster(machine string) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.preferredMasters[machine]
}
