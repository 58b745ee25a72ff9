package scheduler

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// roleLauncher matches grains without any dispute. Each match takes matchTime.
type roleLauncher struct {
	*fakeLauncher
	matchTime atomic.Int64
}

func (r *roleLauncher) Resolve(
	ctx context.Context, job model.Job, subset []string, needUp bool,
) ([]model.ResolvedMachine, error) {
	sleep.For(ctx, time.Duration(r.matchTime.Load()))
	return r.fakeLauncher.Resolve(ctx, job, subset, needUp)
}

func (*roleLauncher) MatchesByMinionData(*model.Job) bool { return true }

// Salt is fast while the jobs are prepared, and slow when they are due.
func TestMatchAtStartDelaysNoJobByHalfASecond(t *testing.T) {
	for _, matchTime := range []time.Duration{50 * time.Millisecond, 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t)
			defer h.depose()
			h.sched.options.Standbys = &fakeStandbys{harness: h}
			launcher := &roleLauncher{fakeLauncher: h.launcher}
			h.sched.options.Launcher = func(*model.Settings) Launcher { return launcher }
			h.launcher.uncertain = true
			const jobs = 300
			for i := range jobs {
				job := newTestJob(fmt.Sprint("j", i))
				job.TargetType, job.Targets = "grain", []string{fmt.Sprint("role:", i)}
				h.model.putJob(job, time.Now().Unix())
			}
			h.lead()
			time.Sleep(59 * time.Second)

			launcher.matchTime.Store(int64(matchTime))
			time.Sleep(1500 * time.Millisecond)

			h.model.mu.Lock()
			defer h.model.mu.Unlock()
			matched := 0
			for _, run := range h.model.runs {
				if run.State != model.RunClaimed {
					matched++
				}
			}
			if matched != jobs {
				t.Errorf("with matches of %s, %d of %d runs had their machines in time", matchTime, matched, jobs)
			}
		})
	}
}
