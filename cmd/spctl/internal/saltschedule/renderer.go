package saltschedule

import (
	"bytes"
	"errors"
	"regexp"
	"strings"
)

var (
	// supportedRenderers matches the pipelines whose result can be read from the file, unless it contains Jinja or
	// ciphertext. The groups are Jinja, the format, and Jinja in the old notation.
	supportedRenderers = regexp.MustCompile(`^(jinja\|)?(yaml|json)(?:(_jinja)|(?:\|gpg|\|nacl)*)$`)
	rendererSeparator  = regexp.MustCompile(`\s*\|\s*`)
	ciphertextPattern  = regexp.MustCompile(`-----BEGIN PGP MESSAGE-----|NACL\[`)
)

// rendererLine describes the line, such as #!jinja|yaml, with which an SLS file chooses its renderers.
type rendererLine struct {
	text                   string // empty if the file has no such line
	supported, jinja, json bool
}

// cutRendererLine returns the renderers of an SLS file, and its text with that line emptied.
func cutRendererLine(text []byte) (rendererLine, []byte) {
	if !bytes.HasPrefix(text, []byte("#!")) || bytes.HasPrefix(text, []byte("#!/")) {
		return rendererLine{supported: true, jinja: true}, text
	}
	first, _, _ := bytes.Cut(text, []byte("\n"))
	line := rendererLine{text: strings.TrimSpace(string(first[2:]))}
	if m := supportedRenderers.FindStringSubmatch(rendererSeparator.ReplaceAllString(line.text, "|")); m != nil {
		line.supported = true
		line.jinja = m[1] != "" || m[3] != ""
		line.json = m[2] == "json"
	}
	return line, text[len(first):]
}

// checkNotEncrypted returns an error if an entry in a file contains ciphertext. Even without a renderer line, the
// master's configuration may make Salt decrypt it. A response already has the values that Salt passes.
func (e *scheduleEntry) checkNotEncrypted() error {
	if !e.listed && ciphertextPattern.MatchString(sortedMapping(e.fields).String()) {
		return errors.New("has an encrypted value: import it with --minions, and move that value to the job's secrets")
	}
	return nil
}
