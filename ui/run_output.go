package ui

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"html/template"
	"io"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// A run's page has a panel that shows one selected machine and its output. Output can be large, so the panel shows only
// its last part, with a link to the part before. While the command runs, the browser appends new output (live.go).

// maxOutputChunk is the maximum number of bytes of command output in a rendered page, and in each live update.
const maxOutputChunk = 64 << 10

// machinePanel is the template data for the selected machine of a run, including its output.
type machinePanel struct {
	api.Machine
	Run        string
	Output     *renderedOutput
	RawURL     string        // serves the complete output
	EarlierURL string        // page with the preceding part of the output
	Dropped    bool          // the run's output was deleted
	NewLines   *api.NewLines // for a failed machine, the lines that its last success didn't print

	NotRestored bool // the output is gone because the run was restored from a backup that lacked it
}

// IsOutputMissing reports whether the machine's output was deleted and no new output is expected.
func (m *machinePanel) IsOutputMissing() bool {
	// Back is true for a lost machine that has reconnected, and may still send output.
	return m.Dropped && m.Stored == 0 && !m.Back
}

// IsAllOutputNew reports whether a list of the new lines would only repeat the output. NewLines must be set.
func (m *machinePanel) IsAllOutputNew() bool {
	lineCount := strings.Count(strings.TrimSpace(string(m.Output.HTML)), "\n") + 1
	return m.Output.From == 0 && m.Output.Next == m.Output.Size && m.NewLines.Total == lineCount
}

// renderedOutput is a part of a machine's output, rendered as HTML.
type renderedOutput struct {
	HTML              template.HTML
	From, Next        int64  // offsets of this part's first byte, and of the byte after its last
	Size              int64  // size of the whole output, in bytes
	Style             string // encoded text style at offset Next
	Final             bool   // no more output will be appended to this part
	UnavailableReason string // set if the output can't be read
}

// selectMachine sets data.Selected to the machine that the user requested. If requested is empty, it selects the
// default machine.
func (p *page) selectMachine(ctx context.Context, data *runData, runID, requested string) error {
	name := requested
	if name == "" {
		name = data.defaultMachine()
	}
	if name == "" {
		return nil
	}
	panel, err := p.buildMachinePanel(ctx, runID, name)
	if err != nil {
		if requested == "" {
			return nil // the user asked for no machine, so show the page without one
		}
		return err
	}

	panel.Dropped = data.Detail.Run.OutputDropped
	panel.NotRestored = data.Detail.Run.OutputNotRestored
	failedWithOutput := isUnsuccessful(panel.State) && panel.Stored > 0 // Stored counts bytes of output
	if failedWithOutput {
		// Compare the output with that of the last success. The comparison is optional, so errors are ignored.
		lines, err := p.state.NewOutputSinceLastSuccess(ctx, runID, name)
		if err == nil && lines.Run != "" { // Run is empty if there is no success to compare with
			panel.NewLines = &lines
		}
	}
	data.Selected = panel
	return nil
}

// defaultMachine returns the machine to show when the user has selected none: the first one in the list, which begins
// with the failed machines.
func (r *runData) defaultMachine() string {
	for _, s := range r.Sections {
		for _, g := range s.Groups {
			if len(g.Machines) > 0 {
				return g.Machines[0]
			}
		}
	}
	return ""
}

func (p *page) buildMachinePanel(ctx context.Context, run, name string) (*machinePanel, error) {
	target, err := p.state.Target(run, name)
	if err != nil {
		return nil, err
	}
	outputPath := "/api/v1/runs/" + pathEscape(run) + "/machines/" + pathEscape(name) + "/output"
	panel := &machinePanel{Machine: summary.MachineOf(&target), Run: run, RawURL: outputPath + "?format=raw"}
	stored, err := p.state.Output(ctx, run, name)
	if err != nil {
		panel.Output = &renderedOutput{UnavailableReason: api.NewProblem(err).Detail}
		return panel, nil
	}

	// The parameter "before" pages back through a long output. Without a valid offset, the panel shows the end.
	var before int64
	if text := p.r.URL.Query().Get("before"); text != "" {
		if _, err := fmt.Sscanf(text, "%d", &before); err != nil {
			before = 0
		}
	}
	panel.Output, err = renderOutputTail(stored, before)
	if err != nil {
		return nil, err
	}
	if panel.Output.From > 0 {
		panel.EarlierURL = buildURL(runURL(run), "machine", name, "before", fmt.Sprint(panel.Output.From)) + "#panel"
	}
	return panel, nil
}

// renderOutputTail renders the last maxOutputChunk bytes of a machine's output as HTML. To render an earlier part, set
// endOffset to the offset at which that part ends. An endOffset of 0 means the end of the output.
func renderOutputTail(stored summary.Output, endOffset int64) (*renderedOutput, error) {
	final := stored.Final()
	size := stored.Size()
	end := size
	if endOffset > 0 && endOffset < size {
		end = endOffset
		final = true // the browser must not append new output to an earlier part
	}
	from := max(end-maxOutputChunk, 0)
	text := make([]byte, end-from)
	n, err := stored.ReadAt(text, from)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read output: %w", err)
	}
	text = text[:n]

	// The text may begin in the middle of a line. Skip that line, unless it is the only one.
	if from > 0 {
		_, rest, _ := bytes.Cut(text, []byte("\n"))
		if len(rest) > 0 {
			from += int64(len(text) - len(rest))
			text = rest
		}
	}

	var b bytes.Buffer
	var renderer ansiRenderer
	consumed := renderer.renderWithGaps(&b, text, from, stored.Gaps(), final)
	return &renderedOutput{
		HTML:  template.HTML(b.String()), //nolint:gosec // the renderer escapes the output
		From:  from,
		Next:  from + int64(consumed),
		Size:  size,
		Style: renderer.style.String(),
		Final: final,
	}, nil
}
