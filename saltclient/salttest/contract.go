package salttest

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
)

// This file holds the contract tests: checks that every implementation of saltclient.Master must pass. They run against
// the fake master and against real Salt, which keeps the fake realistic. Each check gets a Subject, which describes the
// master under test and its minions.

// Subject is a master under test, with a description of its minions and configuration.
type Subject struct {
	Master  saltclient.Master
	Up      []string // two or more running minions; IDs with special characters are encouraged
	Down    string   // an accepted minion that is not running, or "" if there is none
	Matches []Match  // valid expressions to test in addition to globs and lists
	// InvalidExpressions lists further expressions that the master must reject.
	InvalidExpressions []saltclient.TargetExpression
	// CountedJob returns the function and arguments of a job whose executions can be counted.
	CountedJob func(id model.LaunchID) (function string, kwargs map[string]any)
	// Executions returns how many times each minion has run the CountedJob job with the given ID.
	Executions func(t *testing.T, id model.LaunchID) map[string]int
	// FailingJob returns a job that prints "out" to stdout and "err" to stderr, and exits with code 7. RejectedJob
	// returns a job that Salt can't run. Either may be nil if the subject does not support it.
	FailingJob, RejectedJob func() (function string, kwargs map[string]any)
	// LoseCache and BreakCachedPillar change the master's copy of the data of Up[0], until the test ends. That minion
	// has the grain role:web. OmitsUncached is as in [Fleet].
	LoseCache, BreakCachedPillar func(t *testing.T)
	OmitsUncached                bool
	// Faults lists the ways to break the master. After each one, the suite waits until the master is healthy again.
	Faults  []SubjectFault
	Timeout time.Duration // how long to wait for an expected result
}

// Match is an expression and the minions that it must match.
type Match struct {
	Expression saltclient.TargetExpression
	Minions    []string
}

// SubjectFault is a way to break a Subject's master. Begin injects the fault, and End removes it.
type SubjectFault struct {
	Name       string
	Begin, End func(t *testing.T)
}

// Setup creates the master and minions for one contract test, and calls check with them. It may reuse a real Salt
// master between tests, or create a new fake one inside a testing/synctest bubble.
type Setup func(t *testing.T, check func(t *testing.T, s *Subject))

// RunContract tests the behavior that all users of a saltclient.Master rely on.
func RunContract(t *testing.T, setup Setup) {
	for _, c := range []struct {
		name  string
		check func(*testing.T, *Subject)
	}{
		{"Resolve", checkResolve},
		{"NoMatch", checkTargetWithNoMatches},
		{"InvalidMinionID", checkListWithInvalidMinionIDs},
		{"WrongExpression", checkInvalidExpression},
		{"Publish", checkPublish},
		{"SameIDTwice", checkDuplicateJobIDRunsOnce},
		{"WiderList", checkRepublishToMoreMinions},
		{"TooOld", checkExpiredDeadline},
		{"Returns", checkJobReturns},
		{"Refused", checkRejectedJob},
		{"Ping", checkPing},
		{"PingMatched", checkPingWithFilter},
		{"PingSilent", checkPingDownMinion},
		{"LostCache", checkLostCache},
		{"BrokenPillar", checkBrokenPillar},
		{"Key", checkMinionKeyLookup},
		{"Health", checkHealth},
		{"SideBySide", checkConcurrentCalls},
		{"ContextEnds", checkCanceledContext},
		{"Faults", checkFaultRecovery},
	} {
		t.Run(c.name, func(t *testing.T) { setup(t, c.check) })
	}
}

// outputLimit is the output limit of the test jobs, in bytes. It is larger than any of their outputs.
const outputLimit = 1 << 10

func checkResolve(t *testing.T, s *Subject) {
	matches := append([]Match{
		{globExpr("*"), s.allMinions()},
		{listExpr(s.allMinions()...), s.allMinions()},
		{listExpr(s.Up[0]), s.Up[:1]},
		{globForMinion(s.Up[0]), s.Up[:1]},
	}, s.Matches...)
	for _, m := range matches {
		got, err := s.Master.Resolve(s.timeoutContext(t), m.Expression)
		if err != nil || !equalUnordered(got.Minions, m.Minions) || len(got.Missing) > 0 {
			t.Errorf("%v: got %+v, %v, want %q", m.Expression, got, err, m.Minions)
		}
		if !slices.IsSorted(got.Minions) {
			t.Errorf("%v: not sorted: %q", m.Expression, got.Minions)
		}
	}

	// IDs in a list that the master doesn't know are reported as missing, in sorted order.
	got, err := s.Master.Resolve(s.timeoutContext(t), listExpr("zz-nobody", s.Up[0], "aa-nobody"))
	if err != nil || !slices.Equal(got.Minions, s.Up[:1]) ||
		!slices.Equal(got.Missing, []string{"aa-nobody", "zz-nobody"}) {
		t.Errorf("Resolve of a mixed list = %+v, %v, want one minion and two missing", got, err)
	}
}

// matchesFirstMinion reports whether the master matches Up[0] with a compound expression.
func (s *Subject) matchesFirstMinion(t *testing.T, text string) bool {
	got, err := s.Master.Resolve(s.timeoutContext(t),
		saltclient.TargetExpression{Type: "compound", Text: []string{text}})
	if err != nil {
		t.Fatal(err)
	}
	return slices.Contains(got.Minions, s.Up[0])
}

// assertOwnMatch asks Up[0] whether its own data matches some terms.
func (s *Subject) assertOwnMatch(t *testing.T, want string, terms ...string) {
	p := &saltclient.Publication{
		ID: nextLaunchID(), Target: listExpr(s.Up[0]), Function: "match.compound", OutputLimit: outputLimit,
		Kwargs: map[string]any{"tgt": terms},
	}
	if _, err := s.Master.Publish(s.timeoutContext(t), p); err != nil {
		t.Fatal(err)
	}
	if got := s.waitForReturns(t, p.ID, s.Up[0])[s.Up[0]]; !strings.EqualFold(got.Stdout, want) {
		t.Errorf("the minion answers %q with %+v, want %s", terms, got, want)
	}
}

func checkLostCache(t *testing.T, s *Subject) {
	s.LoseCache(t)

	if s.matchesFirstMinion(t, "G@id:* and not G@id:/") {
		t.Error("the master seems to have the data")
	}
	if got := s.matchesFirstMinion(t, "G@role:web"); got == s.OmitsUncached {
		t.Errorf("the master matches a minion without data: %t", got)
	}
	s.assertOwnMatch(t, "true", "G@role:web")
	s.assertOwnMatch(t, "false", "not", "G@role:web")
}

func checkBrokenPillar(t *testing.T, s *Subject) {
	const usable = "G@id:* and not G@id:/ and not I@_errors:*"
	wasUsable := s.matchesFirstMinion(t, usable)

	s.BreakCachedPillar(t)

	if isUsable := s.matchesFirstMinion(t, usable); isUsable || !wasUsable {
		t.Errorf("the cached pillar is usable: %t before the error, %t after", wasUsable, isUsable)
	}
	s.assertOwnMatch(t, "false", "I@_errors:*")
}

func checkTargetWithNoMatches(t *testing.T, s *Subject) {
	id := nextLaunchID()
	for _, e := range []saltclient.TargetExpression{globExpr("nobody-*"), listExpr("nobody")} {
		if got, err := s.Master.Resolve(s.timeoutContext(t), e); err != nil || len(got.Minions) > 0 {
			t.Errorf("Resolve(%v) = %+v, %v, want no minions", e, got, err)
		}
		s.mustPublish(t, id, e) // expects no recipients
	}
	if got, err := s.Master.Returns(s.timeoutContext(t), id, s.allMinions(), outputLimit); err != nil || len(got) > 0 {
		t.Errorf("Returns = %v, %v, want none", got, err)
	}
	s.waitForExecutions(t, id) // no minion has run it
}

// checkListWithInvalidMinionIDs checks that list entries which can't be minion IDs are merely missing. They must
// neither hide the other entries nor, on their own, reach any minion.
func checkListWithInvalidMinionIDs(t *testing.T, s *Subject) {
	invalid := []string{".", "..", "a/b", `a\b`, strings.Repeat("x", 256)}
	for _, valid := range [][]string{nil, s.Up[:1]} {
		list := listExpr(slices.Concat(invalid, valid)...)
		got, err := s.Master.Resolve(s.timeoutContext(t), list)
		if err != nil || !slices.Equal(got.Minions, valid) || !slices.Equal(got.Missing, invalid) {
			t.Errorf("Resolve(%v) = %+v, %v, want %q, and the others missing", list, got, err, valid)
		}

		// If the job reached further minions, they would run it before the later one.
		id, later := nextLaunchID(), nextLaunchID()
		s.mustPublish(t, id, list, valid...)
		s.mustPublish(t, later, listExpr(s.Up...), s.Up...)
		s.waitForExecutions(t, later, s.Up...)
		s.waitForExecutions(t, id, valid...)
	}
}

func checkInvalidExpression(t *testing.T, s *Subject) {
	invalid := append([]saltclient.TargetExpression{
		{Type: "glob"}, {Type: "glob", Text: []string{"a", "b"}}, {Type: "nonsense", Text: []string{"x"}},
	}, s.InvalidExpressions...)
	for _, e := range invalid {
		if got, err := s.Master.Resolve(s.timeoutContext(t), e); !errors.Is(err, saltclient.ErrInvalidExpression) {
			t.Errorf("Resolve(%v) = %+v, %v, want ErrExpression", e, got, err)
		}
		fun, kwargs := s.CountedJob(1) // any ID will do, because the job never runs
		got, err := s.Master.Publish(s.timeoutContext(t), &saltclient.Publication{
			ID: nextLaunchID(), Target: e, Function: fun, Kwargs: kwargs, OutputLimit: outputLimit,
		})
		if !errors.Is(err, saltclient.ErrInvalidExpression) {
			t.Errorf("Publish to %v = %q, %v, want ErrExpression", e, got, err)
		}
	}
}

func checkPublish(t *testing.T, s *Subject) {
	for _, c := range []struct {
		target    saltclient.TargetExpression
		matched   []string
		executing []string
	}{
		{globExpr("*"), s.allMinions(), s.Up},
		{listExpr(s.Up[1]), s.Up[1:2], s.Up[1:2]},
		{listExpr(s.Up[0], "nobody"), s.Up[:1], s.Up[:1]},
	} {
		id := nextLaunchID()
		s.mustPublish(t, id, c.target, c.matched...)
		s.waitForExecutions(t, id, c.executing...)
		for m, r := range s.waitForReturns(t, id, c.executing...) {
			if r.Code != 0 || !r.Success || r.SaltError != "" {
				t.Errorf("%s returned %+v, want success", m, r)
			}
		}
	}
}

func checkDuplicateJobIDRunsOnce(t *testing.T, s *Subject) {
	id := nextLaunchID()
	for range 3 {
		s.mustPublish(t, id, listExpr(s.Up...), s.Up...)
		s.waitForReturns(t, id, s.Up...)
	}
	s.waitForExecutions(t, id, s.Up...)
}

func checkRepublishToMoreMinions(t *testing.T, s *Subject) {
	id := nextLaunchID()
	s.mustPublish(t, id, listExpr(s.Up[0]), s.Up[0])
	s.waitForExecutions(t, id, s.Up[0])
	s.mustPublish(t, id, listExpr(s.Up...), s.Up...)
	s.waitForExecutions(t, id, s.Up...)
	s.waitForReturns(t, id, s.Up...)
}

func checkExpiredDeadline(t *testing.T, s *Subject) {
	id, later := nextLaunchID(), nextLaunchID()
	p := s.countedPublication(id, listExpr(s.Up[0]))
	p.Deadline = time.Now().Add(-time.Second)
	_, err := s.Master.Publish(s.timeoutContext(t), p)
	if !errors.Is(err, saltclient.ErrUnreachable) {
		t.Errorf("Publish after the deadline = %v, want ErrUnreachable", err)
	}

	// If the expired job had been published, it would run before this one.
	s.mustPublish(t, later, listExpr(s.Up[0]), s.Up[0])
	s.waitForExecutions(t, later, s.Up[0])
	s.waitForExecutions(t, id) // no minion has run it

	// The same job ID still works with a deadline in the future.
	p = s.countedPublication(id, listExpr(s.Up[0]))
	p.Deadline = time.Now().Add(s.Timeout)
	if _, err := s.Master.Publish(s.timeoutContext(t), p); err != nil {
		t.Errorf("Publish before the deadline failed: %v", err)
	}
	s.waitForExecutions(t, id, s.Up[0])
}

func checkJobReturns(t *testing.T, s *Subject) {
	got, err := s.Master.Returns(s.timeoutContext(t), nextLaunchID(), s.allMinions(), outputLimit)
	if err != nil || len(got) > 0 {
		t.Errorf("Returns of an unpublished ID = %+v, %v, want none", got, err)
	}
	if s.FailingJob == nil {
		return
	}

	// A result carries the command's exit code and both output streams.
	id := nextLaunchID()
	fun, kwargs := s.FailingJob()
	p := &saltclient.Publication{
		ID: id, Target: listExpr(s.Up...), Function: fun, Kwargs: kwargs, OutputLimit: outputLimit,
	}
	if _, err := s.Master.Publish(s.timeoutContext(t), p); err != nil {
		t.Fatal(err)
	}
	for m, r := range s.waitForReturns(t, id, s.Up...) {
		if want := (saltclient.Return{Minion: m, Code: 7, Stdout: "out", Stderr: "err"}); r != want {
			t.Errorf("got %+v, want %+v", r, want)
		}
	}

	// Only the requested minions' results are returned.
	got, err = s.Master.Returns(s.timeoutContext(t), id, s.Up[1:2], outputLimit)
	if err != nil || len(got) != 1 || got[0].Minion != s.Up[1] {
		t.Errorf("Returns of one minion = %+v, %v, want only that minion's", got, err)
	}

	// With a limit of 2 bytes, the master may truncate the output, but must count the bytes that it leaves out.
	id = nextLaunchID()
	p = &saltclient.Publication{ID: id, Target: listExpr(s.Up[0]), Function: fun, Kwargs: kwargs, OutputLimit: 2}
	if _, err := s.Master.Publish(s.timeoutContext(t), p); err != nil {
		t.Fatal(err)
	}
	r := s.waitForReturns(t, id, s.Up[0])[s.Up[0]]
	totalBytes := len(r.Stdout) + len(r.Stderr) + r.OmittedBytes
	if !strings.HasPrefix(r.Stdout, "ou") || totalBytes != len("out")+len("err") {
		t.Errorf("truncated return = %+v, want kept and omitted bytes to total 6", r)
	}
}

func checkRejectedJob(t *testing.T, s *Subject) {
	if s.RejectedJob == nil {
		return
	}
	id := nextLaunchID()
	fun, kwargs := s.RejectedJob()
	p := &saltclient.Publication{
		ID: id, Target: listExpr(s.Up[0]), Function: fun, Kwargs: kwargs, OutputLimit: outputLimit,
	}
	if _, err := s.Master.Publish(s.timeoutContext(t), p); err != nil {
		t.Fatal(err)
	}
	if r := s.waitForReturns(t, id, s.Up[0])[s.Up[0]]; r.SaltError == "" || r.Code == 0 {
		t.Errorf("return = %+v, want a rejection with a nonzero code", r)
	}
}

func checkPing(t *testing.T, s *Subject) {
	start := time.Now()
	up, err := s.ping(t, s.Timeout, append(slices.Clone(s.Up), "nobody")...)
	if err != nil || !equalUnordered(slices.Collect(maps.Keys(up)), s.Up) {
		t.Errorf("Ping = %v, %v, want all running minions", up, err)
	}
	if time.Since(start) >= s.Timeout {
		t.Error("Ping waited for the timeout although all minions had replied")
	}
	if up, err := s.ping(t, s.Timeout); err != nil || len(up) > 0 {
		t.Errorf("Ping of no minions = %v, %v, want an empty result", up, err)
	}
}

// checkPingWithFilter checks that a ping with a filter, such as a grain expression, is answered only by the minions
// that match the filter.
func checkPingWithFilter(t *testing.T, s *Subject) {
	for _, m := range s.Matches {
		// A pcre depends only on IDs, and the ping would wait for a matching minion that is down.
		if m.Expression.Type == "pcre" || slices.Contains(m.Minions, s.Down) {
			continue
		}
		up := make(map[string]bool)
		err := s.Master.Ping(s.timeoutContext(t), saltclient.Ping{Minions: s.Up, Filter: m.Expression},
			func(m string) { up[m] = true })
		if err != nil || !equalUnordered(slices.Collect(maps.Keys(up)), m.Minions) {
			t.Errorf("%v: got %v, %v, want %q", m.Expression, up, err, m.Minions)
		}
	}
}

func checkPingDownMinion(t *testing.T, s *Subject) {
	if s.Down == "" {
		return
	}
	timeout := s.Timeout / 4
	start := time.Now()
	up, err := s.ping(t, timeout, s.Up[0], s.Down)
	if err != nil || !up[s.Up[0]] || up[s.Down] {
		t.Errorf("Ping = %v, %v, want the running minion up and the stopped one down", up, err)
	}
	if elapsed := time.Since(start); elapsed < timeout || elapsed > timeout+s.Timeout {
		t.Errorf("Ping took %s, want it to end at its timeout", elapsed)
	}
}

func checkMinionKeyLookup(t *testing.T, s *Subject) {
	seen := make(map[string]string)
	for _, m := range s.allMinions() {
		key, err := s.Master.Key(s.timeoutContext(t), m)
		block, _ := pem.Decode(key)
		if err != nil || block == nil || block.Type != "PUBLIC KEY" {
			t.Errorf("Key(%q) = %q, %v, want a PEM public key", m, key, err)
		}
		if other := seen[string(key)]; other != "" {
			t.Errorf("%q and %q have the same key", m, other)
		}
		seen[string(key)] = m
	}

	// Unknown IDs have no key. That includes IDs that would find another minion's key if used as a path or a glob.
	for _, m := range []string{
		"nobody", "", ".", "..", "../minions/" + s.Up[0], "./" + s.Up[0], s.Up[0] + "\x00", s.Up[0] + "/", "*",
	} {
		if key, err := s.Master.Key(s.timeoutContext(t), m); !errors.Is(err, saltclient.ErrNoKey) {
			t.Errorf("Key(%q) = %q, %v, want ErrNoKey", m, key, err)
		}
	}
}

func checkHealth(t *testing.T, s *Subject) {
	h, err := s.Master.Health(s.timeoutContext(t))
	if err != nil || h.Version == "" || h.ResponseTime <= 0 || h.Minions != len(s.allMinions()) || h.Warnings != "" {
		t.Errorf("Health = %+v, %v, want a version, a duration, the minion count and no notes", h, err)
	}
	if s.Master.Name() == "" {
		t.Error("Name() is empty")
	}
}

func checkConcurrentCalls(t *testing.T, s *Subject) {
	const n = 20
	ids := make([]model.LaunchID, n)
	errs := make([]error, n)
	// salt-api works on one request at a time, and needs about a second for each.
	ctx, cancel := context.WithTimeout(t.Context(), 4*s.Timeout)
	defer cancel()
	var wg sync.WaitGroup
	for i := range n {
		ids[i] = nextLaunchID()
		wg.Go(func() {
			m := s.Up[i%len(s.Up)]
			p := s.countedPublication(ids[i], listExpr(m))
			got, err := s.Master.Publish(ctx, p)
			if err == nil && !slices.Equal(got, []string{m}) {
				err = fmt.Errorf("published to %q, not to %q", got, m)
			}

			matched, resolveErr := s.Master.Resolve(ctx, globForMinion(m))
			if resolveErr == nil && !slices.Equal(matched.Minions, []string{m}) {
				resolveErr = fmt.Errorf("resolved to %q, not to %q", matched.Minions, m)
			}
			errs[i] = errors.Join(err, resolveErr)
		})
	}
	wg.Wait()

	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	for i, id := range ids {
		s.waitForExecutions(t, id, s.Up[i%len(s.Up)])
	}
}

// masterMethodCallsByName returns a map from method name to a function that calls that method. It covers every Master
// method that takes a context.
func (s *Subject) masterMethodCallsByName(id model.LaunchID) map[string]func(context.Context) error {
	fun, kwargs := s.CountedJob(id)
	return map[string]func(context.Context) error{
		"resolve": func(ctx context.Context) error { _, err := s.Master.Resolve(ctx, globExpr("*")); return err },
		"publish": func(ctx context.Context) error {
			_, err := s.Master.Publish(ctx, &saltclient.Publication{
				ID: id, Target: listExpr(s.Up[0]), Function: fun, Kwargs: kwargs, OutputLimit: outputLimit,
			})
			return err
		},
		"ping": func(ctx context.Context) error {
			return s.Master.Ping(ctx, saltclient.Ping{Minions: s.Up[:1]}, func(string) {})
		},
		"returns": func(ctx context.Context) error {
			_, err := s.Master.Returns(ctx, id, s.allMinions(), outputLimit)
			return err
		},
		"key":    func(ctx context.Context) error { _, err := s.Master.Key(ctx, s.Up[0]); return err },
		"health": func(ctx context.Context) error { _, err := s.Master.Health(ctx); return err },
	}
}

func checkCanceledContext(t *testing.T, s *Subject) {
	id := nextLaunchID()
	for name, call := range s.masterMethodCallsByName(id) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		start := time.Now()
		err := call(ctx)
		if err == nil {
			t.Errorf("%s succeeded with a canceled context", name)
		}
		if elapsed := time.Since(start); elapsed > time.Second {
			t.Errorf("%s took %s with a canceled context, want at most 1s", name, elapsed)
		}
	}
	s.waitForExecutions(t, id) // no minion has run it
}

// checkFaultRecovery checks that calls to a broken master return in time, and that the master publishes again after it
// recovers.
func checkFaultRecovery(t *testing.T, s *Subject) {
	timeout := s.Timeout / 4
	for _, fault := range s.Faults {
		fault.Begin(t)
		for name, call := range s.masterMethodCallsByName(nextLaunchID()) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			start := time.Now()
			err := call(ctx)
			elapsed := time.Since(start)
			cancel()

			// The other calls may succeed during the fault, because they can be served from the master's files.
			needsMaster := name == "publish" || name == "health"
			reportsFault := errors.Is(err, saltclient.ErrUnreachable) || errors.Is(err, saltclient.ErrOutcomeUnknown)
			if needsMaster && !reportsFault {
				t.Errorf("%s: %s = %v, want ErrUnreachable or ErrOutcomeUnknown", fault.Name, name, err)
			}
			if elapsed > timeout+2*time.Second {
				t.Errorf("%s: %s took %s, want at most 2s past the timeout", fault.Name, name, elapsed)
			}
		}

		fault.End(t)
		s.waitForRecovery(t, fault.Name)

		// Publish several times, because a Master may use several Salt clients, and each must have recovered.
		for range 10 {
			s.mustPublish(t, nextLaunchID(), listExpr(s.Up[0]), s.Up[0])
		}
	}
}
