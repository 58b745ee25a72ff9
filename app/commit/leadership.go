package commit

import (
	"context"
	"errors"
	"slices"
	"uuid"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/scheduler"
)

// TermProposer proposes commands during one term of a leader. The components that run only on the leader use it to
// change the replicated state. [Leadership] implements it.
type TermProposer interface {
	Propose(ctx context.Context, prio cluster.Priority, cmd fsm.Command) (any, error)
}

// Leadership commits the leader's decisions during one Raft term. Each command is fenced by that term, which means that
// it is rejected once a later leader has taken over. Leadership implements scheduler.ReplicatedState.
type Leadership struct {
	committer *Committer
	term      uint64
}

// Leadership returns a Leadership for the given term.
func (c *Committer) Leadership(term uint64) *Leadership { return &Leadership{c, term} }

// Term returns the Raft term of this leadership.
func (l *Leadership) Term() uint64 { return l.term }

// Envelope returns the metadata to attach to commands that the leader proposes in this term.
func (l *Leadership) Envelope() fsm.Envelope { return l.committer.LeaderEnvelope(l.term) }

// Propose commits cmd, unless a later leader has taken over. It returns scheduler.ErrNotLeading if this node is no
// longer the leader.
func (l *Leadership) Propose(ctx context.Context, prio cluster.Priority, cmd fsm.Command) (any, error) {
	result, err := l.committer.Propose(ctx, prio, l.Envelope(), cmd)
	if errors.Is(err, cluster.ErrNotLeader) {
		return nil, scheduler.ErrNotLeading
	}
	return result, err
}

// View returns the current view of the replicated state.
func (l *Leadership) View() scheduler.View { return l.committer.view() }

// Claim commits the scheduler's claims, and returns their results in the same order. A claim decides whether a job runs
// at one scheduled time.
func (l *Leadership) Claim(ctx context.Context, claims []model.Claim) ([]model.ClaimResult, error) {
	parts := Split(claims, estimateClaimSize)
	results := make([][]model.ClaimResult, len(parts))
	proposePart := func(ctx context.Context, i int) error {
		result, err := l.Propose(ctx, cluster.High, &fsm.ClaimRuns{Claims: parts[i]})
		if err != nil {
			return err
		}
		results[i] = result.(fsm.ClaimRunsResult).Results
		if onClaimed := l.committer.OnClaimed; onClaimed != nil {
			onClaimed(l.committer.Wall().UnixMilli(), parts[i], results[i])
		}
		return nil
	}

	// A claim also settles all earlier scheduled times of its job. So if a job has several claims, the parts must be
	// committed in order.
	if !hasDistinctJobs(claims) {
		for i := range parts {
			if err := proposePart(ctx, i); err != nil {
				return nil, err
			}
		}
		return slices.Concat(results...), nil
	}

	// Otherwise propose the parts concurrently, so that the first runs to start don't delay the remaining claims.
	g, ctx := errgroup.WithContext(ctx)
	for i := range parts {
		g.Go(func() error { return proposePart(ctx, i) })
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return slices.Concat(results...), nil
}

func hasDistinctJobs(claims []model.Claim) bool {
	seen := make(map[string]bool, len(claims))
	for i := range claims {
		if seen[claims[i].Job] {
			return false
		}
		seen[claims[i].Job] = true
	}
	return true
}

// Retry starts a new attempt of each of the given failed runs.
func (l *Leadership) Retry(ctx context.Context, runs []uint64) error {
	for _, part := range Split(runs, estimateUint64Size) {
		if _, err := l.Propose(ctx, cluster.High, &fsm.RetryRuns{Runs: part}); err != nil {
			return err
		}
	}
	return nil
}

// StartPlanned starts manual runs that users requested in advance and that are now due. A run that can't start is
// recorded as skipped.
func (l *Leadership) StartPlanned(ctx context.Context, ids []string) error {
	for _, part := range Split(ids, estimateStringSize) {
		if _, err := l.Propose(ctx, cluster.High, &fsm.StartPlanned{IDs: part}); err != nil {
			return err
		}
	}
	return nil
}

// CatchUp runs a job on machines that were unreachable when the job was due. The list of machines must not be empty. If
// the list is too long for one Raft log entry, the excess machines are left out.
func (l *Leadership) CatchUp(ctx context.Context, job string, machines []string) error {
	firstPart := Split(machines, estimateStringSize)[0]
	_, err := l.Propose(ctx, cluster.Normal, &fsm.CatchUp{Job: job, Machines: firstPart})
	return err
}

// SetTargets records on which machines a run is to execute. A long list takes several log entries.
func (l *Leadership) SetTargets(ctx context.Context, run uint64, machines []model.ResolvedMachine) error {
	_, err := l.proposeTargets(ctx, Split(machines, estimateMachineSize), fsm.SetTargets{Run: run})
	return err
}

// FailedMachines returns the machines whose failures would end with the run, if they had left its job.
func (l *Leadership) FailedMachines(run *model.Run) (machines []string) {
	view := l.committer.view()
	machines = view.SuspendedMachines(run.Job)
	for _, failure := range view.OpenFailures(run.Job) {
		if failure.Machine != "" {
			machines = append(machines, failure.Machine)
		}
	}
	if run.Cause == model.CauseRetry {
		machines = append(machines, run.Machines...)
	}
	return machines
}

// SetTargetsAfterDepartures is like SetTargets, and also records that some machines have left the run's job. If they
// are too many for one log entry, the job's next run finds the rest.
func (l *Leadership) SetTargetsAfterDepartures(
	ctx context.Context, run uint64, machines []model.ResolvedMachine, left []string,
) error {
	parts := append(Split(machines, estimateMachineSize), nil) // the machines that left get a part of their own
	_, err := l.proposeTargets(ctx, parts,
		fsm.SetTargets{Run: run, DepartedMachines: Split(left, estimateStringSize)[0]})
	return err
}

// SetTargetsAndLaunch sets a run's machines and launches the first batch, in a single commit.
func (l *Leadership) SetTargetsAndLaunch(
	ctx context.Context, run uint64, machines []model.ResolvedMachine,
) (*model.Launch, error) {
	result, err := l.proposeTargets(ctx, Split(machines, estimateMachineSize), fsm.SetTargets{Run: run, Launch: true})
	launched, _ := result.(fsm.BatchLaunched) // the zero value if nothing was launched
	return launched.Launch, err
}

// proposeTargets commits the list of a run's machines, with one command for each part. last has the run's number, and
// the fields that only the last command sets. The result is that of the last command.
func (l *Leadership) proposeTargets(
	ctx context.Context, parts [][]model.ResolvedMachine, last fsm.SetTargets,
) (result any, err error) {
	attempt := uuid.NewV4().String() // tells the state machine which parts belong together
	for i, part := range parts {
		cmd := &fsm.SetTargets{Run: last.Run, ListID: attempt, Part: i, Last: i == len(parts)-1}
		if cmd.Last {
			cmd.Launch = last.Launch
			cmd.DepartedMachines = last.DepartedMachines
		}
		for indexInPart, m := range part {
			cmd.Machines = append(cmd.Machines, m.Machine)
			if !m.Up {
				cmd.DownIndexes = append(cmd.DownIndexes, indexInPart)
			}
		}
		if result, err = l.Propose(ctx, cluster.Normal, cmd); err != nil {
			return nil, err
		}
	}
	return result, nil
}

// LaunchBatch records that wrappers are about to be started on one batch of a run's machines. The result tells the
// launcher (such as Salt) where to start them.
func (l *Leadership) LaunchBatch(ctx context.Context, run uint64, batch int) (*model.Launch, error) {
	return l.proposeBatchLaunch(ctx, &fsm.LaunchBatch{Run: run, Batch: batch})
}

// ExecuteBatch is like LaunchBatch, but for a job whose command Salt runs directly, without a wrapper.
func (l *Leadership) ExecuteBatch(ctx context.Context, run uint64, batch int) (*model.Launch, error) {
	return l.proposeBatchLaunch(ctx, &fsm.ExecuteBatch{Run: run, Batch: batch})
}

func (l *Leadership) proposeBatchLaunch(ctx context.Context, cmd fsm.Command) (*model.Launch, error) {
	result, err := l.Propose(ctx, cluster.Normal, cmd)
	if err != nil {
		return nil, err
	}
	return result.(fsm.BatchLaunched).Launch, nil
}

// Report commits the output and results that machines have reported. These are facts rather than decisions of the
// leader, so they are accepted even if the leader has changed.
func (l *Leadership) Report(ctx context.Context, reports []model.Report) error {
	for _, part := range Split(reports, estimateReportSize) {
		_, err := l.committer.Propose(ctx, cluster.Low, l.committer.WrapperEnvelope(), &fsm.Report{Reports: part})
		if err != nil {
			return err
		}
	}
	return nil
}

// EndTargets ends some targets of a run, with final states that the leader has chosen.
func (l *Leadership) EndTargets(ctx context.Context, run uint64, ends []model.TargetEnd) error {
	for _, part := range Split(ends, estimateTargetEndSize) {
		if _, err := l.Propose(ctx, cluster.Normal, &fsm.EndTargets{Run: run, Ends: part}); err != nil {
			return err
		}
	}
	return nil
}

// EndRun ends a run that has no machines. state is the run's final state, and text explains it.
func (l *Leadership) EndRun(ctx context.Context, run uint64, state model.RunState, text string) error {
	_, err := l.Propose(ctx, cluster.Normal, &fsm.EndRun{Run: run, State: state, Text: text})
	return err
}

// RewindSchedules rewinds the jobs' schedules, to recover from a clock that ran ahead. Each job has a mark, which is
// the last scheduled time that was handled. Any mark later than maxTick is set to maxTick (Unix seconds).
func (l *Leadership) RewindSchedules(ctx context.Context, maxTick int64) error {
	_, err := l.Propose(ctx, cluster.Normal, &fsm.PullMarks{RewindToUnix: maxTick})
	return err
}
