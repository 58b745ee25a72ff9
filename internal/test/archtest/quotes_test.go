package archtest

import (
	"regexp"
	"strings"
	"testing"
)

// A checker that tolerates something quotes the sentence that allows it, after the document's path and a colon. The
// quotation leaves out Markdown's emphasis and links. If that sentence changes, check the exemption again.
func TestCheckersQuoteTheManual(t *testing.T) {
	commentBreak := regexp.MustCompile(`\n\s*// `)
	quotation := regexp.MustCompile(`([\w/-]+\.md): "([^"\n]+)"`)
	linkTarget := regexp.MustCompile(`\]\([^)]*\)`)
	plain := strings.NewReplacer("*", "", "`", "", "[", "", "]", "", `"`, "").Replace

	count := 0
	for dir, source := range readSources(t, "integration") {
		for _, match := range quotation.FindAllStringSubmatch(commentBreak.ReplaceAllString(source, " "), -1) {
			count++
			document := linkTarget.ReplaceAllString(readProjectFile(t, match[1]), "")
			if !strings.Contains(plain(document), plain(match[2])) {
				t.Errorf("%s quotes a sentence that %s doesn't have: %s", dir, match[1], match[2])
			}
		}
	}
	if count == 0 {
		t.Error("found no quotation")
	}
}
