package pythonapi

import (
	"cmp"
	"context"
	"io"
	"math"
	"net/http"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// This file describes each job and its last run in the format of the Python Saltpeter, this program's predecessor. The
// /status route returns this state for all jobs. The predecessor's web UI (the "old UI") gets it for the jobs that it
// subscribes to.

// maxOutputBytes limits the total size of the machines' output in one response. Output that doesn't fit is cut off.
const maxOutputBytes = 16 << 20

// truncationNotice is added to a machine's output where it was cut off.
const truncationNotice = "\n[cut: this answer holds 16 MiB at most; /api/v1 and spctl logs have everything]\n"

// jobState is the state of a job in the Python Saltpeter's format.
type jobState struct {
	Next    string                   `json:"next_run"`
	Last    string                   `json:"last_run"`
	Overlap bool                     `json:"overlap"` // the last start was skipped because of an overlap
	Group   string                   `json:"group"`
	Targets []string                 `json:"targets"`
	Results map[string]machineResult `json:"results"` // by machine name
}

// machineResult is one machine's result in the old UI's format.
type machineResult struct {
	Started string `json:"starttime"`
	Ended   string `json:"endtime"`
	// Code is the exit code. While the command is running, Code and Ended are "", because the old UI would show null as
	// a failure.
	Code      any    `json:"retcode"`
	Output    string `json:"ret"`
	Version   string `json:"wrapper_version"`
	Heartbeat string `json:"last_heartbeat"`
}

func (s *legacyAPIService) getStatus(r *http.Request, _ *server.PageRequest) (any, error) {
	view, err := s.Node.Read(r.Context(), readLocal)
	if err != nil {
		return nil, err
	}

	budget := maxOutputBytes
	states := map[string]jobState{}
	view.Jobs("", func(j model.JobStatus) bool {
		state := s.buildJobState(view, &j)
		if j.LastRun != nil {
			s.addOutputToResults(r.Context(), view, j.LastRun.Num, state.Results, &budget)
		}
		states[j.Job.Name] = state
		return r.Context().Err() == nil
	})
	return map[string]any{"running": listActiveRuns(view), "state": states}, r.Context().Err()
}

// buildJobState returns the state of a job, without the machines' output.
func (s *legacyAPIService) buildJobState(view summary.View, j *model.JobStatus) jobState {
	out := jobState{Group: j.Job.Group, Targets: []string{}, Results: map[string]machineResult{}}

	next, hasNext := cronexpr.CompileCached(&j.Job.Schedule).Next(s.Now())
	if hasNext && !j.PausedAt(s.Now().UnixMilli()) {
		out.Next = formatTime(next.UnixMilli())
	}

	if run := j.LastRun; run != nil {
		out.Last = formatTime(run.ClaimedMillis)
		view.TargetsOf(run.Num, 0, func(t model.Target) bool {
			// Include machines that are down, because the old UI shows only the machines in this list.
			out.Targets = append(out.Targets, t.Machine)
			out.Results[t.Machine] = newMachineResult(run, &t)
			return true
		})
	}

	out.Overlap = lastStartOverlapped(view, j)
	return out
}

// lastStartOverlapped reports whether the job's most recent start was skipped because an earlier run was still active.
func lastStartOverlapped(view summary.View, j *model.JobStatus) bool {
	// LastSkips returns the skips since sinceTick, but at least minCount. These values select only the newest one.
	const sinceTick, minCount = math.MaxInt64, 1
	skips := view.LastSkips(j.Job.Name, sinceTick, minCount)
	if len(skips) == 0 {
		return false
	}

	newest := skips[len(skips)-1]
	skippedMillis := newest.Last * 1000
	ranSince := j.LastRun != nil && j.LastRun.ClaimedMillis > skippedMillis
	return newest.Reason == model.SkipOverlap && !ranSince
}

func newMachineResult(run *model.Run, t *model.Target) machineResult {
	// If the command has not started, show the time of the latest step toward its start.
	started := cmp.Or(max(t.StartedMillis, t.GrantedMillis, t.LaunchedMillis), run.ClaimedMillis)

	result := machineResult{Started: formatTime(started), Code: "", Version: t.WrapperVersion}
	if t.State.Final() {
		result.Code = t.Code
		result.Ended = formatTime(t.EndedMillis)
	}
	return result
}

// addOutputToResults adds each machine's output to the results map. It adds at most *budget bytes of output, and
// truncates the rest. It subtracts the added bytes from *budget.
func (s *legacyAPIService) addOutputToResults(
	ctx context.Context, view summary.View, run uint64, results map[string]machineResult, budget *int,
) {
	view.TargetsOf(run, 0, func(t model.Target) bool {
		result := results[t.Machine]
		switch {
		case t.StoredBytes == 0: // the size of the stored output
			result.Output = t.Text // there is no output, so show the explanation of the machine's state
		case *budget <= 0:
			result.Output = truncationNotice
		default:
			text, complete := s.readOutput(ctx, t.Ref, *budget)
			*budget -= len(text)
			result.Output = text
			if !complete {
				result.Output += truncationNotice
			}
		}
		results[t.Machine] = result
		return ctx.Err() == nil
	})
}

// readOutput returns up to limit bytes from the start of a machine's stored output, with a marker line at each gap.
// complete is false if the limit or a read error cut the output short. If the output can't be opened at all, text is a
// notice that says so.
func (s *legacyAPIService) readOutput(
	ctx context.Context, ref model.TargetRef, limit int,
) (text string, complete bool) {
	output, err := s.Node.Output(ctx, ref)
	if err != nil {
		return "[its output can't be read now]\n", true
	}

	buf := make([]byte, min(output.Size(), int64(limit)))
	n, err := output.ReadAt(buf, 0)
	if err != nil && err != io.EOF { //nolint:errorlint // io.ReaderAt returns io.EOF unwrapped
		s.Log.Debug("read output", "err", err)
	}
	complete = int64(n) == output.Size()
	const chunkOffset = 0
	withGapMarkers := api.MarkGaps(buf[:n], chunkOffset, output.Gaps(), complete)
	return string(withGapMarkers), complete
}
