package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/backup"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// WriteBackup writes a backup of the current replicated state to w. Command output is included if meta.Output is set,
// except for output that retention deletes during the call. The fields of meta that describe the state are filled in
// automatically.
//
// It returns outlog.ErrSegmentsMissing if this node lacks output segments, ErrHalted if the Store has halted, or an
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
	if meta.Output && output != nil {
		if err := backUpAllOutput(out, s, output); err != nil {
			return backup.Totals{}, err
		}
	}
	if err := (&snapshot{state: s}).write(out); err != nil {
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
			for i := uint32(0); i < r.numTargets() && err == nil; i++ {
				err = backUpTargetOutput(w, r, i, func(k outlog.Key, yield func(outlog.Frame) bool) error {
					return store.Frames(k, 0, yield)
				})
			}
		}
		return err == nil
	})
	return err
}

// backUpPackedOutput writes a run's packed output to the backup unchanged, so that it is still packed after a restore.
// It then writes any output that arrived after packing.
func backUpPackedOutput(w *backup.Writer, r *run, store *outlog.Store) error {
	if err := backUpFrames(w, r, outlog.PackKey(r.outputStoreKey()), outlog.LastPart+1,
		store.RawFramesOfPackedRun); err != nil {
		return err
	}
	unpacked, err := store.UnpackedTargets(r.outputStoreKey())
	for ; len(unpacked) > 0 && unpacked[0] < r.numTargets() && err == nil; unpacked = unpacked[1:] {
		err = backUpTargetOutput(w, r, unpacked[0], store.RawFramesOfPackedRun)
	}
	return err
}

// frameReader calls a function for each frame that is stored under a key, in order.
type frameReader func(outlog.Key, func(outlog.Frame) bool) error

func backUpTargetOutput(w *backup.Writer, r *run, i uint32, read frameReader) error {
	t := r.targetAt(i)
	if t.StoredBytes == 0 && t.TruncatedBytes == 0 {
		return nil
	}
	return backUpFrames(w, r, outlog.Key{Run: r.outputStoreKey(), Target: i}, t.NextSeq, read)
}

// backUpFrames copies the output frames stored under key to the backup. It stops at sequence number endSeq, because
// frames from there on are newer than the state that is being backed up.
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

// CheckBackup returns an error if the state in a backup is too damaged or too new to restore.
//
// It also returns the highest command code used by the backed-up cluster. Every node must support that code; an older
// node would halt during the restore.
func CheckBackup(chunks [][]byte) (used Code, err error) {
	preview, err := PreviewBackup(chunks, saltpeter.DefaultSettings(), 0)
	return preview.Used, err
}

// BackupPreview describes what restoring a backup would do.
type BackupPreview struct {
	Used    Code             // highest command code that the backup's cluster had applied
	Pushed  bool             // the backup's configuration was pushed, so it takes precedence over the nodes' files
	Output  int64            // bytes of output that its runs had stored, whether or not the backup contains them
	Deletes DeletionEstimate // history that the limits would delete after the restore
}

// PreviewBackup checks a backup like CheckBackup, and returns what restoring it at nowMillis would do. fileSettings
// holds the settings from the nodes' configuration files.
func PreviewBackup(chunks [][]byte, fileSettings saltpeter.Settings, nowMillis int64) (BackupPreview, error) {
	s, err := readBackupState(chunks, defaultRunPackingConfig(nil), func() {})
	if err != nil {
		return BackupPreview{}, err
	}
	preview := BackupPreview{Used: s.HighestCode, Pushed: s.revision.Pushed, Output: int64(s.outputBytes)}
	active := fileSettings
	if preview.Pushed {
		active = s.revision.Settings
	}
	s.raiseHighestCommandCode(CodeRules4) // the default limits of Rules4 apply once the backup is restored
	preview.Deletes = s.estimateExcessHistory(s.retentionLimitsOf(active), nowMillis)
	return preview, nil
}

// readBackupState decodes the replicated state from the chunks of a backup. It calls onProgress on every read.
func readBackupState(chunks [][]byte, p runPackingConfig, onProgress func()) (*state, error) {
	readers := make([]io.Reader, len(chunks))
	for i, chunk := range chunks {
		readers[i] = &progressReader{bytes.NewReader(chunk), onProgress}
	}
	s, _, err := readSnapshot(io.MultiReader(readers...), p)
	return s, err
}

type progressReader struct {
	*bytes.Reader
	onProgress func()
}

func (r *progressReader) Read(p []byte) (int, error) {
	r.onProgress()
	return r.Reader.Read(p)
}
