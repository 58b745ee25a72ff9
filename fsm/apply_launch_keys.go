package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A launch starts wrappers, which run a job's command on the machines. The wrappers authenticate with credentials that
// are derived from a secret, the cluster key. When that key is rotated, the old key is still needed until its wrappers
// have reported their results.
//
// state.LaunchKeys therefore lists the cluster keys, oldest first. Each entry holds a key's ID (Key) and the number of
// the first launch that used it (From).

// maxKeyIDBytes is the maximum length of the key ID in a SetLaunchKey command.
const maxKeyIDBytes = 64

// lostResultTimeoutMillis is how long the cluster waits for a result after it loses contact with a machine. It should
// be long enough for a disconnected site to come back. The wait begins when the run ends, and stops early if the run is
// killed.
//
// During the wait, the cluster must keep the key that the run used, because the machine needs that key to authenticate.
const lostResultTimeoutMillis = 7 * 24 * 3600 * 1000

// apply switches future launches to the given cluster key, and forgets the keys that are no longer needed.
func (c *SetLaunchKey) apply(a *applier) any {
	if c.KeyID == "" || len(c.KeyID) > maxKeyIDBytes {
		return newRefusal(model.CodeInvalid, "%q is not the id of a key", c.KeyID)
	}

	s := a.s
	if currentLaunchKey(s.LaunchKeys) == c.KeyID {
		return Done{}
	}

	s.LaunchKeys = s.launchKeysInUse(a.env.Millis)
	// Dropping the unused keys may have made c.Key the last entry again.
	if currentLaunchKey(s.LaunchKeys) != c.KeyID {
		nextLaunch := s.LastLaunch + 1
		s.LaunchKeys = append(s.LaunchKeys, model.LaunchKey{From: nextLaunch, Key: c.KeyID})
	}
	return Done{}
}

// currentLaunchKey returns the ID of the cluster key that new launches use, or "" if keys is empty.
func currentLaunchKey(keys []model.LaunchKey) string {
	if len(keys) == 0 {
		return ""
	}
	return keys[len(keys)-1].Key
}

// launchKeysInUse returns the cluster keys that are still needed at nowMillis, in a new slice. A key is needed as long
// as a wrapper may still use it to report a result.
func (s *state) launchKeysInUse(nowMillis int64) []model.LaunchKey {
	used := make(map[int]bool) // by index in s.LaunchKeys
	s.eachRunExpectingReports(nowMillis, func(r *run) {
		for _, b := range r.Batches {
			used[s.clusterKeyIndexForLaunch(b.Launch)] = true
		}
	})

	var list []model.LaunchKey
	for i, k := range s.LaunchKeys {
		if used[i] {
			list = append(list, k)
		}
	}
	return list
}

// eachRunExpectingReports calls visit once for each run whose wrappers may still report at nowMillis.
func (s *state) eachRunExpectingReports(nowMillis int64, visit func(*run)) {
	// Visit all unfinished runs.
	s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		if r, ok := s.runs.Get(num); ok {
			visit(r)
		}
		return true
	})

	// Visit the runs in which a lost machine has reconnected, except for the unfinished ones, which were visited above.
	s.reconnectedRuns.Scan(func(num uint64, _ struct{}) bool {
		r, ok := s.runs.Get(num)
		if ok && r.State.Final() {
			visit(r)
		}
		return true
	})

	// Visit the runs that ended recently and still have a lost machine. The leader assumes a result for such a machine,
	// and s.assumedRuns lists the finished runs that have an assumed result, by end time.
	earliestEnd := timeKey[uint64]{millis: nowMillis - lostResultTimeoutMillis}
	s.assumedRuns.Ascend(earliestEnd, func(entry timeKey[uint64]) bool {
		r, ok := s.runs.Get(entry.id)
		if !ok {
			return true
		}
		alreadyVisited := r.ReconnectedTargets != 0 // Backs counts reconnected machines, so r is in s.reconnectedRuns
		if !alreadyVisited && r.mayGetResultFromLostMachine() {
			visit(r)
		}
		return true
	})
}

// mayGetResultFromLostMachine reports whether the run may still get a result from a machine that was declared lost.
// That is possible if the machine's wrapper was running the command, unless a kill has been requested.
func (r *run) mayGetResultFromLostMachine() bool {
	if r.assumedCount == 0 { // no machine is lost
		return false
	}
	for i := range r.numTargets() {
		t := r.targetAt(i)
		// A nonce identifies the target's wrapper, and is kept until that wrapper reports a result. A command that runs
		// without a wrapper has a special nonce.
		awaitsWrapper := t.nonce != nil && !t.nonce.IsWrapperless()
		if awaitsWrapper && !t.hasFlag(flagKilling) {
			return true
		}
	}
	return false
}

// clusterKeyIndexForLaunch returns the index in s.LaunchKeys of the cluster key that was current when the given launch
// was made. It returns -1 if the launch is older than all the keys.
func (s *state) clusterKeyIndexForLaunch(id model.LaunchID) int {
	i, found := slices.BinarySearchFunc(s.LaunchKeys, id, func(k model.LaunchKey, id model.LaunchID) int {
		return cmp.Compare(k.From, id)
	})
	if found {
		return i
	}
	return i - 1 // i is the first key that came into use after the launch
}
