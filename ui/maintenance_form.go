package ui

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

// Beginning maintenance takes two steps. First, the user fills in a form, and the page previews which starts the window
// would skip. The form's values, called the draft, are in the URL's query. Then the user submits the form. If the draft
// has changed since the preview, or has warnings that the user hasn't seen, the preview is shown again.

// maintenanceDraft is a maintenance window that the user is still editing. The page previews its impact.
type maintenanceDraft struct {
	Scope, Name, From, For, Reason string // the form's fields; For is a duration, an end time or "forever"
	Impact                         *api.Impact
	Problem                        string // why the draft is invalid
	Period                         maintenancePeriod
	DenyReason                     string      // why the user may not begin it
	Suggestion                     *filterLink // link to another scope in which Name matches something
	WasEdited                      bool        // the user changed the form after the preview, and then submitted it
}

// previewMaintenance reads a proposed maintenance window from the form values in the URL. The returned draft says which
// machines and jobs would be affected, or why the window is invalid.
func (p *page) previewMaintenance(ctx context.Context) maintenanceDraft {
	query := p.r.URL.Query()
	d := maintenanceDraft{
		Scope:     cmp.Or(query.Get("scope"), "machine"),
		Name:      strings.TrimSpace(query.Get("name")),
		From:      query.Get("from"),
		For:       "2h",
		Reason:    query.Get("reason"),
		WasEdited: query.Has("edited"),
	}
	// A submitted form always has the parameter "for". A link that merely opens the form has none.
	wasSubmitted := query.Has("for")
	if wasSubmitted {
		d.For = cmp.Or(query.Get("for"), "forever")
	}
	d.DenyReason = p.MaintenanceDenyReason(d.Scope, server.SplitWindowNames(p.state.View, d.Scope, d.Name)...)

	// Check the form's values.
	if err := d.checkScope(); err != nil {
		d.Problem = describeProblem(api.NewErrorBody(err))
		return d
	}
	if d.Scope != "all" && d.Name == "" {
		if wasSubmitted {
			d.Problem = "Enter the name of a " + d.Scope + "."
		}
		return d
	}
	var err error
	if d.Period, err = parseMaintenancePeriod(d.From, d.For, p.now, p.zone); err != nil {
		d.Problem = describeProblem(api.NewErrorBody(err))
		return d
	}

	// Compute the impact. If the name matches nothing, the user may have chosen the wrong scope.
	impact, err := p.pageReq.MaintenanceImpactBetween(ctx, d.Scope, d.Name, d.Period.From, d.Period.Until)
	switch {
	case err == nil:
		d.Impact = &impact
	case d.Scope == "job":
		// Omit the hint, which is written for API clients.
		d.Problem = capitalize(api.NewErrorBody(err).Detail) + "."
	default:
		d.Problem = describeProblem(api.NewErrorBody(err))
	}
	matchesNothing := len(impact.Warnings) > 0 && impact.MachineCount+impact.Jobs == 0
	if err != nil || matchesNothing {
		d.Suggestion = p.suggestOtherScope(ctx, d)
	}
	return d
}

// beginMaintenance handles the submitted maintenance form, and returns the URL of the page to show next.
func beginMaintenance(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	d := maintenanceDraft{
		Scope:  r.PostFormValue("scope"),
		Name:   strings.TrimSpace(r.PostFormValue("name")),
		From:   r.PostFormValue("from"),
		For:    r.PostFormValue("for"),
		Reason: r.PostFormValue("reason"),
	}
	editedAfterPreview := r.PostForm.Has("previewed") && r.PostFormValue("previewed") != d.PreviewFingerprint()
	if editedAfterPreview {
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
		return "", invalidErrorf("the name of the %s is missing", d.Scope)
	}

	impact, err := pageReq.MaintenanceImpactBetween(ctx, d.Scope, d.Name, period.From, period.Until)
	if err != nil {
		return "", err
	}
	// A preview that shows warnings adds the field "anyway" to the form, with the scope and name that it warned about.
	hasSeenWarnings := r.PostFormValue("anyway") == d.Scope+" "+d.Name
	if len(impact.Warnings) > 0 && !hasSeenWarnings {
		return d.previewURL(), nil
	}
	_, err = pageReq.PlanMaintenance(ctx, d.Scope, d.Name, d.Reason, period.From, period.Until)
	return "/ui/maintenance", err
}

// endMaintenance handles the form that ends a maintenance window or a pause.
func endMaintenance(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	return "/ui/maintenance", endShownWindow(ctx, pageReq, r, api.Window{
		Scope: r.PostFormValue("scope"), Name: r.PostFormValue("name"), Pause: r.PostFormValue("pause") == "true",
	})
}

// endShownWindow ends the one window like w that the form's dialog has described (see the template "window-owner").
func endShownWindow(ctx context.Context, pageReq *server.PageRequest, r *http.Request, w api.Window) error {
	from, _ := strconv.ParseInt(r.PostFormValue("from"), 10, 64) // without a start, only the user's own windows end
	w.From, w.Owner = api.Time(from), r.PostFormValue("owner")
	_, err := pageReq.EndWindow(ctx, w)
	return err
}

// MaintenanceDenyReason explains why the user may not begin or end maintenance for the named machines, groups or jobs.
// It returns "" if the user may. The same rules apply to pausing a job.
func (p *page) MaintenanceDenyReason(scope string, names ...string) string {
	if !p.HasPermission("maintenance") {
		return p.DenyReason("maintenance")
	}
	if p.pageReq.Caller().Groups == nil {
		return "" // the user is not limited to any groups
	}

	// The user is limited to certain groups, so each name must clearly belong to one of them.
	reason := p.DenyReason("maintenance") // names the groups that the user may act on
	if scope != "group" && scope != "job" {
		return reason + " This may affect jobs of other groups."
	}
	for _, name := range names {
		group := name
		if scope == "job" {
			j, exists := p.state.View.Job(name)
			if !exists && model.IsPattern(name) {
				return reason + " A pattern may match jobs of other groups."
			}
			if !exists {
				return reason
			}
			group = j.Job.Group
		}
		if !p.HasGroupPermission("maintenance", group) {
			return reason
		}
	}
	return ""
}

// checkScope returns an error if the user entered names but chose the scope "Everything". Such a maintenance window
// would stop all jobs, which the user probably didn't intend.
func (d maintenanceDraft) checkScope() error {
	if d.Scope != "all" || d.Name == "" {
		return nil
	}
	return invalidErrorf("names are entered, but “Everything” is chosen").
		WithHint("choose Machines, Groups or Jobs, or remove the names")
}

// suggestOtherScope helps a user who chose the wrong scope in the maintenance form, such as "machine" when the name
// belongs to a group. It returns a link to the form with the scope corrected, or nil if no other scope fits the name.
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

// PreviewFingerprint encodes the form values that say what a maintenance window covers, when it begins, and whether it
// ends. The form submits it in a hidden field, so that the server can detect edits made after the preview.
func (d maintenanceDraft) PreviewFingerprint() string {
	fields := url.Values{"scope": {d.Scope}, "name": {d.Name}, "from": {d.From}}
	if cmp.Or(d.For, "forever") == "forever" {
		fields.Set("for", "forever")
	}
	return fields.Encode()
}

// ImpactText describes how many job starts a maintenance window would skip if the user submitted it.
func (p *page) ImpactText(d maintenanceDraft) string {
	impact := d.Impact
	starts := formatCount(impact.Starts, "start", "starts")
	period := " in that time"
	if d.Period.Until == 0 { // for a window without an end, the API counts the starts of one day
		period = " in its first 24 hours"
		starts += period
	}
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
		return fmt.Sprintf("It covers %s. No start is due there%s.", machines, period)
	case impact.Starts > 0:
		return starts + " will be skipped."
	default:
		return "No start is due" + period + "."
	}
}
