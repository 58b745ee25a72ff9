package untidy

import (
	"cmp"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// quietWorld is a world in which only what the test says goes wrong. It has one job, "j", with one channel.
type quietWorld struct {
	*world
	checked int // the number of messages that expect has seen
}

func newQuietWorld(t testing.TB, seed uint64, keys jobKeys) *quietWorld {
	w := newWorld(t, seed, upgradeFirst)
	w.ticksEnd = never
	for _, name := range w.fleet {
		w.machines[name] = &machine{name: name}
	}
	keys.channels = channelNames[:1]
	keys.successPercent = cmp.Or(keys.successPercent, 100)
	if keys.targets == nil {
		keys.targets = w.fleet
	}
	w.jobs = []*jobHistory{{name: "j", versions: []jobKeys{keys}, work: func() time.Duration { return time.Second }}}
	w.activateConfig()
	return &quietWorld{world: w}
}

func (s *quietWorld) pass(d time.Duration) {
	for end := s.now.Truncate(stepInterval) + d; s.now < end; {
		s.now = s.now.Truncate(stepInterval) + stepInterval
		s.lead()
		s.report()
	}
}

// expect lets time pass. It must bring one message for each pattern, which is matched against its title and reason.
func (s *quietWorld) expect(d time.Duration, patterns ...string) {
	s.t.Helper()
	s.pass(d)

	var got []string
	for _, m := range s.jobs[0].messages[s.checked:] {
		got = append(got, m.Title+"\n"+m.Reason)
	}
	s.checked += len(got)
	matches := func(text, pattern string) bool { return regexp.MustCompile("(?s)" + pattern).MatchString(text) }
	if !slices.EqualFunc(got, patterns, matches) {
		s.t.Fatalf("messages by %s = %q, want %q", formatInstant(s.now), got, patterns)
	}
}

// failOn makes the command fail on the given machines, and on no others.
func (s *quietWorld) failOn(machines ...string) {
	for name, m := range s.machines {
		m.broken = nil
		if slices.Contains(machines, name) {
			m.broken = []period{{0, never}}
		}
	}
}

// start starts the job on the given machines, or on all, and returns once the first batch has been launched.
func (s *quietWorld) start(machines ...string) {
	s.request(s.jobs[0], model.StartRequest{Job: "j", Machines: machines})
	for r := s.runs[len(s.runs)-1]; r.seen.State == model.RunClaimed; {
		s.advanceRun(r)
	}
}

// play starts the job, lets it fail on the given machines, and expects the messages of the next minute.
func (s *quietWorld) play(failing []string, patterns ...string) {
	s.t.Helper()
	s.failOn(failing...)
	s.start()
	s.expect(time.Minute, patterns...)
}

// maintain puts a machine under maintenance for a while.
func (s *quietWorld) maintain(machine string, d time.Duration) {
	stored := (&window{machine: machine}).stored()
	stored.UntilMillis = s.wall().Add(d).UnixMilli()
	s.mustApply(&fsm.SetWindow{Window: stored})
}

func (s *quietWorld) expectFailingOn(want ...string) {
	s.t.Helper()
	if status, _ := s.store.View().Job("j"); !slices.Equal(status.FailsOn, want) {
		s.t.Fatalf("the job fails on %q at %s, want %q", status.FailsOn, formatInstant(s.now), want)
	}
}

// startAsPlanned plans a start for a few seconds from now, and makes it when it is due.
func (s *quietWorld) startAsPlanned(key string) {
	request := model.StartRequest{Job: "j", IdempotencyKey: key, At: s.wall().Add(stepInterval).Unix()}
	var id string
	s.apply(&fsm.StartRun{Request: request}, func(result any) { id = result.(fsm.RunStarted).RunID })
	s.pass(stepInterval)
	s.mustApply(&fsm.StartPlanned{IDs: []string{id}})
}
