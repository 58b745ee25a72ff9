package fsm

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"unique"

	"github.com/syscollective/saltpeter/internal/model"
)

// A snapshot stores a run in one of two forms. This file loads the plain form: a runRecord, directly followed by the
// targetPageRecords that hold the run's targets. Most finished runs use the compact form instead (see
// snapshot_rows.go).

func (l *snapshotLoader) loadRunRecord(body []byte) error {
	var record runRecord
	if err := snapshotDecoder.Unmarshal(body, &record); err != nil {
		return fmt.Errorf("run: %w", err)
	}
	r := &run{}
	*r = record.run          // a pointer into the record would keep the whole record in memory
	r.gen = l.s.gen          // the current copy-on-write generation, because no view shares r yet
	if record.NextPart > 0 { // the run has received a part of its list of machines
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
	// The page must belong to the current run, and all earlier pages of that run must be full.
	continuesRun := r != nil && r.Num == record.Run && r.numTargets()%pageSize == 0
	hasValidSize := len(record.Targets) > 0 && len(record.Targets) <= pageSize
	if !continuesRun || !hasValidSize {
		return fmt.Errorf("a page of run %d with %d targets is out of order", record.Run, len(record.Targets))
	}

	targets := make([]target, len(record.Targets))
	for i := range record.Targets {
		t := targetFromRecord(&record.Targets[i])
		hasValidBatch := t.Batch >= noBatch && int(t.Batch) < len(r.Batches)
		if !t.State.Valid() || !hasValidBatch {
			return fmt.Errorf("target %d of run %d has state %d, batch %d",
				int(r.numTargets())+i, r.Num, t.State, t.Batch)
		}
		if t.hasFlag(flagAssumed) {
			r.assumedCount++
		}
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
	if len(record.Nonce) == len(model.Nonce{}) {
		n := model.Nonce(record.Nonce)
		t.nonce = &n
	}
	return t
}

// finishCurrentRun validates l.currentRun, if there is one, and adds it to the history. Call it once all of that run's
// targets have been read.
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
	if slices.ContainsFunc(r.LostHolders, func(i uint32) bool { return i >= r.numTargets() }) {
		return fmt.Errorf("run %d lacks a lost target that holds slots", r.Num)
	}
	for _, p := range r.Reboots {
		if p == nil || p.Target >= r.numTargets() || r.targetAt(p.Target).nonce == nil {
			return fmt.Errorf("run %d has a reboot without a grant", r.Num)
		}
	}

	if _, err := l.indexRun(r); err != nil {
		return fmt.Errorf("run %d: %w", r.Num, err)
	}
	l.s.runs.addInMemoryRun(r)
	if !r.State.Final() {
		r.indexTargetsByMachine()
	}

	// A snapshot from before Rules4 has all runs in plain form. Move them to disk while loading, to save memory. Don't
	// do that for a newer snapshot: finishRunBlock would overwrite the blocks that packSomeFinishedRuns creates.
	if !l.s.rulesActive(packsRunsInSnapshots) {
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
	if def == nil {
		return nil, errors.New("it has no definition")
	}
	hasValidNumber := r.Num > s.runs.highestNum && r.Num <= math.MaxInt64
	hasValidState := r.State <= model.RunNoTargets // the highest state
	if !hasValidNumber || !hasValidState {
		return nil, fmt.Errorf("invalid state %d, or out of order after run %d", r.State, s.runs.highestNum)
	}

	// Add r to the index of run IDs, and to the totals.
	bucket, entry := runIDBucketAndEntry(r.ID, r.Num)
	s.runs.count++
	s.runs.highestNum = r.Num
	l.idBuckets[bucket] = append(l.idBuckets[bucket], entry)
	def.refs++
	s.targetCount += r.Counts.Total()
	s.outputBytes += r.outputSize()
	if j != nil {
		j.outputBytes += r.outputSize()
		// HighWaterMark is the newest scheduled time that the job has handled. A run is beyond it if the mark was
		// lowered after the run was created.
		isScheduled := r.Tick > 0
		if isScheduled && r.Tick > j.HighWaterMark {
			j.futureTicks = append(j.futureTicks, scheduledRunRef{r.Tick, r.Num})
		}
	}
	if r.Counts.Total() == 0 { // r has no targets
		s.namedMachines += len(r.requestedMachines())
		if r.State.Final() {
			s.emptyRuns++
		}
	}

	// Add r to the indexes of runs that still need attention.
	if !r.State.Final() {
		s.unfinished.Set(r.Num, struct{}{})
	}
	if r.ReconnectedTargets > 0 { // Backs counts the lost machines that came back
		s.reconnectedRuns.Set(r.Num, struct{}{})
	}
	if len(r.LostHolders) > 0 {
		s.lostHolderRuns.Set(r.Num, struct{}{})
	}
	if r.isActive() {
		s.updateActiveRunIndex(r)
	}
	if r.assumedCount > 0 {
		s.updateAssumedResultIndex(r)
	}
	if r.awaitsRetry() {
		s.trackRetry(r)
	}
	return j, nil
}
