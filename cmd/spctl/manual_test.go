package main

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"

	"github.com/syscollective/saltpeter/api/apitest"
)

// everyCommand gives the commands that do something, by their path.
func everyCommand() map[string]*cobra.Command {
	all := map[string]*cobra.Command{}
	var add func(*cobra.Command)
	add = func(c *cobra.Command) {
		if c.Runnable() && !c.Hidden {
			all[c.CommandPath()] = c
		}
		for _, sub := range c.Commands() {
			add(sub)
		}
	}
	add((&cli{format: "table", color: "auto"}).root())
	return all
}

func TestCommandsHaveExamples(t *testing.T) {
	all := everyCommand()
	for path := range all {
		if examples[path] == "" {
			t.Errorf("%s has no example: add one to examples.go", path)
		}
	}
	for path, text := range examples {
		if all[path] == nil {
			t.Errorf("there is no command %s", path)
		}
		for _, args := range commandsIn(t, text) {
			tryCommand(t, "examples.go", args)
		}
	}
}

var (
	blocks  = regexp.MustCompile("(?ms)^```\n(.*?)^```$")
	spans   = regexp.MustCompile("`(spctl [^`]+)`")
	options = regexp.MustCompile(`\[[^]]*\]|…|\(see.*`)
)

// placeholders stand in documents for what readers have: names in the scene of the tests.
var placeholders = map[string]string{
	"JOB": "backup", "CHANNEL": "ops", "RUN": "backup_1795399500", "MACHINE": "db07", "NODE": "sp-1", "NAME": "ci", "FILE": "monday.backup", "DIR": "files", "TOPIC": "quickstart", "DATA-DIR": "files", "REMARK": "known",
}

// TestCommandsInDocuments runs every command of spctl that a page names: none may be one that spctl doesn't understand.
func TestCommandsInDocuments(t *testing.T) {
	pages, err := filepath.Glob("../../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	texts := map[string]string{}
	for _, page := range append(pages, "../../README.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		texts[filepath.Base(page)] = string(text)
	}
	seen := 0
	for page, text := range texts {
		var said []string
		for _, m := range blocks.FindAllStringSubmatch(text, -1) {
			if !strings.HasPrefix(m[1], "$ ") { // what a terminal shows
				said = append(said, m[1])
			}
		}
		for _, m := range spans.FindAllStringSubmatch(text, -1) {
			said = append(said, options.ReplaceAllString(strings.ReplaceAll(m[1], "\\|", "|"), ""))
		}
		for _, script := range said {
			for _, args := range commandsIn(t, script) {
				seen++
				tryCommand(t, page, args)
			}
		}
	}
	if seen < 100 {
		t.Fatalf("only %d commands were found", seen)
	}
}

// commandsIn gives the arguments of each call of spctl in a script. What is no script, such as the settings of a program, has none.
func commandsIn(t *testing.T, script string) (list [][]string) {
	t.Helper()
	f, err := syntax.NewParser().Parse(strings.NewReader(script), "")
	if err != nil {
		return nil
	}
	syntax.Walk(f, func(n syntax.Node) bool {
		call, ok := n.(*syntax.CallExpr)
		if !ok || len(call.Args) == 0 || call.Args[0].Lit() != "spctl" {
			return true
		}
		args, err := expand.Fields(&expand.Config{Env: expand.ListEnviron("backup=monday.backup")}, call.Args[1:]...)
		if err != nil {
			t.Errorf("%s: %v", script, err)
		}
		for i, arg := range args {
			if name := placeholders[arg]; name != "" {
				args[i] = name
			}
		}
		list = append(list, args)
		return true
	})
	return list
}

// tryCommand runs a command line against a node of the tests. It may fail, but not because it is wrong.
func tryCommand(t *testing.T, where string, args []string) {
	t.Helper()
	line := strings.Join(args, " ")
	if strings.HasPrefix(line, "cluster recover") || strings.Contains(line, "--minions") { // these run other programs
		return
	}
	t.Chdir(t.TempDir())
	n := apitest.SampleNode()
	n.AddJob("backup", nil)
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond) // what follows something never ends
	defer cancel()
	if code, _, errs := spctl(ctx, n, serve(t, n), nil, args...); code == exitUsage {
		t.Errorf("%s: spctl %s: %s", where, line, errs)
	}
}
