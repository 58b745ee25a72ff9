package saltschedule

import (
	"bytes"
	"errors"
	"regexp"
	"strings"
)

// Before Salt parses a pillar or state file, it passes the file through renderers, such as the Jinja template engine or
// GPG decryption. A first line such as #!jinja|yaml|gpg selects them. The importer runs no renderers, so it accepts a
// file only if they would leave the schedule unchanged.

var (
	// supportedRenderers matches the lists of Salt renderers that the importer accepts, such as "jinja|yaml|gpg". It
	// captures the "jinja|" prefix, the format, and the "_jinja" suffix of the older notation.
	supportedRenderers = regexp.MustCompile(`^(jinja\|)?(yaml|json)(?:(_jinja)|(?:\|gpg|\|nacl)*)$`)
	rendererSeparator  = regexp.MustCompile(`\s*\|\s*`)
	ciphertextPattern  = regexp.MustCompile(`-----BEGIN PGP MESSAGE-----|NACL\[`)
)

// rendererShebang describes the first line of a Salt file, such as #!jinja|yaml, which selects the file's renderers.
type rendererShebang struct {
	text      string // the text after #!, or empty if the file has no such line
	supported bool   // the importer can read a file with these renderers
	jinja     bool   // Salt treats the file as a Jinja template
	json      bool   // Salt parses the file as JSON instead of YAML
}

// defaultRenderers describes a file without a #! line, which Salt renders with Jinja and parses as YAML.
var defaultRenderers = rendererShebang{supported: true, jinja: true}

// cutRendererShebang parses a Salt file's first line if it selects renderers, as #!jinja|yaml does. rest is the file's
// text with that line left blank. A file without such a line gets the default renderers.
func cutRendererShebang(text []byte) (shebang rendererShebang, rest []byte) {
	namesInterpreter := bytes.HasPrefix(text, []byte("#!/"))
	if !bytes.HasPrefix(text, []byte("#!")) || namesInterpreter {
		return defaultRenderers, text
	}

	firstLine, _, _ := bytes.Cut(text, []byte("\n"))
	shebang.text = strings.TrimSpace(string(firstLine[len("#!"):]))
	pipeline := rendererSeparator.ReplaceAllString(shebang.text, "|")
	if match := supportedRenderers.FindStringSubmatch(pipeline); match != nil {
		jinjaPrefix, format, jinjaSuffix := match[1], match[2], match[3]
		shebang.supported = true
		shebang.jinja = jinjaPrefix != "" || jinjaSuffix != ""
		shebang.json = format == "json"
	}
	return shebang, text[len(firstLine):]
}

// checkNotEncrypted returns an error if the entry contains an encrypted value.
func (e *scheduleEntry) checkNotEncrypted() error {
	if e.fromScheduleList {
		return nil // Salt has already decrypted the values
	}
	// Check even if the file doesn't select a renderer such as gpg. Decryption can also be configured on the master.
	if ciphertextPattern.MatchString(newSortedMap(e.fields).String()) {
		return errors.New("has an encrypted value: import it with --minions, and move that value to the job's secrets")
	}
	return nil
}
