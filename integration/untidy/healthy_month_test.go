package untidy

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/fsm"
)

const (
	day   = 24 * time.Hour
	week  = 7 * day
	month = 30 * day
)

// healthyKind is a kind of job that has no new problem, though some of its starts take far longer than others.
type healthyKind struct {
	keys jobKeys
	// A command takes up to short. With a chance of longPercent, it takes up to long.
	short, long time.Duration
	longPercent int
	// prepare makes the world untidy in a way that the job tolerates. It may be nil.
	prepare func(w *world, job *jobHistory)
}

var healthyKinds = map[string]healthyKind{
	"queue that is usually empty": {
		keys:  jobKeys{every: time.Minute, targets: []string{"m1"}, timeout: time.Hour},
		short: 5 * time.Second, long: 10 * time.Minute, longPercent: 2,
	},
	"queue whose starts wait": {
		keys:  jobKeys{every: 5 * time.Minute, numberOfTargets: 1, overlap: "wait"},
		short: 30 * time.Second, long: time.Hour, longPercent: 5,
	},
	"backup that is full on Sundays": {
		keys: jobKeys{every: day},
		prepare: func(w *world, job *jobHistory) {
			job.work = func() time.Duration {
				if w.wall().Weekday() == time.Sunday {
					return w.minutes(15*60, 20*60)
				}
				return w.minutes(5, 12)
			}
		},
	},
	"laptops": {
		keys:  jobKeys{every: time.Hour, unreachablePercent: 100, overlap: "machine"},
		short: 5 * time.Minute,
		prepare: func(w *world, _ *jobHistory) {
			w.machines["m1"].off = []period{{0, never}}
			for evening := 18*time.Hour + 30*time.Minute; evening < month; evening += day {
				w.machines["m2"].off = append(w.machines["m2"].off, period{evening, evening + 14*time.Hour})
			}
		},
	},
	"tolerated failures": {
		keys:  jobKeys{every: 30 * time.Minute, successPercent: 75},
		short: time.Minute, long: 2 * time.Hour, longPercent: 2,
		prepare: func(w *world, _ *jobHistory) { w.machines["m1"].failPercent = 50 },
	},
	"machine under maintenance for good": {
		keys:  jobKeys{every: 15 * time.Minute, overlap: "machine"},
		short: time.Minute, long: 100 * time.Minute, longPercent: 1,
		prepare: func(w *world, _ *jobHistory) {
			w.machines["m1"].off = []period{{0, never}}
			w.mustApply(&fsm.SetWindow{Window: (&window{machine: "m1"}).stored()})
		},
	},
	"machines that are created and deleted all day": {
		keys:  jobKeys{every: 30 * time.Minute},
		short: time.Minute,
		prepare: func(w *world, _ *jobHistory) {
			w.currentMachines = func() (names []string) {
				for i := range 3 + w.IntN(8) {
					name := fmt.Sprintf("web-%d", int(w.now/time.Hour)+i)
					w.machines[name] = &machine{name: name}
					names = append(names, name)
				}
				return names
			}
		},
	},
	"drift report, with one machine that always differs": {
		keys:  jobKeys{every: day},
		short: time.Minute, long: 100 * time.Minute, longPercent: 5,
		prepare: func(w *world, _ *jobHistory) { w.machines["m1"].failPercent = 100 },
	},
	"overlapping probe": {
		keys:  jobKeys{every: 10 * time.Minute, overlap: "allow"},
		short: time.Minute, long: 100 * time.Minute, longPercent: 5,
	},
	"report with a deadline": {
		keys:  jobKeys{every: 30 * time.Minute, finishWithin: 6 * time.Hour},
		short: 3 * time.Minute, long: 5 * time.Hour, longPercent: 1,
	},
	"deployment with retries": {
		keys:  jobKeys{every: 6 * time.Hour, hasParameters: true, retries: 5, retryDelay: time.Minute},
		short: time.Minute, long: 100 * time.Minute, longPercent: 10,
		prepare: func(w *world, _ *jobHistory) { w.machines["m1"].failPercent = 10 },
	},
	"rollout of many hours": {
		keys:  jobKeys{every: 2 * time.Hour, batchSize: 1},
		short: 2 * time.Minute, long: 3 * time.Hour, longPercent: 50,
	},
}

// BenchmarkHealthyMonth counts the messages about five jobs of each healthy kind. There must be none after a week.
func BenchmarkHealthyMonth(b *testing.B) {
	for b.Loop() {
		firstWeek := 0
		for name, kind := range healthyKinds {
			for seed := range uint64(5) {
				messages := runHealthyMonth(b, kind, seed)

				firstWeek += len(messages)
				if i := slices.IndexFunc(messages, func(m message) bool { return m.at > week }); i >= 0 {
					b.Errorf("%s, seed %d: %q on day %d", name, seed, messages[i].Title, messages[i].at/day+1)
				}
			}
		}
		b.ReportMetric(float64(firstWeek), "messages")
	}
}

// BenchmarkHealthyMonthOnLargeFleet runs a job with "success: 95%" that fails on a random 2 % of 1,000 machines.
func BenchmarkHealthyMonthOnLargeFleet(b *testing.B) {
	var fleet []string
	for i := range 1000 {
		fleet = append(fleet, fmt.Sprintf("web-%d", i))
	}
	for b.Loop() {
		s := newQuietWorld(b, 1, jobKeys{successPercent: 95})
		for s.now < month {
			s.runOnFleet(fleet, 2)
			s.expect(time.Hour)
		}
		s.check(s.store.Close())
	}
}

func runHealthyMonth(b *testing.B, kind healthyKind, seed uint64) []message {
	s := newQuietWorld(b, seed, kind.keys)
	defer func() { s.check(s.store.Close()) }()
	job := s.jobs[0]
	job.work = func() time.Duration {
		if s.chance(kind.longPercent) {
			return time.Duration(s.Int64N(int64(kind.long)))
		}
		return time.Duration(s.Int64N(int64(kind.short)))
	}
	if kind.prepare != nil {
		kind.prepare(s.world, job)
	}

	s.pass(month)

	if len(job.starts) < 25 {
		b.Fatalf("the job had only %d starts", len(job.starts))
	}
	return job.messages
}
