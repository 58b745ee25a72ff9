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

// snapshotLoader builds a state from the records of a snapshot. Each runRecord must be directly followed by the
// targetPageRecords that hold the run's targets.
type snapshotLoader struct {
	s          *state
	head       *snapshotHeaderRecord
	currentRun *run                // the run whose pages are being read
	symbols    []hashedSymbol      // all symbols read so far
	block      *blockBuilder       // the block that is being filled
	idBuckets  map[uint16][]uint64 // collected for runHistory.byID, where each insert would copy a bucket

	// These maps are faster than the state's B-trees, which matters for a million runs.
	definitions map[saltpeter.Digest]*jobDefinition
	jobs        map[string]*job
}

func newSnapshotLoader(p runPackingConfig) *snapshotLoader {
	return &snapshotLoader{
		s:           newState(p),
		head:        new(snapshotHeaderRecord),
		definitions: make(map[saltpeter.Digest]*jobDefinition),
		jobs:        make(map[string]*job),
		idBuckets:   make(map[uint16][]uint64),
	}
}

func (l *snapshotLoader) loadRecord(kind recordKind, body []byte) error {
	if kind != kindPage {
		if err := l.finishCurrentRun(); err != nil {
			return err
		}
	}
	switch kind {
	case kindRows:
		return l.loadEncodedRunsRecord(body)
	case kindHead:
		return l.loadHeaderRecord(body)
	case kindDefinition:
		return l.loadDefinitionRecord(body)
	case kindJob:
		return l.loadJobRecord(body)
	case kindRun:
		return l.loadRunRecord(body)
	case kindPage:
		return l.loadTargetPageRecord(body)
	case kindStartKey:
		var k idempotencyRecord
		if err := snapshotDecoder.Unmarshal(body, &k); err != nil {
			return fmt.Errorf("key: %w", err)
		}
		l.s.addIdempotencyRecord(k)
	case kindPlannedStart:
		return l.loadPlannedStartRecord(body)
	case kindNode:
		var n NodeRecord
		if err := snapshotDecoder.Unmarshal(body, &n); err != nil {
			return fmt.Errorf("node: %w", err)
		}
		l.s.nodes.Set(n.ID, n)
	case kindRestoreChunk:
		var chunk []byte
		if err := snapshotDecoder.Unmarshal(body, &chunk); err != nil || l.s.restoreDraft == nil {
			return errors.Join(errors.New("a backup chunk is out of order"), err)
		}
		l.s.restoreDraft.stateChunks = append(l.s.restoreDraft.stateChunks, chunk)
	default:
		return fmt.Errorf("%w: record kind %d", ErrNewer, kind)
	}
	return nil
}

func (l *snapshotLoader) loadHeaderRecord(body []byte) error {
	head := l.head
	if err := snapshotDecoder.Unmarshal(body, head); err != nil {
		return fmt.Errorf("head: %w", err)
	}
	if head.HighestCode > maxSupportedCode {
		return fmt.Errorf(
			"%w: commands up to %d were used (this program knows codes up to %d: "+
				"it is older than what the cluster has used)",
			ErrNewer, head.HighestCode, maxSupportedCode)
	}
	if slices.Contains(head.Windows, nil) {
		return errors.New("head: an empty window")
	}
	s := l.s
	s.clusterMetadata = head.clusterMetadata
	s.settingsJSON = head.Revision.Settings
	s.windows = newWindowSet(head.Windows)
	for _, t := range head.Tokens {
		s.tokens.Set(string(t.Hash[:]), t)
	}
	for _, name := range head.Overfull {
		s.overfullJobs.Set(name, struct{}{})
	}
	if draft := head.partialConfigUpload; draft.NextPart > 0 {
		s.configDraft = &draft
	}
	l.loadRestoreStatusRecord(&head.Restored)
	rev := head.Revision.Revision
	rev.Settings = saltpeter.DefaultSettings()
	s.revision = &rev
	if len(s.settingsJSON) > 0 { // empty if no configuration has been applied yet
		if err := json.Unmarshal(s.settingsJSON, &s.revision.Settings); err != nil {
			return fmt.Errorf("settings: %w", err)
		}
	}
	s.updateHistoryLimits()
	return nil
}

func (l *snapshotLoader) loadRestoreStatusRecord(record *restoreStatusRecord) {
	s := l.s
	s.lastRestore = record.lastRestoreResult
	if record.NextPart == 0 {
		return
	}
	s.restoreDraft = &partialRestoreUpload{
		id:             record.DraftID,
		nextPart:       record.NextPart,
		lastPartMillis: record.Millis,
		outputKeys:     new(btree.Map[uint64, uint64]),
	}
	for _, pair := range record.Keys {
		s.restoreDraft.outputKeys.Set(pair[0], pair[1])
	}
}

func (l *snapshotLoader) loadDefinitionRecord(body []byte) error {
	var encoded []byte
	if err := snapshotDecoder.Unmarshal(body, &encoded); err != nil {
		return fmt.Errorf("definition: %w", err)
	}
	j, err := saltpeter.DecodeJob(encoded)
	if err != nil {
		return err
	}
	digest := saltpeter.DigestOf(encoded)
	l.definitions[digest] = newJobDefinition(digest, j, encoded)
	l.s.definitions.Set(string(digest[:]), l.definitions[digest])
	return nil
}

func (l *snapshotLoader) loadJobRecord(body []byte) error {
	var record jobRecord
	if err := snapshotDecoder.Unmarshal(body, &record); err != nil {
		return fmt.Errorf("job: %w", err)
	}
	j := record.job
	j.gen = l.s.gen
	for i := range record.Skips {
		record.Skips[i].BlockingRun = record.BlockingRuns[i]
		record.Skips[i].PlannedStart = record.SkippedPlannedStarts[i]
	}
	if n := len(record.Skips); n > 0 {
		j.skips = record.Skips[:n-1]
		j.lastSkip = record.Skips[n-1]
	}
	for _, failure := range record.OpenFailures {
		failure.Job = j.Name
		l.s.openFailures.Set(failure)
	}
	for _, m := range record.Awaited {
		m.Job = j.Name
		l.s.awaited.Set(m)
	}
	l.s.jobs.Set(j.Name, &j)
	l.jobs[j.Name] = &j
	return nil
}

func (l *snapshotLoader) loadPlannedStartRecord(body []byte) error {
	p := new(plannedStart)
	if err := snapshotDecoder.Unmarshal(body, p); err != nil {
		return fmt.Errorf("planned start: %w", err)
	}
	if p.isPending() && l.jobs[p.Request.Job] == nil {
		return fmt.Errorf("planned start %s has no job", p.ID)
	}
	l.s.planned.put(p)
	return nil
}

func (l *snapshotLoader) loadRunRecord(body []byte) error {
	var record runRecord
	if err := snapshotDecoder.Unmarshal(body, &record); err != nil {
		return fmt.Errorf("run: %w", err)
	}
	r := &run{}
	*r = record.run // copy only the run, not the draft that the same record holds
	r.gen = l.s.gen
	if record.NextPart > 0 {
		r.draft = &record.partialMachineList
	}
	l.currentRun = r
	return nil
}

func (l *snapshotLoader) loadTargetPageRecord(body []byte) error {
	var record targetPageRecord
	if err := snapshotDecoder.Unmarshal(body, &record); err != nil {
		return fmt.Errorf("page: %w", err)
	}
	r := l.currentRun
	if r == nil || r.Num != record.Run || r.numTargets()%pageSize != 0 || len(record.Targets) == 0 ||
		len(record.Targets) > pageSize {
		return fmt.Errorf("a page of run %d with %d targets is out of order", record.Run, len(record.Targets))
	}
	targets := make([]target, len(record.Targets))
	for i := range record.Targets {
		t := targetFromRecord(&record.Targets[i])
		if !t.State.Valid() || t.Batch < -1 || int(t.Batch) >= len(r.Batches) {
			return fmt.Errorf("target %d of run %d has state %d, batch %d",
				int(r.numTargets())+i, r.Num, t.State, t.Batch)
		}
		r.assumedCount += boolToInt(t.hasFlag(flagAssumed))
		r.storedBytes += t.StoredBytes
		targets[i] = t
	}
	r.addTargetPage(targets)
	return nil
}

func targetFromRecord(record *targetRecord) target {
	t := target{
		machine:      unique.Make(record.Machine),
		host:         unique.Make(hostInfo{record.BootID, record.Host, record.Version}),
		targetStatus: record.targetStatus,
	}
	if len(record.Nonce) == len(saltpeter.Nonce{}) {
		n := saltpeter.Nonce(record.Nonce)
		t.nonce = &n
	}
	return t
}

// finish builds the derived parts of the state. It returns an error if the records contradict each other, because
// applying commands assumes a consistent state.
func (l *snapshotLoader) finish() error {
	if err := l.finishCurrentRun(); err != nil {
		return err
	}
	l.finishRunBlock()
	for bucket := uint16(0); bucket < runIDBuckets && len(l.idBuckets) > 0; bucket++ {
		if entries := l.idBuckets[bucket]; entries != nil {
			l.s.runs.byID.Load(bucket, slices.Clone(entries))
			delete(l.idBuckets, bucket)
		}
	}
	for _, jd := range l.s.revision.Jobs {
		l.s.addDefinitionRef(jd.Digest, +1)
	}
	l.s.dependents = l.s.buildDependentJobIndex()
	var err error
	l.s.jobs.Scan(func(_ string, j *job) bool {
		if j.Active && l.s.definitionByDigest(j.Digest) == nil {
			err = fmt.Errorf("job %q has no definition", j.Name)
		}
		l.s.markRemovedJobForPruning(j)
		sortByTick(j.futureTicks)
		return err == nil
	})
	if err == nil {
		l.s.rebuildResourceUsage()
	}
	return err
}

// finishCurrentRun validates currentRun and adds it to the history, after all of its pages have been read.
func (l *snapshotLoader) finishCurrentRun() error {
	r := l.currentRun
	l.currentRun = nil
	if r == nil {
		return nil
	}
	for _, batch := range r.Batches {
		for _, i := range batch.Targets {
			if i >= r.numTargets() {
				return fmt.Errorf("a batch of run %d has target %d of %d", r.Num, i, r.numTargets())
			}
		}
	}
	if _, err := l.indexRun(r); err != nil {
		return fmt.Errorf("run %d: %w", r.Num, err)
	}
	l.s.runs.addInMemoryRun(r)
	if !r.State.Final() {
		r.indexMachines()
	}
	// A snapshot from before Rules4 has no rows, so its runs are packed while it loads, to save memory. That must not
	// happen for a newer snapshot, because finishRunBlock would overwrite the blocks that packSomeFinishedRuns creates.
	if !l.s.rulesActive(CodeRules4) {
		l.s.packSomeFinishedRuns()
	}
	return nil
}

// indexRun adds r to the state's counters and indexes, but does not store the run itself. It returns r's job, or nil if
// the state doesn't have that job.
func (l *snapshotLoader) indexRun(r *run) (*job, error) {
	s := l.s
	def := l.definitions[r.Digest]
	j := l.jobs[r.Job]
	switch {
	case def == nil:
		return nil, errors.New("it has no definition")
	case r.Num <= s.runs.highestNum || r.Num > math.MaxInt64 || r.State > saltpeter.RunNoTargets:
		return nil, fmt.Errorf("invalid state %d, or out of order after run %d", r.State, s.runs.highestNum)
	}
	bucket, entry := runIDBucketAndEntry(r.ID, r.Num)
	s.runs.count++
	s.runs.highestNum = r.Num
	l.idBuckets[bucket] = append(l.idBuckets[bucket], entry)
	def.refs++ // safe in place, because no view exists yet
	s.targetCount += r.Counts.Total()
	s.outputBytes += r.outputSize()
	if j != nil {
		j.outputBytes += r.outputSize()
		if r.Tick > max(j.HighWaterMark, 0) {
			j.futureTicks = append(j.futureTicks, scheduledRunRef{r.Tick, r.Num})
		}
	}
	if r.Counts.Total() == 0 {
		s.namedMachines += len(r.requestedMachines())
		s.emptyRuns += boolToInt(r.State.Final())
	}
	if !r.State.Final() {
		s.unfinished.Set(r.Num, struct{}{})
	}
	if r.Backs > 0 {
		s.reconnectedRuns.Set(r.Num, struct{}{})
	}
	if r.isActive() {
		s.trackActiveRun(r)
	}
	if r.assumedCount > 0 {
		s.updateAssumedResultIndex(r)
	}
	if r.awaitsRetry() {
		s.trackRetry(r)
	}
	return j, nil
}
