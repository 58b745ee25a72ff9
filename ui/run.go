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
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// run is what the page of a run shows.
type run struct {
	Detail   *api.RunDetail
	Query    string
	Headline string
	Parts    template.HTML // machines by outcome, as parts of a whole
	Sections []section
	Machine  *machine // that is looked at
	Failed   int
	Killed   int
	Left     int // machines without an outcome
	Started  api.Time
	Final    bool
	Before   *saltpeter.Run // whose end started it
}

// section has the machines that came to the same end.
type section struct {
	Class, Title string
	Groups       []api.MachineGroup
}

// machine is one machine of a run with its output.
type machine struct {
	api.Machine
	Run     string
	Output  *output
	Raw     string        // address of all its output
	Earlier string        // address of the page with the part before
	Dropped bool          // the run's output is gone
	New     *api.NewLines // of a machine that failed, if there is a success to compare with

	NotRestored bool // the reason for Dropped is that a restored backup lacked the output
}

// OutputGone reports whether the machine has no output to show because the run's was dropped. A machine that was
// assumed lost may have sent more since, or may still do so.
func (m *machine) OutputGone() bool { return m.Dropped && m.Stored == 0 && !m.Back }

func runPage(ctx context.Context, p *page) (string, any, error) {
	id, query := p.r.PathValue("run"), p.r.URL.Query()
	d, err := p.state.Run(ctx, id, query.Get("q"))
	if err != nil {
		return "", nil, err
	}
	it := &run{Detail: &d, Query: query.Get("q"), Final: d.Run.Final(), Started: cmp.Or(d.Run.Scheduled, d.Run.Claimed)}
	if parent, ok := p.state.View.RunByID(d.Run.Parent); ok && d.Run.Cause == saltpeter.CauseAfter {
		it.Before = parent
	}
	it.divide(d.Run.Counts)
	it.Headline = it.headline()
	p.Title = d.Run.Job + ", " + it.Headline
	name := query.Get("machine")
	if name == "" {
		name = it.first()
	}
	if name != "" {
		if it.Machine, err = p.machine(ctx, id, name); err != nil && query.Get("machine") != "" {
			return "", nil, err
		}
	}
	if m := it.Machine; m != nil {
		m.Dropped, m.NotRestored = d.Run.OutputDropped, d.Run.OutputNotRestored
		if class(m.State) == "bad" && m.Stored > 0 {
			if lines, err := p.state.NewLines(ctx, id, name); err == nil && lines.Run != "" { // the page does without it
				m.New = &lines
			}
		}
	}
	return "run", it, nil
}

// divide sorts the machines into sections: what failed first, what went well last.
func (r *run) divide(counts map[string]int) {
	sections := []struct {
		class, word string
		section     section
		n           int
	}{{class: "bad", word: "failed"}, {class: "", word: "killed"}, {class: "run", word: "running"}, {class: "wait", word: "waiting"}, {class: "skip", word: "skipped"}, {class: "ok", word: "ok"}}
	for _, g := range r.Detail.Groups {
		at := sectionOf(g.State)
		sections[at].n += g.Count
		sections[at].section.Groups = append(sections[at].section.Groups, g)
	}
	l, x := lines{}, 0
	total := max(counts["total"], 1)
	for _, s := range sections {
		if s.n == 0 {
			continue
		}
		s.section.Class, s.section.Title = s.class, number(s.n)+" "+s.word
		if s.class == "skip" {
			s.section.Class = "wait"
		}
		r.Sections = append(r.Sections, s.section)
		l.add(partClass(s.class), "M%d 5H%d", x, x+max(s.n*1000/total, 3)-2)
		x += max(s.n*1000/total, 3)
	}
	r.Parts = l.paths("bad", "skip", "run", "plan", "ok")
	for state, n := range counts {
		switch {
		case state == "total" || state == "counted":
		case class(state) == "bad":
			r.Failed += n
		case class(state) == "run" || state == "waiting":
			r.Left += n
		case state == "killed":
			r.Killed = n
		}
	}
}

func partClass(class string) string {
	switch class {
	case "", "skip":
		return "skip"
	case "wait":
		return "plan"
	default:
		return class
	}
}

func sectionOf(state string) int {
	switch {
	case class(state) == "bad":
		return 0
	case state == "killed":
		return 1
	case state == "waiting":
		return 3
	case state == "maintenance" || state == "overlap" || state == "unmatched":
		return 4
	case state == "ok":
		return 5
	default:
		return 2
	}
}

// headline says how the run is.
func (r *run) headline() string {
	run, total := &r.Detail.Run, r.Detail.Run.Counts["total"]
	switch {
	case run.State == "no-targets":
		return "No machine matched"
	case run.State == "launch-failed":
		return "It could not be started"
	case r.Idle() && r.Blocker() != "":
		return "Waiting for the previous run to end"
	case r.Idle():
		return "Waiting for " + r.Detail.WaitsFor
	case total == 0:
		return "Looking for its machines"
	case r.Failed > 0 && r.Left > 0:
		return fmt.Sprintf("%s of %s failed, %s still running", number(r.Failed), count(total, "machine", "machines"), isAre(r.Left))
	case r.Failed > 0 && total == 1:
		return "It failed on its only machine"
	case r.Failed > 0:
		return fmt.Sprintf("%s of %s failed", number(r.Failed), count(total, "machine", "machines"))
	case r.Left > 0 && r.Detail.WaitsFor != "":
		return runningOn(r.Left-run.Counts["waiting"], total)
	case r.Left > 0 && total == 1:
		return "Running on its only machine"
	case r.Left > 0:
		return runningOn(r.Left, total)
	case run.State == "killed":
		return "Killed by " + run.KilledBy
	case run.Counts["ok"] == total && total == 1:
		return "Ok on its only machine"
	case run.Counts["ok"] == total && total == 2:
		return "Ok on both machines"
	case run.Counts["ok"] == total:
		return "Ok on all " + number(total) + " machines"
	default:
		return fmt.Sprintf("Ok on %s of %s", number(run.Counts["ok"]), count(total, "machine", "machines"))
	}
}

// Idle reports whether the run does nothing but wait for another one, or for resources.
func (r *run) Idle() bool { return r.Detail.WaitsFor != "" && r.Left == r.Detail.Run.Counts["waiting"] }

// Blocker names the run for whose end this one waits.
func (r *run) Blocker() string {
	id, found := strings.CutPrefix(r.Detail.WaitsFor, endOf)
	if !found {
		return ""
	}
	return id
}

// OneOff reports whether it is a single command, of no job.
func (r *run) OneOff() bool { return r.Detail.Run.Cause == saltpeter.CauseExec }

// AfterFailure reports whether the failure of another job started it.
func (r *run) AfterFailure() bool { return r.Before != nil && r.Before.State != saltpeter.RunOK }

func isAre(n int) string {
	if n == 1 {
		return "1 is"
	}
	return number(n) + " are"
}

// first gives the machine to look at while none was chosen: one that failed, else one that runs.
func (r *run) first() string {
	for _, s := range r.Sections {
		for _, g := range s.Groups {
			if len(g.Machines) > 0 {
				return g.Machines[0]
			}
		}
	}
	return ""
}

// Address gives the address of the page with another machine.
func (r *run) Address(name string) string {
	return address("/ui/runs/"+escape(r.Detail.Run.ID), "machine", name, "q", r.Query) + "#panel"
}

// Repeatable gives the groups that can each be started again alone: none if one group has all machines that failed.
func (r *run) Repeatable() (groups []api.MachineGroup) {
	for _, g := range r.Detail.Groups {
		if r.Repeats(g) {
			groups = append(groups, g)
		}
	}
	return groups
}

// Repeats reports whether a group is one of those.
func (r *run) Repeats(g api.MachineGroup) bool {
	return r.Final && r.Detail.Job && g.Same && g.Count < r.Again() && (class(g.State) == "bad" || g.State == "killed")
}

// Took is how long the run took, in milliseconds.
func (r *run) Took() int64 { return int64(r.Detail.Run.Ended - r.Started) }

// Late reports whether the run takes clearly longer than usual.
func (r *run) Late(now api.Time) bool {
	end := now
	if r.Final {
		end = r.Detail.Run.Ended
	}
	return !r.Idle() && r.Detail.UsualMillis > 0 && int64(end-r.Started) > 2*r.Detail.UsualMillis+10_000
}

// Again is on how many machines the run can be started again: those that failed, and those on which somebody killed it.
func (r *run) Again() int { return r.Failed + r.Killed }

// AgainNames gives those machines, as far as the page has them.
func (r *run) AgainNames() (names []string) {
	for _, g := range r.Detail.Groups {
		if class(g.State) == "bad" || g.State == "killed" {
			names = append(names, g.Machines...)
		}
	}
	return names
}

// Chosen reports whether the machine that is looked at is one of these.
func (r *run) Chosen(names []string) bool {
	return r.Machine != nil && slices.Contains(names, r.Machine.Machine.Machine)
}

// shownOutput is how much of a machine's output a page has; a script adds what comes.
const shownOutput = 64 << 10

// output is a part of a machine's output as HTML.
type output struct {
	HTML        template.HTML
	From, Next  int64
	Size        int64
	Style       string // where it ends
	Final       bool
	Unavailable string // why there is none
}

func (p *page) machine(ctx context.Context, run, name string) (*machine, error) {
	t, err := p.state.Target(run, name)
	if err != nil {
		return nil, err
	}
	at := "/api/v1/runs/" + escape(run) + "/machines/" + escape(name) + "/output"
	shown := &machine{Machine: summary.MachineOf(&t), Run: run, Raw: at + "?format=raw"}
	stored, err := p.state.Output(ctx, run, name)
	if err != nil {
		shown.Output = &output{Unavailable: api.NewProblem(err).Detail}
		return shown, nil
	}
	before := int64(-1)
	if text := p.r.URL.Query().Get("before"); text != "" {
		if _, err := fmt.Sscanf(text, "%d", &before); err != nil {
			before = -1
		}
	}
	shown.Output, err = readOutput(stored, before)
	if err != nil {
		return nil, err
	}
	if shown.Output.From > 0 {
		shown.Earlier = address("/ui/runs/"+escape(run), "machine", name, "before", fmt.Sprint(shown.Output.From)) + "#panel"
	}
	return shown, nil
}

// readOutput gives the end of a machine's output, or what stands before an offset.
func readOutput(stored summary.Output, before int64) (*output, error) {
	final, size := stored.Final(), stored.Size()
	end := size
	if before > 0 && before < size {
		end, final = before, true
	}
	from := max(end-shownOutput, 0)
	text := make([]byte, end-from)
	n, err := stored.ReadAt(text, from)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read output: %w", err)
	}
	text = text[:n]
	if from > 0 { // not in the middle of a line, if there is one
		if i := bytes.IndexByte(text, '\n'); i >= 0 && i < len(text)-1 {
			from, text = from+int64(i)+1, text[i+1:]
		}
	}
	var b bytes.Buffer
	var paint painter
	taken := paint.output(&b, text, from, stored.Gaps(), final)
	return &output{
		HTML: template.HTML(b.String()), //nolint:gosec // paint escapes it
		From: from, Next: from + int64(taken), Size: size, Style: paint.style.String(), Final: final,
	}, nil
}

func runningOn(left, total int) string {
	if left == total {
		return "Running on " + number(total) + " machines"
	}
	return fmt.Sprintf("Running on %s of %s", number(left), count(total, "machine", "machines"))
}
