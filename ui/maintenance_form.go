package ui

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
)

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

// previewMaintenance reads the maintenance window being edited from the URL's query, and computes which machines and
// jobs it would affect.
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
	if err := d.checkScope(); err != nil {
		d.Problem = describeProblem(api.NewProblem(err))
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
		d.Problem = describeProblem(api.NewProblem(err))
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
		d.Problem = describeProblem(api.NewProblem(err))
	}
	matchesNothing := len(impact.Warnings) > 0 && impact.MachineCount+impact.Jobs == 0
	if err != nil || matchesNothing {
		d.Suggestion = p.suggestOtherScope(ctx, d)
	}
	return d
}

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
		return "", saltpeter.Errorf(saltpeter.CodeInvalid, "the name of the %s is missing", d.Scope)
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

func endMaintenance(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	isPause := r.PostFormValue("pause") == "true"
	_, err := pageReq.EndWindow(ctx, r.PostFormValue("scope"), r.PostFormValue("name"), isPause)
	return "/ui/maintenance", err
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

	// The user is limited to certain groups, so each name must clearly belong to one of them.
	reason := p.DenyReason("maintenance")
	if scope != "group" && scope != "job" {
		return reason + " This may affect jobs of other groups."
	}
	for _, name := range names {
		group := name
		if scope == "job" {
			j, exists := p.state.View.Job(name)
			if !exists && saltpeter.IsPattern(name) {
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
