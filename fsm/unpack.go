package fsm

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"unique"

	"github.com/syscollective/saltpeter"
	"github.com/tidwall/btree"
)

// builder builds a state from records. Runs come before their pages.
type builder struct {
	s       *state
	head    *head
	current *run                // whose pages are coming
	words   []listed            // of the snapshot
	block   *blockMaker         // that is filling up
	names   map[uint16][]uint64 // for history.names, where each run would copy its bucket

	// A million runs ask for these.
	defs map[saltpeter.Digest]*definition
	jobs map[string]*job
}

func newBuilder(p packing) *builder {
	return &builder{s: newState(p), head: new(head), defs: make(map[saltpeter.Digest]*definition), jobs: make(map[string]*job),
		names: make(map[uint16][]uint64)}
}

func (b *builder) add(kind recordKind, body []byte) error {
	if kind != recordPage {
		if err := b.takeCurrent(); err != nil {
			return err
		}
	}
	switch kind {
	case recordRows:
		return b.addRows(body)
	case recordHead:
		return b.addHead(body)
	case recordDefinition:
		return b.addDefinition(body)
	case recordJob:
		return b.addJob(body)
	case recordRun:
		return b.addRun(body)
	case recordPage:
		return b.addPage(body)
	case recordKey:
		var k startKey
		if err := snapMode.Unmarshal(body, &k); err != nil {
			return fmt.Errorf("key: %w", err)
		}
		b.s.addKey(k)
	case recordNode:
		var n NodeRecord
		if err := snapMode.Unmarshal(body, &n); err != nil {
			return fmt.Errorf("node: %w", err)
		}
		b.s.nodes.Set(n.ID, n)
	case recordRestoring:
		var chunk []byte
		if err := snapMode.Unmarshal(body, &chunk); err != nil || b.s.restoring == nil {
			return errors.Join(errors.New("a piece of a backup stands elsewhere"), err)
		}
		b.s.restoring.record = append(b.s.restoring.record, chunk)
	default:
		return fmt.Errorf("%w: record kind %d", ErrNewer, kind)
	}
	return nil
}

func (b *builder) addHead(body []byte) error {
	h := b.head
	if err := snapMode.Unmarshal(body, h); err != nil {
		return fmt.Errorf("head: %w", err)
	}
	if h.Used > newestKnown {
		return fmt.Errorf("%w: commands up to %d were used (this program knows codes up to %d: it is older than what the cluster has used)",
			ErrNewer, h.Used, newestKnown)
	}
	if slices.Contains(h.Windows, nil) {
		return errors.New("head: an empty window")
	}
	s := b.s
	s.header, s.settings, s.windows = h.header, h.Revision.Settings, indexWindows(h.Windows)
	for _, t := range h.Tokens {
		s.tokens.Set(string(t.Hash[:]), t)
	}
	for _, name := range h.Overfull {
		s.overfull.Set(name, struct{}{})
	}
	if draft := h.configDraft; draft.Next > 0 {
		s.configDraft = &draft
	}
	b.unpackRestore(&h.Restored)
	rev := h.Revision.Revision
	rev.Settings = saltpeter.DefaultSettings()
	s.revision = &rev
	if len(s.settings) > 0 { // else none was committed yet
		if err := json.Unmarshal(s.settings, &s.revision.Settings); err != nil {
			return fmt.Errorf("settings: %w", err)
		}
	}
	s.setLimits()
	return nil
}

func (b *builder) addDefinition(body []byte) error {
	var enc []byte
	if err := snapMode.Unmarshal(body, &enc); err != nil {
		return fmt.Errorf("definition: %w", err)
	}
	j, err := saltpeter.DecodeJob(enc)
	if err != nil {
		return err
	}
	d := saltpeter.DigestOf(enc)
	b.defs[d] = newDefinition(d, j, enc)
	b.s.defs.Set(string(d[:]), b.defs[d])
	return nil
}

func (b *builder) addJob(body []byte) error {
	var p packedJob
	if err := snapMode.Unmarshal(body, &p); err != nil {
		return fmt.Errorf("job: %w", err)
	}
	j := p.job
	j.gen = b.s.gen
	if n := len(p.Skips); n > 0 {
		j.skips, j.lastSkip = p.Skips[:n-1], p.Skips[n-1]
	}
	for _, d := range p.Owed {
		d.Job = j.Name
		b.s.owed.Set(d)
	}
	b.s.jobs.Set(j.Name, &j)
	b.jobs[j.Name] = &j
	return nil
}

func (b *builder) addRun(body []byte) error {
	var p packedRun
	if err := snapMode.Unmarshal(body, &p); err != nil {
		return fmt.Errorf("run: %w", err)
	}
	r := &run{}
	*r = p.run // alone: without the draft that stands beside it
	r.gen = b.s.gen
	if p.Next > 0 {
		r.draft = &p.targetDraft
	}
	b.current = r
	return nil
}

func (b *builder) addPage(body []byte) error {
	var p packedPage
	if err := snapMode.Unmarshal(body, &p); err != nil {
		return fmt.Errorf("page: %w", err)
	}
	r := b.current
	if r == nil || r.Num != p.Run || r.size()%pageSize != 0 || len(p.Targets) == 0 || len(p.Targets) > pageSize {
		return fmt.Errorf("a page of run %d with %d targets stands elsewhere", p.Run, len(p.Targets))
	}
	targets := make([]target, len(p.Targets))
	for i := range p.Targets {
		t := unpackTarget(&p.Targets[i])
		if !t.State.Valid() || t.Batch < -1 || int(t.Batch) >= len(r.Batches) {
			return fmt.Errorf("target %d of run %d has state %d, batch %d", int(r.size())+i, r.Num, t.State, t.Batch)
		}
		r.assumed += btoi(t.has(flagAssumed))
		r.stored += t.Stored
		targets[i] = t
	}
	r.addPage(targets)
	return nil
}

func unpackTarget(p *packedTarget) target {
	t := target{machine: unique.Make(p.Machine), sight: unique.Make(sight{p.BootID, p.Host, p.Version}), progress: p.progress}
	if len(p.Nonce) == len(saltpeter.Nonce{}) {
		n := saltpeter.Nonce(p.Nonce)
		t.nonce = &n
	}
	return t
}

// finish makes what follows from the records, and refuses records that contradict each other: apply trusts them.
func (b *builder) finish() error {
	if err := b.takeCurrent(); err != nil {
		return err
	}
	b.finishBlock()
	for bucket := uint16(0); bucket < nameBuckets && len(b.names) > 0; bucket++ {
		if entries := b.names[bucket]; entries != nil {
			b.s.runs.names.Load(bucket, slices.Clone(entries))
			delete(b.names, bucket)
		}
	}
	for _, jd := range b.s.revision.Jobs {
		b.s.ref(jd.Digest, +1)
	}
	b.s.after = b.s.followers()
	var err error
	b.s.jobs.Scan(func(_ string, j *job) bool {
		if j.Active && b.s.definition(j.Digest) == nil {
			err = fmt.Errorf("job %q has no definition", j.Name)
		}
		b.s.noteGone(j)
		sortByTick(j.ahead)
		return err == nil
	})
	if err == nil {
		b.s.countUsage()
	}
	return err
}

// takeCurrent takes the run whose pages have all come.
func (b *builder) takeCurrent() error {
	r := b.current
	if b.current = nil; r == nil {
		return nil
	}
	for _, batch := range r.Batches {
		for _, i := range batch.Targets {
			if i >= r.size() {
				return fmt.Errorf("a batch of run %d has target %d of %d", r.Num, i, r.size())
			}
		}
	}
	if _, err := b.count(r); err != nil {
		return fmt.Errorf("run %d: %w", r.Num, err)
	}
	b.s.runs.loosen(r)
	if !r.State.Final() {
		r.indexMachines()
	}
	// An older snapshot has no rows, and is packed while it loads to save memory. A newer one must not be: finishBlock
	// would overwrite the blocks that the sweep makes.
	if !b.s.follows(CodeRules4) {
		b.s.sweep()
	}
	return nil
}

// count notes a run everywhere but in the history itself, and gives its job, if the state has it.
func (b *builder) count(r *run) (*job, error) {
	s, def, j := b.s, b.defs[r.Digest], b.jobs[r.Job]
	switch {
	case def == nil:
		return nil, errors.New("it has no definition")
	case r.Num <= s.runs.highest || r.Num > math.MaxInt64 || r.State > saltpeter.RunNoTargets:
		return nil, fmt.Errorf("it has state %d and stands after run %d", r.State, s.runs.highest)
	}
	bucket, entry := nameEntry(r.ID, r.Num)
	s.runs.count, s.runs.highest, b.names[bucket] = s.runs.count+1, r.Num, append(b.names[bucket], entry)
	def.refs++ // nothing is shared yet
	s.targets += r.Counts.Total()
	if s.output += r.takes(); j != nil {
		j.output += r.takes()
		if r.Tick > max(j.Mark, 0) {
			j.ahead = append(j.ahead, claimed{r.Tick, r.Num})
		}
	}
	if r.Counts.Total() == 0 {
		s.named += len(r.names())
		s.empty += btoi(r.State.Final())
	}
	if !r.State.Final() {
		s.unfinished.Set(r.Num, struct{}{})
	}
	if r.Backs > 0 {
		s.backs.Set(r.Num, struct{}{})
	}
	if r.blocksOverlap() {
		s.noteGoing(r)
	}
	if r.assumed > 0 {
		s.noteDoubt(r)
	}
	if r.awaitsRetry() {
		s.noteRetry(r)
	}
	return j, nil
}

func (b *builder) unpackRestore(p *packedRestore) {
	s := b.s
	s.restored = p.lastRestore
	if p.Next == 0 {
		return
	}
	s.restoring = &restoring{id: p.Draft, next: p.Next, millis: p.Millis, keys: new(btree.Map[uint64, uint64])}
	for _, pair := range p.Keys {
		s.restoring.keys.Set(pair[0], pair[1])
	}
}
