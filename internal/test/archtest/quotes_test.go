package archtest

import (
	"io/fs"
	"os"
	"path"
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

// readSources returns the text of the Go files in and below some directories, by their directory.
func readSources(t *testing.T, dirs ...string) map[string]string {
	t.Helper()
	sources := map[string]string{}
	for _, dir := range dirs {
		err := fs.WalkDir(os.DirFS("../../.."), dir, func(file string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Name() == "node_modules" {
				return fs.SkipDir
			}
			if err == nil && strings.HasSuffix(file, ".go") {
				sources[path.Dir(file)] += readProjectFile(t, file)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return sources
}
