package ui

import (
	"net/url"
	"regexp"
	"strings"
)

// Pages turn the URLs in plain text, such as a job's description, into links. The hard part is to find where a URL
// ends: in "(see https://example.com/a).", the closing bracket and the period are not part of it.

// textOrLink is a part of a text: either one link, or the text between links.
type textOrLink struct {
	Text   string
	IsLink bool
}

// linkPattern matches a URL, including any ASCII punctuation that follows it. It accepts every scheme, so that the
// "https://" in "git+https://" is not mistaken for a web link.
//
// A match ends at a space (\s, \pZ), a control character (\pC), a quotation mark (", \p{Pi}, \p{Pf}), a backtick
// (\x60), an angle bracket or non-ASCII punctuation.
var linkPattern = regexp.MustCompile(
	`[A-Za-z][A-Za-z0-9+]*://[^\s\pZ\pC\p{Pi}\p{Pf}<>"\x60„…—、。，；：！？（）「」『』【】]+`)

// splitLinks splits text into its http and https links and the text around them.
func splitLinks(text string) (segments []textOrLink) {
	emitted := 0 // number of bytes of text that are already in segments
	for searchFrom := 0; ; {
		match := linkPattern.FindStringIndex(text[searchFrom:])
		if match == nil {
			break
		}
		start := searchFrom + match[0]
		link := text[start : searchFrom+match[1]]
		// In a labeled link such as Slack's <URL|label>, and in a table cell, "|" ends the URL.
		isLabeledOrInCell := start > 0 && strings.IndexByte("<[|", text[start-1]) >= 0
		if isLabeledOrInCell {
			link, _, _ = strings.Cut(link, "|")
		}
		link = trimTrailingPunctuation(link)
		searchFrom = start + len(link)
		if !isWebLink(link) {
			continue
		}

		if start > emitted {
			segments = append(segments, textOrLink{Text: text[emitted:start]})
		}
		segments = append(segments, textOrLink{Text: link, IsLink: true})
		emitted = start + len(link)
	}
	if emitted < len(text) {
		segments = append(segments, textOrLink{Text: text[emitted:]})
	}
	return segments
}

// trimTrailingPunctuation removes the punctuation that belongs to the sentence around a link. For example,
// "https://example.com)." becomes "https://example.com".
func trimTrailingPunctuation(link string) string {
	// Cut at the first closing bracket that has no opening bracket in the link.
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

// isWebLink reports whether link is an http or https URL with a host.
func isWebLink(link string) bool {
	// Parse only the part before the path, because browsers accept paths that url.Parse rejects, such as "/100%".
	scheme, authority, _ := strings.Cut(link, "://")
	if end := strings.IndexAny(authority, "/?#"); end >= 0 {
		authority = authority[:end]
	}
	u, err := url.Parse(scheme + "://" + authority)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != ""
}
