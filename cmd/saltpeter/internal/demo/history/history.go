// Package history generates the demo's past runs. [WriteSampleBackup] simulates the leader, the wrappers and the users,
// and applies their commands to the real state machine in simulated time. It saves the result as a backup, which the
// demo's cluster restores. The package starts no goroutines.
package history

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/syscollective/saltpeter/cmd/saltpeter/internal/demo/sample"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/storage/backup"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

const (
	// frequentInterval is the threshold for a frequent job. A job counts as frequent if the time between its runs is
	// shorter than this.
	frequentInterval = 5 * time.Minute
	// frequentHistoryLength is how much history is simulated for a job that runs very often. A week of its runs would
	// slow down the demo's start, and the web pages show at most a day of them at once.
	frequentHistoryLength = 25 * time.Hour
)

// WriteSampleBackup simulates the past runs of the configured jobs, and writes the resulting state to w as a backup.
// The simulation keeps its files in scratchDir.
//
// The end argument says when the simulated history stops. It must be in the same time zone as the jobs' schedules.
func WriteSampleBackup(
	ctx context.Context, w io.Writer, files *config.Result, end time.Time, scratchDir string,
) (err error) {
	store := fsm.New(fsm.Options{FS: outlog.OS(), Dir: scratchDir})
	defer func() { err = errors.Join(err, store.Close()) }()
	if err := simulateHistory(ctx, store, files, end); err != nil {
		return err
	}
	_, err = store.WriteBackup(w, backup.Metadata{Term: term, Created: end.UnixMilli(), WithOutput: true})
	return err
}

// simulateHistory applies the whole sample history to an empty store: the configuration, the scheduled runs and the
// users' actions.
func simulateHistory(ctx context.Context, store *fsm.Store, files *config.Result, end time.Time) error {
	s := newSimulation(store, end)
	if err := s.activateConfig(files); err != nil {
		return err
	}
	for _, job := range files.Jobs {
		s.scheduleTicks(job)
	}
	for _, action := range sample.UserActions(end) {
		s.scheduleAt(action.Time, func() error { return s.applyAction(action) })
	}
	if err := s.run(ctx); err != nil {
		return err
	}

	// Report the week's problems, or the demo would begin with messages about those that ended long ago.
	reports := &fsm.ReportProblems{}
	for _, job := range files.Jobs {
		reports.Jobs = append(reports.Jobs, fsm.JobReport{Job: job.Name})
	}
	return s.apply(leaderActor, reports)
}

// activateConfig creates the cluster, and activates its jobs and settings.
func (s *simulation) activateConfig(files *config.Result) error {
	settings, err := json.Marshal(files.Settings)
	if err != nil {
		return fmt.Errorf("encode settings: %w", err)
	}

	definitions := &fsm.PutDefinitions{}
	revision := &fsm.ApplyConfig{ID: "sample", Last: true, FilesDigest: files.Digest, Settings: settings}
	for _, job := range files.Jobs {
		encoded, err := job.Encode()
		if err != nil {
			return fmt.Errorf("encode job %s: %w", job.Name, err)
		}
		definitions.Encoded = append(definitions.Encoded, encoded)
		revision.Jobs = append(revision.Jobs, model.JobDigest{Name: job.Name, Digest: model.DigestOf(encoded)})
	}

	const actor = "n1" // a node's name
	return s.apply(actor, &fsm.InitCluster{ClusterID: "sample"}, fsm.NewestRules(), definitions, revision)
}

// scheduleTicks makes the simulation start a run of the job at each of its scheduled times (ticks).
func (s *simulation) scheduleTicks(job *model.Job) {
	schedule := cronexpr.CompileCached(&job.Schedule)
	tick, ok := schedule.NextUnix(s.now.Unix()) // s.now is still the start of the history
	if !ok {
		return
	}

	// If the job runs very often, skip to the last part of the history.
	nextTick, _ := schedule.NextUnix(tick)
	interval := time.Duration(nextTick-tick) * time.Second
	if interval < frequentInterval {
		tick, ok = schedule.NextUnix(s.end.Add(-frequentHistoryLength).Unix())
	}

	status, _ := s.store.View().Job(job.Name)
	for ; ok && tick < s.end.Unix(); tick, ok = schedule.NextUnix(tick) {
		claim := model.Claim{Job: job.Name, Digest: status.Digest, Tick: tick, Cause: model.CauseTick}
		s.scheduleAt(time.Unix(tick, 0), func() error {
			return s.apply(leaderActor, &fsm.ClaimRuns{Claims: []model.Claim{claim}})
		})
	}
}

// applyAction applies the state machine command for something that a user did in the sample history, such as starting a
// job.
func (s *simulation) applyAction(action sample.UserAction) error {
	key := fmt.Sprint("sample-", s.index) // a unique idempotency key
	switch {
	case action.Exec != nil:
		job := *action.Exec
		job.Name = model.ExecJob
		job.Group = model.ExecJob
		job.OneOff = true
		job.UseWrapper = true
		job.OutputLimit = model.DefaultSettings().OutputLimit
		encoded, err := job.Encode()
		if err != nil {
			return fmt.Errorf("encode a one-off command: %w", err)
		}
		return s.apply(action.Person,
			&fsm.RunCommand{Definition: encoded, Request: model.StartRequest{IdempotencyKey: key}})
	case action.Start != nil:
		request := *action.Start
		request.IdempotencyKey = key
		return s.apply(action.Person, &fsm.StartRun{Request: request})
	case action.Window != nil && action.Window.Pause:
		return s.apply(action.Person, &fsm.SetWindow{Window: *action.Window})
	case action.Window != nil: // maintenance; unlike SetWindow, SetWindows can also plan it for later
		return s.apply(action.Person, &fsm.SetWindows{Windows: []model.Window{*action.Window}})
	default:
		return s.apply(action.Person, &fsm.MarkKnown{Job: action.KnownJob, Remark: action.Remark})
	}
}
