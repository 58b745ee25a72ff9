package pythonapi

import (
	"context"
	"io"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// This file sends a job's output to the old UI, the web UI of the Python Saltpeter. That UI ignores chunks that overlap
// output it already has, so the previous output must be cleared first. The UI clears a machine's output when the
// machine newly appears in a status message. So every run, even a finished one, is sent in three steps:
//
//   1. A status message that shows the run as active on all of its machines.
//   2. The output in chunks, from the beginning.
//   3. The job's details, which include each machine's result.

const (
	// maxChunkBytes limits the output in one message.
	maxChunkBytes = 64 << 10
	// maxBytesPerTurn limits the output that one subscription sends before the connection's other subscriptions get
	// their turn.
	maxBytesPerTurn = 1 << 20
)

// jobOutputSubscription streams the output and details of a job's newest run to one browser. All of a browser's
// subscriptions share the embedded browserConn.
type jobOutputSubscription struct {
	*browserConn
	job             string
	pastFirstUpdate bool                        // sendUpdates has run before
	runNum          uint64                      // the number of the run that is being sent
	sentDetails     jobDetailsFingerprint       // identifies the details that were sent last
	positions       map[uint32]sentOutputOffset // by the machine's index in the run
	hasMore         bool                        // some output did not fit into the last turn
}

// jobDetailsFingerprint identifies one version of a job's details, so that the same details are not sent twice.
// Fingerprints can be compared with ==, because the values that they point to never change.
type jobDetailsFingerprint struct {
	run         *model.Run
	paused      *model.Window
	skipped     uint64
	outputBytes int64 // only set for version 3.1 of the old UI
	valid       bool  // false in the zero value, which stands for "nothing sent yet"
}

// sentOutputOffset records how much of a machine's output has been sent. The node counts in bytes, while the old UI
// counts in UTF-16 code units, so both are needed.
type sentOutputOffset struct{ bytes, units int64 }

// sendUpdates sends the browser whatever is new about the job since the previous call.
func (s *jobOutputSubscription) sendUpdates(ctx context.Context, view summary.View) error {
	defer func() { s.pastFirstUpdate = true }()

	job, found := view.Job(s.job)
	if !found {
		return nil
	}
	run := job.LastRun
	if run == nil {
		return s.sendJobDetailsIfChanged(ctx, view, &job)
	}

	if run.Num != s.runNum {
		if run.Counts.Total() == 0 && !run.State.Final() {
			return nil // the run's machines are not known yet
		}
		if err := s.switchToRun(ctx, view, run); err != nil {
			return err
		}
	}
	if err := s.sendOutput(ctx, view); err != nil {
		return err
	}
	return s.sendJobDetailsIfChanged(ctx, view, &job)
}

// switchToRun points the subscription at the given run. It also makes the old UI clear the output that it shows for
// that run's machines.
func (s *jobOutputSubscription) switchToRun(ctx context.Context, view summary.View, run *model.Run) error {
	s.runNum = run.Num
	s.sentDetails = jobDetailsFingerprint{}
	s.positions = map[uint32]sentOutputOffset{}

	allMachines := []string{}
	const fromFirstMachine = 0
	view.TargetsOf(run.Num, fromFirstMachine, func(t model.Target) bool {
		allMachines = append(allMachines, t.Machine)
		return true
	})

	// The UI shows only the first of a job's active runs, so list this run first, even if it has finished.
	status := s.currentStatus(view) // an older status would lack this run or its machines
	showAsActiveOn := func(machines []string) error {
		running := status.running.withFirst(run.ID, newActiveRun(run, machines))
		return s.sendStatus(ctx, running, status.lastRuns)
	}
	if !s.pastFirstUpdate {
		// The UI may have shown the run before it subscribed. Remove the machines, so that they can newly appear.
		if err := showAsActiveOn([]string{}); err != nil {
			return err
		}
	}
	if err := showAsActiveOn(allMachines); err != nil {
		return err
	}

	s.sentStatus = nil // forces the real status to be sent next
	return nil
}

// sendOutput sends the output that the run's machines have produced since the previous call, up to about
// maxBytesPerTurn.
func (s *jobOutputSubscription) sendOutput(ctx context.Context, view summary.View) error {
	var sendErr error
	budget := maxBytesPerTurn
	s.hasMore = false
	const fromFirstMachine = 0
	view.TargetsOf(s.runNum, fromFirstMachine, func(t model.Target) bool {
		storedBytes := int64(t.StoredBytes) //nolint:gosec // the size fits in an int64
		for s.positions[t.Ref.Target].bytes < storedBytes {
			if budget <= 0 {
				s.hasMore = true
				return false
			}
			sent, err := s.sendNextOutputChunk(ctx, &t)
			if err != nil {
				sendErr = err
				return false
			}
			if sent == 0 {
				break // this machine's output can't be read now
			}
			budget -= sent
		}
		return true
	})
	return sendErr
}

// sendNextOutputChunk sends the next chunk of a machine's output, and returns its length in bytes. It returns 0 if no
// output can be read now.
func (s *jobOutputSubscription) sendNextOutputChunk(ctx context.Context, t *model.Target) (int, error) {
	output, err := s.Node.Output(ctx, t.Ref)
	if err != nil {
		return 0, nil //nolint:nilerr // the output is on a node that is unreachable now
	}
	pos := s.positions[t.Ref.Target]
	buf := make([]byte, min(max(output.Size()-pos.bytes, 0), maxChunkBytes))
	n, err := output.ReadAt(buf, pos.bytes)
	if err != nil && err != io.EOF { //nolint:errorlint // io.ReaderAt returns io.EOF unwrapped
		return 0, nil
	}
	buf = buf[:n]

	// If the chunk ends in the middle of a character, leave that character for the next chunk.
	moreMayFollow := !t.State.Final() || n == maxChunkBytes
	if moreMayFollow {
		buf = trimPartialRune(buf)
	}
	if len(buf) == 0 {
		return 0, nil
	}

	end := pos.bytes + int64(len(buf))
	isLastChunk := t.State.Final() && end >= output.Size()
	withGapMarkers := api.MarkGaps(buf, pos.bytes, output.Gaps(), isLastChunk)
	text, units := textWithUTF16Length(withGapMarkers)
	err = s.send(ctx, map[string]any{
		"type":         "output_chunk",
		"cron":         s.job,
		"machine":      t.Machine,
		"chunk":        text,
		"position":     pos.units,
		"total_length": pos.units + units,
		"is_complete":  false,
	})
	s.positions[t.Ref.Target] = sentOutputOffset{bytes: end, units: pos.units + units}
	return len(buf), err
}

// trimPartialRune removes an incomplete UTF-8 character from the end of p.
func trimPartialRune(p []byte) []byte {
	for i := len(p) - 1; i >= 0 && i >= len(p)-utf8.UTFMax; i-- {
		if !utf8.RuneStart(p[i]) {
			continue
		}
		// The last character starts at i.
		if utf8.FullRune(p[i:]) {
			return p
		}
		return p[:i]
	}
	return p
}

// textWithUTF16Length converts p to valid UTF-8 text. It also returns the text's length in UTF-16 code units, which is
// the length that JavaScript sees.
func textWithUTF16Length(p []byte) (text string, units int64) {
	runes := []rune(string(p)) // each invalid byte becomes U+FFFD
	return string(runes), int64(len(utf16.Encode(runes)))
}

// sendJobDetailsIfChanged sends the browser the state of the job and its machines, unless the browser already has it.
func (s *jobOutputSubscription) sendJobDetailsIfChanged(
	ctx context.Context, view summary.View, j *model.JobStatus,
) error {
	fingerprint := jobDetailsFingerprint{run: j.LastRun, paused: j.Paused, skipped: j.Skipped, valid: true}
	if s.isVersion31 {
		for _, pos := range s.positions {
			fingerprint.outputBytes += pos.bytes
		}
	}
	if fingerprint == s.sentDetails {
		return nil
	}
	s.sentDetails = fingerprint

	state := s.buildJobState(view, j)
	if err := s.send(ctx, map[string]any{"type": "details", "cron": s.job, "data": state}); err != nil {
		return err
	}
	if !s.isVersion31 {
		return nil
	}

	// Version 3.1 of the old UI expects the details under the job's name, together with the complete output.
	if j.LastRun != nil {
		budget := maxBytesPerTurn
		s.addOutputToResults(ctx, view, j.LastRun.Num, state.Results, &budget)
	}
	return s.send(ctx, map[string]any{s.job: state})
}
