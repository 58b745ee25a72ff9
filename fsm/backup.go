package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/backup"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// A backup holds the commands' output, if requested, followed by a snapshot of the replicated state. The output is
// copied as frames, which are the numbered chunks in which the output store keeps it. See apply_restore.go for how a
// backup is restored.
//
// The output of each target (one machine in a run) is first stored under its own key. Later, the outputs of a run may
// be merged into one pack. After that, a target's own key holds only the output that arrived late.

// WriteBackup writes a backup of the current replicated state to w. It fills in the fields of meta that describe the
// state. If meta.Output is set, the backup includes the commands' output, except for any that retention deletes during
// the call.
//
// It returns outlog.ErrSegmentsMissing if this node lacks some of the output, ErrHalted if the Store has halted, or an
// error from w.
func (st *Store) WriteBackup(w io.Writer, meta backup.Metadata) (backup.Totals, error) {
	st.mu.Lock()
	s := st.state.immutableCopy()
	output := st.output
	haltErr := st.haltErr
	st.mu.Unlock()
	if haltErr != nil {
		return backup.Totals{}, haltErr
	}

	s.restoreDraft = nil // an unfinished restore does not belong in a backup
	meta.Cluster = s.ClusterID
	meta.Epoch = s.Epoch
	meta.Index = s.Index
	meta.Jobs = len(s.revision.Jobs)
	meta.Runs = s.runs.Len()
	meta.Targets = s.targetCount

	out := backup.NewWriter(w, meta)
	if meta.WithOutput && output != nil {
		if err := backUpAllOutput(out, s, output); err != nil {
			return backup.Totals{}, err
		}
	}
	snap := &snapshot{state: s}
	if err := snap.write(out); err != nil {
		return backup.Totals{}, err
	}
	return out.Close()
}

// backUpAllOutput writes the output of all targets in s to the backup.
func backUpAllOutput(w *backup.Writer, s *state, store *outlog.Store) (err error) {
	if len(store.Missing()) > 0 {
		return outlog.ErrSegmentsMissing
	}
	s.runs.Scan(func(r *run) bool {
		if r.PackedBytes > 0 {
			err = backUpPackedOutput(w, r, store)
		} else if r.hasOutput() {
			err = backUpUnpackedOutput(w, r, store)
		}
		return err == nil
	})
	return err
}

// backUpUnpackedOutput writes the output of a run that has no pack to the backup, one target at a time.
func backUpUnpackedOutput(w *backup.Writer, r *run, store *outlog.Store) error {
	readAllFrames := func(key outlog.Key, yield func(outlog.Frame) bool) error {
		const fromSeq = 0
		return store.Frames(key, fromSeq, yield)
	}
	for i := range r.numTargets() {
		if err := backUpTargetOutput(w, r, i, readAllFrames); err != nil {
			return err
		}
	}
	return nil
}

// backUpPackedOutput writes the output of a run that has a pack to the backup.
func backUpPackedOutput(w *backup.Writer, r *run, store *outlog.Store) error {
	// This reads only what is stored under the key itself. For a target's key, it does not look into the pack.
	readOwnFrames := store.RawFramesOfPackedRun

	// Copy the pack unchanged, so that the output is still packed after a restore.
	packKey := outlog.PackKey(r.outputStoreKey())
	const packEndSeq = outlog.LastPart + 1 // a pack's final frame always has the number LastPart
	if err := backUpFrames(w, r, packKey, packEndSeq, readOwnFrames); err != nil {
		return err
	}

	// Copy the output that arrived after the pack was made.
	var lateTargets []uint32 // spelled out so that TestApplyIsPure can tell that the loop is not over a map
	lateTargets, err := store.UnpackedTargets(r.outputStoreKey())
	if err != nil {
		return err
	}
	for _, i := range lateTargets {
		if i >= r.numTargets() {
			break // the list is sorted, so the remaining indexes are out of range too
		}
		if err := backUpTargetOutput(w, r, i, readOwnFrames); err != nil {
			return err
		}
	}
	return nil
}

// frameReader reads the output that is stored under key. It calls yield for each frame, in order.
type frameReader func(key outlog.Key, yield func(outlog.Frame) bool) error

func backUpTargetOutput(w *backup.Writer, r *run, i uint32, read frameReader) error {
	t := r.targetAt(i)
	if t.StoredBytes == 0 && t.TruncatedBytes == 0 {
		return nil
	}
	return backUpFrames(w, r, outlog.Key{Run: r.outputStoreKey(), Target: i}, t.NextSeq, read)
}

// backUpFrames copies the output with the given key into the backup. It stops before sequence number endSeq, because
// the remaining output was written after the backup began.
func backUpFrames(w *backup.Writer, r *run, key outlog.Key, endSeq uint64, read frameReader) error {
	var writeErr error
	err := read(key, func(f outlog.Frame) bool {
		if f.Seq >= endSeq {
			return false
		}
		writeErr = w.WriteFrame(backup.Frame{
			Run:      r.Num,
			Target:   key.Target,
			Seq:      f.Seq,
			AtMillis: f.AtMillis,
			Skip:     f.Kind == outlog.Skip,
			Skipped:  f.Skipped,
			Data:     f.Data,
		})
		return writeErr == nil
	})

	if writeErr != nil {
		return writeErr
	}
	if err != nil && !errors.Is(err, outlog.ErrNoOutput) {
		return fmt.Errorf("read output of run %d: %w", r.Num, err)
	}
	return nil
}

// BackupPreview describes what restoring a backup would do.
type BackupPreview struct {
	// HighestUsedCode is the highest command code that the backup's cluster had applied.
	HighestUsedCode Code
	// ConfigPushed is true if a user pushed the backup's configuration. It then overrides the nodes' configuration
	// files.
	ConfigPushed bool
	// OutputBytes is how many bytes of output the backup's runs had stored. The backup may not contain that output.
	OutputBytes int64
	// Deletes estimates the history that retention would delete after the restore.
	Deletes DeletionEstimate
}

// PreviewBackup returns what restoring a backup at nowMillis would do, or an error if the backup is damaged or too new.
// fileSettings holds the settings from the nodes' configuration files.
func PreviewBackup(chunks [][]byte, fileSettings model.Settings, nowMillis int64) (BackupPreview, error) {
	packing := defaultRunPackingConfig(nil) // without a spill file, the runs stay in memory
	ignoreProgress := func() {}
	s, err := readBackupState(chunks, packing, ignoreProgress)
	if err != nil {
		return BackupPreview{}, err
	}
	preview := BackupPreview{
		HighestUsedCode: s.HighestCode, ConfigPushed: s.revision.Pushed, OutputBytes: int64(s.outputBytes),
	}

	// Estimate the deletions with the limits that will apply after the restore.
	settings := fileSettings
	if preview.ConfigPushed {
		settings = s.revision.Settings
	}
	// Version 4 of the state machine's rules raised the default limits. Activate it in this temporary state.
	s.raiseHighestCommandCode(CodeRules4)
	preview.Deletes = s.estimateExcessHistory(s.retentionLimitsOf(settings), nowMillis)
	return preview, nil
}

// readBackupState decodes the replicated state from the chunks of a backup. It calls onProgress on every read.
func readBackupState(chunks [][]byte, packing runPackingConfig, onProgress func()) (*state, error) {
	readers := make([]io.Reader, len(chunks))
	for i, chunk := range chunks {
		readers[i] = &progressReader{bytes.NewReader(chunk), onProgress}
	}
	s, _, err := readSnapshot(io.MultiReader(readers...), packing)
	return s, err
}

// progressReader is a reader that calls onProgress before every read.
type progressReader struct {
	*bytes.Reader
	onProgress func()
}

func (r *progressReader) Read(p []byte) (int, error) {
	r.onProgress()
	return r.Reader.Read(p)
}
