package fsm

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A snapshot stores only the essential parts of the state, as a sequence of records (see snapshot_records.go). Loading
// it also rebuilds the state's indexes and counters. This file handles all records except those of runs (see
// snapshot_load_runs.go and snapshot_rows.go).

// snapshotLoader builds a state from the records of a snapshot. Call loadRecord for each record in order, and then
// finish.
type snapshotLoader struct {
	s    *state
	head *snapshotHeaderRecord
	// currentRun is the run whose pages of targets are being read, or nil.
	currentRun *run
	// symbols holds the strings that the encoded runs share, as far as they have been read.
	symbols []hashedSymbol
	// block collects consecutive finished runs, which are stored on disk together.
	block *blockBuilder
	// idBuckets collects the entries for the index runHistory.byID. Inserting them there one by one would copy a bucket
	// each time.
	idBuckets map[uint16][]uint64

	// definitions and jobs duplicate the state's B-trees. Maps are faster, which matters for a million runs.
	definitions map[model.Digest]*jobDefinition
	jobs        map[string]*job
}

func newSnapshotLoader(p runPackingConfig) *snapshotLoader {
	return &snapshotLoader{
		s:           newState(p),
		head:        new(snapshotHeaderRecord),
		definitions: make(map[model.Digest]*jobDefinition),
		jobs:        make(map[string]*job),
		idBuckets:   make(map[uint16][]uint64),
	}
}

func (l *snapshotLoader) loadRecord(kind recordKind, body []byte) error {
	// The pages of a run directly follow that run, so any other record completes it.
	if kind != kindPage {
		if err := l.finishCurrentRun(); err != nil {
			return err
		}
	}

	switch kind {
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
	case kindRows:
		return l.loadEncodedRunsRecord(body)
	case kindStartKey:
		return l.loadIdempotencyRecord(body)
	case kindPlannedStart:
		return l.loadPlannedStartRecord(body)
	case kindNode:
		return l.loadNodeRecord(body)
	case kindRestoreChunk:
		return l.loadRestoreChunkRecord(body)
	default:
		return fmt.Errorf("%w: record kind %d", ErrNewer, kind)
	}
}

func (l *snapshotLoader) loadHeaderRecord(body []byte) error {
	head := l.head
	if err := snapshotDecoder.Unmarshal(body, head); err != nil {
		return fmt.Errorf("head: %w", err)
	}
	if head.HighestCode > NewestCode {
		return fmt.Errorf(
			"%w: commands up to %d were used (this program knows codes up to %d: "+
				"it is older than what the cluster has used)",
			ErrNewer, head.HighestCode, NewestCode)
	}
	if slices.Contains(head.Windows, nil) || slices.Contains(head.Downtimes, nil) {
		return errors.New("head: an empty window or downtime")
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
	if draft := head.partialConfigUpload; draft.NextPart > 0 { // an upload was in progress
		s.configDraft = &draft
	}
	l.loadRestoreStatusRecord(&head.Restored)

	// The settings are stored as JSON. Those that it omits keep their defaults.
	rev := head.Revision.Revision
	rev.Settings = model.DefaultSettings()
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
		return // no restore was in progress
	}
	s.restoreDraft = &partialRestoreUpload{
		id:             record.DraftID,
		nextPart:       record.NextPart,
		lastPartMillis: record.Millis,
		outputKeys:     newOrderedMap[uint64, uint64](),
	}
	for _, pair := range record.Keys {
		runNum, outputKey := pair[0], pair[1]
		s.restoreDraft.outputKeys.Set(runNum, outputKey)
	}
}

func (l *snapshotLoader) loadDefinitionRecord(body []byte) error {
	var encoded []byte
	if err := snapshotDecoder.Unmarshal(body, &encoded); err != nil {
		return fmt.Errorf("definition: %w", err)
	}
	j, err := model.DecodeJob(encoded)
	if err != nil {
		return err
	}
	digest := model.DigestOf(encoded)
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
	j.gen = l.s.gen // the current copy-on-write generation: no view shares j yet

	// A skip's encoding omits two fields. The record has them in maps, by the skip's index.
	for i := range record.Skips {
		record.Skips[i].BlockingRun = record.BlockingRuns[i]
		record.Skips[i].PlannedStart = record.SkippedPlannedStarts[i]
	}
	// The job keeps its newest skip apart from the others.
	if n := len(record.Skips); n > 0 {
		j.skips = record.Skips[:n-1]
		j.lastSkip = record.Skips[n-1]
	}

	// The stored entries omit the job's name.
	for _, failure := range record.OpenFailures {
		failure.Job = j.Name
		l.s.openFailures.Set(failure)
	}
	for _, m := range record.Awaited { // unreachable machines on which the job will run later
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

func (l *snapshotLoader) loadIdempotencyRecord(body []byte) error {
	var record idempotencyRecord
	if err := snapshotDecoder.Unmarshal(body, &record); err != nil {
		return fmt.Errorf("key: %w", err)
	}
	l.s.addIdempotencyRecord(record)
	return nil
}

func (l *snapshotLoader) loadNodeRecord(body []byte) error {
	var record NodeRecord
	if err := snapshotDecoder.Unmarshal(body, &record); err != nil {
		return fmt.Errorf("node: %w", err)
	}
	l.s.nodes.Set(record.ID, record)
	return nil
}

// loadRestoreChunkRecord loads one chunk of a backup that was being uploaded when the snapshot was taken.
func (l *snapshotLoader) loadRestoreChunkRecord(body []byte) error {
	var chunk []byte
	err := snapshotDecoder.Unmarshal(body, &chunk)
	upload := l.s.restoreDraft
	if err != nil || upload == nil {
		return errors.Join(errors.New("a backup chunk is out of order"), err)
	}
	upload.stateChunks = append(upload.stateChunks, chunk)
	return nil
}

// finish completes the state after the last record. It returns an error if the records contradict each other, because
// commands can only be applied to a consistent state.
func (l *snapshotLoader) finish() error {
	if err := l.finishCurrentRun(); err != nil {
		return err
	}
	l.finishRunBlock()
	l.finishRunIDIndex()

	for _, jd := range l.s.revision.Jobs {
		l.s.addDefinitionRef(jd.Digest, +1)
	}
	l.s.dependents = l.s.buildDependentJobIndex()

	var err error
	l.s.jobs.Scan(func(_ string, j *job) bool {
		if j.Active && l.s.definitionByDigest(j.Digest) == nil {
			err = fmt.Errorf("job %q has no definition", j.Name)
		}
		if err == nil && l.s.usesStarts() {
			err = l.s.checkStarts(j)
			l.s.updateUnreportedIndex(j)
		}
		l.s.markRemovedJobForPruning(j)
		sortByTick(j.futureTicks)
		return err == nil
	})
	if err != nil {
		return err
	}

	l.s.rebuildResourceUsage()
	return nil
}

// checkStarts returns an error if one of j's starts has no run, or lacks the run that it waits for.
func (s *state) checkStarts(j *job) error {
	for i := range j.Starts {
		st := &j.Starts[i]
		if len(st.Attempts) == 0 {
			return fmt.Errorf("a start of job %q has no run", j.Name)
		}
		if _, ok := s.runs.Get(st.lastAttempt()); !ok && st.Running {
			return fmt.Errorf("job %q lacks its unfinished run %d", j.Name, st.lastAttempt())
		}
	}
	return nil
}

// finishRunIDIndex moves the collected entries into the index that finds runs by ID.
func (l *snapshotLoader) finishRunIDIndex() {
	// Count through the buckets instead of ranging over the map, because Load expects ascending keys.
	for bucket := uint16(0); bucket < runIDBuckets && len(l.idBuckets) > 0; bucket++ {
		if entries := l.idBuckets[bucket]; entries != nil {
			l.s.runs.byID.Load(bucket, slices.Clone(entries)) // the clone has less spare capacity
			delete(l.idBuckets, bucket)
		}
	}
}
