package ui

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
)

// maintenanceData is the template data of the Maintenance page, which lists maintenance windows and paused jobs.
type maintenanceData struct {
	Headline, Subheading string
	Current, Ended       []api.WindowDetail // Current has the active windows, then the planned ones
	Draft                maintenanceDraft

	known namesByScope
}

// IsUnknownMachine reports whether the machine name or pattern of the maintenance window w matches no known machine.
// Machines become known by appearing in a run. Until the first one does, the result is false.
func (d *maintenanceData) IsUnknownMachine(w api.WindowDetail) bool {
	return w.Scope == "machine" && len(d.known.namesInWindow(&w.Window)) == 0
}

// namesByScope holds the sorted names of the machines, groups and jobs, keyed by the scope of a maintenance window.
type namesByScope map[string][]string

// listNamesByScope returns the names of the existing groups, machines and jobs. To save work, it lists machines only if
// one of the maintenance windows applies to machines. The same goes for jobs.
func (p *page) listNamesByScope(ctx context.Context, windows []api.WindowDetail) namesByScope {
	usesScope := func(scope string) bool {
		return slices.ContainsFunc(windows, func(w api.WindowDetail) bool { return w.Scope == scope })
	}
	known := namesByScope{"group": p.Frame.Groups}
	if usesScope("machine") {
		known["machine"] = p.state.MachineNames(ctx)
	}
	if usesScope("job") {
		p.state.View.Jobs("", func(j saltpeter.JobStatus) bool {
			known["job"] = append(known["job"], j.Job.Name)
			return true
		})
		slices.Sort(known["job"])
	}
	return known
}

// namesInWindow returns the known machines, groups or jobs that the maintenance window w applies to. If no names of
// that kind are known yet, it returns just w.Name.
func (k namesByScope) namesInWindow(w *api.Window) (covered []string) {
	names := k[w.Scope]
	if _, isKnown := slices.BinarySearch(names, w.Name); isKnown || len(names) == 0 {
		return []string{w.Name}
	}
	if !saltpeter.IsPattern(w.Name) {
		return nil
	}
	for _, name := range names {
		if saltpeter.MatchPattern(w.Name, name) {
			covered = append(covered, name)
		}
	}
	return covered
}

// maintenanceDraft is a maintenance window that the user is still editing. The page previews its impact.
type maintenanceDraft struct {
	Scope, Name, From, For, Reason string
	Impact                         *api.Impact
	Problem                        string // why the draft is invalid
	Period                         maintenancePeriod
	DenyReason                     string      // why the user may not begin it
	Suggestion                     *filterLink // the same name in another scope, where it matches something
	WasEdited                      bool        // the user tried to begin it with other fields than those previewed
}

func buildMaintenancePage(ctx context.Context, p *page) (string, any, error) {
	data := &maintenanceData{Draft: p.previewMaintenance(ctx)}
	var planned []api.WindowDetail
	for _, w := range p.state.Maintenance(ctx) {
		switch {
		case w.Active:
			data.Current = append(data.Current, w)
		case w.Planned:
			planned = append(planned, w)
		default:
			data.Ended = append(data.Ended, w)
		}
	}
	data.known = p.listNamesByScope(ctx, slices.Concat(data.Current, planned))
	data.Headline, data.Subheading = p.summarizeMaintenance(data.Current, data.known)
	data.Current = append(data.Current, planned...)
	p.Title = data.Headline
	return "maintenance", data, nil
}

// summarizeMaintenance returns a headline and a subheading that describe the active maintenance windows and paused
// jobs.
func (p *page) summarizeMaintenance(active []api.WindowDetail, known namesByScope) (headline, subheading string) {
	const restAsPlanned = "Everything else starts as planned."
	broadest := broadestWindow(active)
	others := describeWindowCounts(active, broadest, known)
	if broadest == nil && others == "" {
		return "Everything starts as planned", "No maintenance is active, and no job is paused."
	}
	if broadest == nil {
		return capitalize(others), restAsPlanned
	}
	headline = capitalize(p.MaintenanceScopeText(broadest.Window)) + " is in maintenance"
	if broadest.Until != 0 {
		headline += " until " + formatTime(broadest.Until.Time().In(p.zone), p.now)
	}
	var sentences []string
	if others != "" {
		sentences = append(sentences, "Also, "+others+".")
	}
	if broadest.Scope != "all" {
		sentences = append(sentences, restAsPlanned)
	}
	return headline, strings.Join(sentences, " ")
}

// broadestWindow returns the maintenance window with the widest scope, or nil if the list has only pauses.
func broadestWindow(windows []api.WindowDetail) (broadest *api.WindowDetail) {
	for i, w := range windows {
		if w.Pause {
			continue
		}
		broadestIsNarrow := broadest != nil && broadest.Scope != "all" && broadest.Scope != "group"
		if broadest == nil || w.Scope == "all" || (w.Scope == "group" && broadestIsNarrow) {
			broadest = &windows[i]
		}
	}
	return broadest
}

// describeWindowCounts summarizes maintenance windows and pauses, as in "2 machines are in maintenance and 1 job is
// paused". Each machine, group or job is counted once, even if windows overlap. Anything covered by the optional window
// except is left out. It returns "" if there is nothing to count.
func describeWindowCounts(windows []api.WindowDetail, except *api.WindowDetail, known namesByScope) string {
	counts := map[string]int{}
	seen := map[[2]string]bool{}
	if except != nil {
		for _, name := range known.namesInWindow(&except.Window) {
			seen[[2]string{except.Scope, name}] = true
		}
	}
	for _, w := range windows {
		kind := w.Scope
		if w.Pause {
			kind = "pause"
		}
		for _, name := range known.namesInWindow(&w.Window) {
			if key := [2]string{kind, name}; !seen[key] {
				seen[key] = true
				counts[kind]++
			}
		}
	}
	var phrases []string
	for _, kind := range []struct{ scope, singular, plural string }{
		{"group", "group is in maintenance", "groups are in maintenance"},
		{"machine", "machine is in maintenance", "machines are in maintenance"},
		{"job", "job is in maintenance", "jobs are in maintenance"},
		{"pause", "job is paused", "jobs are paused"},
	} {
		if counts[kind.scope] > 0 {
			phrases = append(phrases, formatCount(counts[kind.scope], kind.singular, kind.plural))
		}
	}
	return joinNames(phrases, len(phrases), len(phrases))
}

// previewMaintenance reads the maintenance window being edited from the URL's query, and computes which machines and
// jobs it would affect.
func (p *page) previewMaintenance(ctx context.Context) maintenanceDraft {
	query := p.r.URL.Query()
	d := maintenanceDraft{
		Scope:  cmp.Or(query.Get("scope"), "machine"),
		Name:   strings.TrimSpace(query.Get("name")),
		From:   query.Get("from"),
		For:    "2h",
		Reason: query.Get("reason"),
	}
	d.WasEdited = query.Has("edited")
	if query.Has("for") {
		d.For = cmp.Or(query.Get("for"), "forever")
	}
	d.DenyReason = p.MaintenanceDenyReason(d.Scope, server.SplitWindowNames(p.state.View, d.Scope, d.Name)...)
	if err := d.checkScope(); err != nil {
		d.Problem = (&rejectedForm{Problem: api.NewProblem(err)}).Message()
		return d
	}
	if d.Scope != "all" && d.Name == "" {
		if query.Has("for") {
			d.Problem = "Enter the name of a " + d.Scope + "."
		}
		return d
	}
	var err error
	if d.Period, err = parseMaintenancePeriod(d.From, d.For, p.now, p.zone); err != nil {
		d.Problem = (&rejectedForm{Problem: api.NewProblem(err)}).Message()
		return d
	}
	impact, err := p.pageReq.MaintenanceImpactBetween(ctx, d.Scope, d.Name, d.Period.From, d.Period.Until)
	switch {
	case err == nil:
		d.Impact = &impact
	case d.Scope == "job":
		// Omit the hint, which is written for API clients.
		d.Problem = capitalize(api.NewProblem(err).Detail) + "."
	default:
		d.Problem = (&rejectedForm{Problem: api.NewProblem(err)}).Message()
	}
	if err != nil || (len(impact.Warnings) > 0 && impact.MachineCount+impact.Jobs == 0) {
		d.Suggestion = p.suggestOtherScope(ctx, d)
	}
	return d
}

// MaintenanceDenyReason explains why the user may not begin or end the maintenance windows or pauses with the given
// names. It returns "" if they may.
func (p *page) MaintenanceDenyReason(scope string, names ...string) string {
	if !p.HasPermission("maintenance") {
		return p.DenyReason("maintenance")
	}
	if p.pageReq.Caller().Groups == nil {
		return ""
	}
	reason := p.DenyReason("maintenance")
	if scope != "group" && scope != "job" {
		return reason + " This may affect jobs of other groups."
	}
	for _, name := range names {
		group := name
		j, isJob := p.state.View.Job(name)
		if scope == "job" && isJob {
			group = j.Job.Group
		}
		switch {
		case scope == "job" && !isJob && saltpeter.IsPattern(name):
			return reason + " A pattern may match jobs of other groups."
		case (scope == "job" && !isJob) || !p.HasGroupPermission("maintenance", group):
			return reason
		}
	}
	return ""
}

// checkScope returns an error if the user typed names but chose the scope "Everything". That maintenance window would
// stop far more than the named machines or jobs.
func (d maintenanceDraft) checkScope() error {
	if d.Scope != "all" || d.Name == "" {
		return nil
	}
	return saltpeter.Errorf(saltpeter.CodeInvalid, "names are entered, but “Everything” is chosen").
		WithHint("choose Machines, Groups or Jobs, or remove the names")
}

// suggestOtherScope helps a user who chose the wrong scope, such as "machine" for the name of a group. It returns a
// link to the same form with a scope in which the name matches, or nil if there is none.
func (p *page) suggestOtherScope(ctx context.Context, d maintenanceDraft) *filterLink {
	for _, scope := range []string{"group", "job", "machine"} {
		if scope == d.Scope {
			continue
		}
		impact, err := p.pageReq.MaintenanceImpactBetween(ctx, scope, d.Name, d.Period.From, d.Period.Until)
		if err != nil || len(impact.Warnings) > 0 {
			continue
		}
		if scope != "machine" || impact.MachineCount > 0 {
			d.Scope = scope
			return &filterLink{Label: scope + " " + d.Name, URL: d.previewURL()}
		}
	}
	return nil
}

// previewURL returns the URL of the page that previews the draft.
func (d maintenanceDraft) previewURL() string {
	edited := ""
	if d.WasEdited {
		edited = "1"
	}
	return buildURL("/ui/maintenance",
		"scope", d.Scope, "name", d.Name, "from", d.From, "for", cmp.Or(d.For, "forever"),
		"reason", d.Reason, "edited", edited) + "#begin"
}

// PreviewFingerprint identifies the form values that the maintenance preview was computed from. The form submits this
// key, so the server can detect edits made after the preview. The reason field is left out, because it doesn't affect
// the preview.
func (d maintenanceDraft) PreviewFingerprint() string {
	fields := url.Values{"scope": {d.Scope}, "name": {d.Name}, "from": {d.From}, "for": {cmp.Or(d.For, "forever")}}
	return fields.Encode()
}

// ImpactText describes how many job starts a maintenance window would skip if the user submitted it.
func (p *page) ImpactText(d maintenanceDraft) string {
	impact, within := d.Impact, ""
	if d.Period.Until == 0 {
		within = " in its first 24 hours"
	}
	starts := formatCount(impact.Starts, "start", "starts") + within
	switch {
	case d.Scope == "machine" && impact.Starts > 0:
		pronoun := "them"
		if impact.MachineCount == 1 {
			pronoun = "it"
		}
		machines := formatCount(impact.MachineCount, "machine", "machines")
		return fmt.Sprintf("It covers %s. %s will skip %s.", machines, starts, pronoun)
	case d.Scope == "machine":
		machines := formatCount(impact.MachineCount, "known machine", "known machines")
		return fmt.Sprintf("It covers %s. No start is due there%s.", machines, cmp.Or(within, " in that time"))
	case impact.Starts > 0:
		return starts + " will be skipped."
	default:
		return "No start is due" + cmp.Or(within, " in that time") + "."
	}
}

func beginMaintenance(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	d := maintenanceDraft{
		Scope:  r.PostFormValue("scope"),
		Name:   strings.TrimSpace(r.PostFormValue("name")),
		From:   r.PostFormValue("from"),
		For:    r.PostFormValue("for"),
		Reason: r.PostFormValue("reason"),
	}
	if r.PostForm.Has("previewed") && r.PostFormValue("previewed") != d.PreviewFingerprint() {
		d.WasEdited = true
		return d.previewURL(), nil
	}
	period, err := readFormPeriod(ctx, pageReq, r)
	if err != nil {
		return "", err
	}
	if err := d.checkScope(); err != nil {
		return "", err
	}
	if d.Scope != "all" && d.Name == "" {
		return "", saltpeter.Errorf(saltpeter.CodeInvalid, "the name of the %s is missing", d.Scope)
	}
	impact, err := pageReq.MaintenanceImpactBetween(ctx, d.Scope, d.Name, period.From, period.Until)
	if err != nil {
		return "", err
	}
	// The user has not confirmed the warnings for this name.
	if len(impact.Warnings) > 0 && r.PostFormValue("anyway") != d.Scope+" "+d.Name {
		return d.previewURL(), nil
	}
	_, err = pageReq.PlanMaintenance(ctx, d.Scope, d.Name, d.Reason, period.From, period.Until)
	return "/ui/maintenance", err
}

func endMaintenance(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	_, err := pageReq.EndWindow(ctx, r.PostFormValue("scope"), r.PostFormValue("name"),
		r.PostFormValue("pause") == "true")
	return "/ui/maintenance", err
}
