// Command generate writes random logs for one version of the rules. Its arguments are the version and the file.
//
// It simulates the leader, the machines and the operators of a small cluster. Each log turns on a random set of
// features, so that rare combinations occur often enough.
package main

import (
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/since"
	"github.com/syscollective/saltpeter/internal/storage/entry"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
	"github.com/syscollective/saltpeter/internal/test/pinned"
)

const (
	// oldestVersion is the version of the minimum rules. All of its features are used without a check.
	oldestVersion = 9
	// logCount and logLength keep the files small and the test fast.
	logCount  = 270
	logLength = 210
)

func main() {
	version := must(strconv.Atoi(os.Args[1]))
	if version < oldestVersion {
		panic("these rules are too old to generate logs for")
	}
	logs := make([]pinned.Log, logCount)
	for i := range logs {
		logs[i].Entries = generateLog(version, i)
	}
	if err := pinned.WriteFile(os.Args[2], logs); err != nil {
		panic(err)
	}
}

// world is a cluster whose log is being generated.
type world struct {
	random   *rand.Rand
	store    *fsm.Store
	entries  [][]byte
	now      int64    // Unix milliseconds
	maxCode  fsm.Code // the highest command code that the active rules allow
	features map[string]bool
	backup   []fsm.RestorePart
	requests []request // the commands that users have sent
}

func generateLog(version, seed int) [][]byte {
	w := &world{
		random:   rand.New(rand.NewPCG(uint64(version), uint64(seed))),
		store:    newStore(),
		now:      1795392000_000,
		features: make(map[string]bool),
	}
	active := version
	if seed%4 == 0 { // this log upgrades in the middle
		active = max(oldestVersion, version-pick(w, 1, 1, 1, 2))
	}
	w.activateRules(active)
	w.apply(&fsm.InitCluster{ClusterID: "c"})
	w.configure()

	for len(w.entries) < logLength {
		if active < version && len(w.entries) > logLength/2 {
			active = version
			w.activateRules(active)
		}
		w.step()
	}
	if seed == 1 {
		w.exceedLimits()
	}
	return w.entries
}

func newStore() *fsm.Store { return fsm.New(fsm.Options{FS: crashfs.New(1), Dir: "/d"}) }

// fork returns a copy of the cluster. Its further entries are not part of w's log.
func (w *world) fork() *world {
	forked := *w
	forked.store = newStore()
	forked.entries = slices.Clone(w.entries)
	forked.features = maps.Clone(w.features)
	forked.requests = slices.Clone(w.requests)
	for i, data := range w.entries {
		forked.store.Apply(&raft.Log{Index: uint64(i + 1), Term: 1, Data: data})
	}
	return &forked
}

func (w *world) activateRules(version int) {
	rules := fsm.AllRules()
	w.maxCode = fsm.NewestCode
	if version < len(rules) {
		w.maxCode = rules[version].Code() - 1
	}
	w.apply(rules[version-1])
}

// allows reports whether the active rules know every field that is set in v.
func (w *world) allows(v any) bool {
	code, _ := since.NewestFieldInUse(v)
	return fsm.Code(code) <= w.maxCode
}

// apply appends one entry with those commands that the active rules allow, and returns the last result.
func (w *world) apply(commands ...fsm.Command) any {
	requests := make([]request, len(commands))
	for i, c := range commands {
		requests[i] = request{fsm.Envelope{Actor: "ann"}, c}
	}
	return w.applyRequests(requests...)
}

// applyRequests is like apply, for commands with envelopes of their own.
func (w *world) applyRequests(requests ...request) any {
	var data []byte
	for _, r := range requests {
		r.envelope.Millis = w.now
		if r.command.Code() <= w.maxCode && w.allows(r.command) {
			data = entry.AppendCommand(data, must(fsm.Encode(r.envelope, r.command)))
		}
	}
	if data == nil {
		return nil
	}
	w.entries = append(w.entries, data)
	results := w.store.Apply(&raft.Log{Index: uint64(len(w.entries)), Term: 1, Data: data}).([]any)
	return results[len(results)-1]
}

// has reports whether this log uses a feature. The first call decides, and turns it on in percent of the logs.
func (w *world) has(feature string, percent int) bool {
	if _, decided := w.features[feature]; !decided {
		w.features[feature] = w.chance(percent)
	}
	return w.features[feature]
}

func (w *world) chance(percent int) bool { return w.random.IntN(100) < percent }

// newID returns an ID that no earlier entry has used.
func (w *world) newID() string { return strconv.Itoa(len(w.entries)) }

// pickRun returns one of the newest runs, or an empty run if it was deleted.
func (w *world) pickRun() *model.Run {
	view := w.store.View()
	if r, ok := view.Run(view.NextRunNumber() - pick[uint64](w, 1, 1, 2, 3)); ok {
		return r
	}
	return &model.Run{}
}

func pick[T any](w *world, choices ...T) T { return choices[w.random.IntN(len(choices))] }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
