// Package contract has the contract tests of the replicated state: sequences of calls, and the result that each call
// must have. [TestLeader] covers the calls of the scheduler, [TestWrappers] those of wrappers and gateways, and
// [TestProblems] the problems that readers see. The tests run against the real state and against each fake that
// replaces part of it in other tests, so that the fakes stay accurate. The package starts no goroutines of its own.
package contract

import (
	"context"
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// A wrapper is the program that runs a job's command on a machine. Two wrappers may compete for the same machine, and
// only one gets the grant, which is the permission to run the command. It then reports numbered updates, such as output
// and the result. After a lost connection, a wrapper resumes by asking which update the state expects next.

// WrapperBackend is the part of the replicated state that wrappers use, through a node's gateway. A wrapper asks for
// permission to start its command, resumes after a lost connection, and reports the command's progress.
type WrapperBackend interface {
	Start(ctx context.Context, req model.GrantRequest) (model.GrantResponse, error)
	Resume(ctx context.Context, req model.ResumeRequest) (model.ResumeResponse, error)
	Report(ctx context.Context, reports []model.Report) ([]model.ReportResponse, error)
}

// WrapperSecrets holds the secrets of the two wrappers that TestWrappers simulates. Each wrapper identifies itself with
// a nonce, which is the SHA-256 hash of its secret.
var WrapperSecrets = [2][]byte{[]byte("first"), []byte("second")}

const (
	actionStart = iota
	actionResume
	actionReport
)

// scenarioStep is one call that a wrapper makes in a test scenario, together with the expected response.
type scenarioStep struct {
	wrapper, action int            // the calling wrapper (0 or 1), and the call that it makes
	updates         []model.Update // the updates to report, for actionReport
	want            string         // a summary of the response; "next 2" means that update 2 is expected next
}

func updateList(list ...model.Update) []model.Update { return list }

func newOutputUpdate(seq uint64) model.Update {
	return model.Update{Kind: model.UpdateOutput, Seq: seq, Data: []byte("x")}
}

func newResultUpdate(seq uint64) model.Update {
	return model.Update{Kind: model.UpdateResult, Seq: seq}
}

var (
	startedUpdate  = model.Update{Kind: model.UpdateStarted}
	declinedUpdate = model.Update{Kind: model.UpdateDeclined, Code: 1}
	skip3To6Update = model.Update{Kind: model.UpdateSkip, Seq: 3, SeqSpan: 4, SkippedBytes: 9}
)

var scenarios = map[string][]scenarioStep{
	"one wins": {
		{0, actionResume, nil, "launched"},
		{0, actionStart, nil, "granted"},
		{0, actionStart, nil, "granted"}, // repeated as if the response was lost
		{1, actionStart, nil, "refused"},
		{0, actionReport, updateList(startedUpdate), "next 1, started"},
		{1, actionStart, nil, "refused"},
	},
	"words in their order": {
		{0, actionStart, nil, "granted"},
		{0, actionReport, updateList(startedUpdate, newOutputUpdate(1)), "next 2, started"},
		{0, actionReport, updateList(newOutputUpdate(3)), "next 2, started"}, // ignored, because update 2 is missing
		{0, actionReport, updateList(newOutputUpdate(1), newOutputUpdate(2)), "next 3, started"},
		{0, actionReport, updateList(skip3To6Update), "next 7, started"},
		{0, actionReport, updateList(newResultUpdate(8)), "next 7, started"},
		{0, actionReport, updateList(newOutputUpdate(7), newResultUpdate(8)), "next 9, started, done"},
	},
	"back after a break": {
		{0, actionStart, nil, "granted"},
		{0, actionResume, nil, "next 1, granted"},
		{0, actionReport, updateList(startedUpdate, newOutputUpdate(1)), "next 2, started"},
		{0, actionResume, nil, "next 2"},
		{0, actionReport, updateList(newOutputUpdate(2), newResultUpdate(3)), "next 4, started, done"},
		{0, actionResume, nil, "done"},
		{1, actionResume, nil, "done"},
		{0, actionStart, nil, "refused"},
	},
	"declined": {
		{0, actionStart, nil, "granted"},
		{0, actionReport, updateList(declinedUpdate), "next 1, done"},
		{0, actionResume, nil, "done"},
		{1, actionStart, nil, "refused"},
	},
}

// nonHolderScenario checks that a wrapper's reports are rejected unless it has permission to run the command.
var nonHolderScenario = []scenarioStep{
	{0, actionReport, updateList(startedUpdate), "refused"},
	{0, actionStart, nil, "granted"},
	{1, actionReport, updateList(startedUpdate, newOutputUpdate(1)), "refused"},
	{1, actionResume, nil, "another's"},
	{0, actionReport, updateList(newOutputUpdate(1)), "next 2, started"}, // output implies that the command has started
}

// TestWrappers checks that an implementation of the replicated state behaves as wrappers and gateways expect.
//
// newBackend must return a state in which a run has been launched on one machine. It also returns the request that a
// wrapper sends to get permission to start there.
//
// Set onlyHolderReports if a wrapper without that permission has no way to send reports in this implementation. The
// scenario that tests such reports is then skipped.
func TestWrappers(
	t *testing.T, onlyHolderReports bool, newBackend func(t *testing.T) (WrapperBackend, model.GrantRequest),
) {
	runSteps := func(t *testing.T, steps []scenarioStep) {
		backend, req := newBackend(t)
		for i, s := range steps {
			req.Nonce = sha256.Sum256(WrapperSecrets[s.wrapper])
			req.RequestNum = uint32(i + 1) // requests are numbered from 1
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

// execute makes the step's call, and returns a summary of the response for comparison with s.want.
func (s *scenarioStep) execute(t *testing.T, backend WrapperBackend, req model.GrantRequest) string {
	t.Helper()
	switch s.action {
	case actionStart:
		return grantRequestOutcome(t.Context(), backend, req)
	case actionResume:
		return resumeAndDescribeResponse(t.Context(), backend, model.ResumeRequest{Ref: req.Ref, Nonce: req.Nonce})
	default:
		return reportAndDescribeResponse(t.Context(), backend,
			model.Report{Ref: req.Ref, Nonce: req.Nonce, Updates: s.updates})
	}
}

func grantRequestOutcome(ctx context.Context, backend WrapperBackend, req model.GrantRequest) string {
	resp, err := backend.Start(ctx, req)
	switch {
	case err != nil:
		return err.Error()
	case resp.Granted && resp.Spec != nil:
		return "granted"
	}
	return "refused"
}

func resumeAndDescribeResponse(ctx context.Context, backend WrapperBackend, req model.ResumeRequest) string {
	resp, err := backend.Resume(ctx, req)
	holdsGrant := resp.HoldsGrant
	switch {
	case err != nil:
		return err.Error()
	case resp.Done:
		return "done"
	case !holdsGrant && resp.State > model.Launched: // the other wrapper has the grant
		return "another's"
	case !holdsGrant:
		return resp.State.String()
	}

	summary := fmt.Sprintf("next %d", resp.NextSeq)
	if resp.Spec != nil { // the command's details are repeated until the wrapper reports that it has started
		summary += ", granted"
	}
	return summary
}

func reportAndDescribeResponse(ctx context.Context, backend WrapperBackend, report model.Report) string {
	responses, err := backend.Report(ctx, []model.Report{report})
	if err != nil {
		return err.Error()
	}
	if len(responses) != 1 || responses[0].Ref != report.Ref {
		return fmt.Sprintf("answers %+v", responses)
	}
	resp := responses[0]
	if resp.Refused != "" {
		return "refused"
	}

	summary := fmt.Sprintf("next %d", resp.NextSeq)
	if resp.Started {
		summary += ", started"
	}
	if resp.Done {
		summary += ", done"
	}
	return summary
}
