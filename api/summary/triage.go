package summary

import (
	"cmp"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/grep"
)

// Bounds of a triage.
const (
	maxNewJobs     = 300
	maxTriaged     = 20_000 // failed machines of all jobs whose message is read
	maxReadOfJob   = 1000
	maxJobMessages = 3
	fewMachines    = 3   // a job that fails on more is not blamed on one of them
	namedFailsOn   = 200 // JobStatus.FailsOn is cut at this length
)

// suspect is a job with a new failure.
type suspect struct {
	*jobView
	since    int64           // ms
	only     map[string]bool // the machines that are new, if the job already failed on others
	failures []failure
	messages []*message // the most frequent first
	placed   bool       // it belongs to a problem
}

// failure is one failed machine. Its message is nil if that could not be read in time.
type failure struct {
	machine string
	message *message
}

type message struct {
	api.MachineLine
	key string // equal for lines that say the same; empty if nothing was said
}

// triage sorts failing jobs, given with the newest failure first.
func (sc *Summarizer) triage(failed []*jobView, since time.Time, said *listener) api.Triage {
	out := api.Triage{Since: api.TimeOf(since), Old: []api.FailingJob{}}
	var fresh []*suspect
	var old, known []*jobView
	for _, j := range failed {
		if j.JobStatus.Known != nil {
			known = append(known, j)
		} else if s := sc.newFailure(j, since.UnixMilli()); s != nil {
			fresh = append(fresh, s)
		} else {
			old = append(old, j)
		}
	}
	old = append(old, known...)
	out.NewJobs, out.OldJobs, out.Known = len(fresh), len(old), len(known)
	for _, j := range old[:min(len(old), maxFailing)] {
		out.Old = append(out.Old, sc.failingJob(&suspect{jobView: j}))
	}
	fresh = fresh[:min(len(fresh), maxNewJobs)]
	// Small runs first: one run on thousands of machines must not use up the time for reading.
	slices.SortStableFunc(fresh, func(a, b *suspect) int { return cmp.Compare(failedIn(a.LastEnd), failedIn(b.LastEnd)) })
	for _, s := range fresh {
		s.read(said, min(maxReadOfJob, maxTriaged/len(fresh)))
	}
	slices.SortFunc(fresh, func(a, b *suspect) int {
		return cmp.Or(cmp.Compare(b.since, a.since), cmp.Compare(a.Job.Name, b.Job.Name))
	})
	out.Problems = sc.problems(fresh)
	return out
}

func failedIn(r *saltpeter.Run) int { return runSummary(r, 0).Failed }

// newFailure returns nil if a job has failed in much the same way since before a time.
func (sc *Summarizer) newFailure(j *jobView, since int64) *suspect {
	began := sc.failingSince(j, since)
	if began >= since {
		return &suspect{jobView: j, since: began}
	}
	before := sc.lastRun(RunQuery{Job: j.Job.Name, UntilMillis: since, State: index.Failed})
	if before == nil || before.Num >= j.LastEnd.Num || failedIn(j.LastEnd) < 2*failedIn(before) {
		return nil
	}
	// It fails on twice as many machines as it did. Those that succeeded then are news.
	wasOK, only := map[string]bool{}, map[string]bool{}
	sc.View.FindOutcomes(before.Num, func(s saltpeter.TargetState) bool { return s == saltpeter.OK }, func(machine string) { wasOK[machine] = true })
	sc.View.FindOutcomes(j.LastEnd.Num, index.IsFailure, func(machine string) {
		if wasOK[machine] && j.stillFailsOn(machine) {
			only[machine] = true
		}
	})
	if len(only) == 0 {
		return nil
	}
	return &suspect{jobView: j, since: j.LastEnd.EndedMillis, only: only}
}

// failingSince returns when the first of a job's failed runs in a row ended, or any time before limit if it was earlier than that.
// It reads the runs, because JobStatus.Failures starts again after a restore.
func (sc *Summarizer) failingSince(j *jobView, limit int64) int64 {
	began, fixed, walked, wasOK := j.LastEnd.EndedMillis, 0, 0, false
	sc.View.RunsOfJob(j.Job.Name, j.LastEnd.Num, func(r *saltpeter.Run) bool {
		switch {
		case r.State == saltpeter.RunOK: // a run on some machines ends the row only if it fixed all that failed before it
			fixed, wasOK = fixed+len(r.Machines), len(r.Machines) == 0
		case !index.Failed(r.State):
		case fixed > 0 && fixed >= failedIn(r):
			wasOK = true
		default:
			began, fixed = r.EndedMillis, 0
		}
		walked++
		return !wasOK && began >= limit && walked < index.MaxInARow
	})
	if wasOK || began < limit || walked < index.MaxInARow {
		return began
	}
	// The job runs often, so its last success is close to its first failure.
	if ok := sc.lastRun(RunQuery{Job: j.Job.Name, SinceMillis: limit, UntilMillis: began, State: func(s saltpeter.RunState) bool { return s == saltpeter.RunOK }}); ok != nil {
		return ok.EndedMillis
	}
	return sc.View.HistoryFrom(j.Job.Name)
}

// lastRun returns the newest run that matches, or nil.
func (sc *Summarizer) lastRun(q RunQuery) (last *saltpeter.Run) {
	q.Walk(sc.View, 0, 0, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		last = new(*r)
		return false
	})
	return last
}

// namesAll reports whether FailsOn lists exactly the machines on which a job fails.
func namesAll(j *saltpeter.JobStatus) bool {
	return len(j.FailsOn) > 0 && len(j.FailsOn) < namedFailsOn && !slices.Contains(j.FailsOn, "")
}

// stillFailsOn reports whether a machine that failed in the job's last failed run has not succeeded since.
func (j *jobView) stillFailsOn(machine string) bool {
	return !namesAll(&j.JobStatus) || slices.Contains(j.FailsOn, machine)
}

// WhereFailing returns a job's last failed run and the machines on which the job still fails. No machines means that it failed as a whole.
func WhereFailing(v View, job string) (run string, machines []string, err error) {
	j, err := FindJob(v, job)
	switch {
	case err != nil:
		return "", nil, err
	case !failing(&j):
		return "", nil, saltpeter.Errorf(saltpeter.CodeConflict, "job %q is not failing", job)
	case namesAll(&j):
		return j.LastEnd.ID, j.FailsOn, nil
	case slices.Contains(j.FailsOn, ""):
		return j.LastEnd.ID, nil, nil
	}
	machines = append(FailedOn(v, j.LastEnd), j.FailsOn...)
	slices.Sort(machines)
	return j.LastEnd.ID, slices.Compact(machines), nil
}

// read reads the messages of the first failed machines.
func (s *suspect) read(said *listener, most int) {
	byKey := map[string]*message{}
	add := func(machine, state, line string) *message {
		key := string(grep.Message(nil, line, machine))
		m := byKey[state+"\n"+key]
		if m == nil {
			m = &message{api.MachineLine{Line: line, State: state, Machine: machine}, key}
			byKey[state+"\n"+key], s.messages = m, append(s.messages, m)
		}
		m.Count++
		return m
	}
	said.v.TargetsOf(s.LastEnd.Num, 0, func(t saltpeter.Target) bool {
		if !wentWrong(&t) || !s.stillFailsOn(t.Machine) || s.only != nil && !s.only[t.Machine] {
			return true
		}
		f := failure{machine: t.Machine}
		if _, read := said.end(&t); read {
			f.message = add(t.Machine, t.State.String(), said.lastLine(&t))
		}
		s.failures = append(s.failures, f)
		return len(s.failures) < most
	})
	if len(s.failures) == 0 && s.LastEnd.Text != "" { // it reached no machine
		add("", s.LastEnd.State.String(), oneLine(s.LastEnd.Text))
	}
	slices.SortStableFunc(s.messages, func(a, b *message) int { return cmp.Compare(b.Count, a.Count) })
}

// saidOn returns the message of one failed machine, or for the empty name the most frequent one. It is nil if nothing was said.
func (s *suspect) saidOn(machine string) (m *message) {
	if i := slices.IndexFunc(s.failures, func(f failure) bool { return f.machine == machine }); i >= 0 {
		m = s.failures[i].message
	} else if machine == "" && len(s.messages) > 0 {
		m = s.messages[0]
	}
	if m == nil || m.key == "" {
		return nil
	}
	return m
}

// problems groups jobs: by machine, then the rest by message.
func (sc *Summarizer) problems(all []*suspect) []api.Trouble {
	out := []api.Trouble{}
	for _, jobs := range sharing(all, func(s *suspect) string {
		if len(s.failures) != 1 {
			return ""
		}
		return s.failures[0].machine
	}) {
		machine := jobs[0].failures[0].machine
		common, _ := commonMessage(jobs, machine)
		for _, s := range all { // a job that also fails elsewhere belongs here if this machine says the same
			if m := s.saidOn(machine); !s.placed && len(s.failures) <= fewMachines && m != nil && common != nil && m.key == common.key {
				s.placed, jobs = true, append(jobs, s)
			}
		}
		out = append(out, sc.trouble("machine", machine, jobs))
	}
	for _, jobs := range sharing(all, func(s *suspect) string {
		if m := s.saidOn(""); m != nil {
			return m.key
		}
		return ""
	}) {
		out = append(out, sc.trouble("message", "", jobs))
	}
	for _, s := range all {
		if !s.placed {
			out = append(out, sc.trouble("job", "", []*suspect{s}))
		}
	}
	slices.SortStableFunc(out, func(a, b api.Trouble) int {
		return cmp.Or(cmp.Compare(len(b.Jobs), len(a.Jobs)), cmp.Compare(b.Jobs[0].Machines, a.Jobs[0].Machines))
	})
	return out
}

// sharing places the jobs that share a key with another job, and returns them by key. It skips empty keys and jobs that are placed.
func sharing(all []*suspect, keyOf func(*suspect) string) (groups [][]*suspect) {
	at := map[string]int{}
	for _, s := range all {
		key := keyOf(s)
		if s.placed || key == "" {
			continue
		}
		if _, ok := at[key]; !ok {
			at[key], groups = len(groups), append(groups, nil)
		}
		groups[at[key]] = append(groups[at[key]], s)
	}
	groups = slices.DeleteFunc(groups, func(jobs []*suspect) bool { return len(jobs) < 2 })
	for _, s := range slices.Concat(groups...) {
		s.placed = true
	}
	return groups
}

// commonMessage returns the message that most jobs have (see saidOn), and how many have it.
func commonMessage(jobs []*suspect, machine string) (common *message, most int) {
	counts := map[string]int{}
	for _, s := range jobs {
		if m := s.saidOn(machine); m != nil {
			if counts[m.key]++; counts[m.key] > most {
				common, most = m, counts[m.key]
			}
		}
	}
	return common, most
}

func (sc *Summarizer) trouble(kind, machine string, jobs []*suspect) api.Trouble {
	t := api.Trouble{Kind: kind, Machine: machine, Only: machine != "", Since: api.Time(jobs[0].since)}
	if m, n := commonMessage(jobs, machine); m != nil {
		t.Line, t.Saying = m.Line, n
	}
	for _, s := range jobs {
		j := sc.failingJob(s)
		t.Since, t.Only, t.Jobs = min(t.Since, j.Since), t.Only && j.Machines == 1, append(t.Jobs, j)
	}
	return t
}

func (sc *Summarizer) failingJob(s *suspect) api.FailingJob {
	j := sc.jobSummary(s.jobView, nil)
	out := api.FailingJob{
		Name: j.Name, Group: j.Group, Since: api.Time(s.since), InARow: j.InARow, Last: j.Last, Machines: j.Last.Failed, Recent: j.Recent, Known: j.Known,
		Messages: []api.MachineLine{},
	}
	if namesAll(&s.JobStatus) {
		out.Machines = len(s.FailsOn)
	}
	for _, m := range s.messages {
		if out.Read += m.Count; len(out.Messages) < maxJobMessages {
			out.Messages = append(out.Messages, m.MachineLine)
		}
	}
	return out
}
