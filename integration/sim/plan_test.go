package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/cluster"
)

// plan holds everything that the seed determines before the simulation starts.
type plan struct {
	seed            uint64
	numNodes        int
	useTLS          bool
	machines        []string
	timings         cluster.Timings
	maxNetworkDelay time.Duration // between any two hosts
	maxJitter       time.Duration // between two steps of a process
	maxClockOffset  time.Duration // of a wall clock, in either direction
	clocksJump      bool          // wall clocks may jump
	firstNodeSkew   time.Duration // constant error of the first node's wall clock
	salt            saltFaults
	jobs            []testJob
	settings        []string // lines of saltpeter_config
	resources       map[string]resource
	silenceTimeout  time.Duration // value of lost_after and start_window
	events          []event
	faultDuration   time.Duration // length of the phase with faults

	unreachableAfter time.Duration         // sum of silence_to_ping and ping_timeout, or 0 for their defaults
	traits           map[string]bootTraits // by machine; only for plans with patchJob
	onlyNodesFail    bool                  // so no reboot may fail

	usesRealDisk bool // for output and events; power failures then lose nothing
	// feedBytes limits the change feed to less than the settings allow, and makes the segments small enough for that.
	feedBytes          int64
	keepsWrapperBinary bool // so standby wrappers don't hand over at random
}

// saltFaults holds the delays of the simulated Salt and the probability of each of its faults.
type saltFaults struct {
	maxDelay, maxLateDelay time.Duration
	// falseErrRate is the probability that Publish returns an error although it sent the launch.
	resolveErrRate, publishErrRate, falseErrRate, dropRate, lateRate, duplicateRate float64

	// callCost is how long each call of a minion keeps Salt busy. Calls queue, and so delay the masters' answers too.
	callCost time.Duration
	// compileTime is how long a renewal's compiles take.
	compileTime time.Duration
	// matchTime is how long a master needs for each match.
	matchTime time.Duration

	usesFailover  bool     // each minion listens to one master at a time
	omitsUncached bool     // as Salt 3008 does
	withoutRole   []string // the machines that begin with otherRole
}

func (f *saltFaults) hasRandomFaults() bool {
	return f.resolveErrRate+f.publishErrRate+f.falseErrRate+f.dropRate+f.lateRate > 0
}

// usesWrapper reports whether the named job has a wrapper.
func (p *plan) usesWrapper(job string) bool {
	return !slices.ContainsFunc(p.jobs, func(j testJob) bool { return j.name == job && j.lacksWrapper })
}

// neverMonth is the month in the schedule of a job that is never due. Simulations begin in January.
const neverMonth = "6"

// testJob is the simulation's model of a job. The job is due at the listed seconds of every minute.
type testJob struct {
	name     string
	seconds  string // "*/5", "3,17,44", or "" for never
	schedule string // a whole schedule instead, which only TestWeek can check
	script   commandScript
	after    string // job whose success also starts this job
	splay    time.Duration

	uses         []string // names of the resources that the job uses
	queue        string   // value of overlap: "wait", "replace" or empty
	startWithin  time.Duration
	afterFailure string
	reboot       *testReboot
	roleTargets  string // a compound expression; without it, extraYAML has the targets
	lacksWrapper bool

	extraYAML []string // additional lines of the job's definition
}

// allowsOverlap reports whether runs of the job may overlap on the same machine.
func (j testJob) allowsOverlap() bool {
	return slices.ContainsFunc(j.extraYAML, func(line string) bool { return strings.HasPrefix(line, "allow_overlap") })
}

// allowsMultipleRuns reports whether the job may have more than one unfinished run.
func (j testJob) allowsMultipleRuns() bool {
	return j.allowsOverlap() || j.queue != "" || slices.Contains(j.extraYAML, "overlap: machine")
}

func (j testJob) writeYAML(b *strings.Builder) {
	schedule := j.seconds + " * * * * *"
	if j.seconds == "" {
		schedule = "0 0 0 1 " + neverMonth + " *"
	}
	fmt.Fprintf(b, "%s:\n  schedule: '%s'\n  command: '%s'\n", j.name, cmp.Or(j.schedule, schedule), j.script)
	if j.roleTargets != "" {
		fmt.Fprintf(b, "  targets: '%s'\n  target_type: compound\n", j.roleTargets)
	}
	if j.lacksWrapper {
		b.WriteString("  use_wrapper: false\n")
	}
	if j.after != "" {
		fmt.Fprintf(b, "  after: %s\n", j.after)
	}
	if len(j.uses) > 0 {
		fmt.Fprintf(b, "  uses: [%s]\n", strings.Join(j.uses, ", "))
	}
	if j.queue != "" {
		fmt.Fprintf(b, "  overlap: %s\n", j.queue)
	}
	if j.startWithin > 0 {
		fmt.Fprintf(b, "  start_within: %s\n", j.startWithin)
	}
	if j.afterFailure != "" {
		fmt.Fprintf(b, "  after_failure: %s\n", j.afterFailure)
	}
	if j.reboot != nil {
		j.reboot.writeYAML(b)
	}
	for _, line := range j.extraYAML {
		fmt.Fprintf(b, "  %s\n", line)
	}
}

// event is a fault or operator action that is planned for a certain time.
type event struct {
	at               time.Duration
	kind             string
	choice1, choice2 uint64        // random numbers that select the node, machine, job or variant
	duration         time.Duration // zero for an instantaneous event
}

// eventKinds lists the possible events, each with its relative weight and range of durations. An event with
// needsCluster requires more than one node, and an event with needsClockJumps requires a plan in which clocks may jump.
var eventKinds = []struct {
	name                          string
	weight                        int
	minDuration, maxDuration      time.Duration
	needsCluster, needsClockJumps bool
}{
	{"isolate-leader", 6, time.Second, 25 * time.Second, true, false},
	{"isolate-node", 3, time.Second, 25 * time.Second, true, false},
	{"cut-one-way", 4, time.Second, 15 * time.Second, true, false},
	{"transfer", 3, 0, 0, true, false},
	{"pause-leader", 5, time.Second, 9 * time.Second, false, false},
	{"pause-node", 2, time.Second, 9 * time.Second, false, false},
	{"pause-long", 1, 12 * time.Second, 90 * time.Second, false, false},
	{"kill-leader", 4, 500 * time.Millisecond, 15 * time.Second, false, false},
	{"kill-node", 3, 500 * time.Millisecond, 15 * time.Second, false, false},
	{"power-leader", 4, 500 * time.Millisecond, 15 * time.Second, false, false},
	{"power-node", 3, 500 * time.Millisecond, 15 * time.Second, false, false},
	{"power-all", 1, time.Second, 40 * time.Second, false, false},
	{"stop-node", 2, 500 * time.Millisecond, 10 * time.Second, false, false},
	{"disk-log", 2, 0, 0, false, false},
	{"disk-segments", 2, 0, 0, false, false},
	{"reset", 5, 0, 0, false, false},
	{"loss", 2, time.Second, 10 * time.Second, false, false},
	{"clock-jump", 6, time.Second, 50 * time.Second, false, true},
	{"wrapper-kill", 4, 0, 0, false, false},
	{"machine-pause", 3, time.Second, 28 * time.Second, false, false},
	{"machine-pause-long", 1, 60 * time.Second, 100 * time.Second, false, false},
	{"machine-cut", 3, 2 * time.Second, 90 * time.Second, false, false},
	{"machine-reboot", 2, time.Second, 20 * time.Second, false, false},
	{"start", 8, 0, 0, false, false},
	{"kill-run", 5, 0, 0, false, false},
	{"maintenance", 4, 2 * time.Second, 20 * time.Second, false, false},
	{"pause-job", 2, 2 * time.Second, 20 * time.Second, false, false},
	{"config", 5, 0, 0, false, false},
	{"config-lag", 4, 0, 0, true, false},
}

// newPlan generates the plan for a seed.
func newPlan(seed uint64) *plan {
	rng := rand.New(rand.NewPCG(seed, 1))
	p := &plan{
		seed:            seed,
		numNodes:        3,
		useTLS:          rng.IntN(10) == 0,
		maxNetworkDelay: randDurationBetween(rng, 0, 40*time.Millisecond),
		maxJitter:       randDurationBetween(rng, 0, 8*time.Millisecond),
	}
	if rng.IntN(5) == 0 {
		p.numNodes = 1
	}
	p.maxClockOffset = []time.Duration{0, 0, 400 * time.Millisecond}[rng.IntN(3)]
	p.clocksJump = rng.IntN(5) == 0
	if p.clocksJump && rng.IntN(2) == 0 && p.numNodes > 1 {
		p.firstNodeSkew = randDurationBetween(rng, time.Second, 90*time.Second) * time.Duration(1-2*rng.IntN(2))
	}
	for i := range 2 + rng.IntN(3) {
		p.machines = append(p.machines, fmt.Sprintf("m%d", i+1))
	}
	p.timings = cluster.Timings{
		Heartbeat:     time.Second,
		RPC:           2 * time.Second,
		SnapshotLogs:  uint64(20 + rng.IntN(300)),
		SnapshotEvery: randDurationBetween(rng, 2*time.Second, 20*time.Second),
		TrailingLogs:  uint64(10 + rng.IntN(200)),
	}
	p.generateSaltFaults(rng)
	for i := range 1 + rng.IntN(4) {
		p.jobs = append(p.jobs, p.generateJob(rng, fmt.Sprintf("job%d", i+1)))
		if i > 0 && rng.IntN(4) == 0 {
			p.jobs[i].after = p.jobs[rng.IntN(i)].name
		}
	}
	p.generateSettings(rng)
	p.faultDuration = randDurationBetween(rng, 40*time.Second, 80*time.Second)
	p.generateEvents(rng)
	if rand.New(rand.NewPCG(seed, 3)).IntN(3) == 0 {
		p.settings = append(p.settings, "waiting_wrappers: false")
	}
	if rng := rand.New(rand.NewPCG(seed, 4)); rng.IntN(2) == 0 {
		p.generateResourcesAndQueues(rng)
	}
	if rng := rand.New(rand.NewPCG(seed, 5)); rng.IntN(3) > 0 {
		p.generateCatchUp(rng)
	}
	p.generatePlannedStarts(rand.New(rand.NewPCG(seed, 6)))
	p.generateMasterFaults(rand.New(rand.NewPCG(seed, 7)))
	slices.SortStableFunc(p.events, func(a, b event) int { return int(a.at - b.at) })
	return p
}

func randDurationBetween(rng *rand.Rand, from, to time.Duration) time.Duration {
	if to <= from {
		return from
	}
	return from + time.Duration(rng.Int64N(int64(to-from)))
}

func (p *plan) generateSaltFaults(rng *rand.Rand) {
	p.salt = saltFaults{
		maxDelay:     randDurationBetween(rng, 0, 300*time.Millisecond),
		maxLateDelay: randDurationBetween(rng, time.Second, 50*time.Second),
	}
	for _, rate := range []*float64{
		&p.salt.resolveErrRate, &p.salt.publishErrRate, &p.salt.falseErrRate, &p.salt.dropRate, &p.salt.lateRate,
		&p.salt.duplicateRate,
	} {
		if rng.IntN(3) == 0 {
			*rate = rng.Float64() * 0.4
		}
	}
}

// generateMasterFaults adds up to two outages of a master. See newSaltPlan for faults of the masters' data.
func (p *plan) generateMasterFaults(rng *rand.Rand) {
	p.salt.usesFailover = rng.IntN(3) == 0
	for range rng.IntN(3) {
		p.addEventNear(rng, randDurationBetween(rng, 3*time.Second, p.faultDuration), "master-dead", "master-hang")
		p.events[len(p.events)-1].duration *= 4
	}
}

func (p *plan) generateSettings(rng *rand.Rand) {
	p.silenceTimeout = time.Minute
	if rng.IntN(2) == 0 {
		p.silenceTimeout = 30 * time.Second
		p.settings = append(p.settings, "lost_after: 30s", "start_window: 30s")
	}
	p.settings = append(p.settings, fmt.Sprintf("misfire_grace: %ds", []int{0, 10, 60}[rng.IntN(3)]))
	if rng.IntN(3) == 0 {
		p.settings = append(p.settings, "output_limit: 4096")
	}
}

func (p *plan) generateJob(rng *rand.Rand, name string) testJob {
	j := testJob{name: name, seconds: generateSeconds(rng)}
	j.script = commandScript{
		duration: randDurationBetween(rng, 0,
			[]time.Duration{time.Second, 6 * time.Second, 20 * time.Second}[rng.IntN(3)]).Round(time.Millisecond),
		outputBytes: []int{0, 100, 3000, 30000}[rng.IntN(4)],
		exitCode:    []int{0, 0, 3}[rng.IntN(3)],
		onSIGTERM:   []string{"exit", "slow", "ignore"}[rng.IntN(3)],
	}
	switch rng.IntN(3) {
	case 0:
		j.extraYAML = append(j.extraYAML, "targets: "+p.machines[0])
	case 1:
		j.extraYAML = append(j.extraYAML, "targets: '"+strings.Join(p.machines[:2], ",")+"'", "target_type: list")
	default:
		j.extraYAML = append(j.extraYAML, "targets: 'm*'")
	}
	if rng.IntN(3) == 0 {
		j.extraYAML = append(j.extraYAML, "allow_overlap: 'i know what i am doing!'")
	} else if rng.IntN(3) == 0 {
		j.extraYAML = append(j.extraYAML, "overlap: machine")
	}
	switch rng.IntN(5) {
	case 0:
		j.extraYAML = append(j.extraYAML, "number_of_targets: 1")
	case 1:
		j.extraYAML = append(j.extraYAML, "batch_size: 1", fmt.Sprintf("stop_after_failures: %d", 1+rng.IntN(3)))
	}
	if rng.IntN(5) == 0 {
		j.splay = time.Duration(1+rng.IntN(20)) * time.Second
		j.extraYAML = append(j.extraYAML, "splay: "+j.splay.String())
	}
	if rng.IntN(3) == 0 {
		j.extraYAML = append(j.extraYAML, fmt.Sprintf("retry: {times: %d, delay: %ds, lost: %v}",
			1+rng.IntN(2), []int{0, 1, 2, 10}[rng.IntN(4)], rng.IntN(3) == 0))
	}
	j.extraYAML = append(j.extraYAML, fmt.Sprintf("timeout: %ds", []int{2, 5, 600}[rng.IntN(3)]),
		fmt.Sprintf("kill_grace: %ds", 1+rng.IntN(3)))
	return j
}

// generateResourcesAndQueues adds the settings that make jobs wait for each other: resources, overlap queues,
// start_within and after_failure.
func (p *plan) generateResourcesAndQueues(rng *rand.Rand) {
	p.resources = map[string]resource{"db": {slots: 1 + rng.IntN(3)}, "disk": {slots: 1, perMachine: true}}
	if rng.IntN(4) == 0 {
		p.resources["*"] = resource{slots: 2 + rng.IntN(3)}
	}
	var limits []string
	for _, name := range sortedKeys(p.resources) {
		limit := fmt.Sprintf("'%s': %d", name, p.resources[name].slots)
		if p.resources[name].perMachine {
			limit += " per machine"
		}
		limits = append(limits, limit)
	}
	p.settings = append(p.settings, "resources: {"+strings.Join(limits, ", ")+"}")
	for i := range p.jobs {
		j := &p.jobs[i]
		j.uses = [][]string{nil, {"db"}, {"disk"}, {"db", "disk"}}[rng.IntN(4)]
		if !j.allowsMultipleRuns() {
			j.queue = []string{"", "wait", "wait", "replace"}[rng.IntN(4)]
		}
		if rng.IntN(4) == 0 {
			j.startWithin = time.Duration(5+rng.IntN(60)) * time.Second
		}
		if i > 0 && j.after == "" && rng.IntN(3) == 0 {
			j.afterFailure = p.jobs[rng.IntN(i)].name
		}
	}
}

// generateCatchUp sets catch_up on all jobs that allow it. It also adds a job that is due only once a minute, and
// switches machines off over its first scheduled time, so that they return while they are awaited.
func (p *plan) generateCatchUp(rng *rand.Rand) {
	p.unreachableAfter = 5 * time.Second
	p.settings = append(p.settings, "silence_to_ping: 2s", "ping_timeout: 3s")
	second := 8 + rng.IntN(5)
	rare := p.generateJob(rng, "rare")
	rare.seconds = fmt.Sprint(second)
	rare.extraYAML = slices.DeleteFunc(rare.extraYAML, func(line string) bool {
		return strings.Contains(line, "target") // targets, target_type and number_of_targets
	})
	rare.extraYAML = append(rare.extraYAML, "targets: 'm*'")
	p.jobs = append(p.jobs, rare)
	for i := range p.jobs {
		j := &p.jobs[i]
		if j.startWithin > 0 || slices.Contains(j.extraYAML, "number_of_targets: 1") {
			continue
		}
		j.extraYAML = append(j.extraYAML, "catch_up: 1m")
		if rng.IntN(2) == 0 {
			j.extraYAML = append(j.extraYAML, "unreachable: ignore")
		}
	}
	for range 1 + rng.IntN(2) {
		off := event{
			at:       time.Duration(second-2) * time.Second,
			kind:     "machine-reboot",
			choice1:  rng.Uint64(),
			duration: randDurationBetween(rng, 10*time.Second, 30*time.Second),
		}
		p.events = append(p.events, off)
		// A new leader pings the awaited machines at once. A manual run competes with the catch-up run.
		p.addEventNear(rng, off.at+off.duration+time.Second, "kill-leader", "isolate-leader", "start")
	}
}

// generatePlannedStarts adds up to four planned starts, which are due before the faults stop. Half of them are due just
// as the leader fails.
func (p *plan) generatePlannedStarts(rng *rand.Rand) {
	for range rng.IntN(5) {
		due := randDurationBetween(rng, 10*time.Second, p.faultDuration).Truncate(time.Second)
		at := randDurationBetween(rng, 3*time.Second, due-time.Second)
		p.events = append(p.events, event{
			at: at, kind: "plan", choice1: rng.Uint64(), choice2: rng.Uint64(), duration: due - at,
		})
		if rng.IntN(2) == 0 {
			p.addEventNear(rng, due, "kill-leader", "power-leader", "isolate-leader")
		}
	}
}

// addEventNear adds an event of one of the given kinds, within 200 ms of the given time.
func (p *plan) addEventNear(rng *rand.Rand, at time.Duration, kinds ...string) {
	p.events = append(p.events, event{
		at:       at + randDurationBetween(rng, -200*time.Millisecond, 200*time.Millisecond),
		kind:     kinds[rng.IntN(len(kinds))],
		choice1:  rng.Uint64(),
		choice2:  rng.Uint64(),
		duration: randDurationBetween(rng, time.Second, 8*time.Second),
	})
}

func generateSeconds(rng *rand.Rand) string {
	if rng.IntN(3) > 0 {
		return fmt.Sprintf("*/%d", []int{3, 5, 10, 15}[rng.IntN(4)])
	}
	var seconds []string
	for s := range 60 {
		if rng.IntN(8) == 0 {
			seconds = append(seconds, fmt.Sprint(s))
		}
	}
	if len(seconds) == 0 {
		seconds = []string{"7"}
	}
	return strings.Join(seconds, ",")
}

func (p *plan) generateEvents(rng *rand.Rand) {
	totalWeight := 0
	allowed := func(i int) bool {
		return (!eventKinds[i].needsCluster || p.numNodes > 1) && (!eventKinds[i].needsClockJumps || p.clocksJump)
	}
	for i := range eventKinds {
		if allowed(i) {
			totalWeight += eventKinds[i].weight
		}
	}
	for range 4 + rng.IntN(20) {
		remaining := rng.IntN(totalWeight)
		for i := range eventKinds {
			if !allowed(i) {
				continue
			}
			remaining -= eventKinds[i].weight
			if remaining < 0 {
				p.events = append(p.events, event{
					at:       randDurationBetween(rng, 3*time.Second, p.faultDuration),
					kind:     eventKinds[i].name,
					choice1:  rng.Uint64(),
					choice2:  rng.Uint64(),
					duration: randDurationBetween(rng, eventKinds[i].minDuration, eventKinds[i].maxDuration),
				})
				break
			}
		}
	}
	slices.SortFunc(p.events, func(a, b event) int { return int(a.at - b.at) })
}
