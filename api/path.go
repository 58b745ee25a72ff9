package api

import (
	"net/url"
	"strings"
)

// PathEscape escapes name so that it forms a single URL path segment. Unlike [url.PathEscape], it also escapes the
// names "." and "..", which clients and servers would treat as directories.
func PathEscape(name string) string {
	if name == "." || name == ".." {
		return strings.ReplaceAll(name, ".", "%2E")
	}
	return url.PathEscape(name)
}
