// Package archtest tests the repository itself: the direction of imports, calls that are forbidden everywhere, and the
// consistency of the documents with the code.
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

const modulePath = "github.com/syscollective/saltpeter"

// componentPackages are the top-level components, which package app wires together. They use the root package's types
// and internal packages, but not each other, except as listed in allowedImports.
var componentPackages = []string{
	"api", "cluster", "config", "fsm", "saltclient", "scheduler", "sinks", "wsgateway", "wrapper", "launcher",
	"pythonapi", "ui",
}

// allowedImports lists the packages of this module that each package may import, in addition to the root package. A
// subpackage without its own entry uses the entry of its parent.
var allowedImports = map[string][]string{
	"":        {},
	"api":     {"internal/backup", "internal/units"},
	"cluster": {"internal/fileutil", "internal/entry", "internal/keys", "internal/sleep", "internal/plain"},
	"config": {"internal/zones", "internal/cronexpr", "internal/match", "internal/script", "internal/suggest",
		"internal/units", "internal/plain", "internal/saltstate", "internal/saltargs", "internal/sets"},
	"fsm": {"internal/units", "internal/backup", "internal/entry", "internal/outlog", "internal/sets",
		"internal/spill", "internal/jobparams", "internal/plain", "internal/saltstate", "internal/jsonkeys",
		"internal/unicode15"},
	"scheduler": {"internal/cronexpr", "internal/sleep", "internal/plain", "internal/sets", "internal/backlog",
		"internal/units", "internal/optional"},
	"sinks": {"internal/fileutil", "internal/plain", "internal/sleep",
		"internal/units", "internal/bounded", "internal/failure"},
	"wsgateway": {"internal/ratelimit", "internal/sleep", "internal/wire", "internal/backlog"},
	"launcher": {"internal/match", "internal/sleep", "internal/wire", "internal/fileutil",
		"internal/bounded", "internal/sets"},
	"saltclient": {"internal/bounded", "internal/sleep", "internal/plain", "internal/wire", "internal/sets",
		"internal/cache", "internal/optional", "internal/script"},
	"ui": {"api", "api/server", "api/summary", "internal/failure", "internal/plain", "internal/settingsview",
		"internal/suggest", "internal/units", "internal/zones", "internal/jsonyaml", "internal/sleep", "internal/grep"},
	"pythonapi": {"api", "api/server", "api/summary", "internal/cronexpr", "internal/units", "internal/settingsview"},

	"wrapper": {"internal/fileutil", "internal/wire", "internal/keys", "internal/dnscache",
		"internal/bounded", "internal/saltstate", "internal/plain", "internal/sleep", "internal/accounts"},

	"api/index": {},
	"api/summary": {"api", "api/index", "internal/cronexpr", "internal/plain", "internal/suggest", "internal/grep",
		"internal/saltstate", "internal/script", "internal/jobparams", "internal/units", "internal/failure",
		"internal/cache", "internal/sleep", "internal/sets", "internal/settingsview", "internal/departures"},
	"api/server": {"api", "api/index", "api/summary", "internal/cronexpr", "internal/ratelimit", "internal/plain",
		"internal/bounded", "internal/jobparams", "internal/saltargs", "internal/grep", "internal/units",
		"internal/sleep", "internal/cache", "internal/accounts", "internal/departures", "internal/settingsview"},
	"api/client":  {"api", "internal/bounded", "internal/sleep"},
	"api/apitest": {"api", "api/summary", "internal/grep"},

	"app/peer": {"api", "cluster", "internal/sleep"},
	"app/commit": {"app/peer", "cluster", "config", "fsm", "internal/buildinfo", "internal/since", "internal/sleep",
		"internal/uuid", "scheduler", "internal/plain", "internal/settingsview"},
	"app/output": {"app/commit", "app/peer", "cluster", "fsm", "internal/outlog", "internal/sleep", "internal/units",
		"sinks", "internal/grep", "internal/sets"},
	"app/health": {"api", "app/commit", "app/peer", "cluster", "internal/buildinfo", "internal/keys", "internal/sleep",
		"internal/units", "internal/plain", "app/internal/statecheck", "internal/metric", "internal/backlog", "fsm"},
	"app/ingest": {"app/commit", "app/peer", "cluster", "config", "fsm", "internal/keys", "internal/ratelimit",
		"internal/sleep", "internal/wire", "wsgateway", "internal/plain", "internal/saltargs", "internal/script"},
	"app/member": {"api", "app/health", "app/commit", "app/peer", "cluster", "cluster/gossip", "config", "fsm",
		"internal/buildinfo", "internal/keys", "internal/sleep", "internal/uuid", "internal/fileutil",
		"internal/plain", "app/internal/statecheck", "internal/backlog"},
	"app/salt": {"api", "app/health", "app/peer", "cluster", "config", "fsm", "app/internal/secret",
		"internal/sleep", "launcher/local", "saltclient", "scheduler", "wsgateway", "internal/optional",
		"internal/departures"},
	"app/doctor": {"api", "app/health", "app/peer", "app/salt", "fsm", "internal/buildinfo", "internal/wire",
		"saltclient", "internal/units", "internal/plain", "internal/sets"},
	"app/waiting": {"internal/sleep", "wsgateway"},
	"app/backup": {"api", "app/commit", "app/peer", "cluster", "fsm", "internal/backup", "internal/buildinfo",
		"internal/outlog", "internal/sleep", "internal/units", "internal/uuid"},
	"app/files": {"api", "app/commit", "app/peer", "cluster", "config", "fsm", "internal/sleep", "internal/uuid",
		"internal/fileutil", "scheduler", "internal/jsonkeys", "internal/settingsview", "internal/cronexpr",
		"internal/plain", "internal/script"},

	"app/internal/reach":      {"fsm", "internal/wire"},
	"app/internal/retention":  {"api", "app/health", "fsm", "internal/units"},
	"app/internal/statecheck": {"fsm", "internal/outlog", "internal/sleep"},

	"cmd/saltpeter": {"cmd/saltpeter/internal/demo", "app", "app/member", "config",
		"internal/buildinfo", "internal/dnscache", "internal/units", "internal/flaghelp", "integration/crash/seams"},
	"cmd/saltpeter/internal/demo": {"api", "api/client", "config", "fsm", "internal/backup", "internal/cronexpr",
		"internal/entry", "internal/keys", "internal/match", "internal/outlog", "internal/plain", "internal/saltstate",
		"internal/sleep", "internal/zones"},
	"cmd/spctl": {"docs", "internal/script", "internal/zones", "internal/backup", "api", "api/client", "config",
		"internal/cronexpr", "internal/buildinfo", "internal/keys", "internal/plain", "internal/sleep",
		"internal/suggest", "internal/units", "internal/fileutil", "internal/bounded", "internal/saltstate",
		"internal/jsonyaml", "internal/sets", "internal/accounts", "internal/flaghelp"},
	"cmd/sp_wrapper": {"wrapper", "internal/buildinfo", "integration/crash/wrapperseams"},
}

// appLayers lists the packages below app, lowest layer first. Each may import only those before it, and none may import
// app.
var appLayers = []string{
	"app/internal/gctune", "app/internal/orphans", "app/internal/secret", "app/internal/statecheck", "app/peer",
	"app/apptest", "app/commit", "app/output", "app/documents", "app/health", "app/internal/retention", "app/alerts",
	"app/ingest", "app/waiting", "app/member", "app/salt", "app/doctor", "app/backup", "app/files",
	"app/internal/reach",
}

func TestAppPackagesImportOnlyLowerLayers(t *testing.T) {
	forEachGoFile(t, func(dir, path string) {
		if !strings.HasPrefix(dir, "app/") {
			return
		}
		layer := slices.Index(appLayers, dir)
		if layer < 0 {
			t.Errorf("%s is not listed in appLayers", dir)
		}
		for _, imported := range moduleImports(t, path) {
			if imported == "app" ||
				(strings.HasPrefix(imported, "app/") && slices.Index(appLayers, imported) >= layer) {
				t.Errorf("%s imports %s, which is not in a lower layer", path, imported)
			}
		}
	})
}

// moduleImports returns the packages of this module that a file imports, without the module prefix.
func moduleImports(t *testing.T, path string) (imports []string) {
	t.Helper()
	f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
	if err != nil {
		t.Fatal(err)
	}
	for _, imp := range f.Imports {
		if imported, inModule := strings.CutPrefix(strings.Trim(imp.Path.Value, `"`), modulePath); inModule {
			imports = append(imports, strings.TrimPrefix(imported, "/"))
		}
	}
	return imports
}

// The test also fails for an unused entry in allowedImports, so that a removed dependency can't come back unnoticed.
func TestImportsMatchAllowlist(t *testing.T) {
	checked, used := 0, map[string]bool{}
	forEachGoFile(t, func(dir, path string) {
		rule, ok := ruleFor(dir)
		if !ok || strings.HasSuffix(path, "_test.go") {
			return
		}
		checked++
		for _, imported := range moduleImports(t, path) {
			if owner, _ := ruleFor(imported); imported == "" || (owner == rule && rule != "") {
				continue
			}
			used[rule+" "+imported] = true
			if !slices.Contains(allowedImports[rule], imported) {
				t.Errorf("%s imports %s, not allowed for %q; internal packages can be added to allowedImports",
					path, imported, rule)
			}
		}
	})
	if checked < 50 {
		t.Fatalf("checked %d files, want at least 50", checked)
	}
	for rule, imports := range allowedImports {
		for _, imported := range imports {
			if !used[rule+" "+imported] {
				t.Errorf("unused allowedImports entry: %q does not import %s", rule, imported)
			}
		}
	}
}

// ruleFor returns the key in allowedImports that applies to dir, which is dir itself or its closest listed parent.
func ruleFor(dir string) (string, bool) {
	if dir == "." {
		return "", true
	}
	for ; dir != "."; dir = path.Dir(dir) {
		if _, ok := allowedImports[dir]; ok && dir != "" {
			return dir, true
		}
	}
	return "", false
}

// Every component package that exists must have an entry in allowedImports.
func TestEveryComponentHasImportRule(t *testing.T) {
	for _, pkg := range componentPackages {
		if _, err := os.Stat(filepath.Join("../../..", pkg)); err != nil {
			continue
		}
		if _, ok := allowedImports[pkg]; !ok {
			t.Errorf("%s has no entry in allowedImports", pkg)
		}
	}
}

func forEachGoFile(t *testing.T, visit func(dir, path string)) {
	t.Helper()
	err := filepath.WalkDir("../../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && ((strings.HasPrefix(d.Name(), ".") && d.Name() != "..") || d.Name() == "testdata") {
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

// Time zone data can differ between hosts, so all code must load zones from the copy embedded in internal/zones.
func TestHostTimeZonesAreNotUsed(t *testing.T) {
	forEachGoFile(t, func(_, path string) {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, forbidden := range []string{"time." + "LoadLocation(", `"time/` + `tzdata"`} {
			if !strings.HasSuffix(path, "_test.go") && strings.Contains(string(text), forbidden) {
				t.Errorf("%s uses %s; use internal/zones instead", path, forbidden)
			}
		}
	})
}
