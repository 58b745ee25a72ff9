package ui

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/syscollective/saltpeter/api"
)

// formatJobYAML converts a job's definition from the API's JSON to YAML, as it is written in the configuration files.
// The keys keep their original order.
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

// unquotedPattern matches text that YAML reads as a string even without quotes.
var unquotedPattern = regexp.MustCompile(`^[A-Za-z/_][^\x00-\x1f:#'"{}\[\],&*!|>%@` + "`" + `]*$`)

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
