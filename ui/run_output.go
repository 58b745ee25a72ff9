package ui

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// A run's page has a panel that shows one selected machine and its output. The panel shows a window of it: the end, or
// a line that the user has asked for. While the command runs, the browser appends new output (live.go).

// maxOutputChunk is the maximum number of bytes of command output in a rendered page, and in each live update.
const maxOutputChunk = 64 << 10

// machinePanel is the template data for the selected machine of a run, including its output.
type machinePanel struct {
	api.Machine
	Run      string
	Output   *renderedOutput
	RawURL   string        // serves the complete output
	Dropped  bool          // the run's output was deleted
	NewLines *api.NewLines // for a failed machine, the lines that its last success didn't print

	EarlierURL, LaterURL string // the neighboring windows

	// Seeks is true if the user asks for a line, or for the text in Search. If HasHit is true, Line is its number.
	Seeks, HasHit bool
	Search        string
	Line          int64
	NextHitURL    string

	NotRestored bool // the output is gone because the run was restored from a backup that lacked it
}

// IsOutputMissing reports whether the machine's output was deleted and no new output is expected.
func (m *machinePanel) IsOutputMissing() bool {
	// Back is true for a lost machine that has reconnected, and may still send output.
	return m.Dropped && m.OutputBytes == 0 && !m.Reconnected
}

// IsAllOutputNew reports whether a list of the new lines would only repeat the output. NewLines must be set.
func (m *machinePanel) IsAllOutputNew() bool {
	lineCount := strings.Count(strings.TrimSpace(string(m.Output.HTML)), "\n") + 1
	return m.Output.From == 0 && m.Output.Next == m.Output.Size && m.NewLines.Total == lineCount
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
		if requested == "" && model.CodeOf(err) != model.CodeTooMany && ctx.Err() == nil {
			return nil // the user asked for no machine, so show the page without one
		}
		return err
	}

	panel.Dropped = data.Detail.Run.OutputDropped
	panel.NotRestored = data.Detail.Run.OutputNotRestored
	failedWithOutput := isUnsuccessful(panel.State) && panel.OutputBytes > 0 // Stored counts bytes of output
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
		panel.Output = &renderedOutput{UnavailableReason: api.NewErrorBody(err).Detail}
		return panel, nil
	}

	query := p.r.URL.Query()
	panel.Search = query.Get("find")
	if !strings.Contains(name, query.Get("q")) { // otherwise the user has asked for a machine
		panel.Search = cmp.Or(panel.Search, query.Get("q"))
	}
	const ignoreCase = true
	pattern, _ := grep.Compile(panel.Search, query.Get("regexp") != "", ignoreCase) // nil without a search
	render := func() error { return p.renderPanelOutput(ctx, panel, newOutputSnapshot(stored), pattern) }
	if pattern == nil {
		return panel, render()
	}
	return panel, p.state.LimitSearch(ctx, pattern, render)
}

// renderPanelOutput chooses and renders the panel's window. The parameters "before" and "after" are offsets, and page
// through the output. Otherwise the window shows the first hit at or after "line", or else the end.
func (p *page) renderPanelOutput(
	ctx context.Context, panel *machinePanel, stored summary.Output, pattern *grep.Pattern,
) (err error) {
	query := p.r.URL.Query()
	name := panel.Machine.Machine
	panelURL := func(params ...string) string {
		params = append(params, "machine", name, "q", query.Get("q"), "find", query.Get("find"))
		return buildURL(runURL(panel.Run), append(params, "regexp", query.Get("regexp"))...)
	}
	numbers := newLineNumberer(buildURL("", "machine", name))
	numbers.pattern = pattern

	before, after := p.numberParam("before"), p.numberParam("after")
	panel.Line = p.numberParam("line")
	panel.Seeks = before == 0 && after == 0 && (panel.Line > 0 || numbers.pattern != nil)
	var hit grep.Position
	if panel.Seeks {
		if hit, panel.HasHit, err = grep.FindLine(ctx, stored, grep.Start, panel.Line, numbers.pattern); err != nil {
			return err
		}
	}

	switch {
	case panel.HasHit:
		panel.Line, numbers.hit = hit.Line, hit.Line
		panel.Output, err = renderAround(stored, hit, numbers)
	case after > 0 && after < stored.Size():
		panel.Output, err = renderFrom(ctx, stored, after, numbers)
	default:
		end := min(cmp.Or(before, stored.Size()), stored.Size())
		panel.Output, err = panelWindow.renderEnd(ctx, stored, end, numbers)
	}
	if err != nil {
		return err
	}
	if panel.Output.From > 0 {
		panel.EarlierURL = panelURL("before", fmt.Sprint(panel.Output.From)) + "#panel"
	}
	if panel.Output.Final && panel.Output.Next < panel.Output.Size {
		panel.LaterURL = panelURL("after", fmt.Sprint(panel.Output.Next)) + "#panel"
	}

	if panel.HasHit && numbers.pattern != nil {
		next, found, err := grep.FindLine(ctx, stored, hit, hit.Line+1, numbers.pattern)
		if found {
			panel.NextHitURL = panelURL("line", fmt.Sprint(next.Line)) + "#hit"
		}
		return err
	}
	return nil
}

// numberParam returns a query parameter as a number, or 0 if it is not a positive one.
func (p *page) numberParam(name string) int64 {
	n, _ := strconv.ParseInt(p.r.URL.Query().Get(name), 10, 64)
	return max(n, 0)
}

func machineOutputURL(run, machine string) string { return buildURL(runURL(run), "machine", machine) }
