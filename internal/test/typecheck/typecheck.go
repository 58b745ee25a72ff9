// Package typecheck tells whether packages would compile, in a small part of the time that compiling them takes. It
// starts no goroutines.
package typecheck

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
)

// listedPackage holds the fields of "go list" that Check needs.
type listedPackage struct {
	Dir, ImportPath string
	GoFiles         []string
	ImportMap       map[string]string
	Module          struct{ Main bool }
}

// Check type-checks the packages that match the patterns, and everything that they import, for an operating system.
// replaced maps the absolute paths of files to the content that they should have instead. Outside this module, only
// declarations are checked.
func Check(goos string, replaced map[string][]byte, patterns ...string) error {
	list := exec.Command("go", append([]string{"list", "-deps", "-json=Dir,ImportPath,GoFiles,ImportMap,Module"},
		patterns...)...)
	list.Env = append(os.Environ(), "GOOS="+goos, "CGO_ENABLED=0")
	list.Stderr = os.Stderr
	listing, err := list.Output()
	if err != nil {
		return fmt.Errorf("list packages: %w", err)
	}

	// Each package is listed after its imports.
	c := checker{files: token.NewFileSet(), replaced: replaced, checked: map[string]*types.Package{}}
	for decoder := json.NewDecoder(bytes.NewReader(listing)); decoder.More(); {
		var pkg listedPackage
		if err := errors.Join(decoder.Decode(&pkg), c.check(&pkg)); err != nil {
			return err
		}
	}
	return nil
}

type checker struct {
	files    *token.FileSet
	replaced map[string][]byte
	checked  map[string]*types.Package // by import path
	current  *listedPackage
}

func (c *checker) check(pkg *listedPackage) error {
	var syntax []*ast.File
	for _, name := range pkg.GoFiles {
		path := filepath.Join(pkg.Dir, name)
		var source any // nil makes the parser read the file
		if content, ok := c.replaced[path]; ok {
			source = content
		}
		file, err := parser.ParseFile(c.files, path, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		syntax = append(syntax, file)
	}

	c.current = pkg
	config := types.Config{Importer: c, IgnoreFuncBodies: !pkg.Module.Main}
	checked, err := config.Check(pkg.ImportPath, c.files, syntax, nil)
	c.checked[pkg.ImportPath] = checked
	return err
}

// Import implements types.Importer.
func (c *checker) Import(path string) (*types.Package, error) {
	if path == "unsafe" {
		return types.Unsafe, nil
	}
	if vendored, ok := c.current.ImportMap[path]; ok {
		path = vendored
	}
	if pkg := c.checked[path]; pkg != nil {
		return pkg, nil
	}
	return nil, errors.New("no listed package imports it")
}
