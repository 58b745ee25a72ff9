package fsm

import (
	"cmp"
	"slices"
	"unique"

	"github.com/syscollective/saltpeter"
	"github.com/tidwall/btree"
)

// pageSize is how many targets one copy-on-write page holds: copying 10,000 targets for one change costs 0.6 ms, a page
// of 256 costs 10 µs (BenchmarkApplyReport).
const pageSize = 256

// state is the replicated state. Its maps are B-trees that copy in O(1); what they point to carries the generation in which
// it was made, and is copied before a change when a view of that generation exists.
//
// Of all types here, fields with capitals stand in snapshots (pack.go); the others follow from them.
type state struct {
	gen uint64 // rises with every view
	header

	revision    *saltpeter.Revision // immutable
	settings    []byte              // as they were committed; the revision has them decoded
	limits      HistoryLimits
	configDraft *configDraft // parts of a revision that is not complete
	defs        *btree.Map[string, *definition]
	jobs        *btree.Map[string, *job]
	after       followers // replaced as a whole by a change

	runs       history
	unfinished *btree.Map[uint64, struct{}]
	backs      *btree.Map[uint64, struct{}] // runs with a machine that came back
	going      *btree.BTreeG[runOf]         // runs that count for overlap, by job
	doubtful   *btree.BTreeG[dated[uint64]] // finished runs with an outcome that is assumed, by their ends
	retries    *btree.BTreeG[dated[uint64]] // runs that are to be tried again, by when
	retriesOf  *btree.BTreeG[runOf]         // the same by job
	owed       *btree.BTreeG[debt]          // where jobs have failed and not succeeded since
	overfull   *btree.Map[string, struct{}] // jobs with more than history_runs
	gone       *btree.Map[string, struct{}] // jobs that are not active and have no runs
	usage      usage                        // of resources
	keys       *btree.Map[string, startKey]
	keyAges    *btree.BTreeG[dated[string]] // the same by age
	targets    int                          // in all runs
	empty      int                          // finished runs without targets: history counts each as one
	named      int                          // machines that runs without targets name
	output     uint64                       // bytes that their output takes; the store's own figure is another on a node that lacks segments

	restoring *restoring // parts of a backup that is not active; replaced as a whole by a change
	restored  lastRestore

	activeLimits retentionLimits // the settings' limits, or the delayed ones where those are higher

	windows windows
	nodes   *btree.Map[string, NodeRecord]
	tokens  *btree.Map[string, saltpeter.Token] // by hash
}

// header is what the head of a snapshot has of the state as it is. Lists are replaced as a whole by a change.
type header struct {
	ClusterID  string                   `cbor:"1,keyasint,omitempty"`
	Epoch      uint64                   `cbor:"2,keyasint,omitempty"`
	Index      uint64                   `cbor:"3,keyasint,omitempty"`
	LastRun    uint64                   `cbor:"4,keyasint,omitempty"`
	LastLaunch saltpeter.LaunchID       `cbor:"5,keyasint,omitempty"`
	FeedNext   uint64                   `cbor:"7,keyasint,omitempty"`  // number of the next event; the feed's manifest knows the first that is kept
	Digests    []string                 `cbor:"16,keyasint,omitempty"` // of the files of the last revisions, newest last
	Retained   lastRetain               `cbor:"17,keyasint,omitzero"`
	RetainNext string                   `cbor:"18,keyasint,omitempty"` // job with which the next look at overfull jobs begins
	Early      uint64                   `cbor:"19,keyasint,omitempty"` // runs dropped early, because history_targets or output_total was exceeded
	Used       Code                     `cbor:"20,keyasint,omitempty"` // highest command that was ever applied, 0 = none above BaseCode
	LaunchKeys []saltpeter.LaunchKey    `cbor:"22,keyasint,omitempty"` // in order
	OutputKeys uint64                   `cbor:"23,keyasint,omitempty"` // given to runs whose output came with a backup
	Losses     uint64                   `cbor:"25,keyasint,omitempty"` // rounds of LoseSegments
	History    []saltpeter.PastRevision `cbor:"27,keyasint,omitempty"` // newest last
	Aged       int64                    `cbor:"28,keyasint,omitempty"` // ms: up to when retention has let the replicated state grow older; 0 = it never has
	Readers    []saltpeter.Reader       `cbor:"29,keyasint,omitempty"` // of the events, by name
	Told       []saltpeter.Event        `cbor:"30,keyasint,omitempty"` // the last alerts, newest last; views share it, so it only grows or is cut
	Alerts     []saltpeter.Alert        `cbor:"31,keyasint,omitempty"` // about the cluster
	Packing    packDraft                `cbor:"32,keyasint,omitzero"`
	Delayed    delayedLimits            `cbor:"33,keyasint,omitzero"`
	Disk       DiskLimit                `cbor:"34,keyasint,omitzero"`
}

type definition struct {
	digest  saltpeter.Digest
	job     *saltpeter.Job
	encoded []byte
	refs    int      // active jobs and retained runs that name it
	uses    []string // resources, where one is for all jobs
}

// job is what the replicated state knows of a name, active or not.
type job struct {
	gen      uint64
	Name     string                  `cbor:"1,keyasint"`
	Group    string                  `cbor:"2,keyasint,omitempty"`
	Active   bool                    `cbor:"3,keyasint,omitempty"`
	Digest   saltpeter.Digest        `cbor:"4,keyasint"`
	Revision uint64                  `cbor:"5,keyasint,omitempty"` // that brought the definition
	Mark     int64                   `cbor:"6,keyasint,omitempty"`
	Going    int                     `cbor:"8,keyasint,omitempty"` // runs that count for overlap: unfinished, or with a machine that came back
	Runs     []uint64                `cbor:"9,keyasint,omitempty"`
	LastOK   uint64                  `cbor:"10,keyasint,omitempty"`
	LastFail uint64                  `cbor:"11,keyasint,omitempty"`
	LastEnd  uint64                  `cbor:"12,keyasint,omitempty"` // the run that says how the job is doing: since Rules3 its newest that failed, as long as it owes something for that
	InRow    bool                    `cbor:"14,keyasint,omitempty"` // lastSkip may be extended: no run was claimed since
	Skipped  uint64                  `cbor:"15,keyasint,omitempty"`
	Known    *saltpeter.KnownFailure `cbor:"16,keyasint,omitempty"` // immutable
	Alert    *saltpeter.Alert        `cbor:"17,keyasint,omitempty"` // of which people were told, and which is not over; immutable
	Failures int                     `cbor:"18,keyasint,omitempty"` // runs that failed and starts that were missed, in a row
	Ready    []string                `cbor:"20,keyasint,omitempty"` // of several jobs after which it starts: those that have succeeded since it did; replaced as a whole

	runsGen  uint64           // in which Runs was copied: its elements may be changed in this generation
	skips    []saltpeter.Skip // all series but the last
	lastSkip saltpeter.Skip   // apart from the others, which views share, as it is extended; Count is 0 for none
	output   uint64           // bytes that the output of its runs takes
	// outputFrom and spared save retention from looking at all runs: of those below outputFrom, only the spared ones may have output.
	outputFrom uint64
	spared     []uint64  // sorted; replaced as a whole by a change
	ahead      []claimed // ticks above the mark that have a run, by tick; replaced as a whole by a change. Some may lie below by now
}

// claimed is a tick that has a run.
type claimed struct {
	tick int64
	run  uint64
}

// dated is something in the order of time. What a wrong clock has put into the future lies behind all others, whenever it came.
type dated[T cmp.Ordered] struct {
	millis int64
	what   T
}

func newDated[T cmp.Ordered]() *btree.BTreeG[dated[T]] {
	before := func(a, b dated[T]) bool { return a.millis < b.millis || a.millis == b.millis && a.what < b.what }
	return btree.NewBTreeGOptions(before, btree.Options{NoLocks: true})
}

// run is a run with its targets. Its numbers and those of saltpeter.Run are one series.
type run struct {
	gen uint64
	saltpeter.Run
	BatchSize int    `cbor:"25,keyasint,omitempty"`
	Taken     int    `cbor:"26,keyasint,omitempty"` // targets that were to be launched when the list was complete
	AllTaken  bool   `cbor:"27,keyasint,omitempty"` // nothing that matched was left out
	OutputKey uint64 `cbor:"32,keyasint,omitempty"` // the run number under which the output lies in the store; 0 = Num
	Framing   uint64 `cbor:"37,keyasint,omitempty"` // bytes that the store needs for the pieces of output beside them, since Rules2; with its pack
	Down      int    `cbor:"39,keyasint,omitempty"` // machines that were known to be unreachable before the first launch
	Fate      fate   `cbor:"41,keyasint,omitempty"`
	Mourned   bool   `cbor:"42,keyasint,omitempty"` // the jobs that come after its failure were started for it
	InPack    uint64 `cbor:"47,keyasint,omitempty"` // stored bytes that are in its pack; 0 = it has none
	// UsedAttempt is the SetTargets attempt whose list served only to replace earlier commands.
	UsedAttempt string `cbor:"50,keyasint,omitempty"`

	pages  []*page
	packed *packedTargets // in the place of pages, once it is settled
	// byMachine is nil for small and for finished runs; all generations share it: it is written once, with the targets.
	byMachine map[unique.Handle[string]]uint32
	cursor    uint32 // no target before it is waiting
	draft     *targetDraft
	assumed   int    // targets with an assumed outcome
	stored    uint64 // bytes of output of all targets
	rank      int    // in the lines for resources, plus 1; 0 = in none

	turn saltpeter.LaunchID // orders runs of equal rank; see state.turnOf
}

// takes gives the bytes that the run's output takes in the store.
func (r *run) takes() uint64 { return r.stored - r.InPack + r.Framing }

type page struct {
	gen     uint64
	targets []target
}

// target is a machine of a run, 104 bytes until its run is packed.
type target struct {
	machine unique.Handle[string]
	sight   unique.Handle[sight]
	nonce   *saltpeter.Nonce // of the winner; forgotten with its final word
	progress
}

// progress is what came of a target. It stands in an array of snapshots: it gets no new fields.
type progress struct {
	State   saltpeter.TargetState
	Flags   targetFlags
	Code    int32
	Signal  uint8
	Batch   int32 // index in Run.Batches, -1 while waiting
	Granted int64 // ms
	Started int64
	Ended   int64
	NextSeq uint64
	Stored  uint64
	LeftOut uint64
	Text    string
}

// sight is what a winner said of its host; equal ones share memory.
type sight struct{ bootID, host, version string }

type targetFlags uint8

const (
	flagAssumed targetFlags = 1 << iota
	flagReplaced
	flagBack
	flagTwoHosts
	flagKilling
	flagDone      // the winner's final word is in the replicated state
	flagSoft      // its soft timeout was told
	flagRestarted // its machine was restarted while the command ran
)

func (t *target) has(f targetFlags) bool { return t.Flags&f != 0 }

// startKey is the idempotency key of a start by hand.
type startKey struct {
	_      struct{} `cbor:",toarray"`
	Key    string
	Run    uint64
	RunID  string
	Sum    saltpeter.Digest // of the request
	Millis int64
}

func (s *state) addKey(k startKey) {
	s.keys.Set(k.Key, k)
	s.keyAges.Set(dated[string]{k.Millis, k.Key})
}

// lastRetain is the newest numbered round of retention and what it answered.
type lastRetain struct {
	_     struct{} `cbor:",toarray"`
	Round uint64
	Retained
}

// restoring is a backup on its way. Its chunks are not changed any more.
type restoring struct {
	id     string
	next   int
	millis int64 // of the last part
	record [][]byte
	keys   *btree.Map[uint64, uint64] // run of the backup → its output's key
}

// lastRestore is the newest restore and what it answered.
type lastRestore struct {
	ID string
	Restored
}

type configDraft struct {
	ID          string                    `cbor:"9,keyasint,omitempty"`
	Next        int                       `cbor:"10,keyasint,omitempty"`
	Jobs        []saltpeter.JobDigest     `cbor:"11,keyasint,omitempty"`
	Maintenance saltpeter.FileMaintenance `cbor:"26,keyasint,omitzero"`
}

type targetDraft struct {
	Attempt  string   `cbor:"28,keyasint,omitempty"`
	Next     int      `cbor:"29,keyasint,omitempty"`
	Machines []string `cbor:"30,keyasint,omitempty"`
	Down     []bool   `cbor:"31,keyasint,omitempty"`
}

func newState(p packing) *state {
	s := &state{
		gen:        1,
		revision:   &saltpeter.Revision{Settings: saltpeter.DefaultSettings()},
		defs:       new(btree.Map[string, *definition]),
		jobs:       new(btree.Map[string, *job]),
		runs:       newHistory(p),
		unfinished: new(btree.Map[uint64, struct{}]),
		backs:      new(btree.Map[uint64, struct{}]),
		doubtful:   newDated[uint64](),
		retries:    newDated[uint64](),
		retriesOf:  newGoing(),
		going:      newGoing(),
		owed:       newOwed(),
		overfull:   new(btree.Map[string, struct{}]),
		gone:       new(btree.Map[string, struct{}]),
		usage:      newUsage(),
		keys:       new(btree.Map[string, startKey]),
		keyAges:    newDated[string](),
		nodes:      new(btree.Map[string, NodeRecord]),
		tokens:     new(btree.Map[string, saltpeter.Token]),
		header:     header{FeedNext: 1},
		windows:    indexWindows(nil),
	}
	s.setLimits()
	return s
}

// freeze gives an immutable copy in O(1) and begins a new generation.
func (s *state) freeze() *state {
	c := *s
	c.defs, c.jobs, c.runs = s.defs.Copy(), s.jobs.Copy(), s.runs.copy()
	c.unfinished, c.overfull = s.unfinished.Copy(), s.overfull.Copy()
	c.backs, c.retries, c.going = s.backs.Copy(), s.retries.Copy(), s.going.Copy()
	c.retriesOf, c.owed, c.doubtful = s.retriesOf.Copy(), s.owed.Copy(), s.doubtful.Copy()
	c.gone, c.keys, c.nodes = s.gone.Copy(), s.keys.Copy(), s.nodes.Copy()
	c.usage = s.usage.copy()
	c.tokens, c.windows.by, c.keyAges = s.tokens.Copy(), s.windows.by.Copy(), s.keyAges.Copy()
	if s.restoring != nil {
		d := *s.restoring
		d.keys = s.restoring.keys.Copy()
		c.restoring = &d
	}
	s.gen++
	return &c
}

// mutJob gives the job for change, nil if there is none.
func (s *state) mutJob(name string) *job {
	j, ok := s.jobs.Get(name)
	if !ok {
		return nil
	}
	if j.gen != s.gen {
		c := *j
		c.gen = s.gen
		// runs and skips stay shared: appending and cutting are safe (a view has its own length), changing elements is not.
		j = &c
		s.jobs.Set(name, j)
	}
	return j
}

// mutRun gives the run for change, nil if there is none.
func (s *state) mutRun(num uint64) *run { return s.runs.change(num, s.gen) }

// at gives target i for reading.
func (r *run) at(i uint32) *target {
	if r.packed != nil {
		return new(r.packedAt(r.packed.open(), int(i)))
	}
	return &r.pages[i/pageSize].targets[i%pageSize]
}

// mutAt gives target i for change; r must come from mutRun.
func (r *run) mutAt(i uint32) *target {
	r.unpack()
	p := r.pages[i/pageSize]
	if p.gen != r.gen {
		p = &page{gen: r.gen, targets: slices.Clone(p.targets)}
		r.pages[i/pageSize] = p
	}
	return &p.targets[i%pageSize]
}

func (r *run) ended() dated[uint64] { return dated[uint64]{r.EndedMillis, r.Num} }

// storedAs gives the run number under which the output lies in the store.
func (r *run) storedAs() uint64 { return cmp.Or(r.OutputKey, r.Num) }

// size gives the number of targets.
func (r *run) size() uint32 {
	if r.packed != nil {
		return uint32(r.packed.count)
	}
	if len(r.pages) == 0 {
		return 0
	}
	return uint32((len(r.pages)-1)*pageSize + len(r.pages[len(r.pages)-1].targets))
}

// setTargets gives a run its targets, in pages that have no room to spare.
func (r *run) setTargets(list []target) {
	for part := range slices.Chunk(list, pageSize) {
		r.addPage(slices.Clone(part))
	}
	r.indexMachines()
}

func (r *run) addPage(targets []target) {
	r.pages = append(r.pages, &page{gen: r.gen, targets: targets})
	for i := range targets {
		r.Counts[targets[i].State]++
	}
}

// indexedRun is the size from which machines are found by a map: below it a scan takes less than a microsecond, and
// thousands of runs on a hundred machines each would pay for a map each.
const indexedRun = pageSize

func (r *run) indexMachines() {
	if r.size() < indexedRun {
		return
	}
	r.byMachine = make(map[unique.Handle[string]]uint32, r.size())
	for i := range r.size() {
		r.byMachine[r.at(i).machine] = i
	}
}

// find gives the position of a machine.
func (r *run) find(machine string) (uint32, bool) { return r.position(unique.Make(machine)) }

func (r *run) position(h unique.Handle[string]) (uint32, bool) {
	if r.packed != nil {
		return r.packed.find(h)
	}
	if r.byMachine != nil {
		i, ok := r.byMachine[h]
		return i, ok
	}
	for i := range r.size() {
		if r.at(i).machine == h {
			return i, true
		}
	}
	return 0, false
}

// definition gives the definition that a run executes.
func (s *state) definition(d saltpeter.Digest) *definition {
	def, _ := s.defs.Get(string(d[:]))
	return def
}

// ref counts who needs a definition. One that nobody needs is forgotten when the next revision comes, not before: whoever
// makes that revision has seen it here and doesn't bring it again.
func (s *state) ref(d saltpeter.Digest, by int) {
	def := s.definition(d)
	if def == nil {
		return
	}
	c := *def
	c.refs += by
	s.defs.Set(string(d[:]), &c)
}
