package main

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"path/filepath"

	"github.com/syscollective/saltpeter/api"
)

// warnAuthOffOnce warns that authentication is off, once per user and node address. Once is enough, because spctl
// status always repeats the warning.
func (c *cli) warnAuthOffOnce() {
	if c.authWarned {
		return
	}
	marker := c.authWarningMarkerPath()
	if marker != "" {
		if _, err := os.Stat(marker); err == nil {
			return
		}
	}
	c.stderrUnlessQuiet("%s\n", c.colorize(yellow, "! "+api.Banner))
	if marker == "" {
		return
	}
	if err := os.MkdirAll(filepath.Dir(marker), 0o700); err != nil {
		return // without the marker file, the warning is repeated next time
	}
	if f, err := os.OpenFile(marker, os.O_CREATE|os.O_WRONLY, 0o600); err == nil {
		f.Close()
	}
}

// authWarningMarkerPath returns the path of the file whose existence records that the user was warned about disabled
// authentication. It returns "" if the user has no cache directory.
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
