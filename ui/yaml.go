package ui

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/syscollective/saltpeter/api"
)

// yamlOf writes a job as it stands in the files: the API has what is written there as JSON, keys in order.
func yamlOf(name, definition string) string {
	d := json.NewDecoder(strings.NewReader(definition))
	d.UseNumber()
	var b bytes.Buffer
	b.WriteString(scalar(name) + ":")
	if err := writeYAML(&b, d, "  "); err != nil {
		return definition
	}
	return strings.TrimSpace(b.String())
}

// writeYAML writes the next value after a key.
func writeYAML(b *bytes.Buffer, d *json.Decoder, indent string) error {
	token, err := d.Token()
	if err != nil {
		return err
	}
	delim, nested := token.(json.Delim)
	if !nested {
		b.WriteString(" " + plain(token, indent) + "\n")
		return nil
	}
	if !d.More() {
		b.WriteString(map[json.Delim]string{'{': " {}\n", '[': " []\n"}[delim])
	} else {
		b.WriteString("\n")
	}
	for d.More() {
		if delim == '[' {
			b.WriteString(indent + "-")
		} else {
			key, err := d.Token()
			if err != nil {
				return err
			}
			text, _ := key.(string)
			b.WriteString(indent + scalar(text) + ":")
			if text == "heartbeat_url" { // who has it can call it
				var address any
				if err := d.Decode(&address); err != nil {
					return err
				}
				b.WriteString(" " + api.Masked(fmt.Sprint(address)) + "\n")
				continue
			}
		}
		if err := writeYAML(b, d, indent+"  "); err != nil {
			return err
		}
	}
	_, err = d.Token() // its end
	return err
}

func plain(token json.Token, indent string) string {
	switch value := token.(type) {
	case string:
		if lines := strings.Split(strings.TrimSuffix(value, "\n"), "\n"); len(lines) > 1 {
			return "|\n" + indent + strings.Join(lines, "\n"+indent)
		}
		return scalar(value)
	case json.Number, bool:
		return fmt.Sprint(value)
	default:
		return "null"
	}
}

// bare is text that YAML takes for text without quotes.
var bare = regexp.MustCompile(`^[A-Za-z/_][^\x00-\x1f:#'"{}\[\],&*!|>%@` + "`" + `]*$`)

func scalar(text string) string {
	switch strings.ToLower(text) {
	case "true", "false", "yes", "no", "on", "off", "null", "y", "n":
		return "'" + text + "'"
	}
	if bare.MatchString(text) && strings.TrimSpace(text) == text {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", "''") + "'"
}
