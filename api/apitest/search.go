package apitest

import (
	"bytes"
	"context"

	"github.com/syscollective/saltpeter/internal/grep"
)

// Scan implements server.Node. It reports every line as printed two seconds after its command started.
func (n *Node) Scan(ctx context.Context, s *grep.ScanRequest) (int, error) {
	for run := s.MaxRun; s.OnProgress(run) && run > 0 && ctx.Err() == nil; run-- {
		if run < s.MinRun || !s.WantsRun(run) {
			continue
		}
		for _, out := range n.outputsOf(run) {
			for line := range bytes.Lines(out.Text) {
				out.Text = bytes.TrimSuffix(line, []byte("\n"))
				if s.Matcher.May(line) && s.Matcher.Match(out.Text) {
					s.OnMatch(out)
				}
				out.Order[1]++
			}
		}
	}
	return 0, ctx.Err()
}

// outputsOf returns one grep.MatchedLine for each machine of a run. The line holds that machine's entire output.
func (n *Node) outputsOf(run uint64) (outputs []grep.MatchedLine) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, t := range n.state.targets[run] {
		if out := n.state.outputs[t.Ref]; out != nil {
			outputs = append(outputs, grep.MatchedLine{Ref: t.Ref, AtMillis: 2000, Text: out.data})
		}
	}
	return outputs
}
