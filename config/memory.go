package config

import (
	"bytes"
	"reflect"
	"time"

	"github.com/syscollective/saltpeter"
)

// memory holds what files say by themselves from one load to the next: most are as they were. What comes out is the same as without it.
type memory struct {
	parts    map[string]*part  // by name
	settings *settings         // with which their jobs were read
	progress func(percent int) // hears how far a load is, if not nil
}

// did notes that something of all files or jobs is read; both take about as long.
func (m *memory) did(n, all, before int) {
	if m.progress != nil {
		m.progress(before + 50*n/all)
	}
}

// loadUnguarded does the work of load.
func (m *memory) loadUnguarded(files []File, problems []saltpeter.Problem, guard *loadGuard) *Result {
	l := &loader{
		first: make(map[string]field), iCals: make(map[string]*iCalFile), guard: guard,
		today: time.Now().UTC().Format(time.DateOnly), hidden: count(problems, LevelError) > 0,
	}
	for _, p := range problems {
		l.addProblem(p)
	}
	parts := make(map[string]*part, len(files))
	for i, f := range files {
		guard.enter(f.Name)
		p := m.parts[f.Name]
		if p == nil || !bytes.Equal(p.data, f.Data) {
			p = readPart(f)
		}
		parts[f.Name] = p
		l.take(p)
		m.did(i+1, len(files), 0)
	}
	r := l.result(m)
	if r == nil {
		*m = memory{progress: m.progress}
		return m.loadUnguarded(files, problems, guard)
	}
	m.parts = parts
	l.finish(r, files, count(problems, LevelError) > 0)
	return r
}

// entry is a job in a file.
type entry struct {
	field
	report  report
	job     *saltpeter.Job // nil = not read yet; not meant for use where the report has errors
	targets place
}

// read reads the job once, and then lets go of what nobody asks for any more.
func (e *entry) read(s *settings, c *compiler) {
	if e.job != nil {
		return
	}
	e.job = readJob(&e.report, e.field, s, c)
	if targets, ok := e.val.field("targets"); ok {
		e.targets = targets.at()
	}
	left := new(value)
	for _, key := range []string{"after", "after_failure"} {
		if after, ok := e.val.field(key); ok {
			left.fields = append(left.fields, after)
		}
	}
	e.val = left
}

// same reports whether jobs that were read with these settings are the same with others.
func (s *settings) same(others *settings) bool {
	a, b := *s, *others
	a.notified.written, b.notified.written = nil, nil
	return reflect.DeepEqual(a, b)
}
