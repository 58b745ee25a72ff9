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
	// maxComparedBytes is how much of the end of an output is compared. The successful output that serves as the
	// reference gets four times this limit.
	maxComparedBytes = 128 << 10
	maxNewLines      = 20
	// maxSuccessLookback is the number of runs that are searched for a success on the same machine.
	maxSuccessLookback = 200
)

// NewLines compares a machine's output in a run with the output of the job's previous successful run, and returns the
// lines that are new. It prefers to compare with a success on the same machine.
func (s *Summarizer) NewLines(ctx context.Context, run, machine string) (api.NewLines, error) {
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
		var message failure.Message
		for line := range strings.Lines(text) {
			message.Parse(failure.LastLine(line), t.Machine)
			if !yield(message.Line, string(message.Key)) {
				return
			}
		}
	}
}

// findEarlierSuccessfulRun returns an earlier run of r's job that succeeded on machine and still has its output, and
// that machine's result. It prefers the newest such run. If it finds none, it returns a run that succeeded on another
// machine, with that machine's result. If that fails too, found is nil.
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
