package ui

import (
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/syscollective/saltpeter/internal/model/zones"
)

// browserZone returns the browser's time zone, which the page's JavaScript stores in a cookie. The default is UTC.
func browserZone(r *http.Request) *time.Location {
	loc, err := zones.Load(cookieValue(r, "zone"))
	if err != nil {
		return time.UTC
	}
	return loc
}

// setLastWriteRaftIndex stores the Raft index of the user's latest change in a short-lived cookie.
func setLastWriteRaftIndex(w http.ResponseWriter, index uint64) {
	setCookie(w, "seen", strconv.FormatUint(index, 10), 10*time.Second)
}

// lastWriteRaftIndex returns the Raft index of the latest change that this browser made, or 0 if there is no recent
// one. Pages must show the state at that index or later, so that users see their own changes on any node.
func lastWriteRaftIndex(r *http.Request) uint64 {
	n, err := strconv.ParseUint(cookieValue(r, "seen"), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// setCookie sets one of the UI's cookies. An empty value deletes the cookie.
func setCookie(w http.ResponseWriter, name, value string, maxAge time.Duration) {
	c := &http.Cookie{
		Name:     "ui_" + name,
		Value:    url.QueryEscape(value),
		Path:     "/ui",
		MaxAge:   int(maxAge.Seconds()),
		SameSite: http.SameSiteLaxMode,
		HttpOnly: true,
	}
	if value == "" {
		c.MaxAge = -1
	}
	http.SetCookie(w, c)
}

// cookieValue returns the value of one of the UI's cookies, or "" if it is missing or invalid.
func cookieValue(r *http.Request, name string) string {
	c, err := r.Cookie("ui_" + name)
	if err != nil {
		return ""
	}
	value, err := url.QueryUnescape(c.Value)
	if err != nil {
		return ""
	}
	return value
}
