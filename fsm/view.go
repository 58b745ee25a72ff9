package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// View is an immutable view of the replicated state at one index. What it gives out is shared: it must not be changed.
type View struct{ s *state }

// Index gives the index of the last entry that the view holds.
func (v *View) Index() uint64 { return v.s.Index }

// Epoch gives the cluster's epoch, from 1.
func (v *View) Epoch() uint64 { return v.s.Epoch }

// ClusterID gives the cluster's UUID, empty before it is initialised.
func (v *View) ClusterID() string { return v.s.ClusterID }

// Settings gives the active settings.
func (v *View) Settings() *saltpeter.Settings { return &v.s.revision.Settings }

// Revision gives the active configuration; number 0 says that there is none yet.
func (v *View) Revision() *saltpeter.Revision { return v.s.revision }

// History gives the last revisions, the one active included, newest last.
func (v *View) History() []saltpeter.PastRevision { return v.s.History }

// KnowsFiles reports whether files with this digest have been active before, or are.
func (v *View) KnowsFiles(digest string) bool { return slices.Contains(v.s.Digests, digest) }

// JobCount gives the number of active jobs.
func (v *View) JobCount() int { return len(v.s.revision.Jobs) }

// Job gives an active job.
func (v *View) Job(name string) (saltpeter.JobStatus, bool) {
	j, ok := v.s.jobs.Get(name)
	if !ok || !j.Active {
		return saltpeter.JobStatus{}, false
	}
	return v.status(j), true
}

func (v *View) status(j *job) saltpeter.JobStatus {
	st := saltpeter.JobStatus{
		Job: v.s.definition(j.Digest).job, Digest: j.Digest, Revision: j.Revision, Mark: j.Mark, Active: j.Going, Skipped: j.Skipped,
		LastFail: j.LastFail, Known: j.Known, Trimmed: len(j.Runs) >= v.s.limits.Runs || v.s.skipsFull(j),
	}
	for _, name := range st.Job.AfterAll {
		if !slices.Contains(j.Ready, name) {
			st.AfterMissing = append(st.AfterMissing, name)
		}
	}
	if len(j.Runs) > 0 {
		st.LastRun, _ = v.Run(j.Runs[len(j.Runs)-1])
	}
	if j.LastEnd != 0 {
		st.LastEnd = v.lastDecided(j)
	}
	if st.Failures = j.Failures; st.LastEnd != nil && st.LastEnd.State != saltpeter.RunOK {
		st.FailsOn = v.s.failsOn(j.Name)
	}
	for _, w := range v.s.windows.of(saltpeter.ScopeJob, j.Name) {
		if w.Pause && w.OffMillis == 0 {
			st.Paused = w
		}
	}
	return st
}

// maxLookBack is how many runs are looked through for one that decides.
const maxLookBack = 200

// lastDecided gives a job's newest finished run that is not tried again: until the last attempt has ended, the start before counts.
func (v *View) lastDecided(j *job) *saltpeter.Run {
	last, _ := v.Run(j.LastEnd)
	if last == nil || !last.TriedAgain() {
		return last
	}
	i, _ := slices.BinarySearch(j.Runs, j.LastEnd)
	for _, num := range slices.Backward(j.Runs[max(0, i-maxLookBack):i]) {
		if r, ok := v.Run(num); ok && r.State.Final() && !r.TriedAgain() {
			return r
		}
	}
	return nil
}

// Jobs gives the active jobs whose names lie after the given one, in the order of their names.
func (v *View) Jobs(after string, yield func(saltpeter.JobStatus) bool) {
	v.s.jobs.Ascend(after, func(name string, j *job) bool {
		if name == after || !j.Active {
			return true
		}
		return yield(v.status(j))
	})
}

// Definition gives the definition that a digest names, also of runs whose job has changed since.
func (v *View) Definition(d saltpeter.Digest) (*saltpeter.Job, bool) {
	def := v.s.definition(d)
	if def == nil {
		return nil, false
	}
	return def.job, true
}

// Run gives a run by number.
func (v *View) Run(num uint64) (*saltpeter.Run, bool) {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return nil, false
	}
	return &r.Run, true
}

// RunByID gives a run by name.
func (v *View) RunByID(id string) (*saltpeter.Run, bool) {
	r := v.s.runs.named(id)
	if r == nil {
		return nil, false
	}
	return &r.Run, true
}

// Runs gives runs with numbers below before, newest first; 0 means from the newest.
func (v *View) Runs(before uint64, yield func(*saltpeter.Run) bool) {
	v.FindRuns(saltpeter.RunFilter{Before: before}, func(r *saltpeter.Run, _ *saltpeter.Target) bool { return yield(r) })
}

// HasStart reports whether a start by hand with this idempotency key made a run.
func (v *View) HasStart(key string) bool {
	_, ok := v.s.keys.Get(key)
	return ok
}

// RunsOfJob is Runs for one job, active or not.
func (v *View) RunsOfJob(name string, before uint64, yield func(*saltpeter.Run) bool) {
	if name != "" {
		v.FindRuns(saltpeter.RunFilter{Job: name, Before: before}, func(r *saltpeter.Run, _ *saltpeter.Target) bool { return yield(r) })
	}
}

// Unfinished gives the runs that are not finished, oldest first.
func (v *View) Unfinished(yield func(*saltpeter.Run) bool) {
	v.s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		r, ok := v.Run(num)
		return !ok || yield(r)
	})
}

// Retries gives the runs that are to be tried again by an instant, at most so many, and when the next one is due; 0 = there is none.
func (v *View) Retries(millis int64, most int) (due []uint64, next int64) {
	v.s.retries.Scan(func(d dated[uint64]) bool {
		if d.millis > millis || len(due) == most {
			next = d.millis
			return false
		}
		due = append(due, d.what)
		return true
	})
	return due, next
}

// Backs gives the runs, finished or not, with machines whose winner came back after an assumed outcome, oldest first.
func (v *View) Backs(yield func(*saltpeter.Run) bool) {
	v.s.backs.Scan(func(num uint64, _ struct{}) bool {
		r, ok := v.Run(num)
		return !ok || yield(r)
	})
}

// UnfinishedCount gives the number of runs that are not finished.
func (v *View) UnfinishedCount() int { return v.s.unfinished.Len() }

// TargetCount gives the number of targets in all runs.
func (v *View) TargetCount() int { return v.s.targets }

// NextRetain gives the number of the next round of retention, for Retain.
func (v *View) NextRetain() uint64 { return v.s.Retained.Round + 1 }

// NextLoss gives the number of the next round of giving up segments, for LoseSegments.
func (v *View) NextLoss() uint64 { return v.s.Losses + 1 }

// Used is the highest command code that was ever applied, at least BaseCode: every member must know it.
func (v *View) Used() Code { return max(v.s.Used, BaseCode) }

// DroppedEarly counts the runs that went before their time because the totals are hard.
func (v *View) DroppedEarly() uint64 { return v.s.Early }

// Target gives one target.
func (v *View) Target(ref saltpeter.TargetRef) (saltpeter.Target, bool) {
	r, ok := v.s.runs.Get(ref.Run)
	if !ok || ref.Target >= r.size() {
		return saltpeter.Target{}, false
	}
	return r.target(ref.Target), true
}

// OutputKey names a target's output in the store. What the replicated state does not know has none.
func (v *View) OutputKey(ref saltpeter.TargetRef) (outlog.Key, bool) {
	r, ok := v.s.runs.Get(ref.Run)
	if !ok {
		return outlog.Key{}, false
	}
	return outlog.Key{Run: r.storedAs(), Target: ref.Target}, true
}

// FindTarget gives the target that a machine is in a run.
func (v *View) FindTarget(num uint64, machine string) (saltpeter.Target, bool) {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return saltpeter.Target{}, false
	}
	i, ok := r.find(machine)
	if !ok {
		return saltpeter.Target{}, false
	}
	return r.target(i), true
}

// TargetsOf gives a run's targets in drawn order, from a position on.
func (v *View) TargetsOf(num uint64, from uint32, yield func(saltpeter.Target) bool) {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return
	}
	for i := from; i < r.size(); i++ {
		if !yield(r.target(i)) {
			return
		}
	}
}

// LaunchedOn gives the targets of a launch that are the machine's, with their runs.
func (v *View) LaunchedOn(id saltpeter.LaunchID, machine string) []saltpeter.Target {
	r := v.s.runs.launched(id)
	if r == nil {
		return nil
	}
	t, ok := v.FindTarget(r.Num, machine)
	if !ok || t.Launch != id {
		return nil
	}
	return []saltpeter.Target{t}
}

// Skips gives a job's series of skipped ticks, oldest first.
func (v *View) Skips(name string) []saltpeter.Skip {
	j, ok := v.s.jobs.Get(name)
	if !ok {
		return nil
	}
	return j.series()
}

// Windows gives maintenance and pauses, active and recently ended, in the order in which they were set.
func (v *View) Windows() []saltpeter.Window {
	out := make([]saltpeter.Window, len(v.s.windows.list))
	for i, w := range v.s.windows.list {
		out[i] = *w
	}
	return out
}

// KeptFrom says which maintenance keeps a machine from starting anything at an instant, empty for none.
func (v *View) KeptFrom(machine string, millis int64) string {
	if w := v.s.windows.activeForMachine(machine, millis); w != nil {
		return describeWindow(w)
	}
	return ""
}

// Keeps reports whether a maintenance or a pause is to keep a job from running at an instant.
func (v *View) Keeps(job *saltpeter.Job, millis int64) bool {
	return v.s.windows.keeping(job.Name, job.Group, func(w *saltpeter.Window) bool { return windowOn(w, millis) }) != nil
}

// Nodes gives what the nodes say of themselves, by id.
func (v *View) Nodes() []NodeRecord { return v.s.nodes.Values() }

// Token gives the token with a hash, also one that was revoked or has expired.
func (v *View) Token(hash saltpeter.Digest) (saltpeter.Token, bool) {
	return v.s.tokens.Get(string(hash[:]))
}

// Tokens gives all tokens, those included that were revoked not long ago, in no order that means anything.
func (v *View) Tokens() []saltpeter.Token { return v.s.tokens.Values() }

// LaunchKey gives the id of the key under which a launch was or is to be made, empty where none was named.
func (v *View) LaunchKey(id saltpeter.LaunchID) string {
	if i := v.s.launchKeyAt(id); i >= 0 {
		return v.s.LaunchKeys[i].Key
	}
	return ""
}

// KeysInUse gives by key the runs that were launched under it and go on at an instant, or may for all that is known: a machine that was
// lost is waited for, for a week. They come in no order; the empty key stands for launches from before any was named.
func (v *View) KeysInUse(millis int64) map[string][]*saltpeter.Run {
	out := make(map[string][]*saltpeter.Run)
	v.s.scanTelling(millis, func(r *run) {
		for _, b := range r.Batches {
			key := v.LaunchKey(b.Launch)
			if l := out[key]; len(l) == 0 || l[len(l)-1] != &r.Run { // keys follow each other, and so do a run's batches
				out[key] = append(l, &r.Run)
			}
		}
	})
	return out
}

// NewestLaunchKey gives the id of the key under which launches are made now.
func (v *View) NewestLaunchKey() string { return newest(v.s.LaunchKeys) }

// FeedNext gives the number that the next event will have, from 1.
func (v *View) FeedNext() uint64 { return v.s.FeedNext }

// target gives the readable form of target i.
func (r *run) target(i uint32) saltpeter.Target {
	t := r.at(i)
	out := saltpeter.Target{
		Ref: saltpeter.TargetRef{Run: r.Num, Target: i}, Machine: t.machine.Value(), State: t.State,
		Code: int(t.Code), Signal: int(t.Signal), Text: t.Text,
		Presumed: t.has(flagAssumed), Replaced: t.has(flagReplaced), Back: t.has(flagBack), TwoHosts: t.has(flagTwoHosts),
		Killing: t.has(flagKilling), Done: t.has(flagDone),
		GrantedMillis: t.Granted, StartedMillis: t.Started, EndedMillis: t.Ended,
		NextSeq: t.NextSeq, Stored: t.Stored, LeftOut: t.LeftOut,
	}
	s := t.sight.Value()
	out.BootID, out.Host, out.WrapperVersion = s.bootID, s.host, s.version
	if t.nonce != nil {
		out.Nonce, out.Won = *t.nonce, true
	}
	if t.Batch >= 0 {
		b := r.Batches[t.Batch]
		out.Launch, out.LaunchedMillis = b.Launch, b.Millis
	}
	return out
}
