package untidy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/entry"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

const (
	// busySpan is how long the jobs are scheduled and the operators are active.
	busySpan = 6 * time.Hour
	// quietSpan follows, and is long enough for everything that was held back to be sent.
	quietSpan = 5 * time.Hour
	// stepInterval is how often the leader and the machines act.
	stepInterval = 10 * time.Second
)

// origin is the wall-clock time of instant 0.
var origin = time.Date(2030, time.March, 4, 0, 0, 0, 0, time.UTC)

// upgrade says when a world activates the newest rules.
type upgrade int

const (
	upgradeFirst upgrade = iota
	upgradeMidway
	upgradeNever
)

// world runs one seed.
type world struct {
	history
	dice
	t   testing.TB
	now instant

	storeOptions fsm.Options
	store        *fsm.Store
	index, term  uint64
	upgradeAt    instant

	fleet    []string
	machines map[string]*machine
	runs     []*run // oldest first
	active   []*run // the runs that are unfinished, or whose commands may be running
	nextRun  uint64 // the number of the first run that is not in runs
	// tickedUntil is the time up to which the scheduled starts have been claimed.
	tickedUntil instant
	ticksEnd    instant
	mail        mailbox
	diary       []diaryLine

	// currentMachines replaces the jobs' targets in a fleet that keeps changing. It may be nil.
	currentMachines func() []string

	// answerTimeout is how long a launch waits for a machine that is off.
	answerTimeout time.Duration
	unanswered    []unansweredLaunch // oldest first
}

// diaryLine describes something that happened to a job, or to all jobs if job is empty.
type diaryLine struct {
	at        instant
	job, text string
}

func newWorld(t testing.TB, seed uint64, when upgrade) *world {
	w := &world{t: t, dice: dice{rand.New(rand.NewPCG(seed, 9))}, term: 1, nextRun: 1, upgradeAt: never}
	w.ticksEnd = busySpan
	w.storeOptions = fsm.Options{FS: crashfs.New(1), Dir: "/data", CompactRunsAtOnce: w.chance(20)}
	w.store = fsm.New(w.storeOptions)
	w.machines = map[string]*machine{"steady": {name: "steady"}}
	for i := range fleetSize {
		m := newMachine(w.dice, fmt.Sprintf("m%d", i+1), busySpan)
		w.fleet = append(w.fleet, m.name)
		w.machines[m.name] = m
	}
	if w.chance(30) { // a fault that breaks the jobs everywhere
		from := w.minutes(30, 300)
		everywhere := period{from, from + w.minutes(10, 90)}
		for _, name := range w.fleet {
			w.machines[name].broken = append(w.machines[name].broken, everywhere)
		}
	}
	w.planJobs()
	if seed%5 == 0 { // represents jobs that are due every few seconds, and so start again during the wait
		w.answerTimeout = 16 * time.Minute
	}

	w.mustApply(&fsm.InitCluster{ClusterID: "untidy"})
	w.mustApply(&fsm.Rules5{})
	upgradeAt := w.minutes(20, 240)
	switch when {
	case upgradeFirst:
		w.mustApply(fsm.NewestRules())
	case upgradeMidway:
		w.upgradeAt = upgradeAt
	case upgradeNever:
	}
	w.activateConfig()
	return w
}

// planJobs creates a job and its followers. Jobs that don't follow each other are independent, so one is enough.
func (w *world) planJobs() {
	add := func(name string, keys jobKeys) {
		w.jobs = append(w.jobs, &jobHistory{name: name, versions: []jobKeys{keys}})
	}
	follower := func() jobKeys {
		if w.chance(25) {
			keys := newJobKeys(w.dice, w.fleet)
			keys.every = 0
			keys.catchUp = 0
			return keys
		}
		return jobKeys{targets: []string{"steady"}, channels: channelNames[:1], successPercent: 100, overlap: "allow"}
	}

	add("backup", newJobKeys(w.dice, w.fleet))
	if w.chance(40) {
		keys := follower()
		keys.afterFailure = "backup"
		add("cleanup", keys)
	}
	if w.chance(70) {
		keys := follower()
		keys.after = "backup"
		add("verify", keys)
	}
}

// addHealthyJob adds a job that always succeeds, and that sometimes takes a hundred times as long as usual.
func (w *world) addHealthyJob() {
	keys := jobKeys{
		every: 10 * time.Minute, targets: []string{"steady"}, channels: channelNames[:1], successPercent: 100,
		overlap: oneOf(w.dice, "", "machine", "wait"), finishWithin: oneOf(w.dice, 0, 0, 2*time.Hour),
	}
	work := func() time.Duration { return oneOf[time.Duration](w.dice, 1, 1, 1, 1, 10, 70, 100) * 30 * time.Second }
	w.jobs = append(w.jobs, &jobHistory{name: "drain", versions: []jobKeys{keys}, work: work})
	w.activateConfig()
}

const waitingJob = "sync"

// addWaitingJob adds a job whose commands wait for storage: once during a long maintenance, and later without one.
func (w *world) addWaitingJob() {
	keys := jobKeys{
		every: 5 * time.Minute, targets: []string{"steady"}, channels: channelNames[:1], successPercent: 100,
	}
	maintenance := &window{job: waitingJob}
	maintenance.from = w.now.Truncate(time.Minute) + w.minutes(12, 30) + 30*time.Second
	maintenance.to = maintenance.from + w.minutes(40, 90)
	stored := maintenance.stored()
	stored.Planned = true
	stored.FromMillis = origin.Add(maintenance.from).UnixMilli()
	stored.UntilMillis = origin.Add(maintenance.to).UnixMilli()
	work := func() time.Duration {
		switch {
		case maintenance.contains(w.now + keys.every):
			return maintenance.to - w.now
		case w.now > maintenance.to && w.chance(10):
			return w.minutes(30, 60)
		default:
			return 5 * time.Second
		}
	}
	w.jobs = append(w.jobs, &jobHistory{name: waitingJob, versions: []jobKeys{keys}, work: work})
	w.activateConfig()
	w.mustApply(&fsm.SetWindows{Windows: []model.Window{stored}})
	w.windows = append(w.windows, maintenance)
}

// addSingleMachineJob adds a job with long commands on any one machine, so that a lost machine often blocks it.
func (w *world) addSingleMachineJob() {
	keys := jobKeys{
		every: 10 * time.Minute, targets: w.fleet, numberOfTargets: 1, channels: channelNames[:1], successPercent: 100,
	}
	work := func() time.Duration { return w.minutes(9, 15) }
	w.jobs = append(w.jobs, &jobHistory{name: "export", versions: []jobKeys{keys}, work: work})
	w.activateConfig()
}

// run simulates the whole seed, and returns its history.
func (w *world) run() *history {
	defer func() { w.check(w.store.Close()) }()
	nextAction := w.minutes(1, 60)
	nextQuestion := askInterval
	actionPause := oneOf(w.dice, 15, 40, 120)
	for w.now < busySpan+quietSpan {
		interval := stepInterval
		if w.now > busySpan {
			interval *= 3
		}
		w.now = w.now.Truncate(interval) + interval

		if w.now >= w.upgradeAt {
			w.upgradeAt = never
			w.mustApply(fsm.NewestRules())
			w.checkedFrom = w.now
			w.note("", "the newest rules are activated")
		}
		w.lead()
		if w.now >= nextAction && w.now < busySpan {
			w.operate()
			nextAction = w.now + time.Duration(w.Int64N(int64(actionPause)*int64(time.Minute)))
		}
		if w.now < busySpan && w.dies() {
			w.replaceLeader()
			continue
		}
		w.report()
		if w.now >= nextQuestion && w.now < busySpan+askInterval && w.store.View().RulesActive(fsm.CodeRules6) {
			w.ask()
			nextQuestion = w.now + askInterval
		}
	}
	w.end = w.now
	return &w.history
}

// dies decides whether the leader dies now. That is most likely right after a change, before it has been reported.
func (w *world) dies() bool {
	if hasChanged := w.now%stepInterval != 0; hasChanged {
		return w.IntN(100) == 0
	}
	return w.IntN(4000) == 0
}

// replaceLeader lets time pass without a leader. The next leader starts from a snapshot.
func (w *world) replaceLeader() {
	outage := period{w.now, w.now.Truncate(stepInterval) + oneOf(w.dice, stepInterval, w.minutes(1, 25))}
	w.note("", "there is no leader until %s", formatInstant(outage.to))
	w.outages = append(w.outages, outage)
	w.now = outage.to
	w.term++

	snapshot, err := w.store.Snapshot()
	w.check(err)
	var sink snapshotSink
	w.check(snapshot.Persist(&sink))
	snapshot.Release()
	w.check(w.store.Close())
	w.store = fsm.New(w.storeOptions)
	w.check(w.store.Restore(io.NopCloser(&sink)))
}

type snapshotSink struct{ bytes.Buffer }

func (*snapshotSink) ID() string    { return "snapshot" }
func (*snapshotSink) Cancel() error { return nil }
func (*snapshotSink) Close() error  { return nil }

func (w *world) wall() time.Time { return origin.Add(w.now) }

// commit applies a command without advancing the clock.
func (w *world) commit(command fsm.Command) (any, error) {
	encoded, err := fsm.Encode(fsm.Envelope{Millis: w.wall().UnixMilli(), Term: w.term, Actor: "ana"}, command)
	if err != nil {
		return nil, err
	}
	w.index++
	logEntry := &raft.Log{Index: w.index, Term: w.term, Data: entry.AppendCommand(nil, encoded)}
	results, ok := w.store.Apply(logEntry).([]any)
	if !ok {
		return nil, w.store.Err()
	}
	return results[0], nil
}

// apply applies a command at an instant of its own. If the command is accepted, apply calls record with its result, and
// then adds the command's other effects to the history. It reports whether the command was accepted.
func (w *world) apply(command fsm.Command, record func(result any)) bool {
	w.now += time.Millisecond
	result, err := w.commit(command)
	w.check(err)
	if _, isRefused := result.(*fsm.Refusal); isRefused {
		return false
	}
	if record != nil {
		record(result)
	}
	w.observeRuns()
	return true
}

func (w *world) mustApply(command fsm.Command) {
	if !w.apply(command, nil) {
		result, _ := w.commit(command)
		w.t.Fatalf("%T %+v at %s: %v", command, command, formatInstant(w.now), result)
	}
}

func (w *world) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatalf("at %s: %v", formatInstant(w.now), err)
	}
}

// activateConfig activates the newest version of each job.
func (w *world) activateConfig() {
	settings := model.DefaultSettings()
	for _, name := range channelNames {
		settings.Channels = append(settings.Channels, model.Channel{
			Name: name, Kind: model.ChannelWebhook, URLs: []string{"http://webhook.test/" + name},
		})
	}
	encodedSettings, err := json.Marshal(settings)
	w.check(err)

	definitions := &fsm.PutDefinitions{}
	config := &fsm.ApplyConfig{ID: fmt.Sprint(w.index), Last: true, Settings: encodedSettings}
	for _, job := range w.jobs {
		if keys := job.keysAt(never); !keys.isRemoved {
			encoded, err := keys.definition(job.name).Encode()
			w.check(err)
			definitions.Encoded = append(definitions.Encoded, encoded)
			config.Jobs = append(config.Jobs, model.JobDigest{Name: job.name, Digest: model.DigestOf(encoded)})
		}
	}
	slices.SortFunc(config.Jobs, func(a, b model.JobDigest) int { return strings.Compare(a.Name, b.Name) })
	_, err = w.commit(definitions)
	w.check(err)
	w.mustApply(config)
}

func (w *world) job(name string) *jobHistory {
	return w.jobs[slices.IndexFunc(w.jobs, func(j *jobHistory) bool { return j.name == name })]
}

func (w *world) note(job, format string, args ...any) {
	w.diary = append(w.diary, diaryLine{w.now, job, fmt.Sprintf(format, args...)})
}

// describe returns what happened to a job until shortly after t.
func (w *world) describe(job string, t instant) string {
	var text strings.Builder
	fmt.Fprintf(&text, "%s: %+v\n", job, w.job(job).versions[0])
	for _, line := range w.diary {
		if (line.job == "" || line.job == job) && line.at < t+90*time.Minute {
			fmt.Fprintf(&text, "%s %s\n", formatInstant(line.at), line.text)
		}
	}
	return text.String()
}
