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

// Current reports whether a link of the frame leads to where the page belongs. A run belongs to its job.
func (p *page) Current(link string) bool {
	at := p.Nav
	if strings.HasPrefix(at, "/ui/runs/") {
		at = "/ui/jobs/"
	}
	if link == "/ui/" {
		return at == link
	}
	return at == link || strings.HasPrefix(at, link+"/")
}

// Wall is the time of day.
func (p *page) Wall() string { return p.now.Format("15:04:05") }

// Heard is when a node without a leader last heard of one: of then is what it shows.
func (p *page) Heard() api.Time { return p.Frame.Now - api.Time(p.Frame.AgeMillis) }

// notice is the line under the frame: at most one, the worst.
type notice struct{ Class, Word, Text string }

// Notice says what everybody should know first, wherever they look.
func (p *page) Notice() *notice {
	f := &p.Frame
	switch {
	case f.Leader == "":
		text := "No job starts until more than half of the nodes can reach each other. Running commands continue, and their results are kept."
		if f.LeaderLost != 0 {
			text = "The leader was lost at " + clock(f.LeaderLost.Time().In(p.zone), p.now) + ". " + text
		}
		return &notice{"bad", "No leader", text + " This page shows the last state that " + f.Node + " knows."}
	case f.Banner != "":
		return &notice{"warn", "Open", "Authentication is off: anyone who can reach this port can start and kill jobs."}
	case f.Shadow != nil:
		text := "Another scheduler starts the jobs; this cluster only records when they are due."
		if n := len(f.Shadow.TakenOver); n > 0 {
			text = "Another scheduler starts the jobs, except those in " + list(f.Shadow.TakenOver, n, 8) + "."
		}
		return &notice{"", "Shadow", text}
	default:
		return nil
	}
}

// Covered says what a maintenance is about: "group db".
func (p *page) Covered(w api.Window) string {
	if w.Scope == "all" {
		return "everything"
	}
	return w.Scope + " " + w.Name
}

// Range writes the time between two instants, without the end if that is the same minute.
func (p *page) Range(first, last api.Time) string {
	a, b := first.Time().In(p.zone), last.Time().In(p.zone)
	from, to := clock(a, p.now), clock(b, p.now)
	if from == to {
		return from
	}
	if day(a, p.now) == day(b, p.now) {
		to = b.Format("15:04")
	} else if day(b, p.now) == "" {
		to = "today " + to
	}
	return from + " to " + to
}

// OnMachines says on how many of a run's machines it failed.
func (p *page) OnMachines(r *api.RunSummary) string {
	switch {
	case r == nil || r.Machines == 0:
		return ""
	case r.Partial && (r.Machines == 1 || r.Failed == r.Machines): // the job may have more
		return "on " + count(r.Machines, "machine", "machines")
	case r.Machines == 1:
		return "on its only machine"
	case r.Failed == r.Machines:
		return "on all " + number(r.Machines) + " machines"
	default:
		return number(r.Failed) + " of " + count(r.Machines, "machine", "machines")
	}
}

// On is OnMachines after a verb.
func (p *page) On(r *api.RunSummary) string {
	said := p.OnMachines(r)
	if said == "" || strings.HasPrefix(said, "on ") {
		return said
	}
	return "on " + said
}

// lastNight is from 18:00 yesterday to 08:00 today. After midnight that is the night in progress.
func (p *page) lastNight() (from, to time.Time) {
	y, m, d := p.now.Date()
	return time.Date(y, m, d-1, 18, 0, 0, 0, p.zone), time.Date(y, m, d, 8, 0, 0, 0, p.zone)
}

// otherNode is where a page can be opened when its own node stops answering.
type otherNode struct{ Name, Address string }

// otherNodes gives the address of a page on the other members. Nodes don't report their API port, so it is assumed to be the same as this node's.
func otherNodes(r *http.Request, f *api.Frame) (others []otherNode) {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if !ok {
		return nil
	}
	page := url.URL{Scheme: "http", Path: r.URL.Path, RawPath: r.URL.RawPath, RawQuery: r.URL.RawQuery}
	if r.TLS != nil {
		page.Scheme = "https"
	}
	hosts := map[string]string{}
	for _, m := range f.Members {
		hosts[m.Name], _, _ = net.SplitHostPort(m.Address)
	}
	for _, m := range f.Members {
		if host := hosts[m.Name]; host != "" && host != hosts[f.Node] {
			page.Host = net.JoinHostPort(host, strconv.Itoa(local.Port))
			others = append(others, otherNode{m.Name, page.String()})
		}
	}
	return others
}

// zoneOf gives the zone that the browser is in, as the script has noted it; UTC without one.
func zoneOf(r *http.Request) *time.Location {
	loc, err := zones.Load(remembered(r, "zone"))
	if err != nil {
		return time.UTC
	}
	return loc
}
