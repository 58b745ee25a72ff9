package server

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// maxWindow is the longest time that a maintenance may be set for; longer ones have to be without end.
const maxWindow = 10 * 365 * 24 * time.Hour

// scope reads which windows the path means. A path without a scope means all jobs.
func (c *call) scope() (saltpeter.Scope, string, error) {
	word, name := c.r.PathValue("scope"), c.r.PathValue("name")
	if word == "" {
		return saltpeter.ScopeAll, "", nil
	}
	scope, ok := saltpeter.ParseScope(word)
	switch {
	case !ok:
		return 0, "", saltpeter.Errorf(saltpeter.CodeNotFound, "there is no scope %q", word).
			WithHint("scopes: all, group/NAME, job/NAME, machine/NAME")
	case scope == saltpeter.ScopeAll && name != "":
		return 0, "", saltpeter.Errorf(saltpeter.CodeInvalid, "scope all has no name").WithHint("use maintenance/all")
	}
	return scope, name, nil
}

// named is scope for what needs a name.
func (c *call) named() (saltpeter.Scope, string, error) {
	scope, name, err := c.scope()
	if err == nil && scope != saltpeter.ScopeAll && name == "" {
		err = saltpeter.Errorf(saltpeter.CodeInvalid, "scope %s needs a name", scope).WithHint("use maintenance/%s/NAME", scope)
	}
	return scope, name, err
}

func (c *call) getWindows() error {
	scope, name, err := c.scope()
	if err != nil {
		return err
	}
	ended := c.flag("all")
	return c.watch(func(v summary.View) (any, error) {
		windows := map[string]api.Window{}
		for _, w := range v.Windows() {
			if c.r.PathValue("scope") != "" && (w.Scope != scope || name != "" && !touches(&w, name)) {
				continue
			}
			shape := summary.WindowOf(&w, c.s.cfg.Now())
			if !w.Pause && (shape.Active || ended) {
				windows[windowCursor(&w)] = shape
			}
		}
		return pageOf(c, v, cursorWindows, windows)
	})
}

// windowCursor tells windows apart, the oldest first. It stays as it is when the same maintenance is set anew.
func windowCursor(w *saltpeter.Window) string {
	return fmt.Sprintf("%016d %t %s %s", w.FromMillis, w.File, w.Scope, w.Name)
}

func (c *call) putWindow() error {
	scope, name, err := c.named()
	if err != nil {
		return err
	}
	var req api.MaintenanceBody
	if err := c.body(&req); err != nil {
		return err
	}
	windows, err := c.maintain(saltpeter.Window{Scope: scope, Name: name}, req)
	if err != nil {
		return err
	}
	v, err := c.written()
	if err != nil {
		return err
	}
	out := api.Maintenance{Windows: []api.Window{}}
	for i := range windows {
		out.Windows = append(out.Windows, summary.WindowOf(&windows[i], c.s.cfg.Now()))
	}
	out.Window = out.Windows[0]
	out.Covers, out.Warnings = c.s.summaries.At(v).Covers(c.r.Context(), windows)
	return c.reply(http.StatusOK, out)
}

// maintain sets one maintenance for each name, all of them or none, or a job's pause.
func (c *call) maintain(common saltpeter.Window, req api.MaintenanceBody) ([]saltpeter.Window, error) {
	if err := checkText("reason", req.Reason, maxNote); err != nil {
		return nil, err
	}
	common.Actor, common.Reason = c.by.Name, req.Reason
	if err := span(&req, &common, c.s.cfg.Now()); err != nil {
		return nil, err
	}
	v, err := c.view()
	if err != nil {
		return nil, err
	}
	windows, err := windowsLike(v, common, common.Name)
	if err != nil {
		return nil, err
	}
	if err := exist(v, windows); err != nil {
		return nil, err
	}
	if len(windows) == 1 && !windows[0].Pattern && !windows[0].Planned { // as members of every age understand it
		w, err := c.s.cfg.Node.SetWindow(c.r.Context(), c.by, windows[0])
		return []saltpeter.Window{w}, err
	}
	return c.s.cfg.Node.SetWindows(c.r.Context(), c.by, windows)
}

// windowsLike gives a window for each name that a text has. A pause is of the one job with that name.
func windowsLike(v summary.View, common saltpeter.Window, text string) ([]saltpeter.Window, error) {
	if common.Pause {
		return []saltpeter.Window{common}, nil
	}
	names, err := namesOf(v, common.Scope, text)
	if err != nil {
		return nil, err
	}
	windows := make([]saltpeter.Window, len(names))
	for i, name := range names {
		w := common
		w.Name, w.Pattern = name, saltpeter.IsPattern(name) && (w.Scope == saltpeter.ScopeMachine || !knows(v, w.Scope, name))
		windows[i] = w
	}
	return windows, nil
}

// exist refuses windows of jobs and groups that don't exist: a typing error would leave running what somebody believes to be stopped.
// Machines are known to Salt only.
func exist(v summary.View, windows []saltpeter.Window) error {
	for i := range windows {
		switch w := &windows[i]; {
		case w.Pattern:
		case w.Scope == saltpeter.ScopeJob:
			if _, err := summary.FindJob(v, w.Name); err != nil {
				return err
			}
		case w.Scope == saltpeter.ScopeGroup && !knows(v, w.Scope, w.Name):
			groups := groupsOf(v)
			return saltpeter.Errorf(saltpeter.CodeNotFound, "no job is in group %q", w.Name).WithHint("groups: %s", strings.Join(groups[:min(len(groups), 20)], ", "))
		}
	}
	return nil
}

// begin sets a maintenance, of which it gives the first window, or a job's pause.
func (c *call) begin(w saltpeter.Window, req api.MaintenanceBody) (api.Window, error) {
	windows, err := c.maintain(w, req)
	if err != nil {
		return api.Window{}, err
	}
	_, err = c.written()
	return summary.WindowOf(&windows[0], c.s.cfg.Now()), err
}

// span turns what was asked for into the window's ends.
func span(req *api.MaintenanceBody, w *saltpeter.Window, now time.Time) error {
	given := 0
	for _, is := range []bool{req.For != 0, req.Until != 0, req.Forever} {
		if is {
			given++
		}
	}
	if given != 1 {
		return saltpeter.Errorf(saltpeter.CodeInvalid, "the duration is missing or given more than once").
			WithHint(`give exactly one of "for" (seconds, or text like "2h"), "until" (a time) and "forever": true`)
	}
	w.FromMillis = now.UnixMilli()
	if int64(req.From) > w.FromMillis {
		w.FromMillis, w.Planned = int64(req.From), true
	}
	if w.FromMillis-now.UnixMilli() > maxWindow.Milliseconds() {
		return fieldError("from", "is more than ten years ahead", "")
	}
	switch {
	case req.Forever:
		return nil
	case req.For != 0:
		w.UntilMillis = w.FromMillis + max(time.Duration(req.For).Milliseconds(), 1)
	default:
		w.UntilMillis = int64(req.Until)
	}
	switch length := w.UntilMillis - w.FromMillis; {
	case length <= 0 && w.Planned:
		return fieldError("until", "is before from", "")
	case length <= 0:
		return fieldError("until", "is in the past", "give a time in the future")
	case length > maxWindow.Milliseconds():
		return fieldError("for", "is more than ten years", `use "forever": true`)
	}
	return nil
}

func (c *call) deleteWindow() error {
	scope, name, err := c.named()
	if err != nil {
		return err
	}
	if err := c.body(nil); err != nil {
		return err
	}
	return c.tell(c.lift(scope, name, false))
}

// lift ends the windows of a scope and some names, as far as they don't stand in the files. A pattern means all whose names it matches.
func (c *call) lift(scope saltpeter.Scope, text string, pause bool) (api.Lifted, error) {
	v, err := c.view()
	if err != nil {
		return api.Lifted{}, err
	}
	names := []string{text}
	if !pause {
		if names, err = namesOf(v, scope, text); err != nil {
			return api.Lifted{}, err
		}
	}
	answer := api.Lifted{Active: []api.Window{}}
	for _, name := range meantBy(v, scope, names, pause) {
		n, err := c.s.cfg.Node.LiftWindow(c.r.Context(), c.by, scope, name, pause)
		if err != nil {
			return answer, err
		}
		answer.Lifted += n
	}
	if v, err = c.written(); err != nil {
		return api.Lifted{}, err
	}
	for _, w := range v.Windows() {
		shape := summary.WindowOf(&w, c.s.cfg.Now())
		if w.Scope == scope && w.Pause == pause && shape.Active && slices.ContainsFunc(names, func(name string) bool { return touches(&w, name) }) {
			answer.Active = append(answer.Active, shape)
		}
	}
	return answer, nil
}

// meantBy gives the names, and those of windows that patterns among them match.
func meantBy(v summary.View, scope saltpeter.Scope, names []string, pause bool) []string {
	all := slices.Clone(names)
	for _, w := range v.Windows() {
		if w.Scope != scope || w.Pause != pause || w.File || w.OffMillis != 0 || slices.Contains(all, w.Name) {
			continue
		}
		if slices.ContainsFunc(names, func(name string) bool { return saltpeter.IsPattern(name) && saltpeter.MatchPattern(name, w.Name) }) {
			all = append(all, w.Name)
		}
	}
	return all
}

// touches reports whether a window is about a name, or about some of those that a pattern means.
func touches(w *saltpeter.Window, name string) bool {
	return w.Name == name || w.Pattern && saltpeter.MatchPattern(w.Name, name) || saltpeter.IsPattern(name) && saltpeter.MatchPattern(name, w.Name)
}
