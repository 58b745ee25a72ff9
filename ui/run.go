package ui

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"html/template"
	"io"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/plain"
)

// runData is the template data of a run's page.
type runData struct {
	Detail      *api.RunDetail
	Query       string
	Headline    string
	OutcomeBar  template.HTML // stacked bar of the machines by outcome
	Sections    []outcomeSection
	SaltStates  saltStateList
	Selected    *machinePanel // the machine whose output is shown
	Failed      int
	Killed      int
	Ignored     int // number of unreachable machines that don't count as failed
	Unfinished  int // number of machines without an outcome
	Started     api.Time
	WaitMillis  int64 // see page.WaitMillis
	WaitCause   string
	Final       bool
	Predecessor *saltpeter.Run // the run whose end started this one, or nil

	caughtUp map[string]bool // unreachable machines that a rerun omits
	examples headlineMachineNames
}

// outcomeSection lists the machines of a run that have the same kind of outcome, such as failed or ok.
type outcomeSection struct {
	Class, Title string
	Groups       []api.MachineGroup
}

// machinePanel is the template data for the selected machine of a run, including its output.
type machinePanel struct {
	api.Machine
	Run        string
	Output     *renderedOutput
	RawURL     string        // serves the complete output
	EarlierURL string        // page with the preceding part of the output
	Dropped    bool          // the run's output was deleted
	NewLines   *api.NewLines // set if the machine failed and there is a success to compare with

	NotRestored bool // the reason for Dropped is that a restored backup lacked the output
}

// IsOutputMissing reports whether the machine's output was deleted, leaving nothing to show. It returns false for a
// lost machine that has reconnected, because more output may still arrive.
func (m *machinePanel) IsOutputMissing() bool { return m.Dropped && m.Stored == 0 && !m.Back }

func buildRunPage(ctx context.Context, p *page) (string, any, error) {
	id := p.r.PathValue("run")
	if _, isPlanned := p.state.View.PlannedStart(id); isPlanned {
		return buildPlannedStartPage(p, id)
	}
	query := p.r.URL.Query()
	detail, err := p.state.Run(ctx, id, query.Get("q"))
	if err != nil {
		return "", nil, err
	}
	data := &runData{
		Detail:  &detail,
		Query:   query.Get("q"),
		Final:   detail.Run.Final(),
		Started: cmp.Or(detail.Run.Scheduled, detail.Run.Claimed),
	}
	if parent, ok := p.state.View.RunByID(detail.Run.Parent); ok && detail.Run.Cause == saltpeter.CauseAfter {
		data.Predecessor = parent
	}
	if run, ok := p.state.View.RunByID(detail.Run.ID); ok {
		data.caughtUp = summary.CaughtUpMachines(p.state.View, run)
		data.examples = findHeadlineMachineNames(p.state.View, run, data.caughtUp)
		job, _ := p.state.View.Definition(run.Digest)
		data.WaitMillis = p.WaitMillis(run.ID)
		data.WaitCause = describeWaitCause(job)
	}
	data.SaltStates = p.listSaltStates(ctx, detail.Run.ID)
	data.groupByOutcome(detail.Run.Counts)
	data.Headline = data.headline()
	p.Title = data.Headline
	name := query.Get("machine")
	if name == "" {
		name = data.defaultMachine()
	}
	if name != "" {
		if data.Selected, err = p.buildMachinePanel(ctx, id, name); err != nil && query.Get("machine") != "" {
			return "", nil, err
		}
	}
	if m := data.Selected; m != nil {
		m.Dropped = detail.Run.OutputDropped
		m.NotRestored = detail.Run.OutputNotRestored
		if stateClass(m.State) == "bad" && m.Stored > 0 {
			// The comparison is optional, so errors are ignored.
			if lines, err := p.state.NewOutputSinceLastSuccess(ctx, id, name); err == nil && lines.Run != "" {
				m.NewLines = &lines
			}
		}
	}
	return "run", data, nil
}

// groupByOutcome sorts the run's machines into sections, with failures first. It also draws a bar that shows
// each outcome's share, and counts the failed, killed and unfinished machines.
func (r *runData) groupByOutcome(counts map[string]int) {
	sections := []struct {
		class, label string
		section      outcomeSection
		count        int
	}{
		{class: "bad", label: "failed"},
		{class: "warn", label: "not started"},
		{class: "", label: "killed"},
		{class: "run", label: "running"},
		{class: "wait", label: "waiting"},
		{class: "skip", label: "skipped"},
		{class: "ok", label: "ok"},
		{class: "skip", label: "unreachable"},
	}
	r.Ignored = counts["ignored"]
	isIgnored := func(state string) bool { return state == "unreachable" && r.Ignored > 0 }
	for _, g := range r.Detail.Groups {
		i := outcomeSectionIndex(g.State)
		if isIgnored(g.State) {
			i = len(sections) - 1
		}
		sections[i].count += g.Count
		sections[i].section.Groups = append(sections[i].section.Groups, g)
	}
	paths, x := svgPaths{}, 0
	total := max(counts["total"], 1)
	for _, s := range sections {
		if s.count == 0 {
			continue
		}
		s.section.Class, s.section.Title = s.class, formatNumber(s.count)+" "+s.label
		if s.class == "skip" {
			s.section.Class = "wait"
		}
		r.Sections = append(r.Sections, s.section)
		paths.add(outcomeBarClass(s.class), "M%d 5H%d", x, x+max(s.count*1000/total, 3)-2)
		x += max(s.count*1000/total, 3)
	}
	r.OutcomeBar = paths.render("bad", "skip", "run", "plan", "ok")
	for state, n := range counts {
		if state == "total" || state == "counted" || isIgnored(state) {
			continue
		}
		switch {
		case stateClass(state) == "bad":
			r.Failed += n
		case stateClass(state) == "run" || state == "waiting":
			r.Unfinished += n
		case state == "killed":
			r.Killed = n
		}
	}
}

func outcomeBarClass(class string) string {
	switch class {
	case "", "skip", "warn":
		return "skip"
	case "wait":
		return "plan"
	default:
		return class
	}
}

func outcomeSectionIndex(state string) int {
	switch {
	case state == "not-started":
		return 1
	case stateClass(state) == "bad":
		return 0
	case state == "killed":
		return 2
	case state == "waiting":
		return 4
	case state == "maintenance" || state == "overlap" || state == "unmatched":
		return 5
	case state == "ok":
		return 6
	default:
		return 3
	}
}

// AllUnfinishedAreWaiting reports whether all unfinished machines are waiting for another run or for a resource.
func (r *runData) AllUnfinishedAreWaiting() bool {
	return r.Detail.WaitsFor != "" && r.Unfinished == r.Detail.Run.Counts["waiting"]
}

// IsOneOffCommand reports whether the run is a one-off command from spctl exec, which belongs to no job.
func (r *runData) IsOneOffCommand() bool { return r.Detail.Run.Cause == saltpeter.CauseExec }

// WasTriggeredByFailure reports whether the failure of another job started this run.
func (r *runData) WasTriggeredByFailure() bool {
	return r.Predecessor != nil && r.Predecessor.State != saltpeter.RunOK
}

// defaultMachine returns the machine to show when the user has selected none. It is the first one listed, so failed
// machines are preferred over running ones.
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

// MachineURL returns the URL of this page with the named machine selected.
func (r *runData) MachineURL(name string) string {
	return buildURL("/ui/runs/"+pathEscape(r.Detail.Run.ID), "machine", name, "q", r.Query) + "#panel"
}

// RerunnableMachineGroups groups the failed machines by how they failed, so that the user can rerun one group at a
// time. It returns nil if all of them failed in the same way.
func (r *runData) RerunnableMachineGroups() (groups []api.MachineGroup) {
	for _, g := range r.Detail.Groups {
		if r.CanRerunGroup(g) {
			groups = append(groups, g)
		}
	}
	return groups
}

// CanRerunGroup reports whether the page offers to rerun the job on just the machines in g, which share one result.
func (r *runData) CanRerunGroup(g api.MachineGroup) bool {
	if g.State == "unreachable" && len(r.caughtUp) > 0 {
		return false // some of them would run twice
	}
	failedOrKilled := stateClass(g.State) == "bad" || g.State == "killed"
	return r.Final && r.Detail.Job && g.Same && g.Count < r.RerunMachineCount() && failedOrKilled
}

// DurationMillis returns how long the finished run took, not counting the time that it waited to start.
func (r *runData) DurationMillis() int64 { return r.Detail.Run.Times().Duration().Milliseconds() }

// IsSlow reports whether the run has taken much longer than usual.
func (r *runData) IsSlow(now api.Time) bool {
	end := now
	if r.Final {
		end = r.Detail.Run.Ended
	}
	elapsed := int64(end-r.Detail.Run.Claimed) - r.WaitMillis
	return !r.AllUnfinishedAreWaiting() && r.Detail.UsualMillis > 0 && elapsed > 2*r.Detail.UsualMillis+10_000
}

// RerunMachineCount returns the number of machines that a rerun would include: those that failed, were killed or were
// unreachable. Machines that have since run the job in a catch-up run are not counted.
func (r *runData) RerunMachineCount() int { return r.Failed + r.Killed + r.Ignored - len(r.caughtUp) }

// RerunTargetText describes the machines that a rerun would include: the machine's name if there is only one, and
// otherwise a count such as "3 machines".
func (r *runData) RerunTargetText() string {
	return nameOrCountMachines(r.examples.rerun, r.RerunMachineCount())
}

// LogsCommand returns the shell command that prints the run's output.
func (r *runData) LogsCommand() string { return plain.SpctlCommand("logs", r.Detail.Run.ID) }

// KillCommand returns the shell command that kills the run.
func (r *runData) KillCommand() string { return plain.SpctlCommand("kill", r.Detail.Run.ID) }

// MachinesToRerun returns the names of the machines that failed or were killed. The list may be incomplete, because the
// API names only the first 200 machines with the same result.
func (r *runData) MachinesToRerun() (names []string) {
	for _, g := range r.Detail.Groups {
		if stateClass(g.State) == "bad" || g.State == "killed" {
			names = append(names, g.Machines...)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return r.caughtUp[name] })
}

// ContainsSelectedMachine reports whether names includes the selected machine.
func (r *runData) ContainsSelectedMachine(names []string) bool {
	return r.Selected != nil && slices.Contains(names, r.Selected.Machine.Machine)
}

// maxOutputChunk limits the bytes of command output in a rendered page, and in each live update. The page's JavaScript
// appends the updates.
const maxOutputChunk = 64 << 10

// renderedOutput is a part of a machine's output, rendered as HTML.
type renderedOutput struct {
	HTML              template.HTML
	From, Next        int64
	Size              int64
	Style             string // encoded text style at offset Next
	Final             bool
	UnavailableReason string // set if the output can't be read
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
	before := int64(-1)
	if text := p.r.URL.Query().Get("before"); text != "" {
		if _, err := fmt.Sscanf(text, "%d", &before); err != nil {
			before = -1
		}
	}
	panel.Output, err = renderOutputTail(stored, before)
	if err != nil {
		return nil, err
	}
	if panel.Output.From > 0 {
		panel.EarlierURL = buildURL("/ui/runs/"+pathEscape(run),
			"machine", name, "before", fmt.Sprint(panel.Output.From)) + "#panel"
	}
	return panel, nil
}

// renderOutputTail renders the last chunk of a machine's output before endOffset as HTML. An endOffset of 0 or beyond
// the output means the end of the output.
func renderOutputTail(stored summary.Output, endOffset int64) (*renderedOutput, error) {
	final, size := stored.Final(), stored.Size()
	end := size
	if endOffset > 0 && endOffset < size {
		end, final = endOffset, true
	}
	from := max(end-maxOutputChunk, 0)
	text := make([]byte, end-from)
	n, err := stored.ReadAt(text, from)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read output: %w", err)
	}
	text = text[:n]
	// Start at a line boundary, if there is one.
	if from > 0 {
		if i := bytes.IndexByte(text, '\n'); i >= 0 && i < len(text)-1 {
			from, text = from+int64(i)+1, text[i+1:]
		}
	}
	var b bytes.Buffer
	var renderer ansiRenderer
	consumed := renderer.renderWithGaps(&b, text, from, stored.Gaps(), final)
	return &renderedOutput{
		HTML: template.HTML(b.String()), //nolint:gosec // the renderer escapes the output
		From: from, Next: from + int64(consumed), Size: size, Style: renderer.style.String(), Final: final,
	}, nil
}
