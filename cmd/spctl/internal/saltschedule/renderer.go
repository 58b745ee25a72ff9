package saltschedule

import (
	"bytes"
	"errors"
	"regexp"
	"strings"
)

var (
	// supportedRenderers matches the Salt renderer pipelines that can be imported, such as "jinja|yaml|gpg". The file
	// must still be free of Jinja tags and ciphertext. The capture groups are the "jinja|" prefix, the format, and the
	// older "_jinja" suffix.
	supportedRenderers = regexp.MustCompile(`^(jinja\|)?(yaml|json)(?:(_jinja)|(?:\|gpg|\|nacl)*)$`)
	rendererSeparator  = regexp.MustCompile(`\s*\|\s*`)
	ciphertextPattern  = regexp.MustCompile(`-----BEGIN PGP MESSAGE-----|NACL\[`)
)

// rendererShebang describes the line, such as #!jinja|yaml, with which an SLS file chooses its renderers.
type rendererShebang struct {
	text                   string // empty if the file has no such line
	supported, jinja, json bool
}

// cutRendererShebang parses the line, such as #!jinja|yaml, with which an SLS file selects its renderers. It also
// returns the file's text with that line left blank. A file without such a line gets the default renderers.
func cutRendererShebang(text []byte) (rendererShebang, []byte) {
	if !bytes.HasPrefix(text, []byte("#!")) || bytes.HasPrefix(text, []byte("#!/")) {
		return rendererShebang{supported: true, jinja: true}, text
	}
	first, _, _ := bytes.Cut(text, []byte("\n"))
	line := rendererShebang{text: strings.TrimSpace(string(first[2:]))}
	if m := supportedRenderers.FindStringSubmatch(rendererSeparator.ReplaceAllString(line.text, "|")); m != nil {
		line.supported = true
		line.jinja = m[1] != "" || m[3] != ""
		line.json = m[2] == "json"
	}
	return line, text[len(first):]
}

// checkNotEncrypted returns an error if the entry contains ciphertext. The file's own renderers don't matter, because
// decryption can also be configured on the master.
//
// Entries from schedule.list always pass, because any decryption has already happened.
func (e *scheduleEntry) checkNotEncrypted() error {
	if !e.listed && ciphertextPattern.MatchString(newSortedMap(e.fields).String()) {
		return errors.New("has an encrypted value: import it with --minions, and move that value to the job's secrets")
	}
	return nil
}
