// Package contract holds what others rely on of the replicated state: steps, and what must come of each. They are taken on the state itself, and
// on every imitation that tests have in its place, for the part that it imitates.
package contract

import (
	"context"
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/syscollective/saltpeter"
)

// Wrappers is the replicated state as wrappers meet it.
type Wrappers interface {
	Start(ctx context.Context, ask saltpeter.GrantRequest) (saltpeter.GrantResponse, error)
	Resume(ctx context.Context, ask saltpeter.ResumeRequest) (saltpeter.ResumeResponse, error)
	Report(ctx context.Context, reports []saltpeter.Report) ([]saltpeter.ReportResponse, error)
}

// Secrets are those of the two wrappers in TestWrappers: their nonces are the hashes.
var Secrets = [2][]byte{[]byte("first"), []byte("second")}

const (
	start = iota
	resume
	report
)

// step is what one of two wrappers does, the words that it reports, and the answer.
type step struct {
	who, does int
	words     []saltpeter.Update
	want      string
}

func words(list ...saltpeter.Update) []saltpeter.Update { return list }

func output(seq uint64) saltpeter.Update {
	return saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: seq, Data: []byte("x")}
}

func result(seq uint64) saltpeter.Update {
	return saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: seq}
}

var (
	started  = saltpeter.Update{Kind: saltpeter.UpdateStarted}
	declined = saltpeter.Update{Kind: saltpeter.UpdateDeclined, Code: 1}
)

var stories = map[string][]step{
	"one wins": {
		{0, resume, nil, "launched"},
		{0, start, nil, "granted"},
		{0, start, nil, "granted"}, // the answer was lost
		{1, start, nil, "refused"},
		{0, report, words(started), "next 1, started"},
		{1, start, nil, "refused"},
	},
	"words in their order": {
		{0, start, nil, "granted"},
		{0, report, words(started, output(1)), "next 2, started"},
		{0, report, words(output(3)), "next 2, started"},
		{0, report, words(output(1), output(2)), "next 3, started"},
		{0, report, words(saltpeter.Update{Kind: saltpeter.UpdateSkip, Seq: 3, Covers: 4, Skipped: 9}), "next 7, started"},
		{0, report, words(result(8)), "next 7, started"},
		{0, report, words(output(7), result(8)), "next 9, started, done"},
	},
	"back after a break": {
		{0, start, nil, "granted"},
		{0, resume, nil, "next 1, granted"},
		{0, report, words(started, output(1)), "next 2, started"},
		{0, resume, nil, "next 2"},
		{0, report, words(output(2), result(3)), "next 4, started, done"},
		{0, resume, nil, "done"},
		{1, resume, nil, "done"},
		{0, start, nil, "refused"},
	},
	"declined": {
		{0, start, nil, "granted"},
		{0, report, words(declined), "next 1, done"},
		{0, resume, nil, "done"},
		{1, start, nil, "refused"},
	},
}

// strangers is for who takes words of anybody.
var strangers = []step{
	{0, report, words(started), "refused"},
	{0, start, nil, "granted"},
	{1, report, words(started, output(1)), "refused"},
	{1, resume, nil, "another's"},
	{0, report, words(output(1)), "next 2, started"}, // what writes has started
}

// TestWrappers checks what wrappers and gateways rely on. Launched gives one target that was launched. Honest says that strangers can't
// even speak.
func TestWrappers(t *testing.T, honest bool, launched func(t *testing.T) (Wrappers, saltpeter.GrantRequest)) {
	play := func(t *testing.T, story []step) {
		w, ask := launched(t)
		for i, s := range story {
			ask.Nonce = sha256.Sum256(Secrets[s.who])
			ask.Ask = uint32(i + 1)
			if got := s.take(t, w, ask); got != s.want {
				t.Fatalf("step %d: %q, want %q", i+1, got, s.want)
			}
		}
	}
	for name, story := range stories {
		t.Run(name, func(t *testing.T) { play(t, story) })
	}
	if !honest {
		t.Run("strangers", func(t *testing.T) { play(t, strangers) })
	}
}

func (s *step) take(t *testing.T, w Wrappers, ask saltpeter.GrantRequest) string {
	t.Helper()
	switch s.does {
	case start:
		a, err := w.Start(t.Context(), ask)
		switch {
		case err != nil:
			return err.Error()
		case a.Granted && a.Spec != nil:
			return "granted"
		}
		return "refused"
	case resume:
		a, err := w.Resume(t.Context(), saltpeter.ResumeRequest{Ref: ask.Ref, Nonce: ask.Nonce})
		switch {
		case err != nil:
			return err.Error()
		case a.Done:
			return "done"
		case !a.Winner && a.State > saltpeter.Launched:
			return "another's"
		case !a.Winner:
			return a.State.String()
		}
		return fmt.Sprintf("next %d", a.Next) + given(", granted", a.Spec != nil)
	}
	a, err := w.Report(t.Context(), []saltpeter.Report{{Ref: ask.Ref, Nonce: ask.Nonce, Updates: s.words}})
	switch {
	case err != nil:
		return err.Error()
	case len(a) != 1 || a[0].Ref != ask.Ref:
		return fmt.Sprintf("answers %+v", a)
	case a[0].Refused != "":
		return "refused"
	}
	return fmt.Sprintf("next %d", a[0].Next) + given(", started", a[0].Started) + given(", done", a[0].Done)
}

func given(text string, is bool) string {
	if is {
		return text
	}
	return ""
}
