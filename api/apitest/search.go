package apitest

import (
	"bytes"
	"context"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// ScanOutput implements server.Node. It searches the stored output for matching lines, newest run first. The number
// of unreadable files that it returns is always 0.
func (n *Node) ScanOutput(ctx context.Context, req *grep.ScanRequest) (int, error) {
	for run := req.MaxRun; ; run-- {
		// OnProgress comes first, because it expects a last call with 0.
		keepGoing := req.OnProgress(run)
		if !keepGoing || run == 0 || ctx.Err() != nil {
			return 0, ctx.Err()
		}
		if run < req.MinRun || !req.WantsRun(run) {
			continue
		}
		for _, output := range n.outputsOf(run) {
			reportMatchingLines(req, output)
		}
	}
}

// reportMatchingLines calls req.OnMatch for each line of one machine's output that matches the search.
func reportMatchingLines(req *grep.ScanRequest, output machineOutput) {
	var lineNumber uint64
	for line := range bytes.Lines(output.data) {
		text := bytes.TrimSuffix(line, []byte("\n"))
		if req.Matcher.MayMatch(line) && req.Matcher.Match(text) { // May is a quick check that rules out most lines
			req.OnMatch(grep.MatchedLine{
				Ref:           output.ref,
				ElapsedMillis: 2000, // the fake stores no times, so every line is printed two seconds after the start
				SortKey:       [2]uint64{0, lineNumber},
				Text:          text,
			})
		}
		lineNumber++
	}
}

// machineOutput is everything that one machine printed in a run.
type machineOutput struct {
	ref  model.TargetRef
	data []byte
}

// outputsOf returns the output of each machine in a run.
func (n *Node) outputsOf(run uint64) (outputs []machineOutput) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, t := range n.state.targets[run] {
		if out := n.state.outputs[t.Ref]; out != nil {
			outputs = append(outputs, machineOutput{ref: t.Ref, data: out.data})
		}
	}
	return outputs
}
