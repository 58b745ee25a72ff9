package ui

import (
	"bytes"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// A user can filter all pages by one group of jobs. The selected group is stored in the "group" parameter of the URL,
// so a shared link shows the same page to everyone. Every link must pass that parameter on. Templates don't have to do
// this, because addGroupToLinks edits the links after the page is rendered.

// linkTagPattern finds the HTML tags that can have a URL, and linkAttrPattern finds the URL in such a tag. Text from
// users can't be mistaken for either, because templates escape "<" and quotes.
var (
	linkTagPattern  = regexp.MustCompile(`<(?:a|form|button) [^>]*>`)
	linkAttrPattern = regexp.MustCompile(` (?:href|action|formaction)="(/ui/[^"]*)"`)
)

// addGroupToLinks makes the links and forms of a rendered page keep the selected job group. It adds the "group"
// parameter to each one that doesn't have it yet.
func addGroupToLinks(page []byte, group string) []byte {
	if group == "" {
		return page
	}
	out := make([]byte, 0, len(page)+len(page)/8)
	copied := 0 // number of bytes of page that have been copied to out
	for _, loc := range linkTagPattern.FindAllIndex(page, -1) {
		tagStart, tagEnd := loc[0], loc[1]
		tag := page[tagStart:tagEnd]
		out = append(out, page[copied:tagStart]...)
		copied = tagEnd

		isGetForm := bytes.HasPrefix(tag, []byte("<form")) && !bytes.Contains(tag, []byte(` method="post"`))
		if !isGetForm {
			out = appendTagWithGroup(out, tag, group)
			continue
		}
		// The fields of a GET form replace the query of its URL, so the group must be a field.
		out = append(out, tag...)
		fields, _, _ := bytes.Cut(page[tagEnd:], []byte("</form>"))
		if !bytes.Contains(fields, []byte(` name="group"`)) {
			out = append(out, `<input type="hidden" name="group" value="`+html.EscapeString(group)+`">`...)
		}
	}
	return append(out, page[copied:]...)
}

// appendTagWithGroup appends an HTML tag to the out buffer. If the tag links to a page of the UI, the given job group
// is added to the link as a query parameter.
func appendTagWithGroup(out, tag []byte, group string) []byte {
	match := linkAttrPattern.FindSubmatchIndex(tag)
	if match == nil {
		return append(out, tag...)
	}
	urlStart, urlEnd := match[2], match[3] // the pattern's first group
	oldURL := html.UnescapeString(string(tag[urlStart:urlEnd]))
	out = append(out, tag[:urlStart]...)
	out = append(out, html.EscapeString(withGroupParam(oldURL, group))...)
	return append(out, tag[urlEnd:]...)
}

// withGroupParam adds the "group" query parameter, which filters pages by job group, to rawURL. It returns rawURL
// unchanged if it already has that parameter, or if group is empty.
func withGroupParam(rawURL, group string) string {
	page, fragment, hasFragment := strings.Cut(rawURL, "#")
	path, query, _ := strings.Cut(page, "?")
	hasGroup := strings.Contains("&"+query, "&group=") // the added "&" lets the first parameter match too
	if group == "" || hasGroup {
		return rawURL
	}
	query += "&group=" + url.QueryEscape(group)
	rawURL = path + "?" + strings.TrimPrefix(query, "&")
	if hasFragment {
		rawURL += "#" + fragment
	}
	return rawURL
}

// handleGroupFilterForm applies the job group that the user chose as a filter. It redirects to the URL in the "back"
// parameter, with that group in its query.
func handleGroupFilterForm(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	back, err := url.Parse(safeRedirectURL(query.Get("back")))
	if err != nil {
		back = &url.URL{Path: "/ui/"}
	}
	backQuery := back.Query()
	backQuery.Del("group")
	back.RawQuery = backQuery.Encode()
	http.Redirect(w, r, withGroupParam(back.String(), query.Get("group")), http.StatusSeeOther)
}

// IsUnknownGroup reports whether the URL selects a group that has no jobs.
func (p *page) IsUnknownGroup() bool {
	return p.Group != "" && !slices.Contains(p.Frame.Groups, p.Group)
}

// inGroupPhrase returns a text such as " in group db" for a headline, or "" if no group is selected.
func inGroupPhrase(group string) string {
	if group == "" {
		return ""
	}
	return " in group " + group
}
