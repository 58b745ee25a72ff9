package summary

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/failure"
)

// When a job fails, the lines that it did not print in a successful run often show the cause. This file finds these new
// lines. Lines are compared after normalizing them, so a different number, ID or time doesn't make a line new.

const (
	// maxComparedBytes is how many bytes at the end of a machine's output are compared with the output of an earlier,
	// successful run.
	maxComparedBytes = 128 << 10
	// maxSuccessBytes limits how much output is read from an earlier, successful run for comparison. Only the end of
	// the output is read.
	maxSuccessBytes = 4 * maxComparedBytes
	// maxNewLines limits the result of comparing a machine's output with its earlier, successful output. If more lines
	// than this are new, only the last ones are returned.
	maxNewLines = 20
	// maxSuccessLookback limits how many of a job's earlier runs are searched for a success on a given machine.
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
	if err != nil {
		return out, err
	}
	// There is nothing to compare if the output was deleted, or if the run was a one-off command ("spctl exec").
	if r.OutputDropped || r.Cause == model.CauseExec {
		return out, nil
	}

	successRun, successTarget := s.findEarlierSuccessfulRun(r, machine)
	if successRun == nil {
		return out, nil
	}
	successOutput, err := s.service.readOutputTail(ctx, &successTarget, maxSuccessBytes)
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
	// Tell the user if only the end of either output was compared.
	out.Cut = target.StoredBytes > uint64(len(output)) || successTarget.StoredBytes > uint64(len(successOutput))

	// Keep the first occurrence of each line that the successful run didn't print. Blank lines are never new.
	seen := map[string]bool{"": true}
	for _, normalized := range normalizedLines(successOutput, &successTarget) {
		seen[normalized] = true
	}
	for line, normalized := range normalizedLines(output, &target) {
		if !seen[normalized] {
			seen[normalized] = true
			out.Lines = append(out.Lines, line)
		}
	}
	out.Total = len(out.Lines)
	out.Lines = slices.Clone(out.Lines[max(out.Total-maxNewLines, 0):])
	return out, nil
}

// normalizedLines yields each complete line at the end of a machine's output, together with a normalized copy. In the
// copy, placeholders replace numbers, IDs, times and the machine's name.
func normalizedLines(tail []byte, t *model.Target) iter.Seq2[string, string] {
	text := failure.TrimPartialFirstLine(tail, t.StoredBytes)
	return func(yield func(line, normalized string) bool) {
		var parsed failure.ParsedLine
		for line := range strings.Lines(text) {
			// LastLine reduces a line that was redrawn, such as a progress bar, to its final text.
			parsed.Parse(failure.LastLine(line), t.Machine)
			if !yield(parsed.Line, string(parsed.Key)) {
				return
			}
		}
	}
}

// findEarlierSuccessfulRun searches the job's runs before r for a success whose output is still stored. It prefers a
// success on the given machine, but accepts one on any machine. It returns the earlier run and the successful machine's
// result. The run is nil if nothing was found.
func (s *Summarizer) findEarlierSuccessfulRun(
	r *model.Run, machine string,
) (successRun *model.Run, successTarget model.Target) {
	// Search the recent runs, newest first. Remember the first one that succeeded only on other machines.
	var fallback *model.Run
	checked := 0
	s.View.RunsOfJob(r.Job, r.Num, func(earlier *model.Run) bool {
		if earlier.Counts[model.OK] > 0 && !earlier.OutputDropped {
			if t, ok := s.findSuccessfulTarget(earlier, machine); ok {
				successRun, successTarget = earlier, t
			} else if fallback == nil {
				fallback = earlier
			}
		}
		checked++
		return successRun == nil && checked < maxSuccessLookback
	})
	if successRun != nil {
		return successRun, successTarget
	}

	// The job's last successful run may be older than the runs that were searched.
	lastOK := newestRunBeforeNumber(s.View, model.RunFilter{Job: r.Job, State: isRunOK}, r.Num)
	if lastOK != nil && !lastOK.OutputDropped {
		if t, ok := s.findSuccessfulTarget(lastOK, machine); ok {
			return lastOK, t
		}
		if fallback == nil {
			fallback = lastOK
		}
	}

	// Settle for a success on another machine.
	if fallback != nil {
		s.View.TargetsOf(fallback.Num, fromFirstTarget, func(t model.Target) bool {
			if t.State == model.OK {
				successRun, successTarget = fallback, t
			}
			return successRun == nil
		})
	}
	return successRun, successTarget
}

// findSuccessfulTarget returns the result of a run on one machine, and reports whether the run succeeded there.
func (s *Summarizer) findSuccessfulTarget(r *model.Run, machine string) (t model.Target, succeeded bool) {
	t, found := s.View.FindTarget(r.Num, machine)
	return t, found && t.State == model.OK
}
