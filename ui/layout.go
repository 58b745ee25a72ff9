package ui

import (
	"html/template"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/api"
)

// This file provides the parts that surround the content of every page: the HTML document, the navigation bar, the
// notice banner, and the links to other nodes.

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

// LastLeaderContact returns the time when the node last had contact with a leader. While there is no leader, the page
// shows the state as of that time.
func (p *page) LastLeaderContact() api.Time { return p.Frame.Now - api.Time(p.Frame.AgeMillis) }

// noticeBanner is the banner below the page header. A page shows only the most severe notice.
type noticeBanner struct{ Class, Label, Text string }

// Notice returns the banner that warns of a cluster-wide condition, such as having no leader. It returns nil if there
// is nothing to report.
func (p *page) Notice() *noticeBanner {
	frame := &p.Frame
	switch {
	case frame.Leader == "":
		text := "No job starts until more than half of the nodes can reach each other. " +
			"Running commands continue, and their results are kept. " +
			"This page shows the last state that " + frame.Node + " knows"
		if frame.LeaderLost != 0 {
			text += ", as of " + p.timeText(frame.LeaderLost)
		}
		return &noticeBanner{Class: "bad", Label: "No leader", Text: text + "."}
	case frame.Banner != "": // Banner is set only while authentication is off
		text := "Authentication is off: anyone who can reach this port can start and kill jobs."
		return &noticeBanner{Class: "warn", Label: "Open", Text: text}
	case frame.Shadow != nil: // in shadow mode, the cluster only observes while a user migrates to it
		text := "Another scheduler starts the jobs; this cluster only records when they are due."
		if groups := frame.Shadow.TakenOver; len(groups) > 0 {
			const maxNames = 8
			names := joinNames(groups, len(groups), maxNames)
			text = "Another scheduler starts the jobs, except those in " + names + "."
		}
		return &noticeBanner{Label: "Shadow", Text: text}
	default:
		return nil
	}
}

// fallbackNodeLink is a link to the current page on another node. The page shows these links if its own node stops
// responding.
type fallbackNodeLink struct{ Name, URL string }

// linksToOtherNodes returns a link to the requested page on each of the other cluster members.
func linksToOtherNodes(r *http.Request, frame *api.Frame) (links []fallbackNodeLink) {
	// Members don't report their API port, so assume that they use the same port as this node.
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if !ok {
		return nil
	}
	pageURL := url.URL{Scheme: "http", Path: r.URL.Path, RawPath: r.URL.RawPath, RawQuery: r.URL.RawQuery}
	if r.TLS != nil {
		pageURL.Scheme = "https"
	}

	hostByNode := map[string]string{}
	for _, m := range frame.Members {
		hostByNode[m.Name], _, _ = net.SplitHostPort(m.Address)
	}
	for _, m := range frame.Members {
		host := hostByNode[m.Name]
		if host != "" && host != hostByNode[frame.Node] {
			pageURL.Host = net.JoinHostPort(host, strconv.Itoa(local.Port))
			links = append(links, fallbackNodeLink{m.Name, pageURL.String()})
		}
	}
	return links
}

// htmlDocumentData is the template data of the HTML document that surrounds a page's content. The document is rendered
// for each user, while the content may be cached and shared.
type htmlDocumentData struct {
	Title        string
	ETag         string // ETag of the page's content
	Index        uint64 // Raft index of the state that the content shows
	ClusterState string // see clusterStateFingerprint
	AssetVersion string // used in the URLs of static files
	Who          api.Who
	Frame        api.Frame
	OtherNodes   []fallbackNodeLink
}

// viewPlaceholder marks where a page's content is inserted into the outer HTML document.
const viewPlaceholder = "<!--view-->"

// ViewPlaceholder returns the HTML comment that marks where the page's content is inserted. A template can't contain
// the comment literally, because html/template strips comments.
func (htmlDocumentData) ViewPlaceholder() template.HTML { return viewPlaceholder }
