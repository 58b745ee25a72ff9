package archtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Words are counted as by wc -w. Once the manual reaches the limit, new text has to replace old text.
func TestManualWordLimit(t *testing.T) {
	const limit = 24000
	pages, err := filepath.Glob("../../../docs/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("found no pages in docs: %v", err)
	}
	for _, name := range []string{"README", "ARCHITECTURE", "CONTRIBUTING", "CHANGELOG", "SECURITY"} {
		pages = append(pages, "../../../"+name+".md")
	}
	total := 0
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		words := len(strings.Fields(string(text)))
		t.Logf("%5d %s", words, strings.TrimPrefix(page, "../../../"))
		total += words
	}
	if total > limit {
		t.Errorf("the manual has %d words, and the limit is %d: cut %d", total, limit, total-limit)
	}
}
