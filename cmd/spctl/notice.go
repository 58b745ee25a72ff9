package main

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"path/filepath"

	"github.com/syscollective/saltpeter/api"
)

// warnOnce tells that the nodes ask nobody for a token: once for each user and address, since status says it each time.
func (c *cli) warnOnce() {
	if c.warned {
		return
	}
	seen := c.noticeFile()
	if seen != "" {
		if _, err := os.Stat(seen); err == nil {
			return
		}
	}
	c.stderrUnlessQuiet("%s\n", c.paint(yellow, "! "+api.Banner))
	if seen == "" {
		return
	}
	if err := os.MkdirAll(filepath.Dir(seen), 0o700); err != nil {
		return // then it is told again
	}
	if f, err := os.OpenFile(seen, os.O_CREATE|os.O_WRONLY, 0o600); err == nil {
		f.Close()
	}
}

// noticeFile says by being there that the notice was seen. It is empty where this user keeps no files.
func (c *cli) noticeFile() string {
	dir := c.env("XDG_CACHE_HOME")
	if dir == "" && c.env("HOME") != "" {
		dir = filepath.Join(c.env("HOME"), ".cache")
	}
	if !filepath.IsAbs(dir) {
		return ""
	}
	sum := sha256.Sum256([]byte(c.where()))
	return filepath.Join(dir, "spctl", "unguarded-"+hex.EncodeToString(sum[:6]))
}
