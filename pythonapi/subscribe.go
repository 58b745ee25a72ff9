package pythonapi

import (
	"context"
	"io"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// maxChunkBytes limits the output in one message. maxBytesPerTurn limits the output that one subscription sends before
// the others get their turn.
const (
	maxChunkBytes   = 64 << 10
	maxBytesPerTurn = 1 << 20
)

// jobOutputSubscription streams the output and details of a job's newest run to one browser.
//
// The old UI ignores chunks that overlap output it already has, so old output must be cleared first. The UI clears a
// machine's output when the machine newly appears in a status message. So every run, even a finished one, is sent in
// these steps:
//   - For the subscription's first run only: a status message without machines, in case the UI already shows the run.
//   - A status message with all of the run's machines.
//   - The output, from the beginning.
//   - The job's details.
type jobOutputSubscription struct {
	*browserConn
	job         string
	polled      bool                  // sendUpdates has run before, so the UI can't have shown a new run yet
	runNum      uint64                // the run that is being sent
	sentDetails jobDetailsFingerprint // identifies the details that were sent last
	positions   map[uint32]sentOutputOffset
	hasMore     bool // some output did not fit into the last turn
}

// jobDetailsFingerprint is used to avoid sending the same job details twice. Compare versions with ==. Comparing the
// pointer fields is enough, because the values they point to are immutable.
type jobDetailsFingerprint struct {
	run         *saltpeter.Run
	paused      *saltpeter.Window
	skipped     uint64
	outputBytes int64 // only set for version 3.1 of the old UI
	valid       bool
}

// sentOutputOffset records how much of a machine's output has been sent, both in bytes and in the UTF-16 code units
// that the old UI counts.
type sentOutputOffset struct{ bytes, units int64 }

func (s *jobOutputSubscription) sendUpdates(ctx context.Context, view summary.View) error {
	defer func() { s.polled = true }()
	j, found := view.Job(s.job)
	if !found || j.LastRun == nil {
		return s.sendJobDetailsIfChanged(ctx, view, &j, found)
	}
	if r := j.LastRun; r.Num != s.runNum {
		if r.Counts.Total() == 0 && !r.State.Final() {
			return nil // the run's machines are not known yet
		}
		if err := s.sendStatusForNewRun(ctx, view, r); err != nil {
			return err
		}
	}
	if err := s.sendOutput(ctx, view); err != nil {
		return err
	}
	return s.sendJobDetailsIfChanged(ctx, view, &j, true)
}

func (s *jobOutputSubscription) sendStatusForNewRun(ctx context.Context, view summary.View, r *saltpeter.Run) error {
	s.runNum = r.Num
	s.sentDetails = jobDetailsFingerprint{}
	s.positions = map[uint32]sentOutputOffset{}
	allMachines := []string{}
	view.TargetsOf(r.Num, 0, func(t saltpeter.Target) bool {
		allMachines = append(allMachines, t.Machine)
		return true
	})
	current := s.cachedStatus(view, true) // an older status would lack this run or its machines
	machineLists := [][]string{{}, allMachines}
	if s.polled {
		machineLists = machineLists[1:]
	}
	for _, machines := range machineLists {
		if err := s.sendStatus(ctx, current, &orderedObjectEntry{r.ID, newActiveRun(r, machines)}); err != nil {
			return err
		}
	}
	s.sentStatus = nil // forces the real status to be sent next
	return nil
}

// sendOutput sends the output that the run's machines have produced since the previous call, up to about
// maxBytesPerTurn.
func (s *jobOutputSubscription) sendOutput(ctx context.Context, view summary.View) (err error) {
	budget := maxBytesPerTurn
	s.hasMore = false
	view.TargetsOf(s.runNum, 0, func(t saltpeter.Target) bool {
		stored := int64(t.Stored) //nolint:gosec // the size fits in an int64
		for err == nil && s.positions[t.Ref.Target].bytes < stored {
			if budget <= 0 {
				s.hasMore = true
				return false
			}
			var n int
			if n, err = s.sendNextOutputChunk(ctx, &t); n == 0 {
				break
			}
			budget -= n
		}
		return err == nil
	})
	return err
}

// sendNextOutputChunk sends the next chunk of a machine's output, and returns its length in bytes. It returns 0 if no
// output can be read now.
func (s *jobOutputSubscription) sendNextOutputChunk(ctx context.Context, t *saltpeter.Target) (int, error) {
	output, err := s.Node.Output(ctx, t.Ref)
	if err != nil {
		return 0, nil //nolint:nilerr // the output is on a node that is unreachable now
	}
	pos := s.positions[t.Ref.Target]
	buf := make([]byte, maxChunkBytes)
	n, err := output.ReadAt(buf, pos.bytes)
	if err != nil && err != io.EOF { //nolint:errorlint // io.ReaderAt returns io.EOF unwrapped
		return 0, nil
	}
	buf = buf[:n]
	if !t.State.Final() || n == maxChunkBytes {
		buf = trimPartialRune(buf)
	}
	if len(buf) == 0 {
		return 0, nil
	}
	end := pos.bytes + int64(len(buf))
	text, units := textWithUTF16Length(
		api.Marked(buf, pos.bytes, output.Gaps(), t.State.Final() && end >= output.Size()))
	err = s.send(ctx, map[string]any{
		"type":         "output_chunk",
		"cron":         s.job,
		"machine":      t.Machine,
		"chunk":        text,
		"position":     pos.units,
		"total_length": pos.units + units,
		"is_complete":  false,
	})
	s.positions[t.Ref.Target] = sentOutputOffset{end, pos.units + units}
	return len(buf), err
}

// trimPartialRune removes an incomplete UTF-8 character from the end of p.
func trimPartialRune(p []byte) []byte {
	for i := len(p) - 1; i >= 0 && i >= len(p)-utf8.UTFMax; i-- {
		if utf8.RuneStart(p[i]) {
			if !utf8.FullRune(p[i:]) {
				return p[:i]
			}
			break
		}
	}
	return p
}

// textWithUTF16Length converts p to valid text, and returns it with its length in UTF-16 code units, as JavaScript
// counts.
func textWithUTF16Length(p []byte) (text string, units int64) {
	runes := []rune(string(p)) // each invalid byte becomes U+FFFD
	return string(runes), int64(len(utf16.Encode(runes)))
}

// sendJobDetailsIfChanged sends the state of the job and its machines, if it has changed.
func (s *jobOutputSubscription) sendJobDetailsIfChanged(
	ctx context.Context, view summary.View, j *saltpeter.JobStatus, found bool,
) error {
	key := jobDetailsFingerprint{run: j.LastRun, paused: j.Paused, skipped: j.Skipped, valid: true}
	if s.isVersion31 {
		for _, pos := range s.positions {
			key.outputBytes += pos.bytes
		}
	}
	if !found || s.sentDetails == key {
		return nil
	}
	s.sentDetails = key
	state := s.buildJobState(view, j)
	err := s.send(ctx, map[string]any{"type": "details", "cron": s.job, "data": state})
	if err != nil || !s.isVersion31 {
		return err
	}
	budget := maxBytesPerTurn // version 3.1 expects the complete output in this message
	if j.LastRun != nil {
		s.addOutputToResults(ctx, view, j.LastRun.Num, state.Results, &budget)
	}
	return s.send(ctx, map[string]any{s.job: state})
}
