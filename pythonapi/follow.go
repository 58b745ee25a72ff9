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

// maxChunk is how much output a message holds; maxTurn how much a job may send before others have their turn.
const (
	maxChunk = 64 << 10
	maxTurn  = 1 << 20
)

// follower sends what happens in the newest run of a job.
//
// The old UI empties what it shows of a machine only when a status has the machine in a run where the one before had not, and it leaves
// out chunks that begin before what it has. So each run, even one that is over, begins with a status with all its machines; then comes the output
// from its beginning, and the details. The UI may have the first run already, so before that comes a status without machines.
type follower struct {
	*connection
	job  string
	old  bool   // it has looked before: no run that is new to it was shown
	run  uint64 // that is shown
	told told   // of what details were sent
	read map[uint32]position
	more bool // there is output that did not fit into this turn
}

// told is what details tell of; all of it is replaced when it changes.
type told struct {
	run     *saltpeter.Run
	paused  *saltpeter.Window
	skipped uint64
	output  int64 // bytes, for version 3.1
	once    bool
}

// position is how far a machine's output was sent: in bytes, and as the old UI counts, in UTF-16 units.
type position struct{ bytes, units int64 }

func (f *follower) look(ctx context.Context, v summary.View) error {
	defer func() { f.old = true }()
	j, known := v.Job(f.job)
	if !known || j.LastRun == nil {
		return f.details(ctx, v, &j, known)
	}
	if r := j.LastRun; r.Num != f.run {
		if r.Counts.Total() == 0 && !r.State.Final() {
			return nil // its machines are not known yet
		}
		if err := f.begin(ctx, v, r); err != nil {
			return err
		}
	}
	if err := f.outputs(ctx, v); err != nil {
		return err
	}
	return f.details(ctx, v, &j, true)
}

func (f *follower) begin(ctx context.Context, v summary.View, r *saltpeter.Run) error {
	f.run, f.told, f.read = r.Num, told{}, map[uint32]position{}
	all := []string{}
	v.TargetsOf(r.Num, 0, func(t saltpeter.Target) bool {
		all = append(all, t.Machine)
		return true
	})
	now := f.statusOf(v, true) // an older one would follow, without this run or its machines
	lists := [][]string{{}, all}
	if f.old {
		lists = lists[1:]
	}
	for _, machines := range lists {
		if err := f.sendStatus(ctx, now, &entry{r.ID, goingOf(r, machines)}); err != nil {
			return err
		}
	}
	f.sent = nil // the status as it is follows
	return nil
}

// outputs sends what machines have said since the last turn.
func (f *follower) outputs(ctx context.Context, v summary.View) (err error) {
	left := maxTurn
	f.more = false
	v.TargetsOf(f.run, 0, func(t saltpeter.Target) bool {
		for err == nil && f.read[t.Ref.Target].bytes < int64(t.Stored) { //nolint:gosec // sizes of output
			if left <= 0 {
				f.more = true
				return false
			}
			var n int
			if n, err = f.chunk(ctx, &t); n == 0 {
				break
			}
			left -= n
		}
		return err == nil
	})
	return err
}

// chunk sends the next piece of a machine's output and tells its length in bytes: 0 if it can't be had now.
func (f *follower) chunk(ctx context.Context, t *saltpeter.Target) (int, error) {
	o, err := f.Node.Output(ctx, t.Ref)
	if err != nil {
		return 0, nil //nolint:nilerr // another node has it, and can't be asked now
	}
	at := f.read[t.Ref.Target]
	p := make([]byte, maxChunk)
	n, err := o.ReadAt(p, at.bytes)
	if err != nil && err != io.EOF { //nolint:errorlint // as io.ReaderAt has it
		return 0, nil
	}
	p = p[:n]
	if !t.State.Final() || n == maxChunk {
		p = wholeRunes(p)
	}
	if len(p) == 0 {
		return 0, nil
	}
	end := at.bytes + int64(len(p))
	text, units := utf16Text(api.Marked(p, at.bytes, o.Gaps(), t.State.Final() && end >= o.Size()))
	err = f.send(ctx, map[string]any{
		"type": "output_chunk", "cron": f.job, "machine": t.Machine, "chunk": text, "position": at.units, "total_length": at.units + units, "is_complete": false,
	})
	f.read[t.Ref.Target] = position{end, at.units + units}
	return len(p), err
}

// wholeRunes leaves out a character at the end of which more is to come.
func wholeRunes(p []byte) []byte {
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

// utf16Text makes a text of bytes, and counts it as JavaScript does.
func utf16Text(p []byte) (text string, units int64) {
	runes := []rune(string(p)) // what is not UTF-8 becomes U+FFFD, byte by byte
	return string(runes), int64(len(utf16.Encode(runes)))
}

// details sends how the job's machines are, if that has changed.
func (f *follower) details(ctx context.Context, v summary.View, j *saltpeter.JobStatus, known bool) error {
	now := told{run: j.LastRun, paused: j.Paused, skipped: j.Skipped, once: true}
	if f.texts {
		for _, at := range f.read {
			now.output += at.bytes
		}
	}
	if !known || f.told == now {
		return nil
	}
	f.told = now
	state := f.stateOf(v, j)
	if err := f.send(ctx, map[string]any{"type": "details", "cron": f.job, "data": state}); err != nil || !f.texts {
		return err
	}
	room := maxTurn // version 3.1 wants the output here, and whole
	if j.LastRun != nil {
		f.addOutput(ctx, v, j.LastRun.Num, state.Results, &room)
	}
	return f.send(ctx, map[string]any{f.job: state})
}
