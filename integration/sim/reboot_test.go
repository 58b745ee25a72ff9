package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// The commands under the key "reboot".
const (
	stepIf     = "if"
	stepReboot = "reboot"
	stepCheck  = "check"
)

const (
	patchJobName = "patch"
	// rebootTimeout is long enough for a check to be repeated after its wrapper is lost.
	rebootTimeout = 100 * time.Second
	forever       = 1000 * time.Hour
)

// testReboot is the simulation's model of the key "reboot", and of the batch size that it requires.
type testReboot struct {
	batchSize       int
	hasIf, hasCheck bool
}

func (r *testReboot) writeYAML(b *strings.Builder) {
	script := func(step string) commandScript {
		return commandScript{duration: time.Second, outputBytes: 400, onSIGTERM: "exit", step: step}
	}
	fmt.Fprintf(b, "  batch_size: %d\n  reboot:\n    timeout: %s\n    command: '%s'\n",
		r.batchSize, rebootTimeout, script(stepReboot))
	if r.hasIf {
		fmt.Fprintf(b, "    if: '%s'\n", script(stepIf))
	}
	if r.hasCheck {
		fmt.Fprintf(b, "    check: '%s'\n", script(stepCheck))
	}
}

// patchJob returns a job without a schedule that reboots all machines, one at a time. It must be a plan's first job.
func patchJob() testJob {
	return testJob{
		name:      patchJobName,
		script:    commandScript{duration: 2 * time.Second, outputBytes: 3000, onSIGTERM: "exit"},
		reboot:    &testReboot{batchSize: 1, hasIf: true, hasCheck: true},
		extraYAML: []string{"targets: 'm*'", "timeout: 10s", "retry: {times: 1, delay: 1s}"},
	}
}

// bootTraits describes how a machine responds to the commands under the key "reboot".
type bootTraits struct {
	isContainer   bool
	ifCode        int           // exit code of reboot.if
	rebootCode    int           // exit code of reboot.command, unless 0
	shutdownDelay time.Duration // from the start of reboot.command until the machine is off
	downtime      time.Duration
	serviceDelay  time.Duration // from a boot until reboot.check succeeds
	hangingStep   string        // this command never ends by itself
}

func (m *machine) traits() bootTraits { return m.w.plan.traits[m.name] }

// adaptScript returns the script as it runs on this machine now.
func (m *machine) adaptScript(s commandScript) commandScript {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case s.step == "":
	case s.step == m.traits().hangingStep:
		s.duration = forever
	case s.step == stepReboot && m.traits().rebootCode != 0:
		s.exitCode = m.traits().rebootCode
	case s.step == stepIf:
		s.exitCode = m.traits().ifCode
	case s.step == stepCheck && time.Since(m.bootedAt) < m.traits().serviceDelay:
		s.exitCode = 7
	}
	return s
}

// obeyRebootCommand reboots the machine after its shutdown delay, unless a fault has ended the given boot by then.
func (m *machine) obeyRebootCommand(boot int) {
	if m.w.sleepContext(m.w.ctx, m.traits().shutdownDelay) == nil && m.w.bootCount(m.name) == boot {
		m.w.history.logf("DOWN %s for %s", m.name, m.traits().downtime)
		m.reboot(m.traits().downtime)
	}
}

// newRebootPlan generates a plan in which patchJob is due every minute, beside one random job. With an even seed, the
// machines and Salt are healthy and only nodes fail, so every reboot must succeed.
func newRebootPlan(seed uint64) *plan {
	rng := rand.New(rand.NewPCG(seed, 7))
	p := newPlan(seed)
	p.onlyNodesFail = seed%2 == 0
	p.settings = slices.DeleteFunc(p.settings, func(s string) bool { return strings.HasPrefix(s, "output_limit") })

	patch := patchJob()
	patch.seconds = "10"
	patch.reboot = &testReboot{batchSize: 1 + rng.IntN(2), hasIf: rng.IntN(3) > 0, hasCheck: rng.IntN(4) > 0}
	if p.resources != nil {
		patch.uses = []string{"disk"}
	}
	if p.unreachableAfter > 0 { // the plan switches machines off at about second 10
		patch.extraYAML = append(patch.extraYAML, "catch_up: 1m", "unreachable: ignore")
	}
	patch.queue = []string{"", "", model.QueueWait}[rng.IntN(3)]
	p.jobs = []testJob{patch, p.jobs[0]}
	p.traits = map[string]bootTraits{}
	for _, name := range p.machines {
		p.traits[name] = generateBootTraits(rng, p.onlyNodesFail)
	}

	p.faultDuration += 30 * time.Second
	for range 3 {
		at := randDurationBetween(rng, 10*time.Second, p.faultDuration)
		p.addEventNear(rng, at, "kill-leader", "power-leader", "isolate-leader", "wrapper-kill")
	}
	if p.onlyNodesFail {
		p.salt = saltFaults{maxDelay: p.salt.maxDelay}
		p.events = slices.DeleteFunc(p.events, func(ev event) bool {
			others := []string{"wrapper-kill", "kill-run", "maintenance", "config"}
			return strings.HasPrefix(ev.kind, "machine-") || slices.Contains(others, ev.kind)
		})
	}
	slices.SortStableFunc(p.events, func(a, b event) int { return int(a.at - b.at) })
	return p
}

func generateBootTraits(rng *rand.Rand, isHealthy bool) bootTraits {
	traits := bootTraits{
		isContainer:   rng.IntN(4) == 0,
		ifCode:        []int{0, 0, 0, 1}[rng.IntN(4)],
		shutdownDelay: randDurationBetween(rng, 0, []time.Duration{time.Second, 8 * time.Second}[rng.IntN(2)]),
		downtime:      randDurationBetween(rng, time.Second, 15*time.Second),
		serviceDelay:  randDurationBetween(rng, 0, 10*time.Second),
	}
	if isHealthy {
		return traits
	}
	switch rng.IntN(20) {
	case 0:
		traits.ifCode = 2
	case 1:
		traits.shutdownDelay = forever
	case 2:
		traits.downtime = forever
	case 3:
		traits.serviceDelay = forever
	case 4:
		traits.hangingStep = []string{stepIf, stepReboot, stepCheck}[rng.IntN(3)]
	}
	return traits
}
