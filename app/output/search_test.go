package output

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// searchNode is a node with small segments. It also records what its machines printed, to compute the expected results.
type searchNode struct {
	summary.Node
	*Scanner
	node    *testNode
	printed map[model.TargetRef]string
	seq     map[model.TargetRef]uint64
	runs    uint64
}

func (s *searchNode) ScanOutput(ctx context.Context, scan *grep.ScanRequest) (int, error) {
	return s.Scanner.ScanOutput(ctx, scan)
}

func newSearchNode(t *testing.T) *searchNode {
	n := &testNode{
		Store: apptest.NewStoreWithOptions(t, fsm.Options{Output: outlog.Options{SegmentBytes: 4 << 10}}), t: t,
	}
	a, b := apptest.NewJob("a"), apptest.NewJob("b")
	a.AllowOverlap, b.AllowOverlap = true, true
	n.Activate(a, b)
	return &searchNode{
		Scanner: NewScanner(n.Store.Store),
		node:    n,
		printed: map[model.TargetRef]string{},
		seq:     map[model.TargetRef]uint64{},
	}
}

func (s *searchNode) summarizer() *summary.Summarizer {
	return summary.New(summary.Config{Node: s, Now: time.Now, Log: slog.New(slog.DiscardHandler)}).SummarizerFor(
		s.node.View())
}

// startRun starts a run on the machines m0 and m1.
func (s *searchNode) startRun(job string) (refs []model.TargetRef) {
	s.runs++
	s.node.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: job, IdempotencyKey: fmt.Sprint(s.runs)}})
	var run uint64
	s.node.View().Runs(0, func(r *model.Run) bool { run = r.Num; return false })
	s.node.MustApply(&fsm.SetTargets{Run: run, ListID: "1", Last: true, Machines: []string{"m0", "m1"}})
	launch := s.node.MustApply(&fsm.LaunchBatch{Run: run}).(fsm.BatchLaunched).Launch
	s.node.View().TargetsOf(run, 0, func(t model.Target) bool {
		s.node.MustApply(&fsm.StartTarget{
			Request: model.GrantRequest{
				Ref:        t.Ref,
				Nonce:      model.Nonce{1},
				RequestNum: 1,
				Wrapper:    model.WrapperInfo{Launch: launch.ID, Machine: t.Machine, BootID: "b"},
			},
		})
		refs = append(refs, t.Ref)
		return true
	})
	return refs
}

func (s *searchNode) print(ref model.TargetRef, text string) {
	s.seq[ref]++
	s.printed[ref] += text
	s.node.report(ref, model.Update{Kind: model.UpdateOutput, Seq: s.seq[ref], Data: []byte(text)})
}

// simulateRuns simulates concurrent runs, some of them long, that print chunks that end in the middle of a line.
func (s *searchNode) simulateRuns(rnd *rand.Rand, runs int) {
	var running []model.TargetRef
	for runs > 0 || len(running) > 0 {
		if runs > 0 && len(running) < 6 {
			running, runs = append(running, s.startRun([]string{"a", "b"}[rnd.IntN(2)])...), runs-1
		}
		i := max(rnd.IntN(len(running)), rnd.IntN(len(running)))
		if ref := running[i]; rnd.IntN(4) > 0 {
			chunks := []string{"out\n", fmt.Sprintf("\nno. %d: time", rnd.IntN(1000)), "\n" + strings.Repeat("x", 200)}
			s.print(ref, chunks[rnd.IntN(3)])
		} else {
			s.node.report(ref, model.Update{Kind: model.UpdateResult, Seq: s.seq[ref] + 1})
			running = slices.Delete(running, i, i+1)
		}
	}
}

// expectedLines returns the lines that a search for "timeout" must find, in order.
func (s *searchNode) expectedLines(job, machine string) (lines []string) {
	v := s.node.View()
	v.Runs(0, func(r *model.Run) bool {
		v.TargetsOf(r.Num, 0, func(t model.Target) bool {
			for line := range strings.SplitSeq(s.printed[t.Ref], "\n") {
				if strings.Contains(line, "timeout") && r.Job == cmp.Or(job, r.Job) &&
					t.Machine == cmp.Or(machine, t.Machine) {
					lines = append(lines, r.ID+" "+t.Machine+" "+line)
				}
			}
			return true
		})
		return true
	})
	return lines
}

// A search finds each line exactly once, the newest run first, however it is paginated. That includes output restored
// from a backup.
func TestSearchFindsAllPrintedLines(t *testing.T) {
	seed := rand.Uint64()
	rnd := rand.New(rand.NewPCG(seed, 0))
	old := newSearchNode(t)
	old.simulateRuns(rnd, 100)
	s := newSearchNode(t)
	parts := old.node.backupParts()
	for i := range parts {
		s.node.MustApply(&parts[i])
	}
	s.node.MustApply(&fsm.Restore{ID: "r", Parts: len(parts)})
	s.node.MustApply(&fsm.LiftWindow{Scope: model.ScopeAll})
	s.printed, s.runs = old.printed, old.runs
	s.simulateRuns(rnd, 100)
	if key, _ := s.node.View().OutputKey(model.TargetRef{Run: 50}); key.Run == 50 &&
		s.printed[model.TargetRef{Run: 50}] != "" {
		t.Fatal("restored output has no key of its own")
	}
	for _, q := range []summary.Search{
		{},
		{Limit: 3},
		{Budget: 1},
		{Job: "a", Limit: 7},
		{Machines: []string{"m1"}, Limit: 7},
	} {
		q.Text = "TimeOut"
		q.IgnoreCase = true
		q.LinesPerRun = 100
		want := s.expectedLines(q.Job, strings.Join(q.Machines, ""))
		var got []string
		pages, grouped := 0, 0
		for page := q; pages == 0 || page.BeforeRun != 0; pages++ {
			found, err := s.summarizer().Search(t.Context(), page)
			if err != nil || found.Complete != (found.Before == 0) || (q.Limit > 0 && len(found.Items) > q.Limit) {
				t.Fatalf("seed %d, %+v: got %+v, %v, want a consistent page within the limit", seed, page, found, err)
			}
			for _, r := range found.Items {
				for _, l := range r.Lines {
					got = append(got, l.Run+" "+l.Machine+" "+l.Line)
				}
			}
			page.BeforeRun = found.Before
		}
		if !slices.Equal(got, want) || len(want) == 0 || (q.Budget > 0 && pages < 2) {
			t.Errorf("seed %d, %+v in %d pages:\n got %q\nwant %q", seed, q, pages, got, want)
		}
		for page := q; ; {
			messages, err := s.summarizer().GroupOutputLines(t.Context(), page)
			if err != nil || len(messages.Items) > 1 {
				t.Fatalf("seed %d: messages = %+v, %v, want at most 1", seed, messages, err)
			}
			for _, m := range messages.Items {
				grouped += m.Lines
			}
			page.BeforeRun = messages.Before
			if page.BeforeRun == 0 {
				break
			}
		}
		if grouped != len(want) {
			t.Errorf("seed %d, %+v: messages cover %d lines, want %d", seed, q, grouped, len(want))
		}
	}
}

func TestSearchRejectedWhileSegmentsMissing(t *testing.T) {
	complete, incomplete := newSearchNode(t), newSearchNode(t)
	incomplete.startRun("a")
	complete.print(complete.startRun("a")[0], "timeout\n")
	if err := incomplete.node.Output().Restore(complete.node.Output().Manifest()); err != nil {
		t.Fatal(err)
	}
	_, err := incomplete.summarizer().StreamSearch(t.Context(), summary.Search{Text: "timeout"},
		func(*api.FoundRun, uint64) bool {
			t.Error("the response began before the error, which prevents client failover")
			return true
		})
	if model.CodeOf(err) != model.CodeUnavailable {
		t.Errorf("StreamSearch = %v, want CodeUnavailable", err)
	}
}
