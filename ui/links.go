package ui

import (
	"net/url"
	"regexp"
	"strings"
)

// textOrLink is a part of a text: either one link, or the text between links.
type textOrLink struct {
	Text   string
	IsLink bool
}

// linkPattern matches a URL and any punctuation after it. It matches every scheme, so that "git+https://" is not
// mistaken for a web link. The URL ends at a space, a double quote, an angle bracket or non-ASCII punctuation.
var linkPattern = regexp.MustCompile(
	`[A-Za-z][A-Za-z0-9+]*://[^\s\pZ\pC\p{Pi}\p{Pf}<>"\x60„…—、。，；：！？（）「」『』【】]+`)

// splitLinks splits text into its http and https links and the text around them.
func splitLinks(text string) (segments []textOrLink) {
	emitted := 0 // length of the prefix of text that segments covers
	for offset := 0; ; {
		match := linkPattern.FindStringIndex(text[offset:])
		if match == nil {
			break
		}
		start := offset + match[0]
		link := text[start : offset+match[1]]
		// In a labeled link such as Slack's <URL|label>, and in a table cell, "|" ends the URL.
		isLabeledOrInCell := start > 0 && strings.IndexByte("<[|", text[start-1]) >= 0
		if isLabeledOrInCell {
			link, _, _ = strings.Cut(link, "|")
		}
		link = trimLinkEnd(link)
		offset = start + len(link)
		if !isWebLink(link) {
			continue
		}
		if start > emitted {
			segments = append(segments, textOrLink{Text: text[emitted:start]})
		}
		segments = append(segments, textOrLink{Text: link, IsLink: true})
		emitted = offset
	}
	if emitted < len(text) {
		segments = append(segments, textOrLink{Text: text[emitted:]})
	}
	return segments
}

// trimLinkEnd strips sentence punctuation from the end of a link, such as the ")." in "(see https://example.com)." It
// cuts at the first unmatched closing bracket, and then removes trailing punctuation.
func trimLinkEnd(link string) string {
	depth := 0
	for i, c := range link {
		switch c {
		case '(', '[', '{':
			depth++
		case ')', ']', '}':
			depth--
		}
		if depth < 0 {
			link = link[:i]
			break
		}
	}
	return strings.TrimRight(link, ".,:;!?'*([{")
}

// isWebLink reports whether link is an http or https URL with a host. It checks only the part before the path, because
// browsers accept paths that url.Parse rejects, such as "/100%".
func isWebLink(link string) bool {
	scheme, authority, _ := strings.Cut(link, "://")
	if end := strings.IndexAny(authority, "/?#"); end >= 0 {
		authority = authority[:end]
	}
	u, err := url.Parse(scheme + "://" + authority)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != ""
}
