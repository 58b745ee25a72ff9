package summary

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/grep"
)

// Bounds of a comparison of two outputs.
const (
	comparedBytes = 128 << 10 // of the end of an output; four times as much of the successful one
	maxNewLines   = 20
	successLooks  = 200 // runs among which a success on the same machine is looked for
)

// NewLines compares a machine's output with the last success of the job before that run, on the same machine if possible.
func (sc *Summarizer) NewLines(ctx context.Context, run, machine string) (api.NewLines, error) {
	out := api.NewLines{Lines: []string{}}
	r, err := FindRun(sc.View, run)
	if err != nil {
		return out, err
	}
	t, err := FindMachine(sc.View, r, machine)
	if err != nil || r.OutputDropped || r.Cause == saltpeter.CauseExec { // each is another command
		return out, err
	}
	success, there := sc.lastSuccess(r, machine)
	if success == nil {
		return out, nil
	}
	before, err := sc.m.tail(ctx, &there, 4*comparedBytes)
	if err != nil {
		return out, err
	}
	now, err := sc.m.tail(ctx, &t, comparedBytes)
	if err != nil {
		return out, err
	}
	out.Run, out.Machine, out.Started = success.ID, there.Machine, api.Time(index.Began(success))
	out.Cut = t.Stored > uint64(len(now)) || there.Stored > uint64(len(before))
	seen := map[string]bool{"": true}
	for _, message := range messagesOf(before, &there) {
		seen[message] = true
	}
	for line, message := range messagesOf(now, &t) {
		if !seen[message] {
			seen[message], out.Lines = true, append(out.Lines, line)
		}
	}
	out.Total = len(out.Lines)
	out.Lines = slices.Clone(out.Lines[max(out.Total-maxNewLines, 0):])
	return out, nil
}

// messagesOf gives the whole lines in the end of a machine's output, each with its message. Of a progress bar it gives the last state.
func messagesOf(tail []byte, t *saltpeter.Target) iter.Seq2[string, string] {
	text := string(tail)
	if _, rest, found := strings.Cut(text, "\n"); found && t.Stored > uint64(len(tail)) {
		text = rest
	}
	return func(yield func(line, message string) bool) {
		var message []byte
		for line := range strings.Lines(text) {
			line = lastLine(line)
			if message = grep.Message(message[:0], line, t.Machine); !yield(line, string(message)) {
				return
			}
		}
	}
}

// lastSuccess finds the newest earlier run whose output is kept and that succeeded on a machine, or else on any machine.
func (sc *Summarizer) lastSuccess(r *saltpeter.Run, machine string) (found *saltpeter.Run, there saltpeter.Target) {
	var elsewhere *saltpeter.Run
	looks := 0
	sc.View.RunsOfJob(r.Job, r.Num, func(old *saltpeter.Run) bool {
		if old.Counts[saltpeter.OK] > 0 && !old.OutputDropped {
			if t, ok := sc.View.FindTarget(old.Num, machine); ok && t.State == saltpeter.OK {
				found, there = old, t
			} else if elsewhere == nil {
				elsewhere = old
			}
		}
		looks++
		return found == nil && looks < successLooks
	})
	if found != nil {
		return found, there
	}
	if last := sc.firstRun(saltpeter.RunFilter{Job: r.Job, Before: r.Num, State: func(s saltpeter.RunState) bool { return s == saltpeter.RunOK }}); last != nil && !last.OutputDropped {
		if t, ok := sc.View.FindTarget(last.Num, machine); ok && t.State == saltpeter.OK {
			return last, t
		}
		if elsewhere == nil {
			elsewhere = last
		}
	}
	if elsewhere != nil {
		sc.View.TargetsOf(elsewhere.Num, 0, func(t saltpeter.Target) bool {
			if t.State == saltpeter.OK {
				found, there = elsewhere, t
			}
			return found == nil
		})
	}
	return found, there
}
