package scheduler

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

const (
	// ahead is how long before a job is due its targets are matched, and wrappers are had to wait for it.
	ahead = 15 * time.Second
	// foreseeEvery is how often the same job is looked at.
	foreseeEvery = 10
	// askBefore is how old an answer may be when a job is due before the launcher is asked again; freshMatch up to which age it counts.
	askBefore, freshMatch = 20 * time.Second, 30 * time.Second
	// lastCounts is up to which age the machines of a job's last run are its targets while no launcher can tell.
	lastCounts = time.Hour
	// judgeAgain is after how long machines are asked again whether their own data matches, judgeCounts for how long what they said counts.
	judgeAgain, judgeCounts = 8 * time.Minute, 10 * time.Minute
	// questions is how many expressions are matched at a time.
	questions = 8
	// mostSpread is within which time thousands of wrappers connect that were started together, spreadEach what each of them adds to it.
	mostSpread, spreadEach = 5 * time.Second, 2 * time.Millisecond
	// fewTargets is how many machines wrappers are had to wait on for a job that takes some of those that it matches.
	fewTargets = 50
)

// summonAgain are the pauses after which a machine gets another summons where no wrapper came to wait: it is down, or its program can't.
var summonAgain = [...]time.Duration{30 * time.Second, 2 * time.Minute, 10 * time.Minute, 30 * time.Minute}

// foresight has ready what runs need the moment they are due: whom their targets match, and wrappers that wait there. All of it may be
// missing or wrong without harm: then the run asks the launcher itself.
type foresight struct {
	l     *leadership
	due   *inbox[*upcoming]
	slots chan struct{}

	mu       sync.Mutex             // guards what follows
	known    map[string]*matchCache // by expression
	summoned map[waitingFor]*summoned
	swept    time.Time // when what nobody uses was forgotten
}

// upcoming is a job that is due soon.
type upcoming struct {
	digest saltpeter.Digest
	tick   int64
}

// matchCache is whom an expression matches.
type matchCache struct {
	found  []saltpeter.Resolved
	at     time.Time // when found was asked for; zero = never
	asked  time.Time // when it was asked last
	asking bool
	failed bool      // the last question was not answered
	silent time.Time // since when none was; zero = the last one was

	fit    map[string]bool // machines whose own data matches, where that decides
	judged time.Time       // when they were asked; zero = never
	// judging is since when they are being asked, zero if they aren't; deaf says that the last time nobody could ask them.
	judging time.Time
	deaf    bool
}

type waitingFor struct{ machine, place string }

// summoned says how often wrappers were summoned to a machine.
type summoned struct {
	times int
	again time.Time
}

func newForesight(l *leadership) *foresight {
	return &foresight{l: l, due: newInbox[*upcoming](), slots: make(chan struct{}, questions), known: make(map[string]*matchCache), summoned: make(map[waitingFor]*summoned)}
}

// prepare works until ctx ends.
func (f *foresight) prepare(ctx context.Context) {
	var g sync.WaitGroup
	defer g.Wait()
	var busy sync.Map // expressions that are looked at: while masters hang, looks at one must not pile up
	f.due.each(ctx, func(due []*upcoming) {
		f.forgetOld()
		for key, task := range f.tasks(due) {
			if _, on := busy.LoadOrStore(key, true); !on {
				g.Go(func() {
					defer busy.Delete(key)
					f.do(ctx, key, task)
				})
			}
		}
	})
}

// task is what is to be done for the jobs of one expression.
type task struct {
	due  time.Time
	jobs map[string]*saltpeter.Job // by place: one of each
}

// tasks puts together what needs the same answer.
func (f *foresight) tasks(due []*upcoming) map[string]*task {
	v := f.l.state.View()
	set := v.Settings()
	launcher := f.l.launcherOf(set)
	tasks := make(map[string]*task)
	for _, u := range due {
		job, ok := v.Definition(u.digest)
		if !ok || v.Keeps(job, u.tick*1000) {
			continue
		}
		_, place := f.l.summonerFor(set, job)
		if launcher == nil || place == "" && (launcher.Certain() || job.NumberOfTargets > 0 || job.Batch.Size > 0) { // that one matches in an instant, these ask who is up
			continue
		}
		key, at := keyOf(job), time.Unix(u.tick, 0)
		t := tasks[key]
		if t == nil {
			t = &task{due: at, jobs: make(map[string]*saltpeter.Job)}
			tasks[key] = t
		}
		if at.Before(t.due) {
			t.due = at
		}
		if old := t.jobs[place]; old == nil || old.NumberOfTargets > 0 {
			t.jobs[place] = job
		}
	}
	return tasks
}

func keyOf(job *saltpeter.Job) string { return job.TargetType + " " + strings.Join(job.Targets, ",") }

// do asks whom the jobs match, if that is not known well enough, and summons wrappers.
func (f *foresight) do(ctx context.Context, key string, t *task) {
	select {
	case f.slots <- struct{}{}:
		defer func() { <-f.slots }()
	case <-ctx.Done():
		return
	}
	var one *saltpeter.Job
	for _, job := range t.jobs {
		one = job
	}
	found, ok := f.ask(ctx, key, one, t.due)
	if !ok {
		return
	}
	if summoner, place := f.l.summonerFor(f.l.state.View().Settings(), one); place != "" && summoner.Judged(one) {
		found = f.judge(ctx, summoner, key, one, found)
	}
	for place, job := range t.jobs {
		if place != "" && (job.NumberOfTargets == 0 || len(found) <= fewTargets) {
			f.summon(ctx, job, place, found)
		}
	}
}

// ask gives whom a job matches, unless that can't be told or another asks already.
func (f *foresight) ask(ctx context.Context, key string, job *saltpeter.Job, due time.Time) (found []saltpeter.Resolved, ok bool) {
	f.mu.Lock()
	p := f.known[key]
	if p == nil {
		p = new(matchCache)
		f.known[key] = p
	}
	now := time.Now()
	known := !p.at.IsZero()
	if p.asking || known && now.Sub(p.at)+max(0, due.Sub(f.l.options.Wall())) <= askBefore {
		defer f.mu.Unlock()
		return p.found, known
	}
	p.asking, p.asked = true, now
	f.mu.Unlock()
	found, err := f.l.ask(ctx, f.l.state.View().Settings(), job, nil, false)
	f.mu.Lock()
	defer f.mu.Unlock()
	p.asking, p.failed = false, err != nil && !refusedForGood(err)
	switch {
	case !p.failed:
		p.silent = time.Time{}
	case p.silent.IsZero():
		p.silent = now
	}
	if err != nil {
		f.l.log.Debug("match targets before they are due", "job", job.Name, "err", err)
		return nil, false
	}
	p.found, p.at = found, now
	return found, true
}

// judge has machines look at their own data, if what they said is old, and gives those that match.
func (f *foresight) judge(ctx context.Context, summoner Prestarter, key string, job *saltpeter.Job, found []saltpeter.Resolved) (fit []saltpeter.Resolved) {
	f.mu.Lock()
	p := f.known[key]
	ask := p != nil && time.Since(p.judged) > judgeAgain
	f.mu.Unlock()
	if ask && len(found) > 0 {
		machines := make([]string, len(found))
		for i := range found {
			machines[i] = found[i].Machine
		}
		limit, cancel := context.WithTimeout(ctx, ahead)
		defer cancel()
		began := time.Now()
		f.mu.Lock()
		p.judging = began
		f.mu.Unlock()
		said, err := summoner.Judge(limit, job, machines)
		f.mu.Lock()
		if p.judging, p.deaf = (time.Time{}), err != nil; err == nil {
			p.fit, p.judged = setOf(said), began
		}
		f.mu.Unlock()
	}
	yes := f.fit(job)
	for i := range found {
		if yes[found[i].Machine] {
			fit = append(fit, found[i])
		}
	}
	return fit
}

// fit gives the machines whose own data matches a job's targets. While no launcher can ask them, what they said counts for longer. It is not changed.
func (f *foresight) fit(job *saltpeter.Job) map[string]bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.known[keyOf(job)]
	if p == nil || time.Since(p.judged) > lastCounts || time.Since(p.judged) > judgeCounts && !p.unanswered() {
		return nil
	}
	return p.fit
}

// unheard reports whether a job's machines should have said by now whether their own data matches, and no launcher could ask them.
func (f *foresight) unheard(job *saltpeter.Job) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.known[keyOf(job)]
	return p != nil && (p.deaf || p.unanswered() || !p.judging.IsZero() && time.Since(p.judging) >= leastAsk)
}

// unanswered reports whether the launcher had the time to answer, and didn't.
func (p *matchCache) unanswered() bool {
	return p.failed || p.asking && time.Since(p.asked) >= leastAsk
}

// forgetOld keeps what nobody uses any more from growing.
func (f *foresight) forgetOld() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.swept) < time.Minute {
		return
	}
	f.swept = time.Now()
	maps.DeleteFunc(f.known, func(_ string, p *matchCache) bool { return !p.asking && time.Since(p.asked) > lastCounts })
	maps.DeleteFunc(f.summoned, func(_ waitingFor, s *summoned) bool { return time.Since(s.again) > lastCounts })
}

// recall gives whom a job matches if that is known well enough. Silent says that the launcher was asked in time, and did not answer.
func (f *foresight) recall(job *saltpeter.Job) (found []saltpeter.Resolved, ok, silent bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.known[keyOf(job)]
	if p == nil {
		return nil, false, false
	}
	if !p.at.IsZero() && time.Since(p.at) < freshMatch {
		return p.found, true, false
	}
	return nil, false, p.unanswered() && (p.silent.IsZero() || time.Since(p.silent) < lastCounts)
}

// summon has wrappers wait on those of the machines where none does.
func (f *foresight) summon(ctx context.Context, job *saltpeter.Job, place string, found []saltpeter.Resolved) {
	v := f.l.state.View()
	summoner, now := f.l.summonerFor(v.Settings(), job)
	if summoner == nil || now != place {
		return
	}
	var need []string
	for i := range found {
		if name := found[i].Machine; f.needs(name, place) && v.KeptFrom(name, f.l.options.Wall().UnixMilli()) == "" {
			need = append(need, name)
		}
	}
	if len(need) == 0 {
		return
	}
	limit, cancel := context.WithTimeout(ctx, ahead)
	defer cancel()
	if err := summoner.Summon(limit, job, need, min(mostSpread, time.Duration(len(need))*spreadEach)); err != nil && ctx.Err() == nil {
		f.l.log.Info("can't start waiting wrappers", "job", job.Name, "machines", len(need), "err", err)
	}
}

// needs reports whether wrappers are to be summoned to a machine; then it counts as summoned.
func (f *foresight) needs(machine, place string) bool {
	who := waitingFor{machine, place}
	waits := f.l.options.Waiters.Waits(machine, place)
	f.mu.Lock()
	defer f.mu.Unlock()
	r := f.summoned[who]
	switch {
	case waits:
		delete(f.summoned, who)
		return false
	case r == nil:
		r = new(summoned)
		f.summoned[who] = r
	case time.Now().Before(r.again):
		return false
	}
	r.again = time.Now().Add(summonAgain[min(r.times, len(summonAgain)-1)])
	r.times++
	return true
}
