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

// WriteBackup writes the replicated state as it is at the call to w, with the output if about.Output says so. It fills in what about
// says of the replicated state. Output that retention drops meanwhile is left out. Errors: outlog.ErrNotHere if this node lacks
// segments of output, ErrHalted, and w's own.
func (m *Store) WriteBackup(w io.Writer, about backup.About) (backup.Totals, error) {
	m.mu.Lock()
	s, store, halted := m.state.freeze(), m.output, m.halted
	m.mu.Unlock()
	if halted != nil {
		return backup.Totals{}, halted
	}
	s.restoring = nil // it is no part of the replicated state
	about.Cluster, about.Epoch, about.Index = s.ClusterID, s.Epoch, s.Index
	about.Jobs, about.Runs, about.Targets = len(s.revision.Jobs), s.runs.Len(), s.targets
	out := backup.NewWriter(w, about)
	if about.Output && store != nil {
		if err := writeOutput(out, s, store); err != nil {
			return backup.Totals{}, err
		}
	}
	if err := (&snapshot{state: s}).write(out); err != nil {
		return backup.Totals{}, err
	}
	return out.Close()
}

// writeOutput writes the output of all targets of a state.
func writeOutput(w *backup.Writer, s *state, store *outlog.Store) (err error) {
	if len(store.Missing()) > 0 {
		return outlog.ErrNotHere
	}
	s.runs.Scan(func(r *run) bool {
		if r.InPack > 0 {
			err = writePacked(w, r, store)
		} else if r.hasOutput() {
			for i := uint32(0); i < r.size() && err == nil; i++ {
				err = writeTarget(w, r, i, func(k outlog.Key, yield func(outlog.Frame) bool) error { return store.Frames(k, 0, yield) })
			}
		}
		return err == nil
	})
	return err
}

// writePacked writes a run's pack as it is, so that it is a pack after a restore too, and then what came after it.
func writePacked(w *backup.Writer, r *run, store *outlog.Store) error {
	if err := writeKey(w, r, outlog.PackKey(r.storedAs()), outlog.LastPart+1, store.PackedFrames); err != nil {
		return err
	}
	late, err := store.LooseTargets(r.storedAs())
	for ; len(late) > 0 && late[0] < r.size() && err == nil; late = late[1:] {
		err = writeTarget(w, r, late[0], store.PackedFrames)
	}
	return err
}

// frameReader gives the frames of a key in order.
type frameReader func(outlog.Key, func(outlog.Frame) bool) error

func writeTarget(w *backup.Writer, r *run, i uint32, read frameReader) error {
	t := r.at(i)
	if t.Stored == 0 && t.LeftOut == 0 {
		return nil
	}
	return writeKey(w, r, outlog.Key{Run: r.storedAs(), Target: i}, t.NextSeq, read)
}

// writeKey writes a key's frames below a number: the others came after the state that is written.
func writeKey(w *backup.Writer, r *run, k outlog.Key, below uint64, read frameReader) error {
	var failed error
	err := read(k, func(f outlog.Frame) bool {
		if f.Seq >= below {
			return false
		}
		failed = w.Frame(backup.Frame{Run: r.Num, Target: k.Target, Seq: f.Seq, AtMillis: f.AtMillis, Skip: f.Kind == outlog.Skip, Skipped: f.Skipped, Data: f.Data})
		return failed == nil
	})
	if failed != nil {
		return failed
	}
	if err != nil && !errors.Is(err, outlog.ErrNoOutput) {
		return fmt.Errorf("read output of run %d: %w", r.Num, err)
	}
	return nil
}

// CheckBackup reads the replicated state of a backup as Restore will, and says what is wrong with it. Used is the highest command that
// its cluster had used: a program that doesn't know it halts at the Restore.
func CheckBackup(chunks [][]byte) (used Code, err error) {
	preview, err := PreviewBackup(chunks, saltpeter.DefaultSettings(), 0)
	return preview.Used, err
}

// BackupPreview is what restoring a backup would do.
type BackupPreview struct {
	Used    Code     // as for CheckBackup
	Pushed  bool     // its configuration was pushed, so it stays active instead of the nodes' files
	Output  int64    // bytes that its runs had stored, whether or not the backup contains them
	Deletes Deletion // of its history, by the limits that are active afterwards
}

// PreviewBackup checks a backup like CheckBackup, and says what restoring it at a time would do. files are the settings
// in the nodes' files.
func PreviewBackup(chunks [][]byte, files saltpeter.Settings, millis int64) (BackupPreview, error) {
	s, err := readChunks(chunks, usualPacking(nil), func() {})
	if err != nil {
		return BackupPreview{}, err
	}
	preview, active := BackupPreview{Used: s.Used, Pushed: s.revision.Pushed, Output: int64(s.output)}, files
	if preview.Pushed {
		active = s.revision.Settings
	}
	s.use(CodeRules4) // its default limits apply once the backup is restored
	preview.Deletes = s.excessOver(s.limitsOf(active), millis)
	return preview, nil
}

// readChunks reads the replicated state of a backup, and calls working at each chunk.
func readChunks(chunks [][]byte, p packing, working func()) (*state, error) {
	readers := make([]io.Reader, len(chunks))
	for i, chunk := range chunks {
		readers[i] = &chunkReader{bytes.NewReader(chunk), working}
	}
	s, _, err := readSnapshot(io.MultiReader(readers...), p)
	return s, err
}

type chunkReader struct {
	*bytes.Reader
	working func()
}

func (r *chunkReader) Read(p []byte) (int, error) {
	r.working()
	return r.Reader.Read(p)
}
