package pythonapi

import (
	"cmp"
	"context"
	"io"
	"math"
	"net/http"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// maxOutput is how much output an answer holds in all: beyond it the outputs are cut, and say so.
const maxOutput = 16 << 20

const cut = "\n[cut: this answer holds 16 MiB at most; /api/v1 and spctl logs have everything]\n"

// jobState is what the old program knew of a job.
type jobState struct {
	Next    string            `json:"next_run"`
	Last    string            `json:"last_run"`
	Overlap bool              `json:"overlap"`
	Group   string            `json:"group"`
	Targets []string          `json:"targets"`
	Results map[string]result `json:"results"`
}

// result is a machine's. While it runs, code and end are empty texts: the old UI shows null as failed.
type result struct {
	Started   string `json:"starttime"`
	Ended     string `json:"endtime"`
	Code      any    `json:"retcode"`
	Output    string `json:"ret"`
	Version   string `json:"wrapper_version"`
	Heartbeat string `json:"last_heartbeat"`
}

func (s *service) getStatus(r *http.Request, _ *server.PageRequest) (any, error) {
	v, err := s.Node.Read(r.Context(), true)
	if err != nil {
		return nil, err
	}
	room := maxOutput
	state := map[string]jobState{}
	v.Jobs("", func(j saltpeter.JobStatus) bool {
		st := s.stateOf(v, &j)
		if j.LastRun != nil {
			s.addOutput(r.Context(), v, j.LastRun.Num, st.Results, &room)
		}
		state[j.Job.Name] = st
		return r.Context().Err() == nil
	})
	return map[string]any{"running": running(v), "state": state}, r.Context().Err()
}

// stateOf gives a job's state without output.
func (s *service) stateOf(v summary.View, j *saltpeter.JobStatus) jobState {
	out := jobState{Group: j.Job.Group, Targets: []string{}, Results: map[string]result{}}
	if next, due := cronexpr.Of(&j.Job.Schedule).Next(s.Now()); due && j.Paused == nil {
		out.Next = instant(next.UnixMilli())
	}
	r := j.LastRun
	if r != nil {
		out.Last = instant(r.ClaimedMillis)
		v.TargetsOf(r.Num, 0, func(t saltpeter.Target) bool {
			out.Targets = append(out.Targets, t.Machine) // those that are down, too: the old UI shows only what stands here
			out.Results[t.Machine] = resultOf(r, &t)
			return true
		})
	}
	if skips := v.LastSkips(j.Job.Name, math.MaxInt64, 1); len(skips) > 0 {
		newest := skips[len(skips)-1]
		out.Overlap = newest.Reason == saltpeter.SkipOverlap && (r == nil || newest.Last*1000 >= r.ClaimedMillis)
	}
	return out
}

func resultOf(run *saltpeter.Run, t *saltpeter.Target) result {
	r := result{Started: instant(cmp.Or(max(t.StartedMillis, t.GrantedMillis, t.LaunchedMillis), run.ClaimedMillis)), Code: "", Version: t.WrapperVersion}
	if t.State.Final() {
		r.Code, r.Ended = t.Code, instant(t.EndedMillis)
	}
	return r
}

// addOutput puts the outputs of a run's machines into their results, as long as there is room.
func (s *service) addOutput(ctx context.Context, v summary.View, run uint64, results map[string]result, room *int) {
	v.TargetsOf(run, 0, func(t saltpeter.Target) bool {
		r := results[t.Machine]
		switch {
		case t.Stored == 0:
			r.Output = t.Text
		case *room <= 0:
			r.Output = cut
		default:
			text, whole := s.output(ctx, t.Ref, *room)
			*room -= len(text)
			if r.Output = text; !whole {
				r.Output += cut
			}
		}
		results[t.Machine] = r
		return ctx.Err() == nil
	})
}

// output reads a machine's stored output from its beginning.
func (s *service) output(ctx context.Context, ref saltpeter.TargetRef, most int) (text string, whole bool) {
	o, err := s.Node.Output(ctx, ref)
	if err != nil {
		return "[its output can't be read now]\n", true
	}
	p := make([]byte, min(o.Size(), int64(most)))
	n, err := o.ReadAt(p, 0)
	if err != nil && err != io.EOF { //nolint:errorlint // as io.ReaderAt has it
		s.Log.Debug("read output", "err", err)
	}
	whole = int64(n) == o.Size()
	return string(api.Marked(p[:n], 0, o.Gaps(), whole)), whole
}
