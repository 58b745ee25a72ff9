package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Every test that docs/promises.md names must exist.
func TestPromisesNameExistingTests(t *testing.T) {
	doc, err := os.ReadFile("../../../docs/promises.md")
	if err != nil {
		t.Fatal(err)
	}
	var source strings.Builder
	forEachGoFile(t, func(_, path string) {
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
		t.Fatalf("the document names %d tests, want at least 20", len(names))
	}
	for _, m := range names {
		if !strings.Contains(source.String(), "func "+m[1]+"(") {
			t.Errorf("the document names %s, which does not exist", m[1])
		}
	}
}

// The table of families in fsm/DESIGN.md must match each source file once, and have no pattern that matches nothing.
func TestFSMDesignListsEveryFile(t *testing.T) {
	const dir = "../../../fsm/"
	doc, err := os.ReadFile(dir + "DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(doc), "## Families of files")
	section, _, _ = strings.Cut(section, "\n## ")
	sourceFiles := func(pattern string) []string {
		files, err := filepath.Glob(dir + pattern + ".go")
		if err != nil {
			t.Fatal(err)
		}
		files = slices.DeleteFunc(files, func(file string) bool { return strings.HasSuffix(file, "_test.go") })
		if len(files) == 0 {
			t.Errorf("no source file matches %s", pattern)
		}
		return files
	}

	patternsByFile := map[string][]string{}
	for _, firstCell := range regexp.MustCompile("(?m)^\\| (`.*?) \\|").FindAllStringSubmatch(section, -1) {
		for pattern := range strings.SplitSeq(strings.ReplaceAll(firstCell[1], "`", ""), ", ") {
			for _, file := range sourceFiles(pattern) {
				patternsByFile[file] = append(patternsByFile[file], pattern)
			}
		}
	}

	for _, file := range sourceFiles("*") {
		if patterns := patternsByFile[file]; len(patterns) != 1 {
			t.Errorf("%s matches %q, want one pattern; give it its family's prefix, or add it to a row",
				filepath.Base(file), patterns)
		}
	}
}

// Every link between documents must point to an existing file and section. A link to a Go file must name a declaration
// in that file. For example, [`Type.method`](pkg/file.go) requires that method in file.go.
func TestDocumentLinks(t *testing.T) {
	count := 0
	for _, pattern := range []string{"../../../*.md", "../../../docs/*.md", "../../../*/*.md", "../../../*/*/*.md"} {
		docs, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, doc := range docs {
			for _, l := range localLinks(t, doc) {
				count++
				if problem := l.problem(); problem != "" {
					t.Errorf("%s: [%s]: %s", doc, l.text, problem)
				}
			}
		}
	}
	if count < 50 {
		t.Fatalf("found %d links, want at least 50", count)
	}
}

// link is a Markdown link of the form [text](file#section).
type link struct{ text, file, section string }

// localLinks returns the links in doc that point into the repository.
func localLinks(t *testing.T, doc string) (links []link) {
	t.Helper()
	text, err := os.ReadFile(doc)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`\[([^]]+)\]\(([^)#]*)#?([^)]*)\)`).FindAllStringSubmatch(string(text), -1) {
		l := link{text: m[1], file: doc, section: m[3]}
		if m[2] != "" {
			l.file = filepath.Join(filepath.Dir(doc), m[2])
		}
		isHostPage := filepath.Dir(doc) == "../../.." && strings.HasPrefix(m[2], "../../") // such as the issue tracker
		if !strings.Contains(m[2], "://") && !isHostPage {
			links = append(links, l)
		}
	}
	return links
}

// problem returns the reason why the link is broken, or "" if it is valid.
func (l link) problem() string {
	text, err := os.ReadFile(l.file)
	name := strings.Trim(l.text, "`")
	switch {
	case err != nil:
		return err.Error()
	case l.section != "" && !slices.Contains(headingAnchors(string(text)), l.section):
		return l.file + " has no section " + l.section
	case strings.HasSuffix(l.file, ".go") && !declares(string(text), name):
		return l.file + " does not declare " + name
	}
	return ""
}

// headingAnchors returns the anchor names of the headings in a Markdown document.
func headingAnchors(text string) (names []string) {
	punctuation := regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
	for _, m := range regexp.MustCompile(`(?m)^#+ (.+)$`).FindAllStringSubmatch(text, -1) {
		names = append(names, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return names
}

// declares reports whether source declares name as a function, type or variable. A name of the form Type.method refers
// to a method.
func declares(source, name string) bool {
	declaration := `(?m)^(func|type|var) ` + name + `\b`
	if receiver, method, ok := strings.Cut(name, "."); ok {
		declaration = `(?m)^func \(\w+ \*?` + receiver + `\) ` + method + `\(`
	}
	return regexp.MustCompile(declaration).MatchString(source)
}
