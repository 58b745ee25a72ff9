package saltclient

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/syscollective/saltpeter"
)

// A minion forks and spends 0.2 s on every publication, regardless of its content. So launches that arrive while a
// publish is in progress are collected, and then sent in one publication, called a bundle. A launch that arrives alone
// is not delayed.

const (
	// maxMachinesPerBundledLaunch is the size limit for bundling a launch with others into one Salt job. A launch with
	// more machines would gain little, and is published on its own.
	maxMachinesPerBundledLaunch = 16
	// maxBundleBytes and maxBundleMachines limit the size of a bundle, a Salt job that carries several launches. Large
	// bundles are costly, because every minion sends the job's whole command line back with its result.
	maxBundleBytes    = 32 << 10
	maxBundleMachines = 200
	// maxBundleOutputBytes limits how much of a minion's output is read for a publication that carries several
	// launches.
	maxBundleOutputBytes = 64 << 10
)

// bundleScript is a shell script that starts one wrapper for each of several launches. $0 is the wrapper's path. $1 is
// a list of these words:
//   - "launch:token" is a launch to start.
//   - "+" means that this machine's own data matches the targets of the launches that follow.
//   - "-" means that the data does not match.
//
// For each launch that fails to start, the script prints the launch ID, an exit code and the reason.
const bundleScript = `set -f; w=$0; ` + findWrapperScript +
	`p=$1; shift; own=1; said=$(for x in $p; do case $x in -) own=;; +) own=1;; *) (` +
	`if [ "$own" ]; then text=$("$w" launch --id "${x%%:*}" --token "${x#*:}" "$@" 2>&1); code=$?; else text="` +
	unmatchedText + `"; code=125; fi; ` +
	`[ $code = 0 ] || echo "${x%%:*} $code" $text) & ;; esac; done; wait); [ -z "$said" ] || { echo "$said"; exit 1; }`

// pendingLaunch is a launch that is waiting in a launchBatcher to be published. Its result fields are valid once its
// done channel is closed.
type pendingLaunch struct {
	publication Publication
	machines    []string
	done        chan struct{}
	expected    []string // minions that the master listed as recipients
	err         error
}

// launchBatcher collects the launches that are waiting to be published through one master.
type launchBatcher struct {
	mu      sync.Mutex // guards the fields below
	pending []*pendingLaunch
	running bool
}

// publishBatched publishes a launch through one master, together with the other launches that are waiting for that
// master. It blocks until the launch has been published, and returns the minions that the master listed as recipients.
func (m *Masters) publishBatched(ctx context.Context, c *masterConnection, launch *pendingLaunch) ([]string, error) {
	batcher := &c.batcher
	batcher.mu.Lock()
	batcher.pending = append(batcher.pending, launch)
	needsStart := !batcher.running
	batcher.running = true
	batcher.mu.Unlock()
	if needsStart {
		// The goroutine serves all waiting callers, so it must survive this one. It exits when no launch is left.
		go m.publishPendingLaunches(context.WithoutCancel(ctx), c)
	}
	select {
	case <-launch.done:
		return launch.expected, launch.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: wait for %s: %w", ErrOutcomeUnknown, c.getMaster().Name(), ctx.Err())
	}
}

// publishPendingLaunches publishes the pending launches of a connection until there are none left.
func (m *Masters) publishPendingLaunches(ctx context.Context, c *masterConnection) {
	batcher := &c.batcher
	for {
		batcher.mu.Lock()
		launches := batcher.pending
		batcher.pending = nil
		batcher.running = len(launches) > 0
		batcher.mu.Unlock()
		if len(launches) == 0 {
			return
		}
		var wg sync.WaitGroup
		for _, bundle := range groupLaunchesIntoBundles(launches) {
			wg.Go(func() { m.publishLaunchBundle(ctx, c, bundle) })
		}
		wg.Wait()
	}
}

// groupLaunchesIntoBundles divides launches into bundles, which are groups small enough to be published as one Salt
// job. Only launches with the same bundleGroupingKey share a bundle.
func groupLaunchesIntoBundles(launches []*pendingLaunch) (bundles [][]*pendingLaunch) {
	openBundles := make(map[string]int) // bundle key → index in bundles
	sizes := make(map[int]int)
	machines := make(map[int]map[string]bool)
	for _, launch := range launches {
		payload := launch.publication.payload
		key := payload.bundleGroupingKey()
		index, ok := openBundles[key]
		size := len(launch.machines) * (len(payload.id) + len(payload.token) + 2)
		for _, id := range launch.machines {
			size += len(id)
		}
		if !ok || sizes[index]+size > maxBundleBytes || len(machines[index])+len(launch.machines) > maxBundleMachines {
			index = len(bundles)
			bundles = append(bundles, nil)
			openBundles[key] = index
			machines[index] = make(map[string]bool)
		}
		bundles[index] = append(bundles[index], launch)
		sizes[index] += size
		for _, id := range launch.machines {
			machines[index][id] = true
		}
	}
	return bundles
}

// publishLaunchBundle publishes several launches as one Salt job (a bundle), and wakes the callers that wait for them.
// A single launch is published unchanged, under its own ID.
func (m *Masters) publishLaunchBundle(ctx context.Context, c *masterConnection, launches []*pendingLaunch) {
	ctx, cancel := context.WithTimeout(ctx, masterCallTimeout)
	defer cancel()
	p := launches[0].publication
	if len(launches) > 1 {
		var machines []string
		for _, launch := range launches {
			machines = append(machines, launch.machines...)
		}
		machines = sortUnique(machines)
		p = Publication{
			ID:       m.opts.QuestionID(machines),
			Target:   TargetExpression{Type: "list", Text: machines},
			Function: "cmd.run_all",
			Kwargs:   cmdRunAllKwargs(multiLaunchCommandTemplate(launches), wrapperStartTimeout),
		}
	}
	expected, err := c.publish(ctx, &p)
	for _, launch := range launches {
		// If nothing was published, the launches may be bundled again for the next master.
		if len(launches) > 1 && !isDefinitelyNotPublished(err) {
			m.history.recordLaunchInBundle(launch.publication.ID, p.ID)
		}
		launch.expected, launch.err = expected, err
		close(launch.done)
	}
}

// bundleGroupingKey returns a key for grouping launches. Launches with equal keys can be combined into one Salt job (a
// bundle).
func (p *launchPayload) bundleGroupingKey() string {
	fields := []string{p.wrapperPath, p.cluster, p.pin, p.window.String(), p.identity, strings.Join(p.urls, ",")}
	return strings.Join(fields, "\x00")
}

// multiLaunchCommandTemplate returns a Jinja command template that starts the wrappers of several launches. Each
// machine selects its own launches when it renders the template.
func multiLaunchCommandTemplate(launches []*pendingLaunch) string {
	type group struct {
		matchTerms        []string // see launchPayload.matchTerms
		launchesByMachine map[string][]string
	}
	var groups []*group
	for _, launch := range launches {
		payload := launch.publication.payload
		i := slices.IndexFunc(groups, func(g *group) bool { return slices.Equal(g.matchTerms, payload.matchTerms) })
		if i < 0 {
			i = len(groups)
			groups = append(groups, &group{
				matchTerms: payload.matchTerms, launchesByMachine: make(map[string][]string),
			})
		}
		for _, id := range launch.machines {
			groups[i].launchesByMachine[id] = append(groups[i].launchesByMachine[id], payload.id+":"+payload.token)
		}
	}
	var template strings.Builder
	for _, g := range groups {
		template.WriteString("{% set mine = {")
		for _, id := range slices.Sorted(maps.Keys(g.launchesByMachine)) {
			words := strings.Join(g.launchesByMachine[id], " ")
			template.WriteString(jinjaString(id) + ": " + jinjaString(words) + ", ")
		}
		template.WriteString("}.get(opts['id'] | string) %}{% if mine %}")
		if g.matchTerms != nil {
			template.WriteString("{{ '+' if " + jinjaMatchCondition(g.matchTerms) + " else '-' }} ")
		} else {
			template.WriteString("+ ")
		}
		template.WriteString("{{ mine }} {% endif %}")
	}
	payload := launches[0].publication.payload
	return payload.wrapperShellCommand(bundleScript,
		"'"+template.String()+"'", "--machine", machineTemplate, "--cluster", payload.cluster,
		"--urls", shellQuote(strings.Join(payload.urls, ",")), "--pin", payload.pin,
		"--window", payload.window.String(), "--identity", payload.identity,
	)
}

// extractLaunchFailure returns the failure of the given launch, or nil if r reports none. r must be a minion's result
// for a bundle, which is one Salt job that starts several launches.
func (r *Return) extractLaunchFailure(launchID saltpeter.LaunchID) *Return {
	if r.Refused != "" {
		return r
	}
	for line := range strings.Lines(r.Stdout) {
		if rest, ok := strings.CutPrefix(line, launchID.String()+" "); ok {
			codeText, text, _ := strings.Cut(rest, " ")
			code, _ := strconv.Atoi(codeText)
			return &Return{Minion: r.Minion, Code: max(code, 1), Stdout: text}
		}
	}
	if r.Code != 0 && r.Stdout == "" { // the script itself failed
		return r
	}
	return nil
}

// Gathers reports whether concurrent launches may be combined into one Salt job. It implements scheduler.BatchLauncher.
func (m *Masters) Gathers() bool { return m.opts.Together != nil && m.opts.Together() }
