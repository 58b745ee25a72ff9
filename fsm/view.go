package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// View is an immutable view of the replicated state at one log index. The values that its methods return are shared,
// and must not be modified.
type View struct{ s *state }

// Index returns the index of the last log entry that the view includes.
func (v *View) Index() uint64 { return v.s.Index }

// Epoch returns the cluster's epoch, a counter that starts at 1 and increases with each restore or recovery.
func (v *View) Epoch() uint64 { return v.s.Epoch }

// ClusterID returns the cluster's UUID, or "" if the cluster is not initialized yet.
func (v *View) ClusterID() string { return v.s.ClusterID }

// Settings returns the active settings.
func (v *View) Settings() *saltpeter.Settings { return &v.s.revision.Settings }

// Revision returns the active configuration revision. Its number is 0 if no configuration has been applied yet.
func (v *View) Revision() *saltpeter.Revision { return v.s.revision }

// History returns the most recent configuration revisions, newest last, including the active one.
func (v *View) History() []saltpeter.PastRevision { return v.s.PastRevisions }

// HasAppliedConfigDigest reports whether the configuration files with this digest are active now or were active
// earlier.
func (v *View) HasAppliedConfigDigest(digest string) bool {
	return slices.Contains(v.s.FilesDigests, digest)
}

// JobCount returns the number of active jobs.
func (v *View) JobCount() int { return len(v.s.revision.Jobs) }

// Job returns the status of an active job.
func (v *View) Job(name string) (saltpeter.JobStatus, bool) {
	j, ok := v.s.jobs.Get(name)
	if !ok || !j.Active {
		return saltpeter.JobStatus{}, false
	}
	return v.jobStatus(j), true
}

func (v *View) jobStatus(j *job) saltpeter.JobStatus {
	status := saltpeter.JobStatus{
		Job:      v.s.definitionByDigest(j.Digest).job,
		Digest:   j.Digest,
		Revision: j.Revision,
		Mark:     j.HighWaterMark,
		Active:   j.ActiveRuns,
		Skipped:  j.SkippedTicks,
		LastFail: j.LastFail,
		Known:    j.KnownFailure,
		Trimmed:  len(j.Runs) >= v.s.limits.Runs || v.s.isSkipHistoryFull(j),
	}
	for _, name := range status.Job.AfterAll {
		if !slices.Contains(j.SucceededDeps, name) {
			status.AfterMissing = append(status.AfterMissing, name)
		}
	}
	if len(j.Runs) > 0 {
		status.LastRun, _ = v.Run(j.Runs[len(j.Runs)-1])
	}
	if j.StatusRun != 0 {
		status.LastEnd = v.runShownAsJobStatus(j)
	}
	status.Failures = j.FailureStreak
	status.LastSuccessMillis, status.LastDurationMillis = j.LastSuccessMillis, j.LastDurationMillis
	if status.LastEnd != nil && status.LastEnd.State != saltpeter.RunOK {
		status.FailsOn = v.s.failingMachines(j.Name)
	}
	for _, w := range v.s.windows.forScope(saltpeter.ScopeJob, j.Name) {
		if w.Pause && w.OffMillis == 0 {
			status.Paused = w
		}
	}
	return status
}

// maxLookBackRuns limits how many of a job's recent runs a backward search examines.
const maxLookBackRuns = 200

// runShownAsJobStatus returns the run whose outcome is displayed for j. Normally that is j.StatusRun.
//
// While j.StatusRun is being retried, the job keeps showing its previous outcome. The result is then the newest earlier
// run with a final outcome.
func (v *View) runShownAsJobStatus(j *job) *saltpeter.Run {
	last, _ := v.Run(j.StatusRun)
	if last == nil || !last.TriedAgain() {
		return last
	}
	i, _ := slices.BinarySearch(j.Runs, j.StatusRun)
	for _, num := range slices.Backward(j.Runs[max(0, i-maxLookBackRuns):i]) {
		if r, ok := v.Run(num); ok && r.State.Final() && !r.TriedAgain() {
			return r
		}
	}
	return nil
}

// Jobs calls yield for each active job whose name sorts after the given name, in order of name.
func (v *View) Jobs(after string, yield func(saltpeter.JobStatus) bool) {
	v.s.jobs.Ascend(after, func(name string, j *job) bool {
		if name == after || !j.Active {
			return true
		}
		return yield(v.jobStatus(j))
	})
}

// InactiveJobs calls yield, in name order, for each job that has runs but is not in the active configuration.
func (v *View) InactiveJobs(yield func(name, group string)) {
	v.s.jobs.Scan(func(name string, j *job) bool {
		if !j.Active && len(j.Runs) > 0 {
			yield(name, j.Group)
		}
		return true
	})
}

// Definition returns the job definition with the given digest. Old definitions remain available while a run refers to
// them.
func (v *View) Definition(d saltpeter.Digest) (*saltpeter.Job, bool) {
	def := v.s.definitionByDigest(d)
	if def == nil {
		return nil, false
	}
	return def.job, true
}

// Run returns the run with the given number.
func (v *View) Run(num uint64) (*saltpeter.Run, bool) {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return nil, false
	}
	return &r.Run, true
}

// RunByID returns the run with the given ID.
func (v *View) RunByID(id string) (*saltpeter.Run, bool) {
	r := v.s.runs.findByID(id)
	if r == nil {
		return nil, false
	}
	return &r.Run, true
}

// Runs calls yield for each run with a number less than beforeNum, newest first. If beforeNum is 0, it starts at the
// newest run.
func (v *View) Runs(beforeNum uint64, yield func(*saltpeter.Run) bool) {
	v.FindRuns(saltpeter.RunFilter{Before: beforeNum}, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		return yield(r)
	})
}

// HasIdempotencyKey reports whether a manual run was started with this idempotency key.
func (v *View) HasIdempotencyKey(key string) bool {
	_, ok := v.s.startKeys.Get(key)
	return ok
}

// RunsOfJob is like Runs, but only for the named job, which need not be active.
func (v *View) RunsOfJob(name string, before uint64, yield func(*saltpeter.Run) bool) {
	if name != "" {
		v.FindRuns(saltpeter.RunFilter{Job: name, Before: before}, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
			return yield(r)
		})
	}
}

// Unfinished calls yield for each unfinished run, oldest first.
func (v *View) Unfinished(yield func(*saltpeter.Run) bool) {
	v.s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		r, ok := v.Run(num)
		return !ok || yield(r)
	})
}

// Retries returns the runs whose retry is due at nowMillis, up to the given limit. next is the due time of the first
// remaining retry, or 0 if none remains.
func (v *View) Retries(nowMillis int64, limit int) (due []uint64, next int64) {
	return dueEntries(v.s.retriesByTime, nowMillis, limit)
}

// Backs calls yield, oldest first, for each run with a machine that was assumed lost, but came back and is still
// running the command. The run may be finished.
func (v *View) Backs(yield func(*saltpeter.Run) bool) {
	v.s.reconnectedRuns.Scan(func(num uint64, _ struct{}) bool {
		r, ok := v.Run(num)
		return !ok || yield(r)
	})
}

// UnfinishedCount returns the number of unfinished runs.
func (v *View) UnfinishedCount() int { return v.s.unfinished.Len() }

// TargetCount returns the number of targets in all runs.
func (v *View) TargetCount() int { return v.s.targetCount }

// NextRetentionNumber returns the number to put in the Round field of the next Retain command.
func (v *View) NextRetentionNumber() uint64 { return v.s.LastRetain.Round + 1 }

// NextLossRound returns the number to put in the Round field of the next LoseSegments command.
func (v *View) NextLossRound() uint64 { return v.s.LastLossRound + 1 }

// HighestUsedCode returns the highest command code that was ever applied, and at least BaseCode. Every member must
// support it.
func (v *View) HighestUsedCode() Code { return max(v.s.HighestCode, BaseCode) }

// DroppedEarly returns how many runs were deleted before they expired, because the history exceeded a cluster-wide
// limit such as history_targets.
func (v *View) DroppedEarly() uint64 { return v.s.DroppedEarly }

// Target returns the target that ref identifies.
func (v *View) Target(ref saltpeter.TargetRef) (saltpeter.Target, bool) {
	r, ok := v.s.runs.Get(ref.Run)
	if !ok || ref.Target >= r.numTargets() {
		return saltpeter.Target{}, false
	}
	return r.exportTarget(ref.Target), true
}

// OutputKey returns the key of a target's output in the output store, or false if the run doesn't exist.
func (v *View) OutputKey(ref saltpeter.TargetRef) (outlog.Key, bool) {
	r, ok := v.s.runs.Get(ref.Run)
	if !ok {
		return outlog.Key{}, false
	}
	return outlog.Key{Run: r.outputStoreKey(), Target: ref.Target}, true
}

// FindTarget returns the target for machine in the run with the given number.
func (v *View) FindTarget(num uint64, machine string) (saltpeter.Target, bool) {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return saltpeter.Target{}, false
	}
	i, ok := r.findMachine(machine)
	if !ok {
		return saltpeter.Target{}, false
	}
	return r.exportTarget(i), true
}

// TargetsOf calls yield for each target of a run in order, starting at firstIndex.
func (v *View) TargetsOf(num uint64, firstIndex uint32, yield func(saltpeter.Target) bool) {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return
	}
	for i := firstIndex; i < r.numTargets(); i++ {
		if !yield(r.exportTarget(i)) {
			return
		}
	}
}

// TargetsOfLaunchOnMachine returns the target that the given launch started on machine, as a slice with one element. It
// returns nil if there is no such target.
func (v *View) TargetsOfLaunchOnMachine(id saltpeter.LaunchID, machine string) []saltpeter.Target {
	r := v.s.runs.findByLaunch(id)
	if r == nil {
		return nil
	}
	t, ok := v.FindTarget(r.Num, machine)
	if !ok || t.Launch != id {
		return nil
	}
	return []saltpeter.Target{t}
}

// Skips returns a job's history of skipped runs, oldest first. Each element covers consecutive scheduled times.
func (v *View) Skips(name string) []saltpeter.Skip {
	j, ok := v.s.jobs.Get(name)
	if !ok {
		return nil
	}
	return j.skipHistory()
}

// Windows returns the maintenance windows and pauses, including recently ended ones, in the order in which they were
// set.
func (v *View) Windows() []saltpeter.Window {
	out := make([]saltpeter.Window, len(v.s.windows.list))
	for i, w := range v.s.windows.list {
		out[i] = *w
	}
	return out
}

// KeptFrom returns a description of the maintenance window that covers machine at nowMillis, or "" if there is none.
func (v *View) KeptFrom(machine string, nowMillis int64) string {
	if w := v.s.windows.activeForMachine(machine, nowMillis); w != nil {
		return describeWindow(w)
	}
	return ""
}

// Keeps reports whether a maintenance window or a pause prevents job from running at nowMillis.
func (v *View) Keeps(job *saltpeter.Job, nowMillis int64) bool {
	return v.s.windows.findBlockingWindow(job.Name, job.Group, func(w *saltpeter.Window) bool {
		return isWindowActive(w, nowMillis)
	}) != nil
}

// Nodes returns the information that each node has published about itself, sorted by node ID.
func (v *View) Nodes() []NodeRecord { return v.s.nodes.Values() }

// Token returns the token with the given hash, even if it is revoked or expired.
func (v *View) Token(hash saltpeter.Digest) (saltpeter.Token, bool) {
	return v.s.tokens.Get(string(hash[:]))
}

// Tokens returns all tokens, including recently revoked ones, in no particular order.
func (v *View) Tokens() []saltpeter.Token { return v.s.tokens.Values() }

// LaunchKey returns the ID of the cluster key that the given launch uses, or "" if no key was set for it. The launch
// may be a past or a future one.
func (v *View) LaunchKey(id saltpeter.LaunchID) string {
	if i := v.s.launchKeyIndex(id); i >= 0 {
		return v.s.LaunchKeys[i].Key
	}
	return ""
}

// RunsByLaunchKey maps the ID of each cluster key to the runs that still need the key at nowMillis, in no particular
// order.
//
// A run needs its launch key for as long as it may be running. With a lost machine, that is until a week after the
// run's end. The empty ID holds the runs from before the first key was set.
func (v *View) RunsByLaunchKey(nowMillis int64) map[string][]*saltpeter.Run {
	out := make(map[string][]*saltpeter.Run)
	v.s.eachRunExpectingReports(nowMillis, func(r *run) {
		for _, b := range r.Batches {
			key := v.LaunchKey(b.Launch)
			// Keys and batches are both in launch order, so a duplicate can only be the last element.
			if runs := out[key]; len(runs) == 0 || runs[len(runs)-1] != &r.Run {
				out[key] = append(runs, &r.Run)
			}
		}
	})
	return out
}

// NewestLaunchKey returns the ID of the key that new launches use.
func (v *View) NewestLaunchKey() string { return currentLaunchKey(v.s.LaunchKeys) }

// NextEventSeq returns the sequence number of the next event. The first event has number 1.
func (v *View) NextEventSeq() uint64 { return v.s.FeedNext }

// exportTarget returns target i as a saltpeter.Target.
func (r *run) exportTarget(i uint32) saltpeter.Target {
	t := r.targetAt(i)
	out := saltpeter.Target{
		Ref:           saltpeter.TargetRef{Run: r.Num, Target: i},
		Machine:       t.machine.Value(),
		State:         t.State,
		Code:          int(t.Code),
		Signal:        int(t.Signal),
		Text:          t.Text,
		EndReason:     t.endReason(),
		Presumed:      t.hasFlag(flagAssumed),
		Replaced:      t.hasFlag(flagReplaced),
		Back:          t.hasFlag(flagReconnected),
		TwoHosts:      t.hasFlag(flagTwoHosts),
		Killing:       t.hasFlag(flagKilling),
		Done:          t.hasFlag(flagDone),
		GrantedMillis: t.GrantedMillis,
		StartedMillis: t.StartedMillis,
		EndedMillis:   t.EndedMillis,
		NextSeq:       t.NextSeq,
		Stored:        t.StoredBytes,
		LeftOut:       t.TruncatedBytes,
	}
	info := t.host.Value()
	out.BootID = info.bootID
	out.Host = info.host
	out.WrapperVersion = info.version
	if t.nonce != nil {
		out.Nonce, out.Won = *t.nonce, true
	}
	if t.Batch >= 0 {
		b := r.Batches[t.Batch]
		out.Launch = b.Launch
		out.LaunchedMillis = b.Millis
	}
	return out
}
