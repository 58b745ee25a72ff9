package main

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"path/filepath"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
)

// warnAuthOffOnce warns that the node's authentication is off. Each user sees this warning only once per node address.
func (c *cli) warnAuthOffOnce() {
	if c.authWarned {
		return
	}
	marker := c.authWarningMarkerPath()
	if marker != "" {
		if _, err := os.Stat(marker); err == nil {
			return // an earlier command has warned this user
		}
	}

	c.stderrUnlessQuiet("%s\n", c.colorize(term.Yellow, "! "+api.AuthOffBanner))

	// One warning is enough here, because spctl status shows its own every time.
	if marker != "" {
		createAuthWarningMarker(marker)
	}
}

// createAuthWarningMarker creates an empty file at path. It ignores errors, because without the file the user only sees
// the warning again.
func createAuthWarningMarker(path string) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return
	}
	if f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600); err == nil {
		f.Close()
	}
}

// authWarningMarkerPath returns the path of an empty file that records that the user has seen the authentication
// warning. Each list of node addresses has its own file. The path is "" if the user has no cache directory.
func (c *cli) authWarningMarkerPath() string {
	dir := c.getenv("XDG_CACHE_HOME")
	if dir == "" && c.getenv("HOME") != "" {
		dir = filepath.Join(c.getenv("HOME"), ".cache")
	}
	if !filepath.IsAbs(dir) {
		return ""
	}
	sum := sha256.Sum256([]byte(c.nodeAddrs()))
	return filepath.Join(dir, "spctl", "unguarded-"+hex.EncodeToString(sum[:6]))
}
