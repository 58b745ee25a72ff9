package config

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/suggest"
)

// ReadNode returns the settings of this node. It combines the parsed flags in fs, the environment variables in environ,
// and the node settings file. The node must not start if any returned problem is an error.
//
// fs must have been set up with [AddFlags], and environ has the format of [os.Environ]. For a problem that is not in a
// file, Diagnostic.File names the flag, variable or setting instead.
func ReadNode(fs *pflag.FlagSet, environ []string) (Node, []model.Diagnostic) {
	n := defaultNode()
	rep := new(diagnosticReport)
	n.PrintVersion, _ = fs.GetBool("version")
	env := n.envValuesByFlagName(environ, rep)

	// Read the node settings file first, so that the other sources override it. Only the default file may be missing.
	fileMustExist := false
	if path := env["node-file"]; path != "" {
		n.NodeFile = path
		fileMustExist = true
	}
	if f := fs.Lookup("node-file"); f != nil && f.Changed {
		n.NodeFile = f.Value.String()
		fileMustExist = true
	}
	n.readSettingsFile(rep, fileMustExist)

	// Apply each option's environment variable, and then its flag, which takes precedence.
	for _, o := range n.options() {
		if text, ok := env[o.flag]; ok {
			n.setOption(rep, o, splitCommaList(text), envNameForFlag(o.flag))
		}
		if f := fs.Lookup(o.flag); f != nil && f.Changed {
			n.setOption(rep, o, flagValues(f), "--"+o.flag)
		}
	}

	if n.Name == "" {
		n.Name, _ = os.Hostname()
		if n.Name == "" {
			rep.addDiagnostic(model.Diagnostic{
				File: "name", Level: LevelError, Message: "the host has no name", Hint: "use --name",
			})
		}
	}
	return n, rep.problems
}

// envValuesByFlagName returns the node settings that the SALTPETER_* environment variables give, keyed by flag name. It
// warns about variables that look misspelled.
func (n *Node) envValuesByFlagName(environ []string, rep *diagnosticReport) map[string]string {
	var knownNames []string
	flagByName := make(map[string]string)
	for _, o := range n.options() {
		name := envNameForFlag(o.flag)
		knownNames = append(knownNames, name)
		flagByName[name] = o.flag
	}

	values := make(map[string]string)
	for _, variable := range environ {
		name, value, _ := strings.Cut(variable, "=")
		if !strings.HasPrefix(name, envPrefix) || value == "" {
			continue
		}
		flag, isKnown := flagByName[name]
		switch {
		case !isKnown:
			if suggestion := suggest.DidYouMean(name, knownNames); suggestion != "" {
				rep.addDiagnostic(model.Diagnostic{
					File: name, Level: LevelWarning, Message: "no setting has this name", Hint: suggestion,
				})
			}
		case strings.HasPrefix(value, "tcp://"):
			// Kubernetes and Docker set SALTPETER_PORT automatically if a service is named saltpeter.
			rep.addDiagnostic(model.Diagnostic{
				File: name, Level: LevelWarning, Message: "is ignored: a container platform set it",
			})
		default:
			values[flag] = value
		}
	}
	return values
}

// envNameForFlag returns the environment variable for a flag, such as SALTPETER_DATA_DIR for data-dir.
func envNameForFlag(flag string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

func flagValues(f *pflag.Flag) []string {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return list.GetSlice()
	}
	return []string{f.Value.String()}
}

// splitCommaList splits text at commas, trims the items and drops empty ones.
func splitCommaList(text string) []string {
	var out []string
	for part := range strings.SplitSeq(text, ",") {
		part = strings.TrimSpace(part)
		if part != "" {
			out = append(out, part)
		}
	}
	return out
}

// setOption sets one node option and records where its value came from. If the value is invalid, it adds an error to
// rep instead.
func (n *Node) setOption(rep *diagnosticReport, o nodeOption, values []string, source string) {
	if err := o.parseAndSet(values); err != nil {
		rep.addDiagnostic(model.Diagnostic{File: source, Level: LevelError, Message: err.Error()})
		return
	}
	n.sources[o.flag] = source
}

// parseAndSet validates values and stores them in the option's field.
func (o nodeOption) parseAndSet(values []string) error {
	if o.validate != nil {
		for _, value := range values {
			if err := o.validate(value); err != nil {
				return err
			}
		}
	}

	// The value of an environment variable arrives split at commas. Join it again for options that aren't lists.
	text := strings.Join(values, ",")
	switch v := o.valuePtr.(type) {
	case *string:
		*v = text
	case *[]string:
		*v = values
	case *int:
		// Integer options are ports, except for raft-multiplier, which has a stricter check of its own.
		port, err := strconv.Atoi(text)
		if err != nil || port < 1 || port > 65535 {
			return fmt.Errorf("%q is not a port (allowed: 1 to 65535)", text)
		}
		*v = port
	case *bool:
		enabled, err := parseBoolOption(text)
		if err != nil {
			return err
		}
		*v = enabled
	}
	return nil
}

// parseBoolOption parses a boolean in Go's syntax, such as "true" or "1", or in YAML's, such as "yes" or "off".
func parseBoolOption(text string) (bool, error) {
	if enabled, err := strconv.ParseBool(strings.ToLower(text)); err == nil {
		return enabled, nil
	}
	if scalar := resolveScalar(text); scalar.kind == kindBool {
		return scalar.boolVal, nil
	}
	return false, fmt.Errorf("%q is neither true nor false", text)
}

// readSettingsFile reads the node settings file into n. A missing file is an error only if mustExist is true.
func (n *Node) readSettingsFile(rep *diagnosticReport, mustExist bool) {
	data, err := readFile(n.NodeFile)
	switch {
	case errors.Is(err, os.ErrNotExist) && !mustExist:
		return
	case err != nil:
		rep.addDiagnostic(model.Diagnostic{
			File: n.NodeFile, Level: LevelError, Message: fmt.Sprintf("read file: %v", stripPathFromError(err)),
		})
		return
	}
	n.parseSettingsFile(rep, data)
}

func (n *Node) parseSettingsFile(rep *diagnosticReport, data []byte) {
	src := newSourceFile(n.NodeFile, DecodeText(data))
	root := parseSource(src, rep)
	if root == nil {
		return
	}
	top := newYAMLDecoder(src, rep).decodeDocument(root)
	if top.kind == kindNull {
		return
	}
	if top.kind != kindMap {
		rep.errorf(top.pos(), "", "for example, bind: 10.0.0.1", "the file is %s, expected a mapping", top.kind)
		return
	}

	const path = "" // the keys are at the top level
	top = rep.normalizeKeySpelling(top, path, nodeSettingsFileKeys())
	r := newMapReader(rep, top, path)
	var known []string
	for _, o := range n.options() {
		if o.flag == "node-file" {
			continue // the file can't set its own path
		}
		known = append(known, fileKeyForFlag(o.flag))
		n.setOptionFromFile(r, o)
	}
	r.forEachUnknownKey(func(f yamlField) {
		r.errorf(f.key.pos(), f.name, unknownKeyHint(f.name, known), "%s is not a setting of a node", f.name)
	})
}

// setOptionFromFile sets one option from the node settings file, if the file has a key for it.
func (n *Node) setOptionFromFile(r *mapReader, o nodeOption) {
	f, ok := r.lookUpKey(fileKeyForFlag(o.flag))
	if !ok {
		return
	}

	// Convert the YAML value to text, so that it goes through the same parsing as a flag.
	var values []string
	switch o.valuePtr.(type) {
	case *[]string:
		for _, item := range r.readStrings(f.name, allowScalar) {
			values = append(values, splitCommaList(item)...)
		}
	case *bool:
		values = []string{strconv.FormatBool(r.readBool(f.name, false))}
	case *int:
		// readInt reports an invalid value itself. The fallback is valid, so that no second error follows.
		const fallback, low, high = 1, 1, 65535
		values = []string{strconv.Itoa(r.readInt(f.name, fallback, low, high))}
	default:
		values = []string{r.readString(f.name, "")}
	}
	if err := o.parseAndSet(values); err != nil {
		r.reportError(f, "", "%v", err)
		return
	}
	n.sources[o.flag] = fmt.Sprintf("%s:%d", n.NodeFile, f.pos().line)
}

// fileKeyForFlag returns a flag's key in the node settings file, such as data_dir for data-dir.
func fileKeyForFlag(flag string) string { return strings.ReplaceAll(flag, "-", "_") }
