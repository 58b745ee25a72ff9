// Package contract has the contract tests of the replicated state: sequences of calls, and the result that each call
// must have. [TestLeader] covers the calls of the scheduler, and [TestWrappers] those of wrappers and gateways. The
// tests run against the real state and against each fake that replaces part of it in other tests, so that the fakes
// stay accurate. The package starts no goroutines of its own.
package contract

import (
	"context"
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/syscollective/saltpeter"
)

// WrapperBackend is the interface through which wrappers and gateways use the replicated state.
type WrapperBackend interface {
	Start(ctx context.Context, req saltpeter.GrantRequest) (saltpeter.GrantResponse, error)
	Resume(ctx context.Context, req saltpeter.ResumeRequest) (saltpeter.ResumeResponse, error)
	Report(ctx context.Context, reports []saltpeter.Report) ([]saltpeter.ReportResponse, error)
}

// WrapperSecrets holds the secrets of the two wrappers in TestWrappers. A wrapper's nonce is the SHA-256 hash of its
// secret.
var WrapperSecrets = [2][]byte{[]byte("first"), []byte("second")}

const (
	actionStart = iota
	actionResume
	actionReport
)

// step is one call by wrapper 0 or 1, with the updates that it reports and the expected response.
type step struct {
	wrapper, action int
	updates         []saltpeter.Update
	want            string
}

func updates(list ...saltpeter.Update) []saltpeter.Update { return list }

func outputUpdate(seq uint64) saltpeter.Update {
	return saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: seq, Data: []byte("x")}
}

func resultUpdate(seq uint64) saltpeter.Update {
	return saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: seq}
}

var (
	startedUpdate  = saltpeter.Update{Kind: saltpeter.UpdateStarted}
	declinedUpdate = saltpeter.Update{Kind: saltpeter.UpdateDeclined, Code: 1}
)

var scenarios = map[string][]step{
	"one wins": {
		{0, actionResume, nil, "launched"},
		{0, actionStart, nil, "granted"},
		{0, actionStart, nil, "granted"}, // repeated as if the response was lost
		{1, actionStart, nil, "refused"},
		{0, actionReport, updates(startedUpdate), "next 1, started"},
		{1, actionStart, nil, "refused"},
	},
	"words in their order": {
		{0, actionStart, nil, "granted"},
		{0, actionReport, updates(startedUpdate, outputUpdate(1)), "next 2, started"},
		{0, actionReport, updates(outputUpdate(3)), "next 2, started"},
		{0, actionReport, updates(outputUpdate(1), outputUpdate(2)), "next 3, started"},
		{0, actionReport, updates(saltpeter.Update{Kind: saltpeter.UpdateSkip, Seq: 3, Covers: 4, Skipped: 9}),
			"next 7, started"},
		{0, actionReport, updates(resultUpdate(8)), "next 7, started"},
		{0, actionReport, updates(outputUpdate(7), resultUpdate(8)), "next 9, started, done"},
	},
	"back after a break": {
		{0, actionStart, nil, "granted"},
		{0, actionResume, nil, "next 1, granted"},
		{0, actionReport, updates(startedUpdate, outputUpdate(1)), "next 2, started"},
		{0, actionResume, nil, "next 2"},
		{0, actionReport, updates(outputUpdate(2), resultUpdate(3)), "next 4, started, done"},
		{0, actionResume, nil, "done"},
		{1, actionResume, nil, "done"},
		{0, actionStart, nil, "refused"},
	},
	"declined": {
		{0, actionStart, nil, "granted"},
		{0, actionReport, updates(declinedUpdate), "next 1, done"},
		{0, actionResume, nil, "done"},
		{1, actionStart, nil, "refused"},
	},
}

// nonHolderScenario checks that reports from a wrapper that does not hold the grant are rejected.
var nonHolderScenario = []step{
	{0, actionReport, updates(startedUpdate), "refused"},
	{0, actionStart, nil, "granted"},
	{1, actionReport, updates(startedUpdate, outputUpdate(1)), "refused"},
	{1, actionResume, nil, "another's"},
	{0, actionReport, updates(outputUpdate(1)), "next 2, started"}, // output implies that the command has started
}

// TestWrappers checks the behavior of the replicated state that wrappers and gateways rely on. The newBackend function
// must return a state with one launched target, and a grant request for that target. Set onlyHolderReports if a wrapper
// without the grant has no way to send a report, which skips nonHolderScenario.
func TestWrappers(
	t *testing.T, onlyHolderReports bool, newBackend func(t *testing.T) (WrapperBackend, saltpeter.GrantRequest),
) {
	runSteps := func(t *testing.T, steps []step) {
		backend, req := newBackend(t)
		for i, s := range steps {
			req.Nonce = sha256.Sum256(WrapperSecrets[s.wrapper])
			req.Ask = uint32(i + 1)
			if got := s.execute(t, backend, req); got != s.want {
				t.Fatalf("step %d: %q, want %q", i+1, got, s.want)
			}
		}
	}
	for name, steps := range scenarios {
		t.Run(name, func(t *testing.T) { runSteps(t, steps) })
	}
	if !onlyHolderReports {
		t.Run("strangers", func(t *testing.T) { runSteps(t, nonHolderScenario) })
	}
}

// execute makes the step's call and returns a summary of the response in the format of s.want.
func (s *step) execute(t *testing.T, backend WrapperBackend, req saltpeter.GrantRequest) string {
	t.Helper()
	switch s.action {
	case actionStart:
		resp, err := backend.Start(t.Context(), req)
		switch {
		case err != nil:
			return err.Error()
		case resp.Granted && resp.Spec != nil:
			return "granted"
		}
		return "refused"
	case actionResume:
		resp, err := backend.Resume(t.Context(), saltpeter.ResumeRequest{Ref: req.Ref, Nonce: req.Nonce})
		switch {
		case err != nil:
			return err.Error()
		case resp.Done:
			return "done"
		case !resp.Winner && resp.State > saltpeter.Launched:
			return "another's"
		case !resp.Winner:
			return resp.State.String()
		}
		return fmt.Sprintf("next %d", resp.Next) + textIf(", granted", resp.Spec != nil)
	}
	resp, err := backend.Report(t.Context(), []saltpeter.Report{{Ref: req.Ref, Nonce: req.Nonce, Updates: s.updates}})
	switch {
	case err != nil:
		return err.Error()
	case len(resp) != 1 || resp[0].Ref != req.Ref:
		return fmt.Sprintf("answers %+v", resp)
	case resp[0].Refused != "":
		return "refused"
	}
	return fmt.Sprintf("next %d", resp[0].Next) + textIf(", started", resp[0].Started) + textIf(", done", resp[0].Done)
}

func textIf(text string, condition bool) string {
	if condition {
		return text
	}
	return ""
}
