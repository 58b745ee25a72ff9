package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// stateModel is a minimal but faithful state machine for tests. It applies commands in the order in which they arrive,
// decides only from its own state, and rejects commands from other terms.
type stateModel struct {
	wall func() time.Time

	mu       sync.Mutex
	term     uint64
	settings model.Settings
	jobs     map[string]*modelJob
	defs     map[model.Digest]*model.Job
	runs     map[uint64]*modelRun
	order    []uint64
	launches int
	retries  map[uint64]int64    // time of each run's pending retry, in Unix milliseconds
	planned  map[string]int64    // time of each planned start, in Unix milliseconds
	awaited  map[string][]string // machines that each job awaits

	maintenance map[string]bool // machines under maintenance
	log         []string
	quiet       bool // disables the log
	start       time.Time
	onChange    func(runs []uint64, jobs bool) // called after each change
	injectErr   func(command string) error     // called before a proposal is applied; an error rejects it
	// gate blocks views and proposals until it is closed, to simulate a suspended process.
	gate     chan struct{}
	revision int
}

type modelJob struct {
	// failedRun is the run that the job's status shows because its failure is still open, or 0.
	failedRun uint64

	job    *model.Job
	digest model.Digest
	mark   int64
	paused bool
	ticks  map[int64]uint64 // maps each tick to its run number
	skips  []model.Skip
}

type modelRun struct {
	model.Run
	targets  []model.Target
	launches []*model.Launch
}

func newModel(wall func() time.Time) *stateModel {
	m := &stateModel{
		wall:        wall,
		settings:    model.DefaultSettings(),
		jobs:        map[string]*modelJob{},
		defs:        map[model.Digest]*model.Job{},
		maintenance: map[string]bool{},
		retries:     map[uint64]int64{},
		planned:     map[string]int64{},
		awaited:     map[string][]string{},
		runs:        map[uint64]*modelRun{},
		start:       time.Now(),
		onChange:    func([]uint64, bool) {},
		gate:        make(chan struct{}),
	}
	close(m.gate)
	return m
}

// putJob activates a job definition, as a new configuration would. A new or rescheduled job is due only after now.
func (m *stateModel) putJob(j *model.Job, now int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	encoded, _ := j.Encode()
	digest := model.DigestOf(encoded)
	m.defs[digest] = j
	stored := m.jobs[j.Name]
	if stored == nil {
		stored = &modelJob{mark: now, ticks: map[int64]uint64{}}
		m.jobs[j.Name] = stored
	} else if stored.job.Schedule != j.Schedule {
		stored.mark = max(stored.mark, now)
	}
	stored.job, stored.digest = j, digest
}

func (m *stateModel) logfLocked(format string, args ...any) {
	if !m.quiet {
		m.log = append(m.log, fmt.Sprintf("%+.3fs ", time.Since(m.start).Seconds())+fmt.Sprintf(format, args...))
	}
}

func (m *stateModel) logf(format string, args ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.logfLocked(format, args...)
}

// drainLog returns and clears the log. It sorts lines that have the same timestamp, because goroutines write them in no
// particular order.
func (m *stateModel) drainLog() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	lines := m.log
	m.log = nil
	timestamp := func(s string) string { return s[:strings.IndexByte(s, ' ')] }
	for i := 0; i < len(lines); {
		j := i
		for j < len(lines) && timestamp(lines[j]) == timestamp(lines[i]) {
			j++
		}
		slices.Sort(lines[i:j])
		i = j
	}
	return lines
}

// apply runs mutate as a command of the given term, and then calls onChange.
func (m *stateModel) apply(term uint64, command string, mutate func() (runs []uint64, jobs bool)) error {
	<-m.currentGate()
	m.mu.Lock()
	if term != m.term {
		m.mu.Unlock()
		return ErrNotLeading
	}
	if m.injectErr != nil {
		if err := m.injectErr(command); err != nil {
			m.mu.Unlock()
			return err
		}
	}
	runs, jobs := mutate()
	onChange := m.onChange
	m.mu.Unlock()
	onChange(runs, jobs)
	return nil
}

func (m *stateModel) currentGate() chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.gate
}

// applyExternal applies a change that does not come from the scheduler, and then calls onChange.
func (m *stateModel) applyExternal(mutate func() (runs []uint64, jobs bool)) {
	m.mu.Lock()
	runs, jobs := mutate()
	onChange := m.onChange
	m.mu.Unlock()
	onChange(runs, jobs)
}
