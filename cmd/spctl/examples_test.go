package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/test/manual"
)

// runnableCommands returns all visible, runnable commands by their command path.
func runnableCommands() map[string]*cobra.Command {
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
	add((&cli{format: "table", color: "auto"}).rootCommand())
	return all
}

func TestCommandsHaveExamples(t *testing.T) {
	all := runnableCommands()
	for path := range all {
		if examples[path] == "" {
			t.Errorf("%s has no example: add one to examples.go", path)
		}
	}
	for path, text := range examples {
		if all[path] == nil {
			t.Errorf("examples exist for unknown command %s", path)
		}
		for _, args := range extractCommands(t, text) {
			assertValidCommand(t, "examples.go", args)
		}
	}
}

var (
	codeBlock      = regexp.MustCompile("(?ms)^```\n(.*?)^```$")
	inlineCommand  = regexp.MustCompile("`(spctl [^`]+)`")
	optionalSyntax = regexp.MustCompile(`\[[^]]*\]|…|\(see.*`)
)

// placeholders maps the placeholders used in the documentation to values that the tests substitute for them.
var placeholders = map[string]string{
	"JOB":      "backup",
	"CHANNEL":  "ops",
	"RUN":      "backup_1795399500",
	"MACHINE":  "db07",
	"NODE":     "sp-1",
	"NAME":     "ci",
	"FILE":     "monday.backup",
	"DIR":      "files",
	"TOPIC":    "quickstart",
	"DATA-DIR": "files",
	"REMARK":   "known",
}

// TestCommandsInDocuments runs every spctl command in the documentation and checks that none is a usage error.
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
		var scripts []string
		for _, m := range codeBlock.FindAllStringSubmatch(text, -1) {
			if !strings.HasPrefix(m[1], "$ ") { // blocks that start with a prompt are terminal transcripts
				scripts = append(scripts, m[1])
			}
		}
		for _, m := range inlineCommand.FindAllStringSubmatch(text, -1) {
			scripts = append(scripts, optionalSyntax.ReplaceAllString(strings.ReplaceAll(m[1], "\\|", "|"), ""))
		}
		for _, script := range scripts {
			for _, args := range extractCommands(t, script) {
				seen++
				assertValidCommand(t, page, args)
			}
		}
	}
	if seen < 100 {
		t.Fatalf("found %d commands in the documents, want at least 100", seen)
	}
}

// extractCommands returns the arguments of each spctl call in a shell script. It returns nil if the text is not a valid
// script, such as a configuration file.
func extractCommands(t *testing.T, script string) (list [][]string) {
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

// assertValidCommand runs a command line against a test node. The command may fail, but not with a usage error.
func assertValidCommand(t *testing.T, source string, args []string) {
	t.Helper()
	line := strings.Join(args, " ")
	if strings.HasPrefix(line, "cluster recover") || strings.Contains(line, "--minions") { // these run other programs
		return
	}
	args = withLocalSearchServer(t, args)
	t.Chdir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		n := apitest.SampleNode()
		n.AddJob("backup", nil)
		// Commands that follow a run or events would never end without a timeout.
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		if code, _, errs := runSpctl(ctx, n, serve(t, n), nil, args...); code == exitUsage {
			t.Errorf("%s: spctl %s is a usage error: %s", source, line, errs)
		}
	})
}

// withLocalSearchServer returns a copy of args in which --old-documents names a server that belongs to the test.
func withLocalSearchServer(t *testing.T, args []string) []string {
	t.Helper()
	const flag = "--old-documents"
	startSearchServer := func() string {
		srv := httptest.NewServer(http.NotFoundHandler())
		t.Cleanup(srv.Close)
		return srv.URL
	}
	args = slices.Clone(args)
	for i, arg := range args {
		switch {
		case arg == flag && i+1 < len(args):
			args[i+1] = startSearchServer()
		case strings.HasPrefix(arg, flag+"="):
			args[i] = flag + "=" + startSearchServer()
		}
	}
	return args
}

func TestExampleDoesNotContactItsSearchServer(t *testing.T) {
	named := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the server that the example names received %s %s", r.Method, r.URL)
	}))
	defer named.Close()
	assertValidCommand(t, "test", []string{"shadow", "report", "--old-documents", named.URL})
	assertValidCommand(t, "test", []string{"shadow", "report", "--old-documents=" + named.URL})
}

// Sample output in the manual must be the beginning of a golden file. Package integration/demo tests the tutorial.
func TestSampleOutputInManual(t *testing.T) {
	for page, goldens := range map[string][]string{
		"history.md":         {"report"},
		"troubleshooting.md": {"doctor-machine", "cluster-status"},
	} {
		transcripts := manual.ReadTranscripts(t, "../../docs/"+page)
		if len(transcripts) != len(goldens) {
			t.Fatalf("%s has %d samples, want %d", page, len(transcripts), len(goldens))
		}
		for i, sample := range transcripts {
			golden, err := os.ReadFile("testdata/" + goldens[i] + ".golden")
			if err != nil {
				t.Fatal(err)
			}
			text := "$ " + sample.Command + "\n" + strings.Join(sample.Output, "\n") + "\n"
			if !strings.HasPrefix(string(golden), text) {
				t.Errorf("%s shows\n%sbut spctl prints\n%s", page, text, golden)
			}
		}
	}
}
