package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The tests that docs/promises.md names must be there.
func TestPromisesNameRealTests(t *testing.T) {
	doc, err := os.ReadFile("../../../docs/promises.md")
	if err != nil {
		t.Fatal(err)
	}
	var source strings.Builder
	eachGoFile(t, func(_, path string) {
		if !strings.HasSuffix(path, "_test.go") {
			return
		}
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		source.Write(text)
	})
	names := regexp.MustCompile("`(Test[A-Za-z0-9]+)`").FindAllStringSubmatch(string(doc), -1)
	if len(names) < 20 {
		t.Fatalf("only %d tests are named", len(names))
	}
	for _, m := range names {
		if !strings.Contains(source.String(), "func "+m[1]+"(") {
			t.Errorf("%s is named, and isn't there", m[1])
		}
	}
}

// Links between the documents must lead to a file that is there, to a section that it has, and to what it declares:
// [`loop.claim`](scheduler/loop.go) asks for that method in that file.
func TestDocumentLinks(t *testing.T) {
	seen := 0
	for _, pattern := range []string{"../../../*.md", "../../../docs/*.md", "../../../*/*.md", "../../../*/*/*.md"} {
		docs, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, doc := range docs {
			for _, l := range linksOf(t, doc) {
				seen++
				if wrong := l.wrong(); wrong != "" {
					t.Errorf("%s: [%s]: %s", doc, l.words, wrong)
				}
			}
		}
	}
	if seen < 50 {
		t.Fatalf("only %d links were found", seen)
	}
}

// link is what stands in a document as [words](file#section).
type link struct{ words, file, section string }

// linksOf gives the links that stay within the tree.
func linksOf(t *testing.T, doc string) (links []link) {
	t.Helper()
	text, err := os.ReadFile(doc)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`\[([^]]+)\]\(([^)#]*)#?([^)]*)\)`).FindAllStringSubmatch(string(text), -1) {
		l := link{words: m[1], file: doc, section: m[3]}
		if m[2] != "" {
			l.file = filepath.Join(filepath.Dir(doc), m[2])
		}
		if !strings.Contains(m[2], "://") {
			links = append(links, l)
		}
	}
	return links
}

// wrong says why a link leads nowhere; empty if it leads somewhere.
func (l link) wrong() string {
	text, err := os.ReadFile(l.file)
	name := strings.Trim(l.words, "`")
	switch {
	case err != nil:
		return err.Error()
	case l.section != "" && !slices.Contains(sections(string(text)), l.section):
		return l.file + " has no section " + l.section
	case strings.HasSuffix(l.file, ".go") && !declares(string(text), name):
		return l.file + " does not declare " + name
	}
	return ""
}

// sections gives the names by which links find the headings of a document.
func sections(text string) (names []string) {
	unnamed := regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
	for _, m := range regexp.MustCompile(`(?m)^#+ (.+)$`).FindAllStringSubmatch(text, -1) {
		names = append(names, strings.ReplaceAll(unnamed.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return names
}

// declares reports whether a source has a function, type or variable, or a method that is written Type.method.
func declares(source, name string) bool {
	declaration := `(?m)^(func|type|var) ` + name + `\b`
	if receiver, method, ok := strings.Cut(name, "."); ok {
		declaration = `(?m)^func \(\w+ \*?` + receiver + `\) ` + method + `\(`
	}
	return regexp.MustCompile(declaration).MatchString(source)
}
