package apitest

import (
	"bytes"
	"context"

	"github.com/syscollective/saltpeter/internal/grep"
)

// Scan implements server.Node. Every line was printed two seconds after its command started.
func (n *Node) Scan(ctx context.Context, s *grep.Scan) (int, error) {
	for run := s.Highest; s.Passed(run) && run > 0 && ctx.Err() == nil; run-- {
		if run < s.Lowest || !s.Wants(run) {
			continue
		}
		for _, out := range n.outputsOf(run) {
			for line := range bytes.Lines(out.Text) {
				if out.Text = bytes.TrimSuffix(line, []byte("\n")); s.Lines.May(line) && s.Lines.Match(out.Text) {
					s.Found(out)
				}
				out.Order[1]++
			}
		}
	}
	return 0, ctx.Err()
}

// outputsOf gives each output of a run as if it were one line.
func (n *Node) outputsOf(run uint64) (all []grep.Line) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, t := range n.rec.targets[run] {
		if out := n.rec.outputs[t.Ref]; out != nil {
			all = append(all, grep.Line{Ref: t.Ref, AtMillis: 2000, Text: out.data})
		}
	}
	return all
}
