package config

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// parseSource parses one YAML file and returns its root node, or nil if nothing could be parsed. After a syntax error
// it still parses the other top-level entries, so that one mistake does not hide the file's other problems.
func parseSource(src *sourceFile, rep *diagnosticReport) *yaml.Node {
	if !checkUTF8(src, rep) {
		return nil
	}

	// Make all repairs on a copy, so that problems can still show the lines as the user wrote them.
	working := *src
	working.lines = slices.Clone(src.lines)
	// Drop a "%YAML 1.x" line. The YAML library rejects version 1.2, and every file is read as 1.1 anyway.
	if len(working.lines) > 0 && strings.HasPrefix(working.lines[0], "%YAML 1.") {
		working.lines[0] = ""
	}
	if !src.asciiOnly {
		working.normalizeWhitespace(src, rep)
	}

	text := working.joinLines(0, len(working.lines))
	root, secondDocLine, err := parseYAML(text)
	if err != nil {
		// Repair or blank the broken top-level entries, and parse again.
		recovery := syntaxErrorRecoverer{
			sourceFile: &working,
			original:   src,
			rep:        rep,
			budget:     len(text) + maxReparseBytes,
			anchors:    make(map[string]bool),
		}
		recovery.recoverAllEntries()
		root, secondDocLine, err = parseYAML(working.joinLines(0, len(working.lines)))
		if err != nil {
			// Each entry parses on its own, but the file does not. Treat it as a single entry to report the error.
			recovery.recoverEntry(0, len(working.lines))
		}
	}

	if secondDocLine > 0 {
		wholeLine := src.locateScalar(secondDocLine, 1, "")
		rep.errorf(wholeLine, "", "put each document into a file of its own",
			"a second YAML document begins here (the Python program dropped this whole file)")
	}
	return root
}

// parseYAML parses the first YAML document in text. secondDocLine is the line on which a second document begins, or 0
// if there is none.
func parseYAML(text string) (root *yaml.Node, secondDocLine int, err error) {
	// The library panics on internal errors, and a configuration file must never crash the node.
	defer func() {
		if r := recover(); r != nil {
			root, err = nil, fmt.Errorf("parse YAML: %v", r)
		}
	}()

	if surrogatePairPattern.MatchString(text) {
		text = surrogatePairPattern.ReplaceAllString(text, hiddenBackslash+"u$1"+hiddenBackslash+"u$2")
		defer func() { restoreSurrogatePairs(root) }()
	}

	dec := yaml.NewDecoder(strings.NewReader(text))
	var doc, next yaml.Node
	err = dec.Decode(&doc)
	if errors.Is(err, io.EOF) {
		return nil, 0, nil // the text has no document
	}
	if err != nil {
		return nil, 0, err
	}

	// Look for a second document. Normally there is none, and the decoder returns io.EOF.
	err = dec.Decode(&next)
	if err == nil {
		secondDocLine = max(next.Line, 1)
	} else if !errors.Is(err, io.EOF) {
		return nil, 0, err
	}

	if len(doc.Content) == 0 {
		return nil, secondDocLine, nil
	}
	return doc.Content[0], secondDocLine, nil
}
