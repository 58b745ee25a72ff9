package ui

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/syscollective/saltpeter/api"
)

// A job's page shows the job's definition as YAML, but the API provides it as JSON. This file converts the JSON token
// by token, which keeps the keys in order. For example, {"command":"ls","uses":["db"]} for the job "list" becomes:
//
//	list:
//	  command: ls
//	  uses:
//	    - db

// formatJobYAML converts a job's definition from JSON to the YAML form that the configuration files use. If the JSON is
// invalid, it is returned unchanged.
func formatJobYAML(name, definition string) string {
	d := json.NewDecoder(strings.NewReader(definition))
	d.UseNumber()
	var b bytes.Buffer
	b.WriteString(yamlString(name) + ":")
	if err := writeYAML(&b, d, "  "); err != nil {
		return definition
	}
	return strings.TrimSpace(b.String())
}

// writeYAML converts the next JSON value in d to YAML. The caller has already written the "key:" or "-" before it.
func writeYAML(b *bytes.Buffer, d *json.Decoder, indent string) error {
	token, err := d.Token()
	if err != nil {
		return err
	}
	delim, isNested := token.(json.Delim)
	if !isNested {
		b.WriteString(" " + formatYAMLScalar(token, indent) + "\n")
		return nil
	}

	// Finish the caller's line. Only an empty object or array fits on it.
	switch {
	case d.More():
		b.WriteString("\n")
	case delim == '{':
		b.WriteString(" {}\n")
	case delim == '[':
		b.WriteString(" []\n")
	}
	for d.More() {
		if delim == '[' {
			b.WriteString(indent + "-")
			err = writeYAML(b, d, indent+"  ")
		} else {
			err = writeYAMLField(b, d, indent)
		}
		if err != nil {
			return err
		}
	}
	_, err = d.Token() // the closing delimiter
	return err
}

// writeYAMLField converts the next key and value of a JSON object to YAML.
func writeYAMLField(b *bytes.Buffer, d *json.Decoder, indent string) error {
	token, err := d.Token()
	if err != nil {
		return err
	}
	key, _ := token.(string)
	b.WriteString(indent + yamlString(key) + ":")
	if key != "heartbeat_url" {
		return writeYAML(b, d, indent+"  ")
	}

	// Show only the URL's scheme and host, because anyone who knows the rest can call it.
	var heartbeatURL any
	if err := d.Decode(&heartbeatURL); err != nil {
		return err
	}
	b.WriteString(" " + api.Masked(fmt.Sprint(heartbeatURL)) + "\n")
	return nil
}

// formatYAMLScalar formats a JSON string, number, boolean or null as YAML. A string of several lines becomes an
// indented block.
func formatYAMLScalar(token json.Token, indent string) string {
	switch value := token.(type) {
	case string:
		if lines := strings.Split(strings.TrimSuffix(value, "\n"), "\n"); len(lines) > 1 {
			return "|\n" + indent + strings.Join(lines, "\n"+indent)
		}
		return yamlString(value)
	case json.Number, bool:
		return fmt.Sprint(value)
	default:
		return "null"
	}
}

// unquotedPattern matches text that YAML reads as a string even without quotes. The text starts with a letter, a slash
// or an underscore, and has no control characters and no punctuation that is special in YAML.
var unquotedPattern = regexp.MustCompile(`^[A-Za-z/_][^\x00-\x1f:#'"{}\[\],&*!|>%@` + "`" + `]*$`)

// yamlString formats text as a YAML string. It adds quotes if YAML might otherwise read it as something else.
func yamlString(text string) string {
	switch strings.ToLower(text) {
	case "true", "false", "yes", "no", "on", "off", "null", "y", "n":
		return "'" + text + "'"
	}
	if unquotedPattern.MatchString(text) && strings.TrimSpace(text) == text {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", "''") + "'"
}
