// Package archtest holds the tests of the tree itself: which way imports go, and what may not stand anywhere.
package archtest

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/syscollective/saltpeter"

// siblings know the nouns of the root package and internal packages, never each other; they meet in app.
var siblings = []string{"api", "cluster", "config", "fsm", "saltclient", "scheduler", "sinks", "wsgateway", "wrapper", "launcher", "pythonapi", "ui"}

// allowed lists what a package may import of this module beside the root package. Subpackages without a line of their own belong to it.
var allowed = map[string][]string{
	"":        {},
	"api":     {"internal/backup", "internal/units"},
	"cluster": {"internal/entry", "internal/keys", "internal/sleep"},
	"config": {"internal/zones", "internal/cronexpr", "internal/match", "internal/script", "internal/suggest",
		"internal/units"},
	"fsm": {"internal/units", "internal/backup", "internal/entry", "internal/outlog",
		"internal/spill", "internal/jobparams"},
	"scheduler": {"internal/cronexpr", "internal/sleep"},
	"sinks": {"internal/fileutil", "internal/plain", "internal/sleep",
		"internal/units", "internal/bounded"},
	"wsgateway": {"internal/ratelimit", "internal/sleep", "internal/wire"},
	"launcher": {"internal/match", "internal/sleep", "internal/wire", "internal/fileutil",
		"internal/bounded"},
	"saltclient": {"internal/bounded", "internal/sleep"},
	"ui":         {"api", "api/server", "api/summary", "internal/units", "internal/zones"},
	"pythonapi":  {"api", "api/server", "api/summary", "internal/cronexpr", "internal/units"},

	"wrapper": {"internal/fileutil", "internal/wire", "internal/keys", "internal/dnscache",
		"internal/bounded"},

	"api/index":   {},
	"api/summary": {"api", "api/index", "internal/cronexpr", "internal/plain", "internal/suggest", "internal/grep"},
	"api/server": {"api", "api/index", "api/summary", "internal/cronexpr", "internal/ratelimit", "internal/plain",
		"internal/bounded", "internal/jobparams"},
	"api/client":  {"api", "internal/bounded", "internal/sleep"},
	"api/apitest": {"api", "api/summary", "internal/grep"},

	"app/peer":    {"api", "cluster", "internal/sleep"},
	"app/commit":  {"app/peer", "cluster", "config", "fsm", "internal/buildinfo", "internal/since", "internal/sleep", "internal/uuid", "scheduler"},
	"app/output":  {"app/commit", "app/peer", "cluster", "fsm", "internal/outlog", "internal/sleep", "internal/units", "sinks", "internal/grep"},
	"app/health":  {"api", "app/commit", "app/peer", "cluster", "internal/buildinfo", "internal/keys", "internal/sleep", "internal/units"},
	"app/ingest":  {"app/commit", "app/peer", "cluster", "config", "fsm", "internal/keys", "internal/ratelimit", "internal/sleep", "internal/wire", "wsgateway"},
	"app/member":  {"api", "app/health", "app/commit", "app/peer", "cluster", "cluster/gossip", "config", "fsm", "internal/buildinfo", "internal/keys", "internal/sleep", "internal/uuid", "internal/fileutil"},
	"app/salt":    {"api", "app/health", "app/peer", "cluster", "config", "fsm", "app/internal/secret", "internal/sleep", "launcher/local", "saltclient", "scheduler", "wsgateway"},
	"app/doctor":  {"api", "app/health", "app/peer", "app/salt", "fsm", "internal/buildinfo", "internal/wire", "saltclient"},
	"app/waiting": {"internal/sleep", "wsgateway"},
	"app/backup":  {"api", "app/commit", "app/peer", "cluster", "fsm", "internal/backup", "internal/buildinfo", "internal/outlog", "internal/sleep", "internal/units", "internal/uuid"},
	"app/files":   {"api", "app/commit", "app/peer", "cluster", "config", "fsm", "internal/sleep", "internal/uuid", "internal/fileutil", "scheduler"},

	"app/internal/retention": {"api", "app/health", "fsm", "internal/units"},

	"cmd/saltpeter": {"api/client", "internal/keys", "internal/sleep", "app", "app/member", "config", "internal/buildinfo", "internal/dnscache",
		"integration/crash/seams"},
	"cmd/spctl": {"docs", "internal/script", "internal/zones", "internal/backup", "api", "api/client", "config", "internal/cronexpr",
		"internal/buildinfo", "internal/keys", "internal/plain", "internal/sleep", "internal/suggest", "internal/units", "internal/fileutil",
		"internal/bounded"},
	"cmd/sp_wrapper": {"wrapper", "internal/buildinfo", "integration/crash/wrapperseams"},
}

// parts are the packages below app, each of which may import those before it. None imports app.
var parts = []string{"app/internal/gctune", "app/internal/orphans", "app/internal/secret", "app/peer", "app/apptest", "app/commit", "app/output", "app/documents", "app/health",
	"app/internal/retention", "app/alerts", "app/ingest", "app/waiting", "app/member", "app/salt", "app/doctor",
	"app/backup", "app/files"}

func TestPartsOfAppStandOnEachOther(t *testing.T) {
	eachGoFile(t, func(dir, path string) {
		if !strings.HasPrefix(dir, "app/") {
			return
		}
		place := slices.Index(parts, dir)
		if place < 0 {
			t.Errorf("%s has no place in parts", dir)
		}
		for _, inner := range importsOf(t, path) {
			if inner == "app" || strings.HasPrefix(inner, "app/") && slices.Index(parts, inner) >= place {
				t.Errorf("%s imports %s", path, inner)
			}
		}
	})
}

// importsOf gives the packages of this module that a file imports, without the module's name.
func importsOf(t *testing.T, path string) (list []string) {
	t.Helper()
	f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
	if err != nil {
		t.Fatal(err)
	}
	for _, imp := range f.Imports {
		if inner, ours := strings.CutPrefix(strings.Trim(imp.Path.Value, `"`), module); ours {
			list = append(list, strings.TrimPrefix(inner, "/"))
		}
	}
	return list
}

// An allowance that nobody needs any more fails too: a coupling that was removed must not come back unseen.
func TestImportsGoOneWay(t *testing.T) {
	checked, needed := 0, map[string]bool{}
	eachGoFile(t, func(dir, path string) {
		rule, ok := ruleFor(dir)
		if !ok || strings.HasSuffix(path, "_test.go") {
			return
		}
		checked++
		for _, inner := range importsOf(t, path) {
			if owner, _ := ruleFor(inner); inner == "" || owner == rule && rule != "" {
				continue
			}
			needed[rule+" "+inner] = true
			if !slices.Contains(allowed[rule], inner) {
				t.Errorf("%s imports %s, which %q may not: an internal package can be added to allowed", path, inner, rule)
			}
		}
	})
	if checked < 50 {
		t.Fatalf("only %d files were checked", checked)
	}
	for rule, list := range allowed {
		for _, inner := range list {
			if !needed[rule+" "+inner] {
				t.Errorf("%q may import %s, and does not", rule, inner)
			}
		}
	}
}

// ruleFor gives the entry of allowed that a directory falls under: the closest one.
func ruleFor(dir string) (string, bool) {
	if dir == "." {
		return "", true
	}
	for ; dir != "."; dir = path.Dir(dir) {
		if _, ok := allowed[dir]; ok && dir != "" {
			return dir, true
		}
	}
	return "", false
}

// Every sibling must have a rule once it exists.
func TestEverySiblingHasARule(t *testing.T) {
	for _, s := range siblings {
		if _, err := os.Stat(filepath.Join("../../..", s)); err != nil {
			continue
		}
		if _, ok := allowed[s]; !ok {
			t.Errorf("%s has no rule", s)
		}
	}
}

func eachGoFile(t *testing.T, visit func(dir, path string)) {
	t.Helper()
	err := filepath.WalkDir("../../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (strings.HasPrefix(d.Name(), ".") && d.Name() != ".." || d.Name() == "testdata") {
			return filepath.SkipDir
		}
		if strings.HasSuffix(path, ".go") {
			rel, err := filepath.Rel("../../..", filepath.Dir(path))
			if err != nil {
				return err
			}
			visit(filepath.ToSlash(rel), path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// Zones that a host has may differ from those of the next one: whoever names a zone takes the program's.
func TestNobodyReadsTheHostsTimeZones(t *testing.T) {
	eachGoFile(t, func(_, path string) {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, word := range []string{"time." + "LoadLocation(", `"time/` + `tzdata"`} {
			if !strings.HasSuffix(path, "_test.go") && strings.Contains(string(text), word) {
				t.Errorf("%s has %s: use internal/zones", path, word)
			}
		}
	})
}
