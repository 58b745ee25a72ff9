package summary

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/failure"
)

// Limits on the comparison of two outputs.
const (
	// maxComparedBytes limits the comparison of a run's output with that of an earlier, successful run. Only this many
	// bytes are read from the end of the newer output. Four times as many are read from the earlier output.
	maxComparedBytes = 128 << 10
	maxNewLines      = 20
	// maxSuccessLookback is the number of runs that are searched for a success on the same machine.
	maxSuccessLookback = 200
)

// NewOutputSinceLastSuccess compares a machine's output in a run with the output of the job's previous successful run,
// and returns the lines that are new. It prefers to compare with a success on the same machine.
func (s *Summarizer) NewOutputSinceLastSuccess(ctx context.Context, run, machine string) (api.NewLines, error) {
	out := api.NewLines{Lines: []string{}}
	r, err := FindRun(s.View, run)
	if err != nil {
		return out, err
	}
	target, err := FindMachine(s.View, r, machine)
	if err != nil || r.OutputDropped || r.Cause == saltpeter.CauseExec { // every exec run has a different command
		return out, err
	}
	successRun, successTarget := s.findEarlierSuccessfulRun(r, machine)
	if successRun == nil {
		return out, nil
	}
	successOutput, err := s.service.readOutputTail(ctx, &successTarget, 4*maxComparedBytes)
	if err != nil {
		return out, err
	}
	output, err := s.service.readOutputTail(ctx, &target, maxComparedBytes)
	if err != nil {
		return out, err
	}
	out.Run = successRun.ID
	out.Machine = successTarget.Machine
	out.Started = api.Time(index.RunStartMillis(successRun))
	out.Cut = target.Stored > uint64(len(output)) || successTarget.Stored > uint64(len(successOutput))
	seen := map[string]bool{"": true}
	for _, message := range normalizedLines(successOutput, &successTarget) {
		seen[message] = true
	}
	for line, message := range normalizedLines(output, &target) {
		if !seen[message] {
			seen[message] = true
			out.Lines = append(out.Lines, line)
		}
	}
	out.Total = len(out.Lines)
	out.Lines = slices.Clone(out.Lines[max(out.Total-maxNewLines, 0):])
	return out, nil
}

// normalizedLines yields each complete line in the tail of a machine's output, along with a normalized copy for
// comparisons. A line that was redrawn, such as a progress bar, is reduced to its final text.
func normalizedLines(tail []byte, t *saltpeter.Target) iter.Seq2[string, string] {
	text := failure.TrimPartialFirstLine(tail, t.Stored)
	return func(yield func(line, message string) bool) {
		var message failure.ParsedLine
		for line := range strings.Lines(text) {
			message.Parse(failure.LastLine(line), t.Machine)
			if !yield(message.Line, string(message.Key)) {
				return
			}
		}
	}
}

// findEarlierSuccessfulRun finds an earlier success of r's job, to compare output with. It returns the run and the
// successful machine's result. found is nil if there is none.
//
// It prefers the newest success on the given machine, and falls back to a success on any other machine. It skips runs
// whose output was deleted.
func (s *Summarizer) findEarlierSuccessfulRun(
	r *saltpeter.Run, machine string,
) (found *saltpeter.Run, successTarget saltpeter.Target) {
	var fallback *saltpeter.Run
	checked := 0
	s.View.RunsOfJob(r.Job, r.Num, func(earlier *saltpeter.Run) bool {
		if earlier.Counts[saltpeter.OK] > 0 && !earlier.OutputDropped {
			if t, ok := s.View.FindTarget(earlier.Num, machine); ok && t.State == saltpeter.OK {
				found, successTarget = earlier, t
			} else if fallback == nil {
				fallback = earlier
			}
		}
		checked++
		return found == nil && checked < maxSuccessLookback
	})
	if found != nil {
		return found, successTarget
	}
	last := newestRunBeforeNumber(s.View, saltpeter.RunFilter{Job: r.Job, State: isRunOK}, r.Num)
	if last != nil && !last.OutputDropped {
		if t, ok := s.View.FindTarget(last.Num, machine); ok && t.State == saltpeter.OK {
			return last, t
		}
		if fallback == nil {
			fallback = last
		}
	}
	if fallback != nil {
		s.View.TargetsOf(fallback.Num, 0, func(t saltpeter.Target) bool {
			if t.State == saltpeter.OK {
				found, successTarget = fallback, t
			}
			return found == nil
		})
	}
	return found, successTarget
}
