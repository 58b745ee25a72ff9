package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// The formats of -o. Programs read json and yaml, which have the same keys; name gives names alone, one a line.
const (
	formatTable = "table"
	formatWide  = "wide"
	formatJSON  = "json"
	formatYAML  = "yaml"
	formatName  = "name"
)

var formats = []string{formatTable, formatWide, formatJSON, formatYAML, formatName}

// checkFormat refuses an unknown format.
func (c *cli) checkFormat() error {
	if slices.Contains(formats, c.format) {
		return nil
	}
	wrong := c.format
	c.format = formatTable
	return usage("unknown output format %q", wrong).WithHint("use -o %s", strings.Join(formats, ", "))
}

// json reports whether the output is for programs.
func (c *cli) json() bool { return c.format == formatJSON || c.format == formatYAML }

// encoded gives an object of the API as the format has it.
func (c *cli) encoded(raw json.RawMessage) (string, error) {
	if c.format != formatYAML {
		return string(bytes.TrimRight(raw, "\n")) + "\n", nil
	}
	var doc yaml.Node // JSON is YAML, and so the keys keep their order
	if err := yaml.Unmarshal(raw, &doc); err != nil {
		return "", fmt.Errorf("read answer: %w", err)
	}
	var b strings.Builder
	enc := yaml.NewEncoder(&b)
	enc.SetIndent(2)
	plainStyle(&doc)
	if err := enc.Encode(&doc); err != nil {
		return "", fmt.Errorf("encode output: %w", err)
	}
	if c.documents++; c.documents > 1 {
		return "---\n" + b.String(), nil
	}
	return b.String(), nil
}

// plainStyle has a node written as people write YAML.
func plainStyle(n *yaml.Node) {
	n.Style = 0
	if len(n.Content) == 0 && n.Kind != yaml.ScalarNode {
		n.Style = yaml.FlowStyle
	}
	for _, inner := range n.Content {
		plainStyle(inner)
	}
}

// stdoutUnlessQuiet reports what was done, except with --quiet or -o name.
func (c *cli) stdoutUnlessQuiet(format string, args ...any) {
	if !c.quiet && c.format != formatName {
		c.stdout(format, args...)
	}
}

// stderrUnlessQuiet writes a remark to standard error, if --quiet was not given.
func (c *cli) stderrUnlessQuiet(format string, args ...any) {
	if !c.quiet {
		c.stderr(format, args...)
	}
}

// heed writes what somebody should look at, a line each.
func (c *cli) heed(remarks ...string) {
	for _, remark := range remarks {
		c.stdout("%s\n", c.paint(yellow, "! "+printable(remark)))
	}
}

// printSecret writes what nobody else may read. A file that the shell has made for it is readable by everybody, as a rule.
func (c *cli) printSecret(text string) error {
	f, _ := c.out.(*os.File)
	info, err := f.Stat() // an error where it is no file
	regular := err == nil && info.Mode().IsRegular()
	if regular {
		c.closeFile(f, info)
	}
	if c.stdout("%s", text); c.outErr != nil || !regular {
		return c.outErr
	}
	if err := f.Sync(); err != nil { // some file systems tell only now that they are full
		return fmt.Errorf("write to standard output: %w", err)
	}
	return nil
}

func (c *cli) closeFile(f *os.File, info os.FileInfo) {
	if info.Mode().Perm()&0o077 == 0 {
		return
	}
	if err := f.Chmod(0o600); err != nil {
		c.stderr("warning: others can read the file with the secret: chmod 600 it\n")
		return
	}
	c.stderrUnlessQuiet("the file is now private (mode 0600)\n")
}
