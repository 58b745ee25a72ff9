package crash

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"golang.org/x/sync/errgroup"
)

// Case is one test case. It names a crash point, the action to take there and the kind of cluster.
type Case struct {
	Point   string
	Action  string // "kill" or "stop"
	Nodes   int
	Standby bool // whether the cluster uses standby wrappers
}

func (c Case) String() string {
	text := fmt.Sprintf("%s:%s:%d", c.Point, c.Action, c.Nodes)
	if c.Standby {
		text += ":waits"
	}
	return text
}

// Result is the outcome of a Case.
type Result struct {
	Case
	Hits       int
	Violations []string
	Dir        string // directory with the chain's data, or "" if it was deleted
	Elapsed    time.Duration
}

// stopDuration is how long a stopped process stays stopped.
const stopDuration = 4 * time.Second

// timingConfig shortens the timeouts that would make a case slow. A stopped wrapper must still be able to start its
// command afterward, even on a busy host. A grant must be used within a third of lost_after, so both that time and
// start_window are well above stopDuration.
const timingConfig = `  start_window: 20
  silence_to_ping: 2
  ping_timeout: 3
  lost_after: 45
`

// chain runs several cases in sequence on one cluster, and checks the cluster at the end.
type chain struct {
	cluster       *rig.Cluster
	history       *rig.History
	operator      *rig.Operator
	bulkOperator  *rig.Operator // starts the runs that write bulk output
	rand          *rand.Rand
	logf          func(format string, args ...any)
	caseStarts    []time.Time  // start time of each case
	earlyEvidence rig.Evidence // runs collected before retention or a restore could drop them

	pendingEpoch *rig.Epoch     // the epoch that is being activated, or whose maintenance is active
	background   errgroup.Group // runs the requests for pendingEpoch, member removals and planned starts
	missedRun    string         // ID of the latest run of jobCatchUp that missed a machine
	removedNode  *rig.Node      // a removed member that has yet to rejoin
	missingBytes int            // output bytes that the API reported as missing at the end
}

// runChain runs the cases on a new cluster in dir. All cases must need the same kind of cluster. The directory is kept
// if any case fails.
func (s *Sweep) runChain(
	ctx context.Context, dir string, seed uint64, cases []Case, logf func(format string, args ...any),
) []Result {
	results := make([]Result, len(cases))
	for i := range cases {
		results[i].Case = cases[i]
	}
	rng := rand.New(rand.NewPCG(seed, 7))
	firstTrigger := cases[0].trigger()
	jobs := defaultWorkload(rng)
	switch firstTrigger {
	case byClockSkew:
		jobs = clockWorkload()
	case byRestore, byRecovery:
		jobs = epochWorkload()
	case byOutputLoss:
		jobs = outputLossWorkload()
	case byReboot:
		jobs = nil // other jobs would reach the points first
	}
	for _, job := range jobs {
		job.Every *= max(s.Slowdown, 1)
	}
	cluster, err := newCrashCluster(dir, s.Bin, cases[0].Nodes, jobs,
		cmp.Or(s.Timeouts, timingConfig)+fmt.Sprintf("  waiting_wrappers: %t\n", cases[0].Standby))
	if err == nil {
		err = appendSecondKey(cluster)
	}
	if err == nil && s.Prepare != nil {
		err = s.Prepare(cluster)
	}
	if err != nil {
		return markChainBroken(results, dir, err, results)
	}
	if !firstTrigger.needsOwnChain() {
		cluster.ExecJob = rig.NewExecJob()
	}
	cluster.Env = append(cluster.Env, "SP_SNAPSHOT_LOGS=120", "SP_SEGMENT_BYTES=131072", "SP_CLOCK="+clockPath(cluster))
	if firstTrigger == byOutputLoss {
		cluster.Env = append(cluster.Env, "SP_FED=1")
	}
	ch := &chain{cluster: cluster, history: rig.NewHistory(), rand: rng, logf: logf}
	ch.operator = &rig.Operator{
		Cluster: cluster, History: ch.history, KeyPrefix: "k", NoMaintenance: firstTrigger.needsOwnChain(),
	}
	ch.bulkOperator = &rig.Operator{Cluster: cluster, History: ch.history, KeyPrefix: "f"}
	violations, err := ch.run(ctx, results)
	cluster.Kill()
	if err != nil {
		return markChainBroken(results[max(0, len(ch.caseStarts)-1):], dir,
			fmt.Errorf("%w%s", err, cluster.LogTails()), results)
	}
	ch.attributeViolations(results, violations)
	for i := range results {
		if len(results[i].Violations) > 0 || results[i].Hits == 0 {
			for k := range results {
				results[k].Dir = dir
			}
			return results
		}
	}
	if err := os.RemoveAll(dir); err != nil {
		logf("remove %s: %v", dir, err)
	}
	return results
}

// markChainBroken records that a chain of test cases stopped early because of err. The case at which it stopped,
// remaining[0], gets err as a violation. Every case of the chain that has no violation is marked as not checked.
//
// The slice named all holds the results of the whole chain, and is also the return value.
func markChainBroken(remaining []Result, dir string, err error, all []Result) []Result {
	remaining[0].Violations = append(remaining[0].Violations, "the chain broke here: "+err.Error())
	for i := range all {
		if len(all[i].Violations) == 0 {
			all[i].Violations = []string{"not checked: the chain broke at " + remaining[0].Case.String()}
		}
		all[i].Dir = dir
	}
	return all
}

func (ch *chain) run(ctx context.Context, results []Result) ([]rig.Violation, error) {
	start := ch.cluster.StartAll
	if results[0].trigger().needsSeveralNodes() {
		start = ch.formByJoining
	}
	if err := start(ctx); err != nil {
		return nil, err
	}
	if results[0].trigger() == byReboot {
		return ch.runRebootCases(ctx, results)
	}
	ch.history.JobsActiveAt = time.Now()
	operatorCtx, stopOperator := context.WithCancel(ctx)
	defer stopOperator()
	var operatorGroup errgroup.Group
	operatorGroup.Go(func() error { return ch.operator.RunActions(operatorCtx) })
	resumeCtx, stopResuming := context.WithCancel(ctx)
	defer stopResuming()
	var resumeGroup errgroup.Group
	resumeGroup.Go(func() error { resumeStoppedWrappers(resumeCtx, ch.cluster); return nil })
	var caseErr error
	for i := range results {
		ch.caseStarts = append(ch.caseStarts, time.Now())
		hits, err := ch.runCase(ctx, results[i].Case)
		results[i].Hits, results[i].Elapsed = hits, time.Since(ch.caseStarts[i])
		if err != nil {
			caseErr = fmt.Errorf("%s: %w", results[i].Case, err)
			break
		}
		ch.logf("%-36s hits %d, %.1f s", results[i].Case, hits, results[i].Elapsed.Seconds())
	}
	stopOperator()
	err := errors.Join(caseErr, operatorGroup.Wait(), ch.background.Wait())
	if err == nil {
		var violations []rig.Violation
		violations, err = ch.drainAndCheck(ctx, results)
		if err == nil {
			stopResuming()
			return violations, resumeGroup.Wait()
		}
	}
	stopResuming()
	return nil, errors.Join(err, resumeGroup.Wait())
}

// drainAndCheck prevents new runs, waits for the active runs to finish, stops the nodes and returns all violations.
func (ch *chain) drainAndCheck(ctx context.Context, results []Result) ([]rig.Violation, error) {
	// Until then, the replicated state contains future timestamps from the skewed clock.
	time.Sleep(time.Until(ch.history.ClockSkewEnd()))
	if ch.history.HasRemovals() {
		// If a removed node's entry has reappeared, the leader notices it within this time.
		time.Sleep(housekeepingDelay)
	}
	finalWindow, err := ch.operator.Drain(ctx)
	if err != nil {
		return nil, err
	}
	evidence, err := collectEvidence(ctx, ch.cluster, ch.history, finalWindow)
	if err != nil {
		return nil, err
	}
	evidence.Merge(&ch.earlyEvidence)
	ch.missingBytes = evidence.MissingBytes()
	violations := append(rig.Check(evidence), checkTriggeredStartsOccurred(results, &evidence)...)
	ch.logf("checked: %s; %d violations", evidence.Summary(), len(violations))
	for _, v := range violations {
		ch.logf("violation: %s", v.Summary())
	}
	if err := ch.cluster.StopAll(); err != nil {
		violations = append(violations, rig.Violation{Promise: "end", At: time.Now(), Text: err.Error()})
	}
	return append(violations, slices.DeleteFunc(ch.cluster.LogErrors(), ch.isExpectedLogError)...), nil
}

// isExpectedLogError reports whether a logged error is explained by the test itself, which skewed the clocks or deleted
// output.
func (ch *chain) isExpectedLogError(v rig.Violation) bool {
	clocksSkewed := !ch.history.ClockSkewEnd().IsZero()
	outputLost := ch.history.HasLostOutput()
	isAboutClock := strings.Contains(v.Text, "scheduling is paused") ||
		strings.Contains(v.Text, "marks are in the future")
	isAboutOutput := strings.Contains(v.Text, "marked output segments as lost") ||
		strings.Contains(v.Text, "damaged files count as missing")
	return (clocksSkewed && isAboutClock) || (outputLost && isAboutOutput)
}

func (c Case) trigger() trigger {
	p, _ := findPoint(c.Point) // ParseCase and AllCases return only known points
	return p.trigger
}

// attributeViolations adds each violation to the result of the case that was running at the time.
func (ch *chain) attributeViolations(results []Result, violations []rig.Violation) {
	for _, v := range violations {
		i := len(results) - 1
		for i > 0 && v.At.Before(ch.caseStarts[i]) {
			i--
		}
		results[i].Violations = append(results[i].Violations, v.Summary())
	}
}

// resumeStoppedWrappers sends SIGCONT to each wrapper that has stopped itself, after stopDuration. When ctx is done, it
// resumes the remaining wrappers immediately and returns. A standby wrapper may stop more than once.
func resumeStoppedWrappers(ctx context.Context, c *rig.Cluster) {
	var seenAt []time.Time // when each hit was first seen; zero once its wrapper is resumed
	for {
		for i, hit := range readHits(wrapperCrashLogPath(c)) {
			if i == len(seenAt) {
				seenAt = append(seenAt, time.Now())
			}
			if hit.action != "stop" || seenAt[i].IsZero() {
				continue
			}
			if ctx.Err() != nil || time.Since(seenAt[i]) >= stopDuration {
				_ = resumeStopped(ctx, hit.pid) // the checker reports a wrapper that stays stopped
				seenAt[i] = time.Time{}
			}
		}
		if ctx.Err() != nil {
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
}
