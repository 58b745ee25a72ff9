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

// The chosen group is the parameter "group" of a page's address, so a shared link shows the same to everybody. Templates don't have to know:
// keepGroup adds it to the links and forms of a rendered page.

// Only a template can write these: in users' text, "<" is escaped, and so is a quote within an attribute.
var (
	linkTag  = regexp.MustCompile(`<(?:a|form|button) [^>]*>`)
	pageLink = regexp.MustCompile(` (?:href|action|formaction)="(/ui/[^"]*)"`)
)

// keepGroup makes the links and forms of a page lead to pages of the same group, except those that name a group themselves.
func keepGroup(page []byte, group string) []byte {
	if group == "" {
		return page
	}
	out, done := make([]byte, 0, len(page)+len(page)/8), 0
	for _, at := range linkTag.FindAllIndex(page, -1) {
		tag := page[at[0]:at[1]]
		out, done = append(out, page[done:at[0]]...), at[1]
		if bytes.HasPrefix(tag, []byte("<form")) && !bytes.Contains(tag, []byte(` method="post"`)) { // its fields replace the parameters of its address
			out = append(out, tag...)
			if fields, _, _ := bytes.Cut(page[done:], []byte("</form>")); !bytes.Contains(fields, []byte(` name="group"`)) {
				out = append(out, `<input type="hidden" name="group" value="`+html.EscapeString(group)+`">`...)
			}
		} else if link := pageLink.FindSubmatchIndex(tag); link != nil {
			to := withGroup(html.UnescapeString(string(tag[link[2]:link[3]])), group)
			out = append(append(append(out, tag[:link[2]]...), html.EscapeString(to)...), tag[link[3]:]...)
		} else {
			out = append(out, tag...)
		}
	}
	return append(out, page[done:]...)
}

// withGroup adds a group to an address that names none.
func withGroup(address, group string) string {
	page, fragment, hasFragment := strings.Cut(address, "#")
	path, query, _ := strings.Cut(page, "?")
	if group == "" || strings.Contains("&"+query, "&group=") {
		return address
	}
	address = path + "?" + strings.TrimPrefix(query+"&group="+url.QueryEscape(group), "&")
	if hasFragment {
		address += "#" + fragment
	}
	return address
}

// chooseGroup goes back to a page with another group.
func chooseGroup(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	back, err := url.Parse(inside(query.Get("back")))
	if err != nil {
		back = &url.URL{Path: "/ui/"}
	}
	rest := back.Query()
	rest.Del("group")
	back.RawQuery = rest.Encode()
	http.Redirect(w, r, withGroup(back.String(), query.Get("group")), http.StatusSeeOther)
}

// UnknownGroup reports whether the address names a group without jobs.
func (p *page) UnknownGroup() bool { return p.Group != "" && !slices.Contains(p.Frame.Groups, p.Group) }

func inGroup(group string) string {
	if group == "" {
		return ""
	}
	return " in group " + group
}
