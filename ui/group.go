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

// The selected group is stored in the "group" parameter of the URL, so a shared link shows the same page to everyone.
// Templates can ignore the parameter, because addGroupToLinks adds it to the rendered page.

// These patterns match only markup from templates. In text from users, "<" is escaped, and so is a quote inside an
// attribute.
var (
	linkTagPattern  = regexp.MustCompile(`<(?:a|form|button) [^>]*>`)
	linkAttrPattern = regexp.MustCompile(` (?:href|action|formaction)="(/ui/[^"]*)"`)
)

// addGroupToLinks adds the group parameter to all links and forms of a rendered page, except those that already have
// one.
func addGroupToLinks(page []byte, group string) []byte {
	if group == "" {
		return page
	}
	out := make([]byte, 0, len(page)+len(page)/8)
	copied := 0
	for _, loc := range linkTagPattern.FindAllIndex(page, -1) {
		tag := page[loc[0]:loc[1]]
		out = append(out, page[copied:loc[0]]...)
		copied = loc[1]
		if bytes.HasPrefix(tag, []byte("<form")) && !bytes.Contains(tag, []byte(` method="post"`)) {
			// The fields of a GET form replace the query of its URL, so the group must be a field.
			out = append(out, tag...)
			fields, _, _ := bytes.Cut(page[copied:], []byte("</form>"))
			if !bytes.Contains(fields, []byte(` name="group"`)) {
				out = append(out, `<input type="hidden" name="group" value="`+html.EscapeString(group)+`">`...)
			}
		} else if link := linkAttrPattern.FindSubmatchIndex(tag); link != nil {
			target := withGroupParam(html.UnescapeString(string(tag[link[2]:link[3]])), group)
			out = append(out, tag[:link[2]]...)
			out = append(out, html.EscapeString(target)...)
			out = append(out, tag[link[3]:]...)
		} else {
			out = append(out, tag...)
		}
	}
	return append(out, page[copied:]...)
}

// withGroupParam adds the "group" query parameter, which filters pages by job group, to rawURL. It does nothing if the
// URL already has one.
func withGroupParam(rawURL, group string) string {
	page, fragment, hasFragment := strings.Cut(rawURL, "#")
	path, query, _ := strings.Cut(page, "?")
	if group == "" || strings.Contains("&"+query, "&group=") {
		return rawURL
	}
	rawURL = path + "?" + strings.TrimPrefix(query+"&group="+url.QueryEscape(group), "&")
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

func inGroupPhrase(group string) string {
	if group == "" {
		return ""
	}
	return " in group " + group
}
