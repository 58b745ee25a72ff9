package main

import (
	"os"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
)

// tokenFlags holds the flags that supply an API token.
type tokenFlags struct {
	token string // --token
	file  string // --token-file
}

// loadToken returns the API token to send, or "" if there is none. It tries --token, --token-file, SPCTL_TOKEN and
// SPCTL_TOKEN_FILE, in that order.
func (c *cli) loadToken() (string, error) {
	envToken := c.getenv("SPCTL_TOKEN")
	envFile := c.getenv("SPCTL_TOKEN_FILE")
	var text, source string
	var err error
	switch {
	case c.cred.token != "":
		source = "--token"
		text = c.cred.token
		c.stderr("warning: --token shows the token to every user of this host (ps), and to the shell's history: " +
			"use SPCTL_TOKEN_FILE or --token-file\n")
	case c.cred.file != "":
		source = "--token-file (" + c.cred.file + ")"
		text, err = c.readTokenFile(c.cred.file)
	case envToken != "":
		source = "SPCTL_TOKEN"
		text = envToken
	case envFile != "":
		source = "SPCTL_TOKEN_FILE (" + envFile + ")"
		text, err = c.readTokenFile(envFile)
	default:
		return "", nil
	}
	if err != nil {
		return "", err
	}

	text = strings.TrimSpace(text)
	// Don't include text in the error, because it may be a real token with an extra character.
	if !api.IsSecret(text) {
		return "", usageErrorf("%s does not contain a token", source).
			WithHint("a token begins with sp_ and has 51 characters, as spctl token create printed it")
	}
	return text, nil
}

// maxTokenFileSize is the size of the largest token file that spctl reads, in bytes.
const maxTokenFileSize = 4 << 10

func (c *cli) readTokenFile(path string) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", usageErrorf("read the token's file: %w", err)
	}
	isOpenToOthers := info.Mode().Perm()&0o007 != 0
	if isOpenToOthers && info.Mode().IsRegular() {
		c.stderr("warning: every user of this host can read %s: chmod 600\n", term.Printable(path))
	}
	if info.Size() > maxTokenFileSize {
		return "", usageErrorf("%s has %d bytes: it is not a token file", path, info.Size())
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return "", usageErrorf("read the token's file: %w", err)
	}
	return string(text), nil
}
