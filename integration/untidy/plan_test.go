package untidy

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// fleetSize is the number of machines that a message still lists by name.
const fleetSize = 5

var channelNames = []string{"chat", "mail", "pager"}

// dice draws the random decisions of one seed.
type dice struct{ *rand.Rand }

func (d dice) chance(percent int) bool { return d.IntN(100) < percent }

func (d dice) minutes(from, to int) time.Duration {
	return time.Duration(from+d.IntN(to-from+1)) * time.Minute
}

func oneOf[T any](d dice, choices ...T) T { return choices[d.IntN(len(choices))] }

// someOf returns at least one of the choices, in their order.
func someOf(d dice, percent int, choices []string) []string {
	some := slices.DeleteFunc(slices.Clone(choices), func(string) bool { return !d.chance(percent) })
	if len(some) == 0 {
		return []string{oneOf(d, choices...)}
	}
	return some
}

// machine is a simulated minion.
type machine struct {
	name                     string
	off, broken              []period // its commands fail while it is broken
	failPercent, hangPercent int
	takes                    time.Duration // how long each command takes, if not 0
	// rebootsWhenOff says that being off ends its commands. Otherwise it is only cut off, and they continue.
	rebootsWhenOff bool
}

func (m *machine) isOff(t instant) bool {
	return slices.ContainsFunc(m.off, func(p period) bool { return p.contains(t) })
}

func newMachine(d dice, name string, span time.Duration) *machine {
	m := &machine{name: name, rebootsWhenOff: d.chance(50)}
	somewhen := d.minutes(0, int(span.Minutes()))
	switch d.IntN(12) {
	case 0: // dead for good
		m.off = []period{{oneOf(d, 0, somewhen), never}}
	case 1: // off at night
		m.off = []period{{somewhen / 2, somewhen/2 + d.minutes(30, 180)}}
	case 2: // flapping
		for t := d.minutes(0, 30); t < span; t += d.minutes(5, 60) {
			m.off = append(m.off, period{t + 20*time.Second, t + d.minutes(1, 20)})
		}
	case 3:
		m.hangPercent = oneOf(d, 5, 20)
	case 4, 5:
		m.failPercent = oneOf(d, 5, 20, 50)
	case 6, 7:
		m.broken = []period{{somewhen, somewhen + d.minutes(5, 150)}}
	}
	return m
}

// newJobKeys returns a job with a random mix of keys.
func newJobKeys(d dice, fleet []string) jobKeys {
	keys := jobKeys{
		every:          oneOf[time.Duration](d, 5, 10, 15, 20, 30, 30, 60, 60, 120) * time.Minute,
		targets:        someOf(d, 70, fleet),
		channels:       someOf(d, 40, channelNames),
		successPercent: oneOf(d, 100, 100, 100, 100, 75, 50),
		overlap:        oneOf(d, "", "", "", "machine", "wait", "replace", "allow"),
		hasParameters:  d.chance(30),

		unreachablePercent: oneOf(d, 0, 0, 0, 100, 40),
		notifyAfter:        oneOf(d, 0, 0, 0, 0, 2, 3),
		finishWithin:       oneOf[time.Duration](d, 0, 0, 0, 4, 25) * time.Minute,
		timeout:            oneOf[time.Duration](d, 0, 0, 0, 20) * time.Minute,
	}
	if d.chance(50) {
		keys.retries = 1 + d.IntN(2)
		keys.retryDelay = oneOf[time.Duration](d, 1, 3, 12, 40) * time.Minute
		keys.retriesLost = d.chance(25)
	}
	if d.chance(20) {
		keys.numberOfTargets = min(1+d.IntN(2), len(keys.targets))
	} else if d.chance(30) {
		keys.catchUp = oneOf[time.Duration](d, 20, 240) * time.Minute
	}
	if d.chance(25) {
		keys.batchSize = 1 + d.IntN(2)
		keys.stopAfterFailures = d.IntN(3)
	}
	return keys
}

// definition converts the keys to the product's form.
func (keys *jobKeys) definition(name string) *model.Job {
	job := &model.Job{
		Name: name, Group: name, Command: "work", Targets: keys.targets, TargetType: "list",
		UseWrapper: true, StartMode: model.StartClaim, OutputLimit: 1 << 20,
		Schedule: model.Schedule{Sec: "0", Min: "0", Hour: "*", Dom: "*", Mon: "*", Dow: "*", Year: "*"},

		NumberOfTargets:   keys.numberOfTargets,
		Batch:             model.Batch{Size: keys.batchSize},
		StopAfterFailures: model.MachineLimit{Machines: keys.stopAfterFailures},
		MaxUnreachable:    model.Share(keys.unreachablePercent * 100),
		MinSuccess:        model.Share(keys.successPercent % 100 * 100),
		Retry:             model.Retry{Times: keys.retries, Delay: keys.retryDelay, IncludesLost: keys.retriesLost},
		CatchUp:           keys.catchUp,
		Timeout:           keys.timeout,
		After:             keys.after,
		AfterFailure:      keys.afterFailure,
		Notify:            keys.channels,
		NotifyAfter:       keys.notifyAfter,
		FinishWithin:      keys.finishWithin,
	}
	switch {
	case keys.every == 0:
		job.Schedule.Year = "2099"
	case keys.every < time.Hour:
		job.Schedule.Min = fmt.Sprintf("*/%d", int(keys.every.Minutes()))
	default:
		job.Schedule.Hour = fmt.Sprintf("*/%d", int(keys.every.Hours()))
	}
	switch keys.overlap {
	case "allow":
		job.AllowOverlap = true
	case "machine":
		job.OverlapScope = model.OverlapMachine
	default:
		job.OverlapAction = keys.overlap
	}
	if keys.hasParameters {
		job.Env = map[string]string{"VERSION": "stable"}
		job.Parameters = map[string]string{"VERSION": ".*"}
	}
	return job
}
