// Package salttest provides a fake Salt for tests, including the faults observed in real Salt. It also provides
// [RunContract], the test suite that every saltclient.Master must pass: the fake, the bridge and the salt-api client.
//
// A [Fleet] is a set of minions. Each [FakeMaster] is a master, and all masters share the minions as in an
// active-active Salt setup. The fake starts no goroutines. A minion runs a job during Publish, and a delayed return
// becomes visible once its time has come. Tests in a testing/synctest bubble are therefore deterministic.
package salttest

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
)

// maxRecentJobs is how many job IDs a minion remembers, like Salt's option minion_jid_queue_hwm. A job that is
// published again runs again if the minion has forgotten its ID.
const maxRecentJobs = 100

// Minion configures the behavior of one simulated minion.
type Minion struct {
	Down             bool          // runs no jobs and never replies, but masters still list it
	Silent           bool          // runs jobs but never replies
	MissedJobs       int           // it misses this many more published jobs, as while it reconnects
	Delay            time.Duration // how long its replies take to arrive
	DuplicateReplies bool          // sends each reply twice; the master stores only one copy of a return
	Masters          []string      // masters that it is connected to; nil means all
	NoKey            bool          // its key is not accepted, so masters don't know it
	Grains           map[string]string
	Pillar           map[string]string
	KeyStatus        saltclient.KeyStatus // reported by all masters
	// UncachedOn lists the masters that have no cached grains or pillar for this minion.
	UncachedOn []string
	// CachedOn holds the masters' copies that differ from Grains and Pillar.
	CachedOn map[string]Data
	// PillarFrom holds the pillars that differ from Pillar, by master. A minion keeps one for each of its masters.
	PillarFrom map[string]map[string]string
	// Sources returns the data that the minion would load through a master now. The default is Grains and Pillar.
	Sources func(master string) Data

	key        []byte
	recentJobs []string // job IDs, oldest first
}

// Data is one copy of a minion's data. A pillar that failed to render has the key "_errors".
type Data struct{ Grains, Pillar map[string]string }

// Fleet is a set of simulated minions. It records the jobs that they have run.
type Fleet struct {
	// OmitsUncached makes masters match no minion whose data they lack, as Salt 3008 does. Otherwise they match all of
	// those. Set it before use.
	OmitsUncached bool

	mu         sync.Mutex // guards the fields below
	minions    map[string]*Minion
	groups     map[string][]string // the terms of each nodegroup
	execute    func(minion string, p *saltclient.Publication) saltclient.Return
	runJob     func(Job)                         // replaces execute
	executions map[model.LaunchID]map[string]int // how often each minion has run each job
	// returns holds the minions' results, by master name and job ID. A minion sends its result to the first master from
	// which it received the job.
	returns map[string]map[model.LaunchID][]scheduledReturn
}

// scheduledReturn is a minion's result of a job, with the time when it reaches the master.
type scheduledReturn struct {
	arrivesAt time.Time
	saltclient.Return
}

// NewFleet returns a fleet of running minions on which every job succeeds.
func NewFleet(ids ...string) *Fleet {
	f := &Fleet{
		minions:    make(map[string]*Minion),
		groups:     make(map[string][]string),
		executions: make(map[model.LaunchID]map[string]int),
		returns:    make(map[string]map[model.LaunchID][]scheduledReturn),
		execute: func(minion string, _ *saltclient.Publication) saltclient.Return {
			return saltclient.Return{Minion: minion, Success: true}
		},
	}
	for _, id := range ids {
		f.minions[id] = &Minion{key: fakePublicKey(id)}
	}
	return f
}

// fakePublicKey returns a PEM public key that is derived only from id.
func fakePublicKey(id string) []byte {
	seed := sha256.Sum256([]byte(id))
	public, _, err := ed25519.GenerateKey(bytes.NewReader(seed[:]))
	if err != nil {
		return nil // unreachable: the seed is long enough
	}
	der, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		return nil // unreachable: Ed25519 keys are supported
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
}

// UpdateMinion calls change to modify a minion. It creates the minion if it does not exist.
func (f *Fleet) UpdateMinion(id string, change func(*Minion)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.minions[id] == nil {
		f.minions[id] = &Minion{key: fakePublicKey(id)}
	}
	change(f.minions[id])
}

// Restart simulates a restart of a minion, which forgets the job IDs that it has seen.
func (f *Fleet) Restart(id string) { f.UpdateMinion(id, func(m *Minion) { m.recentJobs = nil }) }

// SetKey replaces a minion's accepted key with the PEM-encoded key.
func (f *Fleet) SetKey(id string, key []byte) { f.UpdateMinion(id, func(m *Minion) { m.key = key }) }

// SetNodegroup defines a nodegroup, which is a named set of minions that targets can refer to.
func (f *Fleet) SetNodegroup(name string, ids ...string) {
	f.DefineNodegroup(name, "L@"+strings.Join(ids, ","))
}

// DefineNodegroup defines a nodegroup by a compound expression.
func (f *Fleet) DefineNodegroup(name, expression string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.groups[name] = strings.Fields(expression)
}

// OnExecute sets the function that simulates a job on a minion and produces its result. The function is called once per
// execution, and must not call the fleet's methods.
func (f *Fleet) OnExecute(execute func(minion string, p *saltclient.Publication) saltclient.Return) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.execute = execute
}

// Executions returns how many times each minion has run the job with the given ID.
func (f *Fleet) Executions(id model.LaunchID) map[string]int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.executions[id])
}

// acceptedIDs returns the sorted IDs of the minions with an accepted key. f.mu must be held.
func (f *Fleet) acceptedIDs() []string {
	var out []string
	for id, m := range f.minions {
		if !m.NoKey {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return out
}

// reachableMinion returns the minion with the given ID if it receives jobs from master, and nil otherwise.
func (f *Fleet) reachableMinion(id, master string) *Minion {
	m := f.minions[id]
	if m == nil || m.Down || m.NoKey {
		return nil
	}
	if m.Masters != nil && !slices.Contains(m.Masters, master) {
		return nil
	}
	return m
}

// receiveJob records a job ID and reports whether it is new to the minion.
func (m *Minion) receiveJob(jid string) bool {
	if slices.Contains(m.recentJobs, jid) {
		return false
	}
	m.recentJobs = append(m.recentJobs, jid)
	if len(m.recentJobs) > maxRecentJobs {
		m.recentJobs = slices.Delete(m.recentJobs, 0, 1)
	}
	return true
}

// deliverJobToMinions runs p on the given minions. It skips those that are unreachable, don't match the target, or have
// already seen the job ID.
func (f *Fleet) deliverJobToMinions(master string, minions []string, p *saltclient.Publication) {
	for _, id := range minions {
		m := f.reachableMinion(id, master)
		if m == nil || !f.matchesMinionLocalData(id, master, p.Target) {
			continue
		}
		if m.MissedJobs > 0 {
			m.MissedJobs--
			continue
		}
		if isNewJob := m.receiveJob(p.ID.String()); !isNewJob {
			continue
		}

		if f.executions[p.ID] == nil {
			f.executions[p.ID] = make(map[string]int)
		}
		// A job can make the minion check a second expression. On a mismatch, ret is the minion's refusal.
		ret, matched := f.checkMinionSideMatch(id, master, p)
		if p.Function == "match.compound" && f.runJob == nil {
			ret.Stdout = f.printedAnswer(id, master, p)
		} else if step := f.findRenewalStep(master, p); step != nil && f.runJob == nil {
			ret = step(m)
		} else if matched {
			f.executions[p.ID][id]++
			if f.runJob != nil {
				f.runJob(f.newJob(id, master, p))
				continue
			}
			ret = f.execute(id, p)
		}
		f.sendReturn(id, master, p.ID, ret)
	}
}

// sendReturn sends a minion's result of a job to a master. f.mu must be held.
func (f *Fleet) sendReturn(id, master string, job model.LaunchID, ret saltclient.Return) {
	m := f.minions[id]
	if m.Silent {
		return
	}
	if f.returns[master] == nil {
		f.returns[master] = make(map[model.LaunchID][]scheduledReturn)
	}
	ret.Minion = id
	scheduled := scheduledReturn{arrivesAt: time.Now().Add(m.Delay), Return: ret}
	f.returns[master][job] = append(f.returns[master][job], scheduled)
}
