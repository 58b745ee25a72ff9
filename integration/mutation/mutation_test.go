//go:build system

package mutation

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/typecheck"
)

// repoRoot is the path of the repository's root directory.
const repoRoot = "../.."

// requiredMutations lists the patches that must exist, by file name without the extension.
var requiredMutations = []string{
	"second-nonce", "ack-before-commit", "mark-not-in-snapshot", "no-barrier", "new-id", "silence-not-reset",
	"gap-accepted", "local-maintenance", "winner-not-in-snapshot", "retention-takes-live-run",
	"resume-without-secret", "early-claim", "gateway-grants", "late-exec", "forward-doubled", "stale-as-strong",
	"gossip-removes-voter", "older-term-publishes", "config-turned-back", "snapshot-without-manifest", "stops-late",
	"busy-machine-taken", "retry-doubled", "grant-keeps-machine-awaited", "planned-start-stays-pending",
	"canceled-start-runs", "one-machine-hides-all", "kill-hides-failures", "success-clears-other-failures",
	"partial-success-starts-after", "retry-undoes-newer-run", "hung-run-silent",
	"repeated-command-applied", "restore-parts-unordered", "differing-state-silent",
	"slow-run-hangs", "lost-block-silent", "notify-after-ignored",
	"reboot-granted-twice", "failed-check-is-ok", "reboot-step-reuses-job-id",
	"salt-lost-cache-drops-machines", "salt-broken-pillar-matches", "salt-former-role-stays",
	"ended-run-blocks", "new-leader-hides-hangs", "waiting-result-is-late",
	"rules9-changed", "stored-key-renamed", "old-snapshot-loses-notes",

	// These disconnect a safeguard where the programs are put together.
	"started-memory-unwired", "spec-without-slot", "offline-edit-unwired", "spool-reused-early",
	"segments-not-fetched", "spec-without-deadline", "grant-without-time", "read-without-barrier",
	"fence-without-term", "scheduler-without-term", "wrapper-not-detached", "problems-not-reported",
	"links-not-reported", "admission-unwired", "exec-for-operators", "envelope-without-groups",
	"spec-without-secrets", "node-secrets-inherited", "identity-unchecked",
}

// requiredTopics lists the guarantees of docs/promises.md and the other safeguards that need a patch. A patch names its
// topic at the start of its description, as in "G7: …".
var requiredTopics = []string{
	"G1", "G2", "G3", "G4", "G5", "G6", "G7", "G8", "G9", "G10", "G11", "roles", "secrets", "identities",
	"releases",
}

// mutation is a parsed patch file.
type mutation struct {
	name, description string
	tests             []namedTest
	hunks             []hunk
}

type namedTest struct{ pkg, name string }

// hunk replaces oldText with newText in one file.
type hunk struct{ file, oldText, newText string }

func readMutation(path string) (*mutation, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	m := &mutation{name: strings.TrimSuffix(filepath.Base(path), ".patch")}
	file := ""
	for line := range strings.Lines(string(text)) {
		switch {
		case strings.HasPrefix(line, "# what: "):
			m.description = strings.TrimSpace(line[len("# what: "):])
		case strings.HasPrefix(line, "# caught by: "):
			pkg, name, ok := strings.Cut(strings.TrimSpace(line[len("# caught by: "):]), " ")
			if !ok {
				return nil, fmt.Errorf("%s: %q names no package and test", path, line)
			}
			m.tests = append(m.tests, namedTest{pkg, name})
		case strings.HasPrefix(line, "--- a/"):
			continue // the "+++" line names the file
		case strings.HasPrefix(line, "+++ b/"):
			file = strings.TrimSpace(line[len("+++ b/"):])
		case strings.HasPrefix(line, "@@"):
			m.hunks = append(m.hunks, hunk{file: file})
		case len(m.hunks) == 0:
			return nil, fmt.Errorf("%s: %q before the first hunk", path, line)
		default:
			if err := m.hunks[len(m.hunks)-1].addLine(line); err != nil {
				return nil, fmt.Errorf("%s: %w", path, err)
			}
		}
	}
	if m.description == "" || len(m.tests) == 0 || len(m.hunks) == 0 {
		return nil, fmt.Errorf("%s: a line about what, who catches it, or the change is missing", path)
	}
	return m, nil
}

func (h *hunk) addLine(line string) error {
	switch line[0] {
	case '-':
		h.oldText += line[1:]
	case '+':
		h.newText += line[1:]
	case ' ':
		h.oldText += line[1:]
		h.newText += line[1:]
	case '\n': // an empty context line whose leading space an editor removed
		h.oldText += line
		h.newText += line
	default:
		return fmt.Errorf("line %q of a hunk", line)
	}
	return nil
}

// apply applies the patch in memory and returns the new contents by path. Files in changed are patched on top of that
// content, and other files are read from tree. The result also includes the other entries of changed.
func (m *mutation) apply(tree string, changed map[string][]byte) (map[string][]byte, error) {
	out := maps.Clone(changed)
	for _, h := range m.hunks {
		text, ok := out[h.file]
		if !ok {
			var err error
			if text, err = os.ReadFile(filepath.Join(tree, h.file)); err != nil {
				return nil, err
			}
		}
		if n := bytes.Count(text, []byte(h.oldText)); n != 1 {
			return nil, fmt.Errorf("%s: %s has %d times:\n%s", m.name, h.file, n, h.oldText)
		}
		out[h.file] = bytes.Replace(text, []byte(h.oldText), []byte(h.newText), 1)
	}
	return out, nil
}

// loadMutations reads all patch files. It fails the test if a required one is missing.
func loadMutations(t *testing.T) []*mutation {
	t.Helper()
	paths, err := filepath.Glob("*.patch")
	if err != nil {
		t.Fatal(err)
	}
	var all []*mutation
	found := map[string]bool{}
	for _, path := range paths {
		m, err := readMutation(path)
		if err != nil {
			t.Error(err)
			continue
		}
		found[m.name] = true
		all = append(all, m)
	}
	for _, name := range requiredMutations {
		if !found[name] {
			t.Errorf("%s.patch is missing", name)
		}
	}
	return all
}

func TestEveryTopicHasPatch(t *testing.T) {
	mutations := loadMutations(t)

	for _, topic := range requiredTopics {
		hasTopic := func(m *mutation) bool { return strings.HasPrefix(m.description, topic+": ") }
		if !slices.ContainsFunc(mutations, hasTopic) {
			t.Errorf("no patch begins with \"# what: %s: \"", topic)
		}
	}
}

// Every patch must still apply and compile, and the tests that it names must exist.
func TestPatchesApply(t *testing.T) {
	var pending []*mutation
	for _, m := range loadMutations(t) {
		if _, err := m.apply(repoRoot, map[string][]byte{}); err != nil {
			t.Errorf("repair the patch: %v", err)
		} else {
			pending = append(pending, m)
		}
		for _, test := range m.tests {
			if !testExists(t, test) {
				t.Errorf("%s names test %s in %s, which does not exist", m.name, test.name, test.pkg)
			}
		}
	}
	for len(pending) > 0 { // check all patches that don't conflict at once, which is nearly all of them
		changed, conflicting := map[string][]byte{}, []*mutation(nil)
		for _, m := range pending {
			if combined, err := m.apply(repoRoot, changed); err != nil {
				conflicting = append(conflicting, m)
			} else {
				changed = combined
			}
		}
		if err := checkTypes(changed); err != nil {
			t.Errorf("repair the patches: %v", err)
		}
		pending = conflicting
	}
}

// checkTypes checks that the programs would compile with the changed files.
func checkTypes(changed map[string][]byte) error {
	root, err := filepath.Abs(repoRoot)
	if err != nil {
		return err
	}
	replaced := map[string][]byte{}
	for file, text := range changed {
		replaced[filepath.Join(root, file)] = text
	}
	return typecheck.Check("linux", replaced, root+"/cmd/...")
}

func testExists(t *testing.T, test namedTest) bool {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(repoRoot, test.pkg, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(text, []byte("func "+test.name+"(t *testing.T)")) {
			return true
		}
	}
	return false
}

// TestMutations applies each patch to a copy of the repository and checks that the tests it names fail. It takes
// several minutes, so it runs only with MUTATION=all, or MUTATION=name for a single patch.
func TestMutations(t *testing.T) {
	selected := os.Getenv("MUTATION")
	if selected == "" {
		t.Skip("make mutations runs this")
	}
	if _, err := os.Stat(selected + ".patch"); selected != "all" && err != nil {
		t.Fatalf("unknown mutation %q; use one of %s", selected, strings.Join(requiredMutations, ", "))
	}
	tree := t.TempDir()
	copyTree(t, tree)
	passes := map[namedTest]bool{}
	for _, m := range loadMutations(t) {
		if selected != "all" && selected != m.name {
			continue
		}
		t.Run(m.name, func(t *testing.T) { checkMutation(t, tree, m, passes) })
	}
}

// checkMutation checks one patch. passes holds the tests that are already known to pass without any patch.
func checkMutation(t *testing.T, tree string, m *mutation, passes map[namedTest]bool) {
	for _, test := range m.tests {
		if passes[test] {
			continue
		}
		if out, failed := runTest(t, tree, test); failed {
			t.Fatalf("%s fails without the mutation:\n%s", test.name, out)
		}
		passes[test] = true
	}
	changed, err := m.apply(tree, map[string][]byte{})
	if err != nil {
		t.Fatal(err)
	}
	for file, text := range changed {
		path := filepath.Join(tree, file)
		original, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(path, text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := os.WriteFile(path, original, 0o600); err != nil {
				t.Error(err)
			}
		}()
	}
	for _, test := range m.tests {
		out, failed := runTest(t, tree, test)
		if !failed {
			t.Errorf("%s: %s does not detect the mutation:\n%s", m.description, test.name, out)
			continue
		}
		t.Logf("%s: noticed by %s of %s", m.description, test.name, test.pkg)
	}
}

// runTest runs one test in tree and reports whether it failed. A build failure or a timeout does not count as a test
// failure, and aborts the calling test.
func runTest(t *testing.T, tree string, test namedTest) (out string, failed bool) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "test", "-tags=system", "-vet=off", "-count=1", "-failfast",
		"-timeout=30m", "-run", "^"+test.name+"$", test.pkg)
	cmd.Dir = tree
	text, err := cmd.CombinedOutput()
	if err == nil {
		return string(text), false
	}
	testFailed := strings.Contains(string(text), "--- FAIL: "+test.name) || strings.Contains(string(text), "panic: ")
	if !testFailed || strings.Contains(string(text), "panic: test timed out") {
		t.Fatalf("%s of %s did not run: %v\n%s", test.name, test.pkg, err, text)
	}
	return string(text), true
}

// copyTree copies the repository to dest, without .git and the build output.
func copyTree(t *testing.T, dest string) {
	t.Helper()
	err := filepath.WalkDir(repoRoot, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			if errors.Is(err, fs.ErrNotExist) { // another process removed a temporary file
				return nil
			}
			return err
		}
		rel, err := filepath.Rel(repoRoot, path)
		if err != nil {
			return err
		}
		if d.IsDir() {
			if rel == ".git" || rel == "bin" || rel == "dist" {
				return filepath.SkipDir
			}
			return os.MkdirAll(filepath.Join(dest, rel), 0o700)
		}
		if !d.Type().IsRegular() {
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(dest, rel), text, info.Mode().Perm()|0o200)
	})
	if err != nil {
		t.Fatalf("copy the tree: %v", err)
	}
}
