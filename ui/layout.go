package ui

import (
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/zones"
)

// IsActiveNavLink reports whether a navigation link points to the section that this page belongs to. The page of a run
// belongs to the Jobs section.
func (p *page) IsActiveNavLink(link string) bool {
	path := p.NavPath
	if strings.HasPrefix(path, "/ui/runs/") {
		path = "/ui/jobs/"
	}
	if link == "/ui/" {
		return path == link
	}
	return path == link || strings.HasPrefix(path, link+"/")
}

// TimeOfDay returns the current time in the user's time zone, such as "15:04:05".
func (p *page) TimeOfDay() string { return p.now.Format("15:04:05") }

// LastLeaderContact returns the time when the node last had contact with a leader. While there is no leader, the page
// shows the state as of that time.
func (p *page) LastLeaderContact() api.Time { return p.Frame.Now - api.Time(p.Frame.AgeMillis) }

// noticeBanner is the banner below the page header. A page shows only the most severe notice.
type noticeBanner struct{ Class, Label, Text string }

// Notice returns the banner that every page shows, or nil if there is nothing to report.
func (p *page) Notice() *noticeBanner {
	frame := &p.Frame
	switch {
	case frame.Leader == "":
		text := "No job starts until more than half of the nodes can reach each other. " +
			"Running commands continue, and their results are kept. " +
			"This page shows the last state that " + frame.Node + " knows"
		if frame.LeaderLost != 0 {
			text += ", as of " + formatTime(frame.LeaderLost.Time().In(p.zone), p.now)
		}
		return &noticeBanner{"bad", "No leader", text + "."}
	case frame.Banner != "":
		return &noticeBanner{
			"warn", "Open", "Authentication is off: anyone who can reach this port can start and kill jobs.",
		}
	case frame.Shadow != nil:
		text := "Another scheduler starts the jobs; this cluster only records when they are due."
		if n := len(frame.Shadow.TakenOver); n > 0 {
			text = "Another scheduler starts the jobs, except those in " + joinNames(frame.Shadow.TakenOver, n, 8) + "."
		}
		return &noticeBanner{"", "Shadow", text}
	default:
		return nil
	}
}

// MaintenanceScopeText describes the scope of a maintenance window, such as "group db".
func (p *page) MaintenanceScopeText(w api.Window) string {
	if w.Scope == "all" {
		return "everything"
	}
	return w.Scope + " " + w.Name
}

// TimeRange formats the period from first to last. Both ends have the same precision, and the end is omitted
// if it reads like the beginning.
func (p *page) TimeRange(first, last api.Time) string {
	firstTime := first.Time().In(p.zone)
	lastTime := last.Time().In(p.zone)
	layout := timeLayoutForRange(firstTime, lastTime)
	from := dayPrefix(firstTime, p.now) + firstTime.Format(layout)
	to := dayPrefix(lastTime, p.now) + lastTime.Format(layout)
	if from == to {
		return from
	}
	if dayPrefix(firstTime, p.now) == dayPrefix(lastTime, p.now) {
		to = lastTime.Format(layout)
	} else if dayPrefix(lastTime, p.now) == "" {
		to = "today " + to
	}
	return from + " to " + to
}

// FailedMachinesText describes how many machines of a run failed, such as "on 2 of 5 machines". The text is meant to
// follow a word such as "failed" or "killed".
func (p *page) FailedMachinesText(r *api.RunSummary) string {
	if r == nil || r.Machines == 0 {
		return ""
	}
	counts := r.FailureCounts()
	switch {
	case max(counts.Failed, counts.Killed) != r.Machines:
		return describeFailureCounts(counts)
	case r.Partial: // the job may have more machines
		return "on " + formatCount(r.Machines, "machine", "machines")
	case r.Machines == 1:
		return "on its only machine"
	default:
		return "on all " + formatNumber(r.Machines) + " machines"
	}
}

// describeFailedMachines returns the text that follows the word "failed". The count failed includes notStarted. For
// example, (4, 3, 5) gives "on 1 of 5 machines, 3 not started". A total of 0 or 1 is not shown.
func describeFailedMachines(failed, notStarted, total int) string {
	return describeFailureCounts(api.FailureCounts{Total: total, Failed: failed - notStarted, NotStarted: notStarted})
}

// describeFailureCounts formats counts as a text such as "on 1 of 5 machines, 3 not started".
func describeFailureCounts(counts api.FailureCounts) string {
	formatShare := func(count, total int) string {
		if total <= 1 {
			return formatCount(count, "machine", "machines")
		}
		return formatNumber(count) + " of " + formatNumber(total) + " machines"
	}
	return counts.Text(formatShare, formatNumber[int])
}

// CommandFailureCount returns the number of a run's failed machines, without those that never started the command.
func (*page) CommandFailureCount(r *api.RunSummary) int { return r.Failed - r.NotStarted }

// lastNight returns the period from 18:00 yesterday to 08:00 today. Before 08:00, the period has not ended yet.
func (p *page) lastNight() (from, to time.Time) {
	y, m, d := p.now.Date()
	return time.Date(y, m, d-1, 18, 0, 0, 0, p.zone), time.Date(y, m, d, 8, 0, 0, 0, p.zone)
}

// nodeLink is a link to the current page on another node. The browser offers it when the node that served the page
// stops responding.
type nodeLink struct{ Name, URL string }

// linksToOtherNodes returns links to the requested page on the other cluster members. The links use this node's API
// port, because members don't report theirs.
func linksToOtherNodes(r *http.Request, frame *api.Frame) (links []nodeLink) {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if !ok {
		return nil
	}
	pageURL := url.URL{Scheme: "http", Path: r.URL.Path, RawPath: r.URL.RawPath, RawQuery: r.URL.RawQuery}
	if r.TLS != nil {
		pageURL.Scheme = "https"
	}
	hosts := map[string]string{}
	for _, m := range frame.Members {
		hosts[m.Name], _, _ = net.SplitHostPort(m.Address)
	}
	for _, m := range frame.Members {
		if host := hosts[m.Name]; host != "" && host != hosts[frame.Node] {
			pageURL.Host = net.JoinHostPort(host, strconv.Itoa(local.Port))
			links = append(links, nodeLink{m.Name, pageURL.String()})
		}
	}
	return links
}

// browserZone returns the browser's time zone, which the page's JavaScript stores in a cookie. The default is UTC.
func browserZone(r *http.Request) *time.Location {
	loc, err := zones.Load(cookieValue(r, "zone"))
	if err != nil {
		return time.UTC
	}
	return loc
}
