package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/text/jsonyaml"
)

// These are the output formats of -o. JSON and YAML are for scripts and have the same keys. With -o name, spctl prints
// only names, one per line.
const (
	formatTable = "table"
	formatWide  = "wide"
	formatJSON  = "json"
	formatYAML  = "yaml"
	formatName  = "name"
)

var formats = []string{formatTable, formatWide, formatJSON, formatYAML, formatName}

// checkOutputFormat rejects an unknown value of -o.
func (c *cli) checkOutputFormat() error {
	if slices.Contains(formats, c.format) {
		return nil
	}
	invalid := c.format
	c.format = formatTable // the error itself must be printed in a valid format
	return usageErrorf("unknown output format %q", invalid).WithHint("use -o %s", strings.Join(formats, ", "))
}

func (c *cli) wantsJSONOrYAML() bool { return c.format == formatJSON || c.format == formatYAML }

func (c *cli) isForPeople() bool { return c.format != formatName && !c.wantsJSONOrYAML() }

// printNameOr prints an item's name with -o name, and otherwise calls showText.
func (c *cli) printNameOr(name string, showText func()) {
	if c.format == formatName {
		c.printNames(name)
		return
	}
	showText()
}

func (c *cli) printNames(names ...string) {
	for _, name := range names {
		c.printData("%s\n", term.Printable(name))
	}
}

// formatAsJSONOrYAML formats a JSON object in the selected output format, JSON or YAML.
func (c *cli) formatAsJSONOrYAML(raw json.RawMessage) (string, error) {
	if c.format != formatYAML {
		return string(bytes.TrimRight(raw, "\n")) + "\n", nil
	}

	text, err := jsonyaml.Convert(raw)
	if err != nil {
		return "", fmt.Errorf("read answer: %w", err)
	}

	// Every document after the first needs a separator.
	c.yamlDocs++
	if c.yamlDocs > 1 {
		return "---\n" + text, nil
	}
	return text, nil
}

// stdoutUnlessQuiet writes a status message to standard output, except with --quiet or in a format for programs.
func (c *cli) stdoutUnlessQuiet(format string, args ...any) {
	if !c.quiet && c.isForPeople() {
		c.stdout(format, args...)
	}
}

// stderrUnlessQuiet writes a note to standard error, except with --quiet.
func (c *cli) stderrUnlessQuiet(format string, args ...any) {
	if !c.quiet {
		c.stderr(format, args...)
	}
}

// printWarnings writes each warning on its own line, as text for people.
func (c *cli) printWarnings(warnings ...string) {
	for i, warning := range warnings {
		if i+1 < len(warnings) {
			warning = c.withoutRepeatedAdvice(warning, warnings[i+1])
		}
		c.stdout("%s\n", c.colorize(term.Yellow, "! "+term.Printable(warning)))
	}
}

var closingAdvice = regexp.MustCompile(`(; see| — run): spctl .*$`)

// withoutRepeatedAdvice removes the advice from the end of a line on a terminal, if the next line has the same.
func (c *cli) withoutRepeatedAdvice(line, next string) string {
	if !c.stdoutTTY {
		return line
	}
	return strings.TrimSuffix(line, closingAdvice.FindString(next))
}

// warn prints each warning to standard error.
func (c *cli) warn(warnings ...string) {
	for _, text := range warnings {
		c.stderr("%s\n", c.colorize(term.Yellow, "! "+term.Printable(text)))
	}
}

// printLabeled prints one line to standard error: a colored label, such as "error:", followed by text.
func (c *cli) printLabeled(color, label, text string) {
	c.stderr("%s %s\n", c.colorize(color, label), term.Printable(text))
}

// printNotices prints each notice to standard error, after a yellow "!".
func (c *cli) printNotices(notices ...string) {
	for _, text := range notices {
		c.printLabeled(term.Yellow, "!", text)
	}
}

// printSecret writes a secret to standard output. If standard output is a regular file, it first makes the file
// private, because files created by shell redirection are usually world-readable.
func (c *cli) printSecret(text string) error {
	f, _ := c.out.(*os.File)
	info, err := f.Stat() // fails if f is nil, that is, if the output is not a file
	regular := err == nil && info.Mode().IsRegular()
	if regular {
		c.makeFileOwnerOnly(f, info)
	}

	c.printData("%s", text)
	if c.outErr != nil || !regular {
		return c.outErr
	}
	if err := f.Sync(); err != nil { // some file systems report a full disk only on Sync
		return fmt.Errorf("write to standard output: %w", err)
	}
	return nil
}

func (c *cli) makeFileOwnerOnly(f *os.File, info os.FileInfo) {
	const groupAndOthers = 0o077
	if info.Mode().Perm()&groupAndOthers == 0 {
		return
	}
	if err := f.Chmod(0o600); err != nil {
		c.stderr("warning: others can read the file with the secret: chmod 600 it\n")
		return
	}
	c.stderrUnlessQuiet("the file is now private (mode 0600)\n")
}
